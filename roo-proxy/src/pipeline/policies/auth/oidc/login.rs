//! The authorization code flow with PKCE. All that the callback needs is encrypted in `state`, so any node can finish it.

use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::provider::{Fault, with_query};
use super::session::{Session, set_cookie};
use super::{CALLBACK, Oidc, claims, https_origin, page, parameter, query, rule_id, sessions, settings_of_origin};
use crate::fields::keys;
use crate::message::cookie::{OIDC_PREFIX, cookie, cookies};
use crate::message::failure::Refusal;
use crate::pipeline::context::{LocalReply, RequestContext};
use crate::pipeline::policies::auth::{UNAVAILABLE, unavailable};
use crate::route::policy::OidcSettings;
use crate::worker::sessions::{now, random_bytes};

const FAILED: Refusal =
    Refusal { status: StatusCode::FORBIDDEN, reason: "auth-login-failed", message: "the login failed" };

/// How long the user may take at the provider.
const LOGIN_TIMEOUT: Duration = Duration::from_mins(30);
/// A longer path and query is replaced by the rule's prefix, since providers limit the length of `state`.
const RETURN_BYTES_MAX: usize = 1024;
/// What browsers accept for the name and value of a cookie.
const COOKIE_BYTES_MAX: usize = 4096;

#[derive(Serialize, Deserialize)]
struct State {
    /// The name of a cookie that only the browser which started the login has.
    cookie: String,
    verifier: String,
    nonce: String,
    /// The path and query to return to.
    path: String,
    expires: u64,
}

impl Oidc {
    pub(super) async fn start_login(&self, context: &RequestContext<'_>) -> LocalReply {
        if !context.is_https() {
            return page::refusal(context, &FAILED, "auth.oidc needs HTTPS. Serve this route over HTTPS.", "");
        }
        let Some(key) = sessions(context).key() else { return unavailable(context) };
        let path: &str = &context.request.path;
        let is_kept = path.starts_with('/') && path.len() <= RETURN_BYTES_MAX;
        let path = if is_kept { path } else { context.entry.prefix().as_str() };
        let endpoints = match self.provider.discover(&context.client.worker).await {
            Ok(endpoints) => endpoints,
            Err(fault) => return failure(context, fault, path),
        };
        let state = State {
            cookie: login_cookie(context),
            verifier: random::<32>(),
            nonce: random::<16>(),
            path: path.to_owned(),
            expires: now() + LOGIN_TIMEOUT.as_millis() as u64,
        };
        let sealed = key.seal(&self.cookie.context("state", &context.target.host), &state);
        let parameters = [
            ("response_type", "code"),
            ("client_id", &self.settings.client_id),
            ("redirect_uri", &url(context, CALLBACK)),
            ("scope", &scopes(&self.settings)),
            ("state", &format!("{}{sealed}", rule_id(context.entry))),
            ("nonce", &state.nonce),
            ("code_challenge", &URL_SAFE_NO_PAD.encode(digest(&SHA256, state.verifier.as_bytes()))),
            ("code_challenge_method", "S256"),
        ];
        let mut reply = page::redirect(context, with_query(&endpoints.authorization, &parameters));
        set_cookie(&mut reply, &state.cookie, "1", LOGIN_TIMEOUT.as_secs());
        reply
    }

    pub(super) async fn finish_login(&self, context: &RequestContext<'_>) -> LocalReply {
        let Some(key) = sessions(context).key() else { return unavailable(context) };
        let host = &context.target.host;
        let state = parameter(query(context.request), "state").unwrap_or_default();
        let state = state.strip_prefix(&rule_id(context.entry)).unwrap_or_default();
        let state = key.open::<State>(&self.cookie.context("state", host), state.as_bytes());
        let is_valid = |state: &State| now() < state.expires && cookie(context.request, &state.cookie).is_some();
        let Some(state) = state.filter(is_valid) else {
            let message = "This login has expired, or was started in another browser. It also needs cookies.";
            return page::refusal(context, &FAILED, message, &try_again(context, context.entry.prefix().as_str()));
        };
        let session = match self.new_session(context, &state).await {
            Ok(session) => session,
            Err(fault) => return failure(context, fault, &state.path),
        };
        let sealed = self.cookie.seal(&key, host, &session);
        if self.cookie.name.len() + sealed.len() >= COOKIE_BYTES_MAX {
            let message = "The user's claims do not fit into a cookie. Shorten auth.oidc.claims_to_headers or auth.oidc.allow.groups.";
            return page::refusal(context, &FAILED, message, "");
        }
        let mut reply = page::redirect(context, url(context, &state.path));
        set_cookie(&mut reply, &self.cookie.name, &sealed, (session.expires - session.started).div_ceil(1000));
        reply
    }

