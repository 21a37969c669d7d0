//! The authorization code flow with PKCE. All that the callback needs is encrypted in `state`, so any node can finish it.

use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::StatusCode;
use serde::{Deserialize, Serialize};

use super::grant::Grant;
use super::provider::Fault;
use super::renewal::Renewable;
use super::return_path::{ReturnCookie, for_state, return_path};
use super::service::with_query;
use super::session::{Session, set_cookie};
use super::{CALLBACK, Oidc, claims, github, page, parameter, parameters, query, random, rule_id, sessions, url};
use crate::message::cookie::{OIDC_PREFIX, cookie, cookies};
use crate::message::failure::Refusal;
use crate::pipeline::context::{LocalReply, RequestContext};
use crate::pipeline::policies::auth::UNAVAILABLE;
use crate::worker::sessions::{self, now};

const FAILED: Refusal =
    Refusal { status: StatusCode::FORBIDDEN, reason: "auth-login-failed", message: "the login failed" };

/// How long the user may take at the provider.
const LOGIN_TIMEOUT: Duration = Duration::from_mins(30);

const NO_REFRESH_TOKEN: &str = "The provider sent no refresh token, which auth.oidc.refresh needs. Allow the refresh token grant \
    for this client, and ask for offline access in auth.oidc.scopes or auth.oidc.login_parameters.";

#[derive(Serialize, Deserialize)]
struct State {
    /// The name of a cookie that only the browser which started the login has.
    cookie: String,
    verifier: String,
    nonce: String,
    /// The path and query to return to, unless a [`ReturnCookie`] has a longer one.
    path: String,
    expires: u64,
}

impl Oidc {
    /// Redirects to the provider. The login ends at `path`.
    pub(super) async fn start_login(
        &self,
        context: &RequestContext<'_>,
        path: &str,
        other_account: bool,
    ) -> LocalReply {
        let path = return_path(context, path);
        if !context.is_https() {
            let link = page::link(&format!("https://{}{path}", context.target.host), "Try HTTPS");
            return page::refusal(context, &FAILED, "auth.oidc needs HTTPS. Serve this route over HTTPS.", &link);
        }

        let Some(key) = sessions(context).key() else { return page::not_ready(context, path) };
        let endpoints = match self.provider.discover(&context.client.worker).await {
            Ok(endpoints) => endpoints,
            Err(fault) => return failure(context, fault, path),
        };

        let state = State {
            cookie: login_cookie(context),
            verifier: random::<32>(),
            nonce: random::<16>(),
            path: for_state(context, path).to_owned(),
            expires: now() + LOGIN_TIMEOUT.as_millis() as u64,
        };
        let sealed = key.seal(&self.cookie.context("state", &context.target.host), &state);

        let parameters = [
            ("response_type", "code"),
            ("client_id", &self.settings.client_id),
            ("redirect_uri", &url(context, CALLBACK)),
            ("scope", &parameters::scopes(&self.sharing_rules(context), &endpoints)),
            ("state", &format!("{}{sealed}", rule_id(context.entry))),
            ("nonce", &state.nonce),
            ("code_challenge", &URL_SAFE_NO_PAD.encode(digest(&SHA256, state.verifier.as_bytes()))),
            ("code_challenge_method", "S256"),
        ];
        let parameters = [&parameters[..], &parameters::optional(&self.settings, &endpoints, other_account)].concat();

        let mut reply = page::redirect(context, with_query(&endpoints.authorization, &parameters));
        set_cookie(&mut reply, &state.cookie, "1", "/", LOGIN_TIMEOUT.as_secs());
        if state.path != path {
            ReturnCookie::of_login(&state.nonce).set(context.request, &mut reply, &key, path, LOGIN_TIMEOUT.as_secs());
        }
        reply
    }

    pub(super) async fn finish_login(&self, context: &RequestContext<'_>) -> LocalReply {
        let request = context.request;
        let host = &context.target.host;
        let prefix = context.entry.prefix().as_str();
        let Some(key) = sessions(context).key() else { return page::not_ready(context, prefix) };

        let state = parameter(query(request), "state").unwrap_or_default();
        let state = state.strip_prefix(&rule_id(context.entry)).unwrap_or_default();
        let Some(mut state) = key.open::<State>(&self.cookie.context("state", host), state.as_bytes()) else {
            return expired(context, prefix);
        };

        let return_cookie = ReturnCookie::of_login(&state.nonce);
        state.path = return_cookie.read(request, &key).unwrap_or(state.path);
        let mut reply = page::redirect(context, url(context, &state.path));
        return_cookie.remove(request, &mut reply);

        let existing = self.cookie.session.read(request).and_then(|sealed| self.cookie.open(&key, host, &sealed));
        let existing = existing.zip(parameter(query(request), "code"));
        // The Back button repeats the callback. A provider may revoke its tokens if it sees the code again.
        if existing.as_ref().is_some_and(|(session, code)| session.code == code_hash(&state, code)) {
            return reply;
        }
        // Another tab has logged in since this login began.
        let is_done =
            existing.is_some_and(|(session, _)| session.started + LOGIN_TIMEOUT.as_millis() as u64 >= state.expires);
        if now() >= state.expires || cookie(request, &state.cookie).is_none() {
            return if is_done { reply } else { expired(context, &state.path) };
        }

        let (session, id_token) = match self.new_session(context, &state).await {
            Ok(new) => new,
            Err(_) if is_done => return reply,
            Err(fault) => return failure(context, fault, &state.path),
        };

        let sealed = self.cookie.seal(&key, host, &session);
        let seconds = (session.expires - session.started).div_ceil(1000);
        if !self.cookie.session.fits(&sealed) {
            let message = "The user's claims do not fit into the cookies. Shorten auth.oidc.claims_to_headers or auth.oidc.allow.groups.";
            return page::refusal(context, &FAILED, message, &page::login_links(context, &state.path, "Try again"));
        }
        self.cookie.session.set(request, &mut reply, &sealed, seconds);

        let id_token = id_token.map(|token| key.seal(&self.cookie.context("id-token", host), &token));
        if let Some(sealed) = id_token.filter(|sealed| self.cookie.id_token.fits(sealed)) {
            self.cookie.id_token.set(request, &mut reply, &sealed, seconds);
        }
        reply
    }

