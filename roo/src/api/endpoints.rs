//! The paths of the API. Every way to add one names its access rule.

use axum::extract::Request;
use axum::http::Uri;
use axum::middleware::{from_fn_with_state, map_response};
use axum::response::Response;
use axum::routing::MethodRouter;
use axum::{Extension, Router};
use futures_util::future::BoxFuture;
use hyper::body::Incoming;

use super::auth::{self, Caller};
use super::methods::Methods;
use super::server::Client;
use super::{Api, ApiError, Rights, error};
use crate::opaque::Opaque;

/// Who may call a path. The methods of [`Endpoints`] describe the rules.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Access {
    Public,
    Open,
    Scoped,
    Socket,
    Admin,
    Export,
}

/// The paths of one feature, whose handlers have the state `S`.
pub(crate) struct Endpoints<S>(Vec<(&'static str, Access, Methods<Opaque<S>>)>);

impl<S> Endpoints<S> {
    pub(crate) fn new() -> Self {
        Self(Vec::new())
    }

    /// Needs no token, even on a locked API.
    pub(crate) fn public(self, path: &'static str, methods: Methods<Opaque<S>>) -> Self {
        self.with(path, Access::Public, methods)
    }

    /// Needs no token, unless the API is locked.
    pub(crate) fn open(self, path: &'static str, methods: Methods<Opaque<S>>) -> Self {
        self.with(path, Access::Open, methods)
    }

    /// For any identified caller. The handler checks the caller's [`Rights`] for each key.
    pub(crate) fn scoped(self, path: &'static str, methods: Methods<Opaque<S>>) -> Self {
        self.with(path, Access::Scoped, methods)
    }

    /// As [`scoped`](Self::scoped), for a WebSocket: it finds the [`Api`] in the request, to check its caller again.
    pub(crate) fn socket(self, path: &'static str, methods: Methods<Opaque<S>>) -> Self {
        self.with(path, Access::Socket, methods)
    }

    /// For administrators.
    pub(crate) fn admin(self, path: &'static str, methods: Methods<Opaque<S>>) -> Self {
        self.with(path, Access::Admin, methods)
    }

    /// Returns private keys.
    pub(crate) fn export(self, path: &'static str, methods: Methods<Opaque<S>>) -> Self {
        self.with(path, Access::Export, methods)
    }

    fn with(mut self, path: &'static str, access: Access, methods: Methods<Opaque<S>>) -> Self {
        self.0.push((path, access, methods));
        self
    }

    #[cfg(test)]
    pub(crate) fn paths(&self) -> Vec<(&'static str, Access)> {
        self.0.iter().map(|(path, access, _)| (*path, *access)).collect()
    }
}

/// Returns a public page, if the request asks for it.
type Page = fn(Client, &Request<Incoming>) -> Option<Response>;

/// A handler that bypasses the router.
pub(super) struct Direct {
    pub(super) matches: fn(&Uri) -> bool,
    pub(super) answer: Box<dyn Fn(Caller, Request) -> BoxFuture<'static, Response> + Send + Sync>,
}

/// The endpoints of all features, each behind its access rule.
pub(crate) struct ApiRouter {
    pub(super) api: Opaque<Api>,
    pub(super) page: Page,
    pub(super) direct: Option<Direct>,
    router: Router,
}

impl ApiRouter {
    pub(crate) fn new(api: &Opaque<Api>, page: Page) -> Self {
        Self { api: api.clone(), page, direct: None, router: Router::new() }
    }

    pub(crate) fn mount<S: Send + Sync + 'static>(self, endpoints: Endpoints<S>, state: &Opaque<S>) -> Self {
        let paths = endpoints.0.into_iter();
        paths.fold(self, |all, (path, access, methods)| all.route(path, access, methods.with_state(state)))
    }

    fn route(self, path: &str, access: Access, methods: MethodRouter) -> Self {
        let guarded = guard(&self.api, access, Router::new().route(path, methods));
        Self { router: self.router.merge(guarded), ..self }
    }

    /// Adds a [scoped](Endpoints::scoped) API that has an error format of its own. It may have WebSockets.
    pub(crate) fn scoped_dialects(self, dialects: impl IntoIterator<Item = Dialect>) -> Self {
        let guarded = Dialect::merge(dialects, |routes| guard(&self.api, Access::Socket, routes));
        Self { router: self.router.merge(guarded), ..self }
    }

    /// Sets the [scoped](Endpoints::scoped) handler of the most frequent calls, which cost less than the router would.
    pub(crate) fn scoped_direct<S: Send + Sync + 'static, F: Future<Output = Response> + Send + 'static>(
        self,
        matches: fn(&Uri) -> bool,
        handler: fn(Opaque<S>, Rights, Request) -> F,
        state: &Opaque<S>,
    ) -> Self {
        let (api, state) = (self.api.clone(), state.clone());
        let answer = move |caller: Caller, request| -> BoxFuture<'static, Response> {
            let (api, state) = (api.clone(), state.clone());
            Box::pin(async move { caller.ask(&api, request, |rights, request| handler(state, rights, request)).await })
        };
        Self { direct: Some(Direct { matches, answer: Box::new(answer) }), ..self }
    }

    pub(super) fn router(&self) -> Router {
        self.router
            .clone()
            .fallback(error::unknown_path)
            .method_not_allowed_fallback(error::wrong_method)
            .with_state(())
    }
}

fn guard(api: &Opaque<Api>, access: Access, routes: Router) -> Router {
    match access {
        Access::Public => routes,
        Access::Open => routes.layer(from_fn_with_state(api.clone(), auth::unless_locked)),
        Access::Scoped => routes.layer(from_fn_with_state(api.clone(), auth::identified)),
        Access::Socket => guard(api, Access::Scoped, routes).layer(Extension(api.clone())),
        Access::Admin => routes.layer(from_fn_with_state(api.clone(), auth::administers)),
        Access::Export => routes.layer(from_fn_with_state(api.clone(), auth::exports)),
    }
}

/// The API of another product, with its error format.
pub(crate) struct Dialect {
    pub(crate) routes: Router,
    pub(crate) format_error: fn(ApiError) -> Response,
}

impl Dialect {
    /// `authenticate` adds the layer that puts the caller's [`Rights`] into the request.
    pub(crate) fn merge(all: impl IntoIterator<Item = Self>, authenticate: impl Fn(Router) -> Router) -> Router {
        all.into_iter().fold(Router::new(), |merged, Self { routes, format_error }| {
            let reword = move |mut response: Response| async move {
                response.extensions_mut().remove::<ApiError>().map_or(response, format_error)
            };
            merged.merge(
                authenticate(routes).method_not_allowed_fallback(error::wrong_method).layer(map_response(reword)),
            )
        })
    }
}
