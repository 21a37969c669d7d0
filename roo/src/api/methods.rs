//! The handlers of a path, by method. Used like `axum::routing`, but each handler's type is erased at once, so that axum's
//! routing code is compiled only once.

use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::handler::Handler;
use axum::response::Response;
use axum::routing::{MethodFilter, MethodRouter};
use futures_util::future::BoxFuture;

type ResponseFuture = BoxFuture<'static, Response>;
type Erased<S> = Box<dyn Fn(Request, S) -> ResponseFuture + Send + Sync>;

/// The handlers of one path, which take the state `S`.
pub(crate) struct Methods<S>(Vec<(MethodFilter, Erased<S>)>);

/// Defines the functions that start a chain, and the methods that continue it.
macro_rules! methods {
    (first: $($first:ident $first_filter:ident),+; next: $($next:ident $next_filter:ident),+) => {
        $(pub(crate) fn $first<T, S>(handler: impl Handler<T, S>) -> Methods<S> {
            Methods(Vec::new()).on(MethodFilter::$first_filter, handler)
        })+

        impl<S> Methods<S> {
            $(pub(crate) fn $next<T>(self, handler: impl Handler<T, S>) -> Self {
                self.on(MethodFilter::$next_filter, handler)
            })+
        }
    };
}

methods! {
    first: get GET, post POST, put PUT, delete DELETE, options OPTIONS;
    next: post POST, put PUT, patch PATCH, delete DELETE
}

impl<S> Methods<S> {
    fn on<T>(mut self, filter: MethodFilter, handler: impl Handler<T, S>) -> Self {
        self.0.push((filter, Box::new(move |request, state| Box::pin(handler.clone().call(request, state)))));
        self
    }
}

impl<S: Clone + Send + Sync + 'static> Methods<S> {
    pub(super) fn with_state(self, state: &S) -> MethodRouter {
        self.0.into_iter().fold(MethodRouter::new(), |router, (filter, handler)| {
            let state = state.clone();
            add(router, filter, Arc::new(move |request| handler(request, state.clone())))
        })
    }
}

fn add(
    router: MethodRouter,
    filter: MethodFilter,
    handler: Arc<dyn Fn(Request) -> ResponseFuture + Send + Sync>,
) -> MethodRouter {
    router.on(filter, move |request: Request| handler(request))
}

/// Paths that share one access rule, which the caller adds.
pub(crate) struct Paths<S>(Vec<(&'static str, Methods<S>)>);

impl<S: Clone + Send + Sync + 'static> Paths<S> {
    pub(crate) fn new() -> Self {
        Self(Vec::new())
    }

    pub(crate) fn route(mut self, path: &'static str, methods: Methods<S>) -> Self {
        self.0.push((path, methods));
        self
    }

    #[cfg(test)]
    pub(crate) fn paths(&self) -> impl Iterator<Item = &'static str> {
        self.0.iter().map(|(path, _)| *path)
    }

    pub(crate) fn with_state(self, state: S) -> Router {
        self.0.into_iter().fold(Router::new(), |router, (path, methods)| router.route(path, methods.with_state(&state)))
    }
}
