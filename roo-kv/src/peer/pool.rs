//! Connections to other nodes: one for each node and [`Channel`], made when needed, shared by all calls.

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt, Full, Limited, StreamBody};
use hyper::body::Frame;
use tokio::sync::Notify;

use super::abortable_body::Tether;
use super::dial::{Channel, Connection, Dial};
use super::duplicates::{HEADER, OWN_PROCESS};
use super::levels::Levels;
use super::message::{Answer, Ask, Envelope, MESSAGE_BYTES_MAX, Refusal, decode, encode};
use super::server::Body;
use super::transfers::{COUNTED_HEADER, Transfers};
use crate::peer::address_book::AddressBook;
use crate::peer::identity::Identity;
use crate::types::id::NodeId;

const CONNECT_TIMEOUT: Duration = Duration::from_millis(1500);

/// The connection to a node, if there is one; held while one is made.
type Slot = Arc<tokio::sync::Mutex<Option<Arc<dyn Connection>>>>;

/// Why a peer could not be asked.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LinkError {
    /// Nothing was sent.
    #[error("cannot reach {target}: {source}")]
    Unreachable { target: String, source: io::Error },
    /// Something was or may have been sent.
    #[error("connection lost: {0}")]
    Lost(String),
    #[error("no response within {} ms", .0.as_millis())]
    Timeout(Duration),
    #[error(transparent)]
    Refused(#[from] Refusal),
}

/// All connections of this node to others.
pub(crate) struct Links {
    dialer: Box<dyn Dial>,
    identity: Arc<Identity>,
    book: Arc<AddressBook>,
    levels: Arc<Levels>,
    slots: Mutex<HashMap<(NodeId, Channel), Slot>>,
    pub(crate) transfers: Transfers,
    hurry: Notify,
}

impl Links {
    pub(crate) fn new(
        dialer: Box<dyn Dial>,
        identity: Arc<Identity>,
        book: Arc<AddressBook>,
        levels: Arc<Levels>,
    ) -> Arc<Self> {
        Arc::new(Self {
            dialer,
            identity,
            book,
            levels,
            slots: Mutex::default(),
            transfers: Transfers::default(),
            hurry: Notify::new(),
        })
    }

    /// Separate connections of the same node.
    pub(crate) fn with_dialer(&self, dialer: Box<dyn Dial>) -> Arc<Self> {
        Self::new(dialer, Arc::clone(&self.identity), Arc::clone(&self.book), Arc::clone(&self.levels))
    }

    /// Has messages sent that wait for others to travel with: somebody waits for what they tell.
    pub(crate) fn hurry(&self) {
        self.hurry.notify_waiters();
    }

    /// Returns at the next [`hurry`](Self::hurry).
    pub(super) async fn hurried(&self) {
        self.hurry.notified().await;
    }

    /// Asks a node by its id. `hint`: an address to try if the book has none or a wrong one.
    ///
    /// If the future is dropped, the peer may or may not have got the question.
    pub(crate) async fn ask(
        &self,
        node: NodeId,
        hint: Option<&str>,
        ask: Ask,
        timeout: Duration,
    ) -> Result<Answer, LinkError> {
        let asking = self.ask_on(Channel::Control, node, hint, ask);
        tokio::time::timeout(timeout, asking).await.map_err(|_| LinkError::Timeout(timeout))?
    }

    /// As [`ask`](Self::ask), on any channel and without a timeout.
    pub(crate) async fn ask_on(
        &self,
        channel: Channel,
        node: NodeId,
        hint: Option<&str>,
        ask: Ask,
    ) -> Result<Answer, LinkError> {
        let connection = self.connection(channel, node, hint).await?;
        let answer = self.call(channel, node, &*connection, ask).await;
        if matches!(answer, Err(LinkError::Lost(_))) {
            self.forget(node, channel).await;
        }

        // Every snapshot transfer begins with a question, so an older release is never sent one.
        self.check_release(node)?;
        let answer = answer?;
        if !self.identity.is_foreign(answer.cluster()) {
            self.book.heard(node);
        }
        Ok(answer)
    }

    /// Fails if the node's last message came from a release that does not understand the cluster's feature level.
    fn check_release(&self, node: NodeId) -> Result<(), Refusal> {
        self.levels.require(node, self.levels.cluster())
    }

    /// Whether a recent connection to `address` failed because the node there has another secret.
    pub(crate) fn has_other_secret(&self, address: &str) -> bool {
        self.dialer.has_other_secret(address)
    }

    /// Asks whoever is at an address, and says who that is.
    pub(crate) async fn ask_address(
        &self,
        address: &str,
        ask: Ask,
        timeout: Duration,
    ) -> Result<(NodeId, Answer), LinkError> {
        let asking = async {
            let (node, connection) = self.dial(address, None, Channel::Control).await?;
            Ok((node, self.call(Channel::Control, node, &*connection, ask).await?))
        };
        tokio::time::timeout(timeout, asking).await.map_err(|_| LinkError::Timeout(timeout))?
    }

