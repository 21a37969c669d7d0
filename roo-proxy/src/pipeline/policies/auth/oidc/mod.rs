//! OpenID Connect: admits requests that have a session or a bearer token, and sends browsers to the provider.

mod claims;
mod endpoint;
mod github;
mod grant;
mod login;
pub(in crate::pipeline::policies) mod logout;
mod page;
mod parameters;
mod provider;
mod renewal;
mod return_path;
mod service;
mod session;
mod token;

use std::cell::RefCell;
use std::hash::BuildHasher;
use std::rc::Rc;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::{HeaderValue, StatusCode};
use percent_encoding::percent_decode_str;
use serde_json::Value;

pub(crate) use self::endpoint::endpoint_rule;
use roo_route::HostName;
use roo_route::policy::OidcSettings;

use self::endpoint::{CALLBACK, Endpoint, LOGIN, LOGOUT, PREFIX, rule_id};
use self::provider::Provider;
use self::renewal::Renewal;
use self::session::SessionCookie;
use super::cache::Cache;
use super::{credentials, unauthorized, unavailable};
use crate::codec::{Kind, Request};
use crate::message::failure::Refusal;
use crate::message::header_edits::SharedEdits;
use crate::message::local_reply::Form;
use crate::pipeline::context::{LocalReply, RequestContext};
use crate::pipeline::explain::Explainer;
use crate::pipeline::policies::ban::NeedsLogin;
use crate::pipeline::policies::{Decision, Policy};
use crate::router::Entry;
use crate::worker::login::Login;
use crate::worker::sessions::{Sessions, now, random_bytes};

/// A bearer token is verified again after so many milliseconds, since its key may have been withdrawn.
const TOKEN_REMEMBERED_FOR: u64 = 60_000;

const DENIED: Refusal = Refusal { status: StatusCode::FORBIDDEN, reason: "auth-denied", message: "access is denied" };
const INVALID_TOKEN: Refusal =
    Refusal { status: StatusCode::UNAUTHORIZED, reason: "auth-failed", message: "the token is not valid" };

pub(in crate::pipeline::policies) fn compile(entry: &Entry) -> Option<Box<dyn Policy>> {
    let settings = entry.route.settings().oidc()?.clone();
    let (provider, cookie) = (Arc::new(Provider::new(entry, &settings)), SessionCookie::new(&settings));
    Some(Box::new(Oidc { settings, provider, cookie, hasher: foldhash::fast::RandomState::default() }))
}

struct Oidc {
    settings: Arc<OidcSettings>,
    provider: Arc<Provider>,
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
        match Endpoint::of(explainer.request) {
            None => explainer.effect("auth.oidc", effect),
            Some(Endpoint::Login) => Endpoint::explain(explainer, "it starts a login", StatusCode::FOUND),
            Some(Endpoint::Callback) => Endpoint::explain(explainer, "it finishes a login", StatusCode::FOUND),
            Some(_) => {}
        }
    }

    fn on_request<'a>(&'a self, context: &'a mut RequestContext<'_>) -> Decision<'a> {
        let request = context.request;
        if let Some(endpoint) = Endpoint::of(request) {
            return Decision::Wait(Box::pin(async move { Err(self.answer(context, endpoint).await) }));
        }
        let sealed = self.cookie.session.read(request).filter(|_| context.is_https());
        if sealed.as_deref().or_else(|| self.bearer_token(context)).is_some_and(|it| self.admit_known(context, it)) {
            return Decision::Continue;
        }
        Decision::Wait(Box::pin(async move { self.check(context, sealed.as_deref()).await }))
    }
}

impl Oidc {
    /// The policy of [`logout`] has answered the other endpoints.
    async fn answer(&self, context: &RequestContext<'_>, endpoint: Endpoint) -> LocalReply {
        let text = |name| parameter(query(context.request), name).unwrap_or_default();
        match endpoint {
            Endpoint::Login => self.start_login(context, &text("path"), text("account") == "other").await,
            _ => self.finish_login(context).await,
        }
    }

    async fn check(&self, context: &mut RequestContext<'_>, sealed: Option<&[u8]>) -> Result<(), LocalReply> {
        if let Some(sealed) = sealed
            && let Some(decided) = self.check_session(context, sealed).await
        {
            return decided;
        }
        match self.bearer_token(context) {
            Some(token) if self.admit_known(context, token) => Ok(()),
            Some(token) => Box::pin(self.check_token(context, token)).await,
            None if is_navigation(context.request) => {
                Err(Box::pin(self.start_login(context, &context.request.path, false)).await)
            }
            None => {
                context.keep(NeedsLogin);
                Err(page::login_required(context))
            }
        }
    }

