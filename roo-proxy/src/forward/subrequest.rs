//! Requests that Roo sends itself on behalf of a route: forward auth, signing keys and error pages.

use std::borrow::Cow;
use std::future::poll_fn;
use std::net::{Ipv4Addr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use bytes::{Bytes, BytesMut};
use http::header::{AUTHORIZATION, CONTENT_LENGTH, HOST};
use http::{HeaderName, HeaderValue, Response, StatusCode, Version};
use roo_route::{Destination, DestinationHost, Route, Scheme};
use roo_util::outgoing::{self, Tunnel};
use tokio::sync::OnceCell;
use tokio::time::Instant;

use super::{
    Body, Downstream, FinalHead, More, Outgoing, PendingResponse, RequestEdits, Routed, SendError, header_map, send,
};
use crate::codec::proxy_protocol::Ends;
use crate::codec::{self, Decoder, Fields, Framing, Request, Step};
use crate::message::failure::Failure;
use crate::message::peer::Peer;
use crate::message::request_id::RequestId;
use crate::net::buffer::{BUFFER_BYTES, consume};
use crate::router::Entry;
use crate::router::target::{RecentHost, Target};
use crate::upstream::connection::Connection;
use crate::worker::Worker;

/// Sends subrequests to one destination, with the pool, address filter, retries and ejection of forwarded requests. Shared
/// by all workers.
pub(crate) struct SubrequestClient {
    origin: Arc<str>,
    route: Route,
    host: HeaderValue,
    /// Built off the worker by the first subrequest, since an `https` destination reads the system's roots from disk.
    entry: OnceCell<Entry>,
    /// Set if `route` leads to the forward proxy.
    tunnel: Option<Tunnel>,
    /// For an outside service, the end and the status of its last `Retry-After`.
    pause: Option<ArcSwapOption<(Instant, StatusCode)>>,
}

/// A `GET`, or a `POST` if it is sent with a body.
pub(crate) struct Subrequest<'a> {
    /// A valid request target. The destination's path is prepended.
    pub(crate) path_and_query: &'a str,
    /// Sent besides `X-Request-Id` and, unless it is given here, the destination's `Host`.
    pub(crate) headers: Vec<(HeaderName, HeaderValue)>,
    pub(crate) id: &'a RequestId,
    /// For all of it, from the name lookup to the end of the body.
    pub(crate) timeout: Duration,
    pub(crate) body_bytes_max: usize,
}

impl SubrequestClient {
    /// A client that takes `allow_addresses` and `tls.ca` from the route, and none of its other settings.
    pub(crate) fn new(entry: &Entry, destination: &Destination) -> SubrequestClient {
        let mut route = Route::from(destination.clone());
        route.allow_addresses.clone_from(&entry.route.allow_addresses);
        route.tls.ca.clone_from(&entry.route.tls.ca);
        let host = match destination.host {
            DestinationHost::Unix(_) => None,
            _ => HeaderValue::try_from(destination.authority()).ok(),
        };
        let host = host.unwrap_or(HeaderValue::from_static(LOCALHOST));
        SubrequestClient {
            origin: entry.origin.clone(),
            route,
            host,
            entry: OnceCell::new(),
            tunnel: None,
            pause: None,
        }
    }

    /// As [`SubrequestClient::new`], for an outside service such as an identity provider: see [`outgoing`].
    pub(crate) fn outgoing(entry: &Entry, destination: &Destination) -> SubrequestClient {
        let mut client = SubrequestClient { pause: Some(ArcSwapOption::empty()), ..Self::new(entry, destination) };
        let route = &mut client.route;
        if let Some(ca) = outgoing::ca() {
            route.tls.ca = Some(ca.pem.clone() + route.tls.ca.as_deref().unwrap_or_default());
        }
        let name = match (&destination.host, destination.scheme) {
            (DestinationHost::Address(address), Scheme::Https) => address.to_string(),
            (DestinationHost::Name(name), Scheme::Https) => name.trim_end_matches('.').to_owned(),
            _ => return client,
        };
        client.tunnel = outgoing::tunnel(&name, destination.port_or_default());
        if let Some(tunnel) = &client.tunnel {
            let proxy = format!("https://{}{}", tunnel.proxy(), destination.path).parse::<Destination>();
            route.to = proxy.map(|proxy| Route::from(proxy).to).unwrap_or_default();
            route.tls.server_name = Some(name);
        }
        client
    }

    /// Describes a failed call to an outside service. Visitors may see it, so the proxy's address is left to the log.
    pub(crate) fn cause(&self, failure: Failure) -> String {
        match failure {
            Failure::Tls => format!("{failure} (a private CA needs --outgoing-ca-file or tls.ca)"),
            _ if self.tunnel.is_some() => format!("{failure} (called through HTTPS_PROXY)"),
            _ => failure.to_string(),
        }
    }