    /// Sends a stream of frames and gets the answer's body. The frames are dropped with that, or with the future.
    pub(crate) async fn open_stream(
        &self,
        channel: Channel,
        node: NodeId,
        hint: Option<&str>,
        path: &'static str,
        frames: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
    ) -> Result<Body, LinkError> {
        self.check_release(node)?;
        let tether = Tether::new(frames);
        let connection = self.connection(channel, node, hint).await?;
        let body = StreamBody::new(tether.frames().map(|bytes| bytes.map(Frame::data))).boxed_unsync();
        let response = self.send(channel, node, &*connection, path, body).await;
        if response.is_err() {
            self.forget(node, channel).await;
        }

        // This response may be the first message that names the node's release.
        self.check_release(node)?;
        let response = response?;
        if response.status() != StatusCode::OK {
            let reason = format!("status {}", response.status());
            return Err(Refusal::Unable { reason }.into());
        }
        let holding = move |frame| {
            let _held = &tether;
            frame
        };
        Ok(response.into_body().map_frame(holding).boxed_unsync())
    }

    async fn call(
        &self,
        channel: Channel,
        node: NodeId,
        connection: &dyn Connection,
        ask: Ask,
    ) -> Result<Answer, LinkError> {
        let envelope = Envelope { cluster: self.identity.cluster(), ask };
        let bytes = encode(&envelope).map_err(|e| LinkError::Lost(e.to_string()))?;
        let body = Full::new(Bytes::from(bytes)).map_err(|never| match never {}).boxed_unsync();

        let mut body = self.send(channel, node, connection, "/call", body).await?.into_body();
        if channel == Channel::Log {
            body = self.transfers.counted(node, body);
        }

        let body = Limited::new(body, MESSAGE_BYTES_MAX).collect().await;
        let bytes = body.map_err(|e| LinkError::Lost(e.to_string()))?.to_bytes();
        match decode(&bytes).map_err(|e| LinkError::Lost(e.to_string()))? {
            Answer::Refused(refusal) => Err(refusal.into()),
            answer => Ok(answer),
        }
    }

    async fn send(
        &self,
        channel: Channel,
        node: NodeId,
        connection: &dyn Connection,
        path: &'static str,
        body: Body,
    ) -> Result<Response<Body>, LinkError> {
        let mut request = Request::post(format!("https://any.node.roo{path}")).header(HEADER, *OWN_PROCESS);
        if let Some(cluster) = self.identity.cluster() {
            request = request.header("roo-cluster", cluster.to_string());
        }
        if channel == Channel::Log {
            request = request.header(COUNTED_HEADER, "1");
        }
        let mut request = request.body(body).map_err(|e| LinkError::Lost(e.to_string()))?;
        self.levels.announce(request.headers_mut());
        let response = connection.send(request).await.map_err(|e| LinkError::Lost(e.to_string()))?;
        self.levels.record(node, response.headers());
        Ok(response)
    }

    /// The connection to a node. One caller dials, others wait for it.
    async fn connection(
        &self,
        channel: Channel,
        node: NodeId,
        hint: Option<&str>,
    ) -> Result<Arc<dyn Connection>, LinkError> {
        let slot = {
            let mut slots = self.slots.lock().unwrap_or_else(PoisonError::into_inner);
            Arc::clone(slots.entry((node, channel)).or_default())
        };
        let mut slot = slot.lock().await;
        if let Some(connection) = slot.as_ref().filter(|connection| !connection.is_closed()) {
            return Ok(Arc::clone(connection));
        }
        self.clear_closed(&mut slot, node, channel);
        let known = self.book.address(node);
        let mut addresses: Vec<&str> = known.as_deref().into_iter().collect();
        if let Some(hint) = hint.filter(|hint| !addresses.contains(hint) && !hint.is_empty()) {
            addresses.push(hint);
        }
        let mut last = LinkError::Unreachable {
            target: format!("node {node}"),
            source: io::Error::new(io::ErrorKind::NotFound, "its address is not known"),
        };
        for address in addresses {
            match self.dial(address, Some(node), channel).await {
                Ok((_, connection)) => {
                    // The node counts as heard once it answers: it may reject this node's certificate.
                    self.book.learn_address(node, address);
                    *slot = Some(Arc::clone(&connection));
                    return Ok(connection);
                }
                Err(error) => last = error,
            }
        }
        Err(last)
    }

    async fn forget(&self, node: NodeId, channel: Channel) {
        let slot = self.slots.lock().unwrap_or_else(PoisonError::into_inner).get(&(node, channel)).cloned();
        if let Some(slot) = slot {
            self.clear_closed(&mut *slot.lock().await, node, channel);
        }
    }

    /// Empties a slot whose connection has closed. Another caller may have reconnected already.
    fn clear_closed(&self, slot: &mut Option<Arc<dyn Connection>>, node: NodeId, channel: Channel) {
        let was_closed = slot.take_if(|connection| connection.is_closed()).is_some();

        // The other connections are often idle, so they would notice the same failure only by losing a request.
        if was_closed && channel == Channel::Control {
            self.disconnect(node, Channel::Log);
            self.disconnect(node, Channel::Calls);
        }
    }

    /// Stops using a connection. It closes when its requests in flight have ended.
    pub(super) fn disconnect(&self, node: NodeId, channel: Channel) {
        self.slots.lock().unwrap_or_else(PoisonError::into_inner).remove(&(node, channel));
    }

    async fn dial(
        &self,
        address: &str,
        expected: Option<NodeId>,
        channel: Channel,
    ) -> Result<(NodeId, Arc<dyn Connection>), LinkError> {
        let result = tokio::time::timeout(CONNECT_TIMEOUT, self.dialer.dial(address, expected, channel)).await;
        result
            .unwrap_or_else(|_| Err(io::Error::from(io::ErrorKind::TimedOut)))
            .map_err(|source| LinkError::Unreachable { target: address.to_owned(), source })
    }
}
