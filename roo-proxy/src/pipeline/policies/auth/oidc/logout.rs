//! Logout and back-channel logout. They run before the rule's other policies, which must not keep a session alive.

use std::sync::Arc;

use std::time::Duration;

use bytes::Bytes;
use http::StatusCode;
use roo_route::policy::OidcSettings;

use super::provider::{Fault, Provider};
use super::service::{encoded, with_query};
use super::session::SessionCookie;
use super::{Endpoint, LOGOUT, claims, header, page, parameter, sessions, settings_of_origin, url};
use crate::message::failure::{Failure, Refusal};
use crate::pipeline::context::{LocalReply, RequestContext};
use crate::pipeline::explain::Explainer;
use crate::pipeline::policies::auth::{UNAVAILABLE, unavailable};
use crate::pipeline::policies::{Decision, Policy};
use crate::router::Entry;
use crate::router::index::UNKNOWN_PATH;
use crate::worker::sessions::{Revocation, SessionKey, now};

const INVALID_TOKEN: Refusal =
    Refusal { status: StatusCode::BAD_REQUEST, reason: "auth-logout-failed", message: "the logout token is not valid" };

const LOGOUT_EVENT: &str = "http://schemas.openid.net/event/backchannel-logout";
/// Older providers set no `exp` in a logout token.
const TOKEN_AGE_MAX: Duration = Duration::from_mins(10);
/// The link to the provider's logout is left out after this time.
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(2);

pub(in crate::pipeline::policies) fn compile(entry: &Entry) -> Option<Box<dyn Policy>> {
    let settings = entry.route.settings().oidc()?.clone();
    Some(Box::new(Logout { provider: Provider::new(entry, &settings), settings }))
}

struct Logout {
    settings: Arc<OidcSettings>,
    provider: Provider,
}

impl Policy for Logout {
    fn explain(&self, explainer: &mut Explainer<'_>) {
        let (what, status) = match Endpoint::of(explainer.request) {
            None | Some(Endpoint::Login | Endpoint::Callback) => return,
            Some(Endpoint::Logout) if self.settings.logout_url.is_some() => ("it logs the user out", StatusCode::FOUND),
            Some(Endpoint::Logout) => ("it logs the user out", StatusCode::OK),
            Some(Endpoint::BackchannelLogout) => ("it ends the sessions that a logout token names", StatusCode::OK),
            Some(Endpoint::Unknown) => ("it has no endpoint for this method and path", UNKNOWN_PATH.status),
        };
        Endpoint::explain(explainer, what, status);
    }

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        let (context, request) = (&*context, context.request);
        let Some(endpoint) = Endpoint::of(request) else { return Decision::Continue };
        match endpoint {
            Endpoint::Login | Endpoint::Callback => Decision::Continue,
            // Another site cannot log the user out without a click.
            Endpoint::Logout if header(request, "sec-fetch-site").is_some_and(|site| site.ends_with(b"-site")) => {
                let button = page::logout_button(&self.settings.client_id);
                Decision::Reply(page::show("Log out", "Do you want to log out?", &button))
            }
            Endpoint::Logout => Decision::Wait(Box::pin(async move { Err(self.log_out(context).await) })),
            Endpoint::BackchannelLogout => Decision::ReplyToBody(Box::new(move |body| {
                Box::pin(async move { self.log_out_by_token(context, &String::from_utf8_lossy(&body)).await })
            })),
            Endpoint::Unknown => Decision::Reply(context.fail(Failure::Policy(&UNKNOWN_PATH))),
        }
    }
}

impl Logout {
    /// Ends the browser's sessions with every client of the origin.
    async fn log_out(&self, context: &RequestContext<'_>) -> LocalReply {
        let sessions = sessions(context);
        let Some(key) = sessions.key() else { return page::not_ready(context, LOGOUT) };

        let rules = settings_of_origin(context);
        let mut cookies = Vec::<SessionCookie>::new();
        let mut is_stored = true;
        for settings in &rules {
            let own = SessionCookie::new(settings);
            let is_new = cookies.iter().all(|known| known.session.name != own.session.name);
            let sealed = own.session.read(context.request).filter(|_| is_new);
            let Some(session) = sealed.and_then(|sealed| own.open(&key, &context.target.host, &sealed)) else {
                continue;
            };
            cookies.push(own);

            // A cookie that is replayed causes no further write.
            if let Some(user) = claims::user(settings, &session.claims)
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

        let mut sharing = rules.iter().rev().filter(|rule| rule.shares_session_with(&self.settings));
        let template = sharing.find_map(|rule| rule.logout_url.as_deref());
        let provider_url = self.provider_url(context, &key, template).await;

        let mut actions = page::login_links(context, context.entry.prefix().as_str(), "Log in again");
        actions.extend(provider_url.iter().map(|url| page::link(url, "Log out at the provider")));
        let mut reply = if let Some(url) = provider_url.filter(|_| is_stored && template.is_some()) {
            page::redirect(context, url)
        } else if is_stored {
            page::show("Logged out", "You are logged out. You may still be logged in at the provider.", &actions)
        } else {
            let message = "This browser is logged out, but the cluster could not store the logout.";
            page::refusal(context, &UNAVAILABLE, message, &actions)
        };

        for cookie in cookies.iter().flat_map(|own| [&own.session, &own.id_token]) {
            cookie.remove(context.request, &mut reply);
        }
        reply
    }

    /// `template` with its values, or else the provider's `end_session_endpoint`.
    async fn provider_url(
        &self,
        context: &RequestContext<'_>,
        key: &SessionKey,
        template: Option<&str>,
    ) -> Option<String> {
        let (cookie, client_id) = (SessionCookie::new(&self.settings), self.settings.client_id.as_str());
        let sealed = cookie.id_token.read(context.request).unwrap_or_default();
        let id_token = key.open::<String>(&cookie.context("id-token", &context.target.host), &sealed);
        if let Some(template) = template {
            let url =
                template.replace("{client_id}", &encoded(client_id)).replace("{origin}", &encoded(&url(context, "")));
            return Some(if url.contains("{id_token}") {
                url.replace("{id_token}", &encoded(&id_token?))
            } else {
                url
            });
        }
        let endpoints = tokio::time::timeout(DISCOVERY_TIMEOUT, self.provider.last_or_discover(&context.client.worker));
        let mut parameters = vec![("client_id", client_id)];
        parameters.extend(id_token.as_deref().map(|token| ("id_token_hint", token)));
        Some(with_query(endpoints.await.ok()?.ok()?.end_session.as_ref()?, &parameters))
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
