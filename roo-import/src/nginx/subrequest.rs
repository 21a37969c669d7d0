//! `auth_request`, which becomes `auth.forward`.

use serde_json::{Value, json};

use super::syntax::Directive;
use super::{State, lookup};
use crate::condition::ALWAYS;
use crate::rule::Rule;
use crate::template::{Piece, Template};
use crate::{members, push, quoted, text};

/// The endpoints of Authelia and Authentik for nginx, which answer 401, and those that redirect to the login themselves.
const ENDPOINTS: [(&str, &str); 2] =
    [("/authz/auth-request", "/authz/forward-auth"), ("goauthentik.io/auth/nginx", "goauthentik.io/auth/traefik")];

pub(super) fn redirects_to_login(url: &str) -> bool {
    ENDPOINTS.iter().any(|(_, end)| url.contains(end))
}

impl State<'_> {
    /// The value of `auth.forward`. It also sets the variables of `auth_request_set`.
    pub(super) fn forward_auth(&mut self) -> Result<Option<Value>, String> {
        let Some(request) = self.get("auth_request").filter(|request| request.arg(0) != "off") else { return Ok(None) };
        let mut forward = json!({ "url": self.service_url(request)? });
        for set in self.all(&["auth_request_set"]) {
            let value = match set.arg(1).strip_prefix("$upstream_http_").map(|name| name.replace('_', "-")) {
                // Roo passes these on to the client by itself.
                Some(name) if name == "set-cookie" || name == "location" => Vec::new(),
                Some(name) => {
                    push(&mut forward["copy_headers"], name.as_str());
                    vec![Piece::placeholder(&format!("header.{name}"))]
                }
                None => vec![Piece::Unknown(set.arg(0).to_owned())],
            };
            self.set(set, Template(value));
        }
        Ok(Some(forward))
    }

    fn service_url(&self, request: &Directive) -> Result<String, String> {
        let mut state = Self { is_subrequest: true, ..self.within(&ALWAYS)? };
        state.request.rewrite(&Template::of(request.arg(0)).with_query()).map_err(|fault| request.fault(fault))?;
        let rules = state.restart()?;
        let unusual = |how: &str| request.fault(format!("{how}; write this rule with `auth.forward` or `auth.oidc`"));
        let [Rule { document, .. }] = &rules[..] else { return Err(unusual("depends on conditions")) };
        if let Some(reason) = document["closed"].as_str() {
            return Err(reason.to_owned());
        }
        let target = lookup::rewrites(document).last().map(|last| text(&last["to"]).trim_end_matches('?'));
        let server = document["to"].as_str().filter(|to| to.starts_with("http") && document.get("files").is_none());
        let Some((server, target)) = server.zip(target.filter(|target| !target.contains('$'))) else {
            return Err(unusual("does not lead to one HTTP URL"));
        };
        if let Some((name, _)) = members(&document["headers"]["request"]["set"]).next() {
            return Err(unusual(&format!("sends the header {}, which Roo cannot", quoted(name))));
        }
        if document.get("standby").is_some() {
            self.context.warn(request.fault("has backup servers, which are left out: `auth.forward` takes one URL"));
        }
        if document["tls"]["insecure"] == true {
            self.context.warn(request.fault("does not verify the service's certificate, but Roo does"));
        }
        Ok(ENDPOINTS.iter().fold(format!("{server}{target}"), |url, (from, to)| url.replace(from, to)))
    }
}