    async fn new_session(&self, context: &RequestContext<'_>, state: &State) -> Result<Session, Fault> {
        let (settings, worker, query) = (&self.settings, &context.client.worker, query(context.request));
        // RFC 9207: the code of one provider must not be sent to another.
        if parameter(query, "iss").is_some_and(|issuer| issuer != settings.issuer) {
            return Err(Fault::Refused("The response is not from auth.oidc.issuer.".to_owned()));
        }
        let code = parameter(query, "code").ok_or_else(|| authorization_error(query))?;
        // Before the provider vouches for the user, so that a revocation in between ends the session.
        let started = now();
        let endpoints = self.provider.last_or_discover(worker).await?;
        let grant = [
            ("grant_type", "authorization_code"),
            ("code", &code),
            ("redirect_uri", &url(context, CALLBACK)),
            ("code_verifier", &state.verifier),
        ];
        let tokens = endpoints.redeem(worker, settings, &grant).await?;
        let id_token = tokens["id_token"].as_str().unwrap_or_default().as_bytes();
        let mut claims = endpoints.verify(worker, id_token, std::slice::from_ref(&settings.client_id)).await?;
        check_id_token(settings, &claims, &state.nonce)
            .map_err(|why| Fault::Refused(format!("The provider's ID token is not valid: {why}.")))?;

        let mut rules = settings_of_origin(context);
        rules.retain(|rule| (&rule.issuer, &rule.client_id) == (&settings.issuer, &settings.client_id));
        let id = claims["sid"].as_str().map_or_else(random::<12>, str::to_owned);
        if claims::lacks_any(&rules, &claims)
            && let Some(token) = tokens["access_token"].as_str()
        {
            match endpoints.userinfo(worker, token).await {
                Ok(userinfo) => claims::complete(&mut claims, &userinfo),
                Err(fault) if claims::lacks_for_allow(&rules, &claims) => return Err(fault),
                Err(_) => {}
            }
        }
        let lifetime = rules.iter().map(|rule| rule.session).fold(settings.session, Duration::max);
        Ok(Session {
            id,
            started,
            expires: started + lifetime.as_millis() as u64,
            claims: claims::used_by(&rules, &claims),
        })
    }
}

/// OpenID Connect Core §3.1.3.7, beyond the signature, the issuer and the audience.
fn check_id_token(settings: &OidcSettings, claims: &Value, nonce: &str) -> Result<(), &'static str> {
    let has_other_audience = claims["aud"].as_array().is_some_and(|audience| audience.len() > 1);
    if claims["nonce"] != nonce {
        Err("its nonce is not that of this login")
    } else if (has_other_audience || !claims["azp"].is_null()) && claims["azp"] != *settings.client_id {
        Err("its azp is not auth.oidc.client_id")
    } else if !claims["exp"].is_number() || claims::user(settings, claims).is_none() {
        Err("it lacks exp or sub")
    } else {
        Ok(())
    }
}

fn authorization_error(query: &str) -> Fault {
    let text = |name| parameter(query, name).unwrap_or_default();
    let (error, description) = (text("error"), text("error_description"));
    let check = match error.as_str() {
        "access_denied" => "",
        "invalid_scope" => " Check auth.oidc.scopes.",
        _ => " Check auth.oidc.client_id.",
    };
    Fault::Refused(format!("The provider sent no code ({}).{check}", format!("{error:.100} {description:.300}").trim()))
}

fn failure(context: &RequestContext<'_>, fault: Fault, path: &str) -> LocalReply {
    let (refusal, message) = match fault {
        Fault::Unavailable(message) => (&UNAVAILABLE, message),
        Fault::Refused(message) => (&FAILED, message),
    };
    let message = format!("{message} The redirect URI to register is {}", url(context, CALLBACK));
    page::refusal(context, refusal, &message, &try_again(context, path))
}

fn try_again(context: &RequestContext<'_>, path: &str) -> String {
    page::link(&url(context, path), "Try again")
}

/// With the origin in front, no path leads to another host.
fn url(context: &RequestContext<'_>, path: &str) -> String {
    format!("{}{path}", https_origin(context.target.host.as_str(), context.target.port))
}

/// The name of the browser's login cookie, or a new one. Logins share it, so these cookies do not pile up. Its name is
/// random, and not its value, so that tabs which start at the same moment do not overwrite each other's.
fn login_cookie(context: &RequestContext<'_>) -> String {
    let new = format!("{OIDC_PREFIX}login-{}", random::<16>());
    let prefix = &new[..OIDC_PREFIX.len() + "login-".len()];
    let mut names = cookies(context.request).filter_map(|(name, _)| str::from_utf8(name).ok());
    names.find(|name| name.len() == new.len() && name.starts_with(prefix)).unwrap_or(&new).to_owned()
}

fn scopes(settings: &OidcSettings) -> String {
    let own = settings.scopes.join(" ");
    let scopes = if own.is_empty() { keys::OIDC_SCOPES.default_value().join(" ") } else { own };
    let others = scopes.split_whitespace().filter(|scope| *scope != "openid");
    std::iter::once("openid").chain(others).collect::<Vec<_>>().join(" ")
}

fn random<const BYTES: usize>() -> String {
    URL_SAFE_NO_PAD.encode(random_bytes::<BYTES>())
}