    /// A client for the route's own destinations, without its policies.
    pub(crate) fn for_route(entry: &Entry, host: HeaderValue) -> SubrequestClient {
        let route = entry.route.without_policies();
        SubrequestClient {
            origin: entry.origin.clone(),
            route,
            host,
            entry: OnceCell::new(),
            tunnel: None,
            pause: None,
        }
    }

    /// Returns the status of the response, and ignores its body.
    pub(crate) async fn status(&self, worker: &Rc<Worker>, request: Subrequest<'_>) -> Result<u16, Failure> {
        let (timeout, caller) = (request.timeout, SubrequestPeer::new(worker));
        let entry = self.entry.get_or_try_init(|| self.build_entry()).await?;
        let head = tokio::time::timeout(timeout, Box::pin(self.head(entry, &caller, request, None)));
        let mut answered = head.await.map_err(|_| Failure::Timeout)??;
        if answered.read(false).is_err() {
            answered.repair()?;
        }
        let (status, framing, reusable) =
            answered.read_again(false).map(|head| (head.response.status, head.framing, head.reusable))?;
        answered.discard(worker, framing, reusable);
        Ok(status)
    }

    /// Returns the whole response without its hop-by-hop headers. Follows no redirect. Dropping the future closes the
    /// connection.
    ///
    /// # Errors
    ///
    /// As for a forwarded request; a body above the limit is an invalid response. The failure is reported as an event.
    pub(crate) async fn send(&self, worker: &Rc<Worker>, request: Subrequest<'_>) -> Result<Response<Bytes>, Failure> {
        self.send_with_body(worker, request, None).await
    }

    /// As [`SubrequestClient::send`]; a `POST` if there is a body.
    pub(crate) async fn send_with_body(
        &self,
        worker: &Rc<Worker>,
        request: Subrequest<'_>,
        body: Option<Bytes>,
    ) -> Result<Response<Bytes>, Failure> {
        // A limit on a request with credentials may be that of one user, and Roo never repeats such a request.
        let is_anonymous = body.is_none() && request.headers.iter().all(|(name, _)| name != AUTHORIZATION);
        let pause = self.pause.as_ref().filter(|_| is_anonymous);
        if let Some(&(until, status)) = pause.and_then(ArcSwapOption::load_full).as_deref()
            && Instant::now() < until
        {
            let mut response = Response::default();
            *response.status_mut() = status;
            return Ok(response);
        }

        let deadline = Instant::now() + request.timeout;
        let bytes_max = request.body_bytes_max;
        let entry = self.entry.get_or_try_init(|| self.build_entry()).await?;
        let caller = SubrequestPeer::new(worker);
        let read = match tokio::time::timeout_at(deadline, Box::pin(self.head(entry, &caller, request, body))).await {
            Ok(answered) => tokio::time::timeout_at(deadline, read(worker, answered?, bytes_max)).await,
            Err(elapsed) => Err(elapsed),
        };
        let response = read.unwrap_or(Err(Failure::Timeout));

        if let (Some(pause), Ok(response)) = (pause, &response)
            && matches!(response.status().as_u16(), 429 | 503)
        {
            let until = Instant::now() + outgoing::retry_after(response.headers()).min(PAUSE_MAX);
            pause.store(Some(Arc::new((until, response.status()))));
        }
        response.inspect_err(|failure| SendError::Failed(*failure).report(worker, entry, 0))
    }

    async fn build_entry(&self) -> Result<Entry, Failure> {
        let (origin, route) = (self.origin.clone(), self.route.clone());
        let built = tokio::task::spawn_blocking(|| Entry::for_subrequests(origin, route)).await;
        let mut entry = built.map_err(|_| Failure::NoUpstream)?;
        if let Some(tunnel) = &self.tunnel {
            entry.upstreams_mut().set_tunnel(tunnel);
        }
        Ok(entry)
    }

