//! OpenID Connect: admits requests that have a session or a bearer token, and sends browsers to the provider.

mod claims;
mod login;
pub(in crate::pipeline::policies) mod logout;
mod page;
mod provider;
mod session;

use std::cell::RefCell;
use std::hash::BuildHasher;
use std::rc::Rc;
use std::sync::Arc;

use http::{HeaderValue, StatusCode};
use percent_encoding::percent_decode_str;
use serde_json::Value;

use self::provider::Provider;
use self::session::SessionCookie;
use super::cache::Cache;
use super::{REQUIRED, credentials, unauthorized, unavailable};
use crate::codec::{Kind, Request};
use crate::fields::keys;
use crate::message::cookie::cookie;
use crate::message::failure::Refusal;
use crate::message::header_edits::SharedEdits;
use crate::message::local_reply::Form;
use crate::pipeline::context::{LocalReply, RequestContext};
use crate::pipeline::explain::Explainer;
use crate::pipeline::policies::ban::NeedsLogin;
use crate::pipeline::policies::{Decision, Policy};
use crate::route::host::HostName;
use crate::route::policy::OidcSettings;
use crate::router::Entry;
use crate::router::rules::Rules;
use crate::worker::login::Login;
use crate::worker::sessions::{Sessions, digest, now};

/// Roo answers these paths itself on a host that has a rule with `auth.oidc`.
const PREFIX: &str = "/.roo/oidc/";
const CALLBACK: &str = "/.roo/oidc/callback";
const LOGOUT: &str = "/.roo/oidc/logout";
const BACKCHANNEL_LOGOUT: &str = "/.roo/oidc/backchannel-logout";

/// A bearer token is verified again after so many milliseconds, since its key may have been withdrawn.
const TOKEN_REMEMBERED_FOR: u64 = 60_000;

const DENIED: Refusal = Refusal { status: StatusCode::FORBIDDEN, reason: "auth-denied", message: "access is denied" };
const INVALID_TOKEN: Refusal =
    Refusal { status: StatusCode::UNAUTHORIZED, reason: "auth-failed", message: "the token is not valid" };

pub(in crate::pipeline::policies) fn compile(entry: &Entry) -> Option<Box<dyn Policy>> {
    let settings: OidcSettings = entry.route.get(keys::OIDC)?;
    let (provider, cookie) = (Provider::new(entry, &settings), SessionCookie::new(&settings));
    Some(Box::new(Oidc { settings, provider, cookie, hasher: foldhash::fast::RandomState::default() }))
}

/// The rule that answers a request for one of Roo's own paths: the one that `state` or `client_id` names, or else the
/// first with `auth.oidc`. The rule whose prefix matches may belong to another service.
#[inline]
pub(in crate::pipeline) fn endpoint_rule(rules: &Rules, request: &Request<'_>) -> Option<Arc<Entry>> {
    if !request.path.starts_with(PREFIX) {
        return None;
    }
    let query = query(request);
    let (state, client) = (parameter(query, "state"), parameter(query, "client_id"));
    let client_of = |entry: &Entry| entry.route.get(keys::OIDC_CLIENT_ID);
    let all = || rules.iter().map(|rule| &rule.entry).filter(|entry| client_of(entry).is_some());
    let is_named = |entry: &&Arc<Entry>| match &state {
        Some(state) => state.starts_with(&rule_id(entry)),
        None => client_of(entry) == client,
    };
    all().find(is_named).or_else(|| all().next()).cloned()
}

fn rule_id(entry: &Entry) -> String {
    digest(&[&entry.origin])
}

struct Oidc {
    settings: OidcSettings,
    provider: Provider,
    cookie: SessionCookie,
    hasher: foldhash::fast::RandomState,
}

/// A cookie or a bearer token that the rule has admitted.
struct Admitted {
    credential: Box<[u8]>,
    host: HostName,
    until: u64,
    login: Rc<Login>,
    user: Rc<str>,
    headers: SharedEdits,
}

