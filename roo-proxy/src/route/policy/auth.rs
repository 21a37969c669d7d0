//! `auth`: who may use a route.

use super::{BasicAuth, ForwardAuth, Jwt};
use crate::route::input::{Input, Result};
use crate::route::parsed::Parsed;
use crate::route::view::View;

/// Every method that is set must pass. With none set it is `"auth": "none"`: the rule is open on purpose.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Auth {
    /// User name and password.
    pub basic: Option<BasicAuth>,
    /// A subrequest to an authentication service.
    pub forward: Option<ForwardAuth>,
    /// A bearer token.
    pub jwt: Option<Jwt>,
}

impl Auth {
    /// Whether this is `"auth": "none"`.
    pub fn is_none(&self) -> bool {
        self.basic.is_none() && self.forward.is_none() && self.jwt.is_none()
    }

    pub(super) fn has_secrets(&self) -> bool {
        self.basic.is_some() || self.jwt.as_ref().is_some_and(Jwt::has_secrets)
    }
}

impl View for Auth {
    fn read(parsed: &Parsed) -> Option<Auth> {
        let (users, realm) = (parsed.get::<Option<_>>("basic")?, parsed.get("realm")?);
        let basic = users.map(|users| BasicAuth { users, realm });
        Some(Auth { basic, forward: parsed.get("forward")?, jwt: parsed.get("jwt")? })
    }

    fn write(&self) -> Parsed {
        if self.is_none() {
            return "none".into();
        }
        let (users, realm) =
            self.basic.as_ref().map(|basic| (basic.users.write(), basic.realm.write())).unwrap_or_default();
        Parsed::object([
            ("basic", users),
            ("realm", realm),
            ("forward", self.forward.write()),
            ("jwt", self.jwt.write()),
        ])
    }
}

pub(in crate::route) fn check(input: &Input<'_>, auth: &Parsed) -> Result<()> {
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
