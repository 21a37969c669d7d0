//! The settings of a route beyond its destinations: which requests it matches, and its policies.
//!
//! The [table](crate::fields) defines the fields. Each feature has a file with its typed view and its own checks.

pub(super) mod affinity;
pub(super) mod auth;
pub(crate) mod ban;
pub(super) mod basic_auth;
pub(super) mod cache;
pub(super) mod client_rules;
pub(super) mod compress;
pub(super) mod cors;
pub(super) mod domains;
pub(super) mod error_pages;
pub(super) mod forward_auth;
mod headers;
pub(super) mod health;
pub(super) mod hosts;
mod hsts;
pub(super) mod jwt;
mod maintenance;
pub(super) mod matching;
mod merge;
pub(super) mod named;
pub(super) mod oidc;
mod pattern;
pub(crate) mod placeholders;
pub(super) mod rate_limit;
pub(super) mod redirect;
pub(super) mod respond;
pub(super) mod rewrite;
mod secret;
mod settings;

pub(crate) use super::input::is_reserved;
pub(crate) use super::parsed::duration_text;
pub use affinity::*;
pub use auth::*;
pub use basic_auth::*;
pub use cors::*;
pub use error_pages::*;
pub use forward_auth::*;
pub use headers::*;
pub use health::*;
pub use hosts::{Exception, PolicyHosts};
pub use hsts::*;
pub use jwt::*;
pub use maintenance::*;
pub use matching::*;
pub use merge::*;
pub use named::*;
pub(crate) use oidc::{Allow, OidcSettings, email_domain, web_url};
pub use pattern::*;
pub use rate_limit::*;
pub use redirect::*;
pub use rewrite::*;
pub use secret::*;
pub use settings::*;
