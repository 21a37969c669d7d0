//! The token endpoint: client authentication, and which responses are refusals.

use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use roo_route::policy::OidcSettings;
use serde_json::Value;

use super::provider::Fault;
use super::service::{Service, TIMEOUT, encoded, form, json_body};
use crate::worker::Worker;

/// The response may have the only valid refresh token. Requests do not wait this long for it.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(45);
const CHECK_CLIENT: &str = "Check auth.oidc.client_id and auth.oidc.client_secret.";

pub(super) struct TokenEndpoint {
    service: Service,
    /// Whether `client_secret_post` is tried first. Discovery does not say which method a client is registered for.
    posts_secret: AtomicBool,
}

/// Each has the provider's reason.
enum Rejection {
    Unavailable(String),
    Client(String),
    Grant(String),
    Other(String),
}

impl TokenEndpoint {
    pub(super) fn new(service: Service, posts_secret: bool) -> TokenEndpoint {
        TokenEndpoint { service, posts_secret: posts_secret.into() }
    }

    /// The token response for an authorization code or a refresh token.
    pub(super) async fn redeem(
        &self,
        worker: &Rc<Worker>,
        settings: &OidcSettings,
        grant: &[(&str, &str)],
    ) -> Result<Value, Fault> {
        let posts_secret = self.posts_secret.load(Ordering::Relaxed);
        let mut result = self.send(worker, settings, grant, posts_secret).await;
        if let Err(Rejection::Client(first)) = &result {
            result = match self.send(worker, settings, grant, !posts_secret).await {
                Ok(tokens) => {
                    self.posts_secret.store(!posts_secret, Ordering::Relaxed);
                    Ok(tokens)
                }
                Err(Rejection::Client(second) | Rejection::Grant(second) | Rejection::Other(second)) => {
                    let [basic, post] = if posts_secret { [&second, first] } else { [first, &second] };
                    Err(Rejection::Client(format!(
                        "with client_secret_basic: {basic}; with client_secret_post: {post}"
                    )))
                }
                unavailable => unavailable,
            };
        }

        let credential = if has_code(grant) { "code" } else { "refresh token" };
        result.map_err(|rejection| match rejection {
            Rejection::Unavailable(why) => {
                Fault::Unavailable(format!("The provider's token endpoint is not available: {why}."))
            }
            Rejection::Client(why) => {
                Fault::Refused(format!("The provider refused the client ({why}). {CHECK_CLIENT}"))
            }
            Rejection::Grant(why) => {
                Fault::Refused(format!("The {credential} has expired or was used before ({why})."))
            }
            Rejection::Other(why) => {
                Fault::Refused(format!("The provider refused the {credential} ({why}). {CHECK_CLIENT}"))
            }
        })
    }

    async fn send(
        &self,
        worker: &Rc<Worker>,
        settings: &OidcSettings,
        grant: &[(&str, &str)],
        posts_secret: bool,
    ) -> Result<Value, Rejection> {
        let id = settings.client_id.as_str();
        let secret = settings.client_secret.0.as_str();
        let basic = STANDARD.encode(format!("{}:{}", encoded(id), encoded(secret)));
        let (authorization, body) = match posts_secret {
            true => (None, form(&[grant, &[("client_id", id), ("client_secret", secret)]].concat())),
            false => (Some(format!("Basic {basic}")), form(grant)),
        };

        let timeout = if has_code(grant) { TIMEOUT } else { REFRESH_TIMEOUT };
        let response =
            self.service.call(worker, "", authorization, Some(body), timeout).await.map_err(Rejection::Unavailable)?;
        let status = response.status();
        let body = json_body(&response);
        let error = body["error"].as_str();
        let description = body["error_description"].as_str().unwrap_or_default();

        // Users and logs get the description, and some providers repeat the request in it.
        let tokens = grant.iter().filter(|(name, _)| *name == "refresh_token").map(|(_, token)| *token);
        let has_secret =
            [secret, &encoded(secret), &basic].into_iter().chain(tokens).any(|it| description.contains(it));
        let why =
            format!("{:.100} {:.300}", error.unwrap_or(status.as_str()), if has_secret { "" } else { description });
        let why = why.trim().to_owned();

        // GitHub sends errors with status 200, and Glewlwyd without a body. Any other page is from a gateway.
        let is_from_provider = body.is_object() || response.body().is_empty();
        Err(match (status.as_u16(), error) {
            (200, None) if body.is_object() => return Ok(body),
            (200, None) => Rejection::Unavailable("its response is not JSON".to_owned()),
            // Dex refuses a removed user with status 500. These OAuth errors blame the request; any other text may be an outage.
            (500, Some("invalid_request" | "invalid_grant" | "access_denied")) if !has_code(grant) => {
                Rejection::Grant(why)
            }
            (404.., _) | (_, Some("temporarily_unavailable" | "server_error")) => Rejection::Unavailable(why),
            (_, Some("invalid_grant" | "bad_verification_code" | "bad_refresh_token")) => Rejection::Grant(why),
            (401, _) | (_, Some("invalid_client" | "unauthorized_client")) => Rejection::Client(why),
            (200 | 400 | 403, _) if is_from_provider => Rejection::Other(why),
            _ => Rejection::Unavailable(why),
        })
    }
}

fn has_code(grant: &[(&str, &str)]) -> bool {
    grant.iter().any(|(name, _)| *name == "code")
}