thread_local! {
    /// By the id of the rule and a hash of the credential. A hit is compared with the whole credential.
    static ADMITTED: RefCell<Cache<(u64, u64), Rc<Admitted>>> = RefCell::default();
}

impl Policy for Oidc {
    fn explain(&self, explainer: &mut Explainer<'_>) {
        let (issuer, origin) = (&self.settings.issuer, https_origin(explainer.url.host, explainer.url.port));
        let effect = format!("needs a login at {issuer}; the redirect URI to register is {origin}{CALLBACK}");
        explainer.effect(keys::OIDC.path(), effect);
    }

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        let request = context.request;
        if request.path.starts_with(CALLBACK) {
            return Decision::Wait(Box::pin(async move { Err(self.finish_login(context).await) }));
        }
        let sealed = cookie(request, &self.cookie.name).filter(|_| context.is_https());
        if let Some(decided) = sealed.and_then(|sealed| self.check_session(context, sealed)) {
            return decided.map_or_else(Decision::Reply, |()| Decision::Continue);
        }
        match credentials(context, "Bearer").filter(|_| !self.settings.bearer_audience.is_empty()) {
            Some(token) if self.admit_known(context, token) => Decision::Continue,
            Some(token) => Decision::Wait(Box::pin(self.check_token(context, token))),
            None if is_navigation(request) => {
                Decision::Wait(Box::pin(async move { Err(self.start_login(context).await) }))
            }
            None => {
                context.keep(NeedsLogin);
                Decision::Reply(unauthorized(context, &REQUIRED, HeaderValue::from_static("Bearer")))
            }
        }
    }
}

impl Oidc {
    /// `None` if the cookie holds no session, or one that has ended.
    fn check_session(&self, context: &mut RequestContext<'_>, sealed: &[u8]) -> Option<Result<(), LocalReply>> {
        if self.admit_known(context, sealed) {
            return Some(Ok(()));
        }
        let (sessions, version) = (sessions(context), sessions(context).version());
        let session = self.cookie.open(&*sessions.key()?, &context.target.host, sealed)?;
        let until = session.expires.min(session.started + self.settings.session.as_millis() as u64);
        let user = claims::user(&self.settings, &session.claims)?;
        let login = Login::new(sessions, version, &user, Some(&session.id), session.started)?;
        (now() < until).then(|| self.authorize(context, sealed, &session.claims, until, login))
    }

    async fn check_token(&self, context: &mut RequestContext<'_>, token: &[u8]) -> Result<(), LocalReply> {
        let (worker, sessions, version) = (&context.client.worker, sessions(context), sessions(context).version());
        sessions.key().ok_or_else(|| unavailable(context))?;
        let endpoints = self.provider.last_or_discover(worker).await.map_err(|_| unavailable(context))?;
        let claims = match endpoints.verify(worker, token, &self.settings.bearer_audience).await {
            Err(provider::Fault::Unavailable(_)) => return Err(unavailable(context)),
            verified => verified.unwrap_or_default(),
        };
        let until = claims::time(&claims, "exp").min(now() + TOKEN_REMEMBERED_FOR);
        let login = claims::user(&self.settings, &claims).and_then(|user| {
            Login::new(sessions, version, &user, claims["sid"].as_str(), claims::time(&claims, "iat"))
        });
        // A logout token has `events`.
        let Some(login) = login.filter(|_| now() < until && claims["events"].is_null()) else {
            let challenge = HeaderValue::from_static("Bearer error=\"invalid_token\"");
            return Err(unauthorized(context, &INVALID_TOKEN, challenge));
        };
        self.authorize(context, token, &claims, until, login)
    }

