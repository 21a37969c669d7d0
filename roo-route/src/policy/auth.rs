//! `auth`: who may use a route.

use std::sync::Arc;
use std::time::Duration;

use super::{BasicAuth, ForwardAuth, Jwt, OidcSettings};
use crate::input::{Input, Result};
use crate::parsed::Parsed;
use crate::view::View;
use crate::{Defaulted, fields};

/// Every method that is set must pass. With none set it is `"auth": "none"`: the rule is open on purpose.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Auth {
    /// User name and password.
    pub basic: Option<BasicAuth>,
    /// A subrequest to an authentication service.
    pub forward: Option<ForwardAuth>,
    /// Further authentication services, which are asked before `forward`.
    pub forward_first: Defaulted<Vec<ForwardAuth>>,
    /// A bearer token.
    pub jwt: Option<Jwt>,
    /// Single sign-on.
    pub oidc: Option<Arc<OidcSettings>>,
}

impl Auth {
    /// Whether this is `"auth": "none"`.
    pub fn is_none(&self) -> bool {
        *self == Auth::default()
    }

    /// Its authentication services, in the order in which they are asked.
    pub fn services(&self) -> impl Iterator<Item = &ForwardAuth> {
        self.forward_first.iter().chain(&self.forward)
    }

    /// The longest wait for one of its [services](Auth::services).
    pub fn timeout_of(&self, service: &ForwardAuth) -> Duration {
        let of_last = self.forward.as_ref().and_then(|last| last.timeout);
        service.timeout.or(of_last).unwrap_or_else(|| fields::default_value("auth.forward.timeout"))
    }

    /// Whether a request must pass anything. That is not so for `{"forward_first": []}` either.
    pub(crate) fn has_method(&self) -> bool {
        self.basic.is_some() || self.jwt.is_some() || self.oidc.is_some() || self.services().next().is_some()
    }

    pub(super) fn has_secrets(&self) -> bool {
        self.basic.is_some() || self.oidc.is_some() || self.jwt.as_ref().is_some_and(Jwt::has_secrets)
    }
}

impl View for Auth {
    fn read(parsed: &Parsed) -> Option<Auth> {
        let basic = match parsed.get("basic")? {
            Some(users) => {
                Some(BasicAuth { users, realm: Defaulted::read_or_default(&parsed["realm"], "auth.realm")? })
            }
            None => None,
        };
        Some(Auth {
            basic,
            forward: parsed.get("forward")?,
            forward_first: parsed.get("forward_first")?,
            jwt: parsed.get("jwt")?,
            oidc: parsed.get("oidc")?,
        })
    }

    fn write(&self) -> Parsed {
        if self.is_none() {
            return "none".into();
        }
        let basic = self.basic.as_ref();
        Parsed::object([
            ("basic", basic.map(|basic| basic.users.write()).unwrap_or_default()),
            ("realm", basic.map(|basic| basic.realm.write()).unwrap_or_default()),
            ("forward", self.forward.write()),
            ("forward_first", self.forward_first.write()),
            ("jwt", self.jwt.write()),
            ("oidc", self.oidc.write()),
        ])
    }
}

pub(crate) fn check(input: &Input<'_>, auth: &Parsed) -> Result<()> {
    match input.get("realm") {
        Some(realm) if auth["basic"].is_unset() => {
            Err(realm.fault("is set without auth.basic: add the users, or remove it"))
        }
        _ if auth.members().next().is_none() => {
            Err(input.fault("has no method: add basic, forward, jwt or oidc, or write \"auth\": \"none\""))
        }
        _ => Ok(()),
    }
}