    /// The session, and the ID token if a logout can use it.
    async fn new_session(
        &self,
        context: &RequestContext<'_>,
        state: &State,
    ) -> Result<(Session, Option<String>), Fault> {
        let settings = &*self.settings;
        let worker = &context.client.worker;
        let query = query(context.request);
        let is_github = |issuer| settings.is_github() && issuer == github::authorization_server(&settings.issuer);
        // RFC 9207: the code of one provider must not be sent to another.
        if parameter(query, "iss").is_some_and(|issuer| issuer != settings.issuer && !is_github(issuer)) {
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
        let tokens = endpoints.token.redeem(worker, settings, &grant).await?;

        let rules = self.sharing_rules(context);
        let grant = Grant { worker, endpoints: &endpoints, settings, rules: &rules };
        let (claims, userinfo) = grant.claims(&tokens, &state.nonce).await?;

        let lifetime = rules.iter().map(|rule| rule.session).fold(settings.session, Duration::max);
        let expires = started + lifetime.as_millis() as u64;
        let token = || grant.token(&tokens).ok_or_else(|| Fault::Refused(NO_REFRESH_TOKEN.to_owned()));
        let token = rules.iter().any(|rule| rule.refresh.is_some()).then(token).transpose()?;
        let session = Session {
            id: claims["sid"].as_str().map_or_else(random::<12>, str::to_owned),
            started,
            expires,
            claims: claims::used_by(&rules, &claims),
            code: code_hash(state, &code),
            renewal: token.map(|token| Renewable::new(token, userinfo, expires)),
        };

        let has_logout = endpoints.end_session.is_some() || rules.iter().any(|rule| rule.logout_url.is_some());
        Ok((session, tokens["id_token"].as_str().filter(|_| has_logout).map(str::to_owned)))
    }
}

fn code_hash(state: &State, code: &str) -> String {
    format!("{:.8}", sessions::digest(&[&state.nonce, code]))
}

fn expired(context: &RequestContext<'_>, path: &str) -> LocalReply {
    let message = "This login has expired, or was started in another browser. It also needs cookies.";
    page::refusal(context, &FAILED, message, &page::link(&url(context, path), "Try again"))
}

fn authorization_error(query: &str) -> Fault {
    let text = |name| parameter(query, name).unwrap_or_default();
    let (error, description) = (text("error"), text("error_description"));
    let check = match error.as_str() {
        "access_denied" => "",
        "invalid_scope" => " Check auth.oidc.scopes.",
        _ => " Check auth.oidc.client_id and auth.oidc.login_parameters.",
    };
    Fault::Refused(format!("The provider sent no code ({}).{check}", format!("{error:.100} {description:.300}").trim()))
}

fn failure(context: &RequestContext<'_>, fault: Fault, path: &str) -> LocalReply {
    let (refusal, message) = match fault {
        Fault::Unavailable(message) => (&UNAVAILABLE, message),
        Fault::Refused(message) => (&FAILED, message),
    };
    let message = format!("{message} The redirect URI to register is {}", url(context, CALLBACK));
    page::refusal(context, refusal, &message, &page::login_links(context, path, "Try again"))
}

/// The name of the browser's login cookie, or a new one. Logins share it, so these cookies do not pile up. Its name is
/// random, and not its value, so that tabs which start at the same moment do not overwrite each other's.
fn login_cookie(context: &RequestContext<'_>) -> String {
    let new = format!("{OIDC_PREFIX}login-{}", random::<16>());
    let prefix = &new[..OIDC_PREFIX.len() + "login-".len()];
    let mut names = cookies(context.request).filter_map(|(name, _)| str::from_utf8(name).ok());
    names.find(|name| name.len() == new.len() && name.starts_with(prefix)).unwrap_or(&new).to_owned()
}