    async fn head(
        &self,
        entry: &Entry,
        caller: &SubrequestPeer<'_>,
        subrequest: Subrequest<'_>,
        body: Option<Bytes>,
    ) -> Result<PendingResponse, Failure> {
        let Subrequest { path_and_query, headers, id, .. } = subrequest;
        let fields = Fields::of(headers.iter().map(|(name, value)| (name.as_str(), value.as_bytes())));
        // NTLM and Negotiate authenticate the connection, so it must not serve the next subrequest.
        caller.peer.is_pinned.set(fields.has_connection_auth());

        let mut edits = RequestEdits::default();
        for name in FORWARDING_HEADERS {
            edits.headers.remove(HeaderName::from_static(name));
        }
        edits.headers.set(HOST, self.host.clone());
        for (name, value) in headers {
            edits.headers.append(name, value);
        }

        let request = Request {
            method: if body.is_some() { "POST" } else { "GET" },
            version: Version::HTTP_11,
            scheme: None,
            authority: None,
            path: Cow::Borrowed(path_and_query),
            fields: Fields::of([("host", LOCALHOST.as_bytes())].into_iter()),
            framing: body.as_ref().map_or(Framing::None, |body| Framing::Length(body.len() as u64)),
        };
        let target = Target::of(&request, &RecentHost::default())?;
        let outgoing = Outgoing {
            buffered: None,
            request: &request,
            target: &target,
            id,
            peer: &caller.peer,
            behind: None,
            upgrade: None,
            trace: None,
            began: Instant::now(),
            edits: Some(&edits),
        };

        let routed = Routed { entry, has_changed: &|| false };
        let mut unsent = Body::untouched(!request.framing.is_empty(), request.is_idempotent());
        let answered = send(caller.worker, &outgoing, &routed, &mut NoClient(body), &mut unsent, &mut None).await;
        answered.map_err(|unanswered| match unanswered {
            SendError::Failed(failure) => failure,
            SendError::Gone | SendError::Intercepted | SendError::Rerouted => Failure::Reset,
        })
    }
}

async fn read(worker: &Worker, mut answered: PendingResponse, bytes_max: usize) -> Result<Response<Bytes>, Failure> {
    if answered.read(false).is_err() {
        answered.repair()?;
    }
    let FinalHead { response: head, framing, reusable } = answered.read_again(false)?;
    let status = StatusCode::from_u16(head.status).ok().filter(|status| !status.is_informational());
    let mut response = Response::new(Bytes::new());
    *response.status_mut() = status.ok_or(Failure::InvalidResponse { why: "the status is not a final one" })?;
    *response.headers_mut() = header_map(&head, framing, None);
    response.headers_mut().remove(CONTENT_LENGTH);

    let PendingResponse { mut connection, upload, head, .. } = answered;
    consume(&mut connection.input, head);
    let mut decoder = Decoder::tolerant(framing);
    *response.body_mut() = read_body(worker, &mut connection, &mut decoder, bytes_max).await?;
    worker.release(connection, reusable && upload.is_complete() && !decoder.is_irregular());
    Ok(response)
}

async fn read_body(
    worker: &Worker,
    connection: &mut Connection,
    decoder: &mut Decoder,
    bytes_max: usize,
) -> Result<Bytes, Failure> {
    let mut body = Vec::new();
    loop {
        match decoder.step(&mut connection.input).map_err(Failure::of_response)? {
            Step::Content(bytes) if body.len() + bytes > bytes_max => {
                return Err(Failure::InvalidResponse { why: "the body of the response to a subrequest is too large" });
            }
            Step::Content(bytes) => {
                body.extend_from_slice(&connection.input[..bytes]);
                consume(&mut connection.input, bytes);
                decoder.took(bytes);
            }
            Step::End => return Ok(body.into()),
            Step::More => {
                match poll_fn(|context| connection.poll_read_body(&worker.buffers, context, BUFFER_BYTES / 4)).await {
                    Ok(0) if decoder.closed() => return Ok(body.into()),
                    Ok(0) | Err(_) => return Err(Failure::Reset),
                    Ok(_) => {}
                }
            }
        }
    }
}

/// Stands in for a client connection. Upstream connections that are pinned to it close when it is dropped.
struct SubrequestPeer<'a> {
    worker: &'a Rc<Worker>,
    peer: Peer,
}

impl<'a> SubrequestPeer<'a> {
    fn new(worker: &'a Rc<Worker>) -> SubrequestPeer<'a> {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let ends = Ends::new(address, address);
        SubrequestPeer { worker, peer: Peer::new(worker.next_client(), ends, false, Scheme::Http) }
    }
}

impl Drop for SubrequestPeer<'_> {
    fn drop(&mut self) {
        self.worker.pool.forget(self.peer.id);
        self.worker.links.forget(self.peer.id);
    }
}

/// Has the request body, until it is sent.
struct NoClient(Option<Bytes>);

impl Downstream for NoClient {
    fn poll_body(&mut self, _: &mut Context<'_>, out: &mut BytesMut) -> Poll<Result<More, Failure>> {
        out.extend_from_slice(&self.0.take().unwrap_or_default());
        Poll::Ready(Ok(More::No))
    }

    fn poll_gone(&mut self, _: &mut Context<'_>) -> Poll<()> {
        Poll::Pending
    }

    fn interim(&mut self, _: &codec::Response<'_>) {}
}

/// Limits `Retry-After`, since nobody can log in meanwhile.
const PAUSE_MAX: Duration = Duration::from_mins(5);

const LOCALHOST: &str = "localhost";

/// What [`Outgoing`] adds about a client. A subrequest has them only if its sender gives them.
const FORWARDING_HEADERS: [&str; 6] =
    ["x-forwarded-for", "x-forwarded-host", "x-forwarded-port", "x-forwarded-proto", "x-origin-host", "x-real-ip"];
