//! What all answers have in common, whoever gives them. It is done in a row around the router, since each layer within
//! it is copied with every request.
//!
//! API calls for a single key bypass the HTTP framework's router, because the router's layers cost more CPU time than
//! the write itself.

use std::convert::Infallible;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::http::header::HOST;
use axum::http::{HeaderValue, Method, Request, StatusCode, Version};
use axum::response::{IntoResponse, Response};
use hyper::body::Incoming;
use hyper::service::Service;
use hyper_util::service::TowerToHyperService;
use tokio_util::sync::CancellationToken;

use super::{Client, HEAD_BYTES_MAX, basic_password};
use crate::api::auth::session::request::{check_path, identify};
use crate::api::auth::{Caller, browser};
use crate::api::entry::REVISION;
use crate::api::{ApiRouter, error, gate, headers};

/// hyper checks its buffer's size only while a head is incomplete, so one large read can pass its limit.
fn is_head_too_large(request: &Request<Incoming>) -> bool {
    let target_bytes = request.uri().path_and_query().map_or(0, |target| target.as_str().len());
    let header_bytes: usize = request.headers().iter().map(|(name, value)| name.as_str().len() + value.len()).sum();
    target_bytes + header_bytes > HEAD_BYTES_MAX as usize
}

/// Answers requests.
#[derive(Clone)]
pub(crate) struct Responder {
    router: TowerToHyperService<Router>,
    /// `None`: the router finds the [`Client`] in the request and authenticates it itself.
    api: Option<Arc<ApiRouter>>,
    /// Whether it serves the listener behind `--dashboard-host`.
    is_for_dashboard_host: bool,
}

impl Responder {
    pub(crate) fn new(router: Router, api: Option<Arc<ApiRouter>>) -> Self {
        Self { router: TowerToHyperService::new(router), api, is_for_dashboard_host: false }
    }

    pub(crate) fn for_dashboard_host(router: Router, api: Arc<ApiRouter>) -> Self {
        Self { is_for_dashboard_host: true, ..Self::new(router, Some(api)) }
    }

    /// Answers a request, also for a path that is open to all or served by nobody. A routed handler finds `close` in
    /// the request, and cancels it to close the connection.
    pub(crate) async fn answer(
        self,
        client: Client,
        close: Arc<CancellationToken>,
        mut request: Request<Incoming>,
    ) -> Result<Response, Infallible> {
        if is_head_too_large(&request) {
            return Ok(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE.into_response());
        }

        // HTTP/2 has the host in `:authority`, which takes precedence (RFC 9113, section 8.3.1).
        if request.version() == Version::HTTP_2
            && let Some(Ok(host)) = request.uri().authority().map(|authority| HeaderValue::from_str(authority.as_str()))
        {
            request.headers_mut().insert(HOST, host);
        }
        let is_head = *request.method() == Method::HEAD;
        let is_for_browser = self.is_for_dashboard_host || browser::is_browser(request.headers());
        let has_password = !self.is_for_dashboard_host
            && self.api.as_ref().is_some_and(|endpoints| basic_password::to_bearer(&endpoints.api, &mut request));
        let mut response = match &self.api {
            Some(api) => self.answer_for(api, client, &close, request).await?,
            None => {
                request.extensions_mut().insert(client);
                self.router.call(request).await?
            }
        };
        error::finish(&mut response, is_head);
        if has_password {
            basic_password::adapt_refusal(&mut response);
        }
        headers::protect(response.headers_mut(), is_for_browser);
        Ok(response)
    }

    /// Finds out who asks, and tells the store's revision to whoever is let in.
    async fn answer_for(
        &self,
        endpoints: &ApiRouter,
        client: Client,
        close: &CancellationToken,
        mut request: Request<Incoming>,
    ) -> Result<Response, Infallible> {
        let api = &endpoints.api;
        let client =
            if self.is_for_dashboard_host { api.sessions.client(client.peer, request.headers()) } else { client };
        if let Some(page) = (endpoints.page)(client, &request) {
            return Ok(page);
        }

        // Boxed, so that it does not enlarge the future of every request.
        if !api.loading.has_loaded()
            && let Err(refusal) = Box::pin(gate::wait(api, request.uri().path(), request.headers())).await
        {
            return Ok(refusal.into_response());
        }

        let caller = Caller::new(api, client, identify(api, client, &request));
        if client.at_dashboard_host
            && let Err(refusal) = check_path(api, request.uri().path(), &caller.rights)
        {
            // A wrong token is audited, as on the API port. It must not reach the router, which has paths that are open to all.
            if refusal.code == "wrong-token" {
                let refuse = |_, _| std::future::ready(refusal.into_response());
                return Ok(Box::pin(caller.ask(api, request.map(Body::new), refuse)).await);
            }
            return Ok(refusal.into_response());
        }

        let is_let_in = caller.is_let_in();
        let is_get = *request.method() == Method::GET;
        let direct = endpoints.direct.as_ref().filter(|direct| (direct.matches)(request.uri()));
        let mut response = if let Some(direct) = direct {
            (direct.answer)(caller, request.map(Body::new)).await
        } else {
            request.extensions_mut().insert(caller);
            request.extensions_mut().insert(close.clone());
            request.extensions_mut().insert(client);
            self.router.call(request).await?
        };
        if is_get {
            response = api.transit.send(response).await;
        }

        // A node that can't answer may be behind all others.
        if is_let_in && !response.status().is_server_error() {
            // What the answer itself knows better stays, and so does what an error brings.
            response.headers_mut().entry(REVISION).or_insert_with(|| api.store.revision().0.into());
        }
        Ok(response)
    }
}