    /// Applies the allow rule to verified claims, and remembers a credential that passes.
    fn authorize(
        &self,
        context: &mut RequestContext<'_>,
        credential: &[u8],
        claims: &Value,
        until: u64,
        login: Rc<Login>,
    ) -> Result<(), LocalReply> {
        let user: Rc<str> = claims::email(claims).or(claims["sub"].as_str()).unwrap_or_default().into();
        context.user = Some(user.clone());
        if !claims::is_allowed(&self.settings, claims) {
            let mut message = format!("You are logged in as {user}, and auth.oidc.allow does not admit this user.");
            if claims::is_unverified(claims) {
                message.push_str(" The provider has not verified your e-mail address.");
            }
            return Err(page::refusal(context, &DENIED, &message, &page::logout_button()));
        }
        let headers = claims::headers(&self.settings, claims);
        let bytes = credential.len() + headers.added_bytes(64);
        let (host, headers) = (context.target.host.clone(), headers.into_shared());
        context.edits.headers.extend(&headers);
        context.login = Some(login.clone());
        let admitted = Rc::new(Admitted { credential: credential.into(), host, until, login, user, headers });
        ADMITTED.with_borrow_mut(|cache| cache.insert(self.cache_key(context, credential), admitted, bytes));
        Ok(())
    }

    fn admit_known(&self, context: &mut RequestContext<'_>, credential: &[u8]) -> bool {
        let known = ADMITTED.with_borrow_mut(|cache| cache.get(self.cache_key(context, credential)));
        let Some(known) = known.filter(|known| {
            *known.credential == *credential
                && known.host == context.target.host
                && known.login.version == sessions(context).version()
                && now() < known.until
        }) else {
            return false;
        };
        context.user = Some(known.user.clone());
        context.login = Some(known.login.clone());
        context.edits.headers.extend(&known.headers);
        true
    }

    fn cache_key(&self, context: &RequestContext<'_>, credential: &[u8]) -> (u64, u64) {
        (context.entry.id, self.hasher.hash_one(credential))
    }
}

fn sessions<'a>(context: &RequestContext<'a>) -> &'a Sessions {
    &context.client.worker.shared.sessions
}

/// The settings of all rules of the request's origin that have `auth.oidc`.
fn settings_of_origin(context: &RequestContext<'_>) -> Vec<OidcSettings> {
    let (routes, target) = (context.client.worker.shared.routes.load(), context.target);
    let peer = &context.client.peer;
    let find = |scheme| routes.find_on(context.client.listener(), &target.host, target.port, scheme);
    let rules = find(peer.client_scheme(&context.request.fields)).or_else(|| find(peer.scheme));
    let others = rules.into_iter().flat_map(|rules| rules.iter()).map(|rule| &*rule.entry);
    let others = others.filter(|entry| entry.id != context.entry.id);
    others.chain([context.entry]).filter_map(|entry| entry.route.get(keys::OIDC)).collect()
}

/// Whether a browser loads a page, so that it can follow a redirect to the provider.
fn is_navigation(request: &Request<'_>) -> bool {
    matches!(request.method, "GET" | "HEAD")
        && Form::accepted(request.fields.of_kind(Kind::Accept).next()) == Form::Html
        && header(request, "sec-fetch-mode").is_none_or(|mode| mode == b"navigate")
        && header(request, "sec-websocket-version").is_none()
        && header(request, "x-requested-with").is_none_or(|by| !by.eq_ignore_ascii_case(b"XMLHttpRequest"))
}

fn header<'a>(request: &Request<'a>, name: &str) -> Option<&'a [u8]> {
    request.fields.iter().find(|field| field.name.eq_ignore_ascii_case(name.as_bytes())).map(|field| field.value)
}

fn https_origin(host: &str, port: Option<u16>) -> String {
    port.filter(|port| *port != 443).map_or_else(|| format!("https://{host}"), |port| format!("https://{host}:{port}"))
}

fn query<'a>(request: &'a Request<'_>) -> &'a str {
    request.path.split_once('?').unwrap_or_default().1
}

/// A decoded value of a query or a form.
fn parameter(form: &str, name: &str) -> Option<String> {
    let value = form.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))?;
    Some(percent_decode_str(&value.replace('+', " ")).decode_utf8_lossy().into_owned())
}
