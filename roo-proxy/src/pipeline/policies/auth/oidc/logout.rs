//! Logout and back-channel logout. They run before the rule's other policies, which must not keep a session alive.

use std::time::Duration;

use bytes::Bytes;
use http::StatusCode;

use super::provider::{Fault, Provider, with_query};
use super::session::{SessionCookie, set_cookie};
use super::{BACKCHANNEL_LOGOUT, CALLBACK, LOGOUT, PREFIX};
use super::{claims, header, page, parameter, sessions, settings_of_origin};
use crate::fields::keys;
use crate::message::cookie::cookie;
use crate::message::failure::{Failure, Refusal};
use crate::pipeline::context::{LocalReply, RequestContext};
use crate::pipeline::explain::Explainer;
use crate::pipeline::policies::auth::{UNAVAILABLE, unavailable};
use crate::pipeline::policies::{Decision, Policy};
use crate::route::policy::OidcSettings;
use crate::router::Entry;
use crate::router::index::UNKNOWN_PATH;
use crate::worker::sessions::{Revocation, now};

const INVALID_TOKEN: Refusal =
    Refusal { status: StatusCode::BAD_REQUEST, reason: "auth-logout-failed", message: "the logout token is not valid" };

const LOGOUT_EVENT: &str = "http://schemas.openid.net/event/backchannel-logout";
/// Older providers set no `exp` in a logout token.
const TOKEN_AGE_MAX: Duration = Duration::from_mins(10);
/// The link to the provider's logout is left out after this time.
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(2);

pub(in crate::pipeline::policies) fn compile(entry: &Entry) -> Option<Box<dyn Policy>> {
    let settings: OidcSettings = entry.route.get(keys::OIDC)?;
    Some(Box::new(Logout { provider: Provider::new(entry, &settings), settings }))
}

struct Logout {
    settings: OidcSettings,
    provider: Provider,
}

impl Policy for Logout {
    fn explain(&self, _: &mut Explainer<'_>) {}

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        let (context, request) = (&*context, context.request);
        if !request.path.starts_with(PREFIX) {
            return Decision::Continue;
        }
        match (request.method, request.path.split('?').next().unwrap_or_default()) {
            ("GET", CALLBACK) => Decision::Continue,
            // Another site cannot log the user out without a click.
            ("GET" | "POST", LOGOUT)
                if header(request, "sec-fetch-site").is_some_and(|site| site.ends_with(b"-site")) =>
            {
                Decision::Reply(page::show("Log out", "Do you want to log out?", &page::logout_button()))
            }
            ("GET" | "POST", LOGOUT) => Decision::Wait(Box::pin(async move { Err(self.log_out(context).await) })),
            ("POST", BACKCHANNEL_LOGOUT) => Decision::ReplyToBody(Box::new(move |body| {
                Box::pin(async move { self.log_out_by_token(context, &String::from_utf8_lossy(&body)).await })
            })),
            _ => Decision::Reply(context.fail(Failure::Policy(&UNKNOWN_PATH))),
        }
    }
}

impl Logout {
    /// Ends the browser's sessions with every client of the origin.
    async fn log_out(&self, context: &RequestContext<'_>) -> LocalReply {
        let sessions = sessions(context);
        let Some(key) = sessions.key() else { return unavailable(context) };
        let (mut names, mut is_stored) = (Vec::new(), true);
        for settings in settings_of_origin(context) {
            let own = SessionCookie::new(&settings);
            let sealed = cookie(context.request, &own.name).filter(|_| !names.contains(&own.name));
            let Some(session) = sealed.and_then(|sealed| own.open(&key, &context.target.host, sealed)) else {
                continue;
            };
            names.push(own.name);
            // A cookie that is replayed causes no further write.
            if let Some(user) = claims::user(&settings, &session.claims)
                && now() < session.expires
                && !sessions.is_revoked(&user, Some(&session.id), session.started)
                && let Some(revocation) = Revocation::of_logout(
                    user.issuer,
                    Some(user.subject),
                    Some(&session.id),
                    now().max(session.started),
                )
            {
                is_stored &= sessions.revoke(revocation).await;
            }
        }
        let actions = page::link(context.entry.prefix().as_str(), "Log in again") + &self.provider_link(context).await;
        let mut reply = if is_stored {
            page::show("Logged out", "You are logged out. You may still be logged in at the provider.", &actions)
        } else {
            let message = "This browser is logged out, but the cluster could not store the logout.";
            page::refusal(context, &UNAVAILABLE, message, &actions)
        };
        names.iter().for_each(|name| set_cookie(&mut reply, name, "", 0));
        reply
    }

    async fn provider_link(&self, context: &RequestContext<'_>) -> String {
        let endpoints = tokio::time::timeout(DISCOVERY_TIMEOUT, self.provider.last_or_discover(&context.client.worker));
        let Some(url) = endpoints.await.ok().and_then(|endpoints| endpoints.ok()?.end_session.clone()) else {
            return String::new();
        };
        page::link(&with_query(&url, &[("client_id", &self.settings.client_id)]), "Log out at the provider")
    }

    /// OpenID Connect Back-Channel Logout 1.0, §2.6.
    async fn log_out_by_token(&self, context: &RequestContext<'_>, form: &str) -> LocalReply {
        let (settings, worker) = (&self.settings, &context.client.worker);
        let token = parameter(form, "logout_token").unwrap_or_default();
        let verified = async {
            let endpoints = self.provider.discover(worker).await?;
            endpoints.verify(worker, token.as_bytes(), std::slice::from_ref(&settings.client_id)).await
        };
        let claims = match verified.await {
            Ok(claims) => claims,
            Err(Fault::Refused(message)) => return context.refuse_with_message(&INVALID_TOKEN, &message),
            Err(Fault::Unavailable(_)) => return unavailable(context),
        };
        let is_logout_token = claims["events"][LOGOUT_EVENT].is_object()
            && claims["nonce"].is_null()
            && Duration::from_millis(now().abs_diff(claims::time(&claims, "iat"))) < TOKEN_AGE_MAX;
        let revocation = Revocation::of_logout(&settings.issuer, claims["sub"].as_str(), claims["sid"].as_str(), now());
        let Some(revocation) = revocation.filter(|_| is_logout_token) else { return context.refuse(&INVALID_TOKEN) };
        if sessions(context).revoke(revocation).await {
            page::reply(StatusCode::OK, Bytes::new())
        } else {
            unavailable(context)
        }
    }
}