    fn bearer_token<'a>(&self, context: &RequestContext<'a>) -> Option<&'a [u8]> {
        credentials(context, "Bearer").filter(|_| !self.settings.bearer_audience.is_empty())
    }

    /// `None` if the cookie holds no session, or one that has ended.
    async fn check_session(&self, context: &mut RequestContext<'_>, sealed: &[u8]) -> Option<Result<(), LocalReply>> {
        let (sessions, version, key) = (sessions(context), sessions(context).version(), sessions(context).key()?);
        let mut session = self.cookie.open(&key, &context.target.host, sealed)?;
        let started = session.started;
        let until = session.expires.min(started + self.settings.session.as_millis() as u64);
        let new_login = |claims: &Value, ids: &[&str]| {
            Login::new(sessions, version, &claims::user(&self.settings, claims)?, ids, started)
                .filter(|_| now() < until)
        };
        let login = new_login(&session.claims, &[&session.id])?;
        let Some(renewable) = session.renewal.take() else {
            return Some(self.authorize(context, sealed, &session.claims, until, login));
        };
        let (worker, rules) = (context.client.worker.clone(), self.sharing_rules(context));
        let (provider, settings) = (self.provider.clone(), self.settings.clone());
        let renewal = Rc::new(Renewal { worker, key, provider, settings, rules, session, renewable });
        let current = renewal.current().await?;
        let login = new_login(&current.claims, &[&renewal.session.id, &current.id])?;
        Some(self.authorize(context, sealed, &current.claims, until.min(current.until), login))
    }

    /// The settings of the rules that share this rule's session, with its own.
    fn sharing_rules(&self, context: &RequestContext<'_>) -> Vec<Arc<OidcSettings>> {
        settings_of_origin(context).into_iter().filter(|rule| rule.shares_session_with(&self.settings)).collect()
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
            Login::new(sessions, version, &user, claims["sid"].as_str().as_slice(), claims::time(&claims, "iat"))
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
            let cause = claims::denial(&self.settings, claims);
            let message = format!("You are logged in as {user}, and auth.oidc.allow does not admit this user. {cause}");
            let links = page::login_links(context, page::current_path(context), "Log in again");
            return Err(page::refusal(
                context,
                &DENIED,
                &message,
                &(links + &page::logout_button(&self.settings.client_id)),
            ));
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
fn settings_of_origin(context: &RequestContext<'_>) -> Vec<Arc<OidcSettings>> {
    let (routes, target) = (context.client.worker.shared.routes.load(), context.target);
    let peer = &context.client.peer;
    let is_catch_all = context.entry.key.as_ref().is_some_and(|key| key.origin.host.is_any());
    let host = if is_catch_all { HostName::any() } else { &target.host };
    let find = |scheme| routes.find_on(context.client.listener(), host, target.port, scheme);
    let rules = find(peer.client_scheme(&context.request.fields)).or_else(|| find(peer.scheme));
    let others = rules.into_iter().flat_map(|rules| rules.with_wildcard()).map(|rule| &*rule.entry);
    let others = others.filter(|entry| entry.id != context.entry.id);
    others.chain([context.entry]).filter_map(|entry| entry.route.settings().oidc().cloned()).collect()
}

/// Whether a browser loads a page, so that it can follow a redirect to the provider.
fn is_navigation(request: &Request<'_>) -> bool {
    matches!(request.method, "GET" | "HEAD")
        && accepts_html(request)
        && header(request, "sec-fetch-mode").is_none_or(|mode| mode == b"navigate")
        && header(request, "sec-websocket-version").is_none()
        && header(request, "x-requested-with").is_none_or(|by| !by.eq_ignore_ascii_case(b"XMLHttpRequest"))
}

fn accepts_html(request: &Request<'_>) -> bool {
    Form::accepted(request.fields.of_kind(Kind::Accept).next()) == Form::Html
}

fn header<'a>(request: &Request<'a>, name: &str) -> Option<&'a [u8]> {
    request.fields.iter().find(|field| field.name.eq_ignore_ascii_case(name.as_bytes())).map(|field| field.value)
}

fn https_origin(host: &str, port: Option<u16>) -> String {
    port.filter(|port| *port != 443).map_or_else(|| format!("https://{host}"), |port| format!("https://{host}:{port}"))
}

/// With the origin in front, no path leads to another host.
fn url(context: &RequestContext<'_>, path: &str) -> String {
    format!("{}{path}", https_origin(context.target.host.as_str(), context.target.port))
}

fn random<const BYTES: usize>() -> String {
    URL_SAFE_NO_PAD.encode(random_bytes::<BYTES>())
}

fn query<'a>(request: &'a Request<'_>) -> &'a str {
    request.path.split_once('?').unwrap_or_default().1
}

/// A decoded value of a query or a form.
fn parameter(form: &str, name: &str) -> Option<String> {
    let value = form.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))?;
    Some(percent_decode_str(&value.replace('+', " ")).decode_utf8_lossy().into_owned())
}
