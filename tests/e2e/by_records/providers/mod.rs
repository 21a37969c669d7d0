//! The built-in DNS providers for dns-01.

mod addresses;
mod apis;
mod lifecycle;
mod mock;
mod moto;
mod route53;
mod settings;
mod zone_server;
