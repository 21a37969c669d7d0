//! What the WebSockets of Hound Dog clients and of agents have in common.

use std::time::Duration;

use axum::extract::FromRequestParts;
use axum::extract::ws::{CloseFrame, Message, Utf8Bytes, WebSocket, WebSocketUpgrade};
use axum::http::StatusCode;
use axum::http::request::Parts;
use roo_discovery::registry::Shared;
use tokio::sync::OwnedSemaphorePermit;

use crate::api::server::Client;
use crate::api::{Api, ApiError, Rights, WATCHERS_MAX, audit};
use crate::opaque::Opaque;

/// Thousands of sockets are idle most of the time, so their buffers start small.
const BUFFER_BYTES: usize = 2048;
/// The payload of a control frame has at most 125 bytes (RFC 6455, section 5.5), two of them for the code.
const REASON_BYTES_MAX: usize = 123;
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// A WebSocket handshake. On a node, the socket counts as a watcher.
pub(crate) struct Handshake {
    pub(crate) upgrade: WebSocketUpgrade,
    pub(crate) admission: Admission,
}

/// The caller's permission to keep the socket open.
pub(crate) struct Admission {
    /// `None` on an agent, whose node writes the audit log.
    caller: Option<(Opaque<Api>, Rights, audit::Connection)>,
    _permit: Option<OwnedSemaphorePermit>,
}

impl Admission {
    /// `false` once the caller's token was revoked or has expired, or it has none and the API was locked.
    pub(crate) fn is_valid(&self) -> bool {
        self.caller.as_ref().is_none_or(|(api, rights, _)| api.recheck(rights).is_ok())
    }

    /// Writes one line to the audit log, with changes such as `put KEY`. Waits while the log's queue is full.
    pub(crate) async fn audit(&self, changes: Vec<String>, refusal: Option<&ApiError>) {
        if let Some((api, _, connection)) = &self.caller {
            api.audit.note_message(connection, changes, refusal).await;
        }
    }
}

impl<S: Send + Sync> FromRequestParts<S> for Handshake {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ApiError> {
        let upgrade = WebSocketUpgrade::from_request_parts(parts, state).await.map_err(|_| {
            ApiError::bad_request("websocket-needed", format!("{} needs a WebSocket handshake", parts.uri.path()))
        })?;
        let api = parts.extensions.get::<Opaque<Api>>();
        let permit = api.map(|api| api.watchers.clone().try_acquire_owned()).transpose().map_err(|_| {
            let text = format!("this node already serves {WATCHERS_MAX} watchers");
            ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "busy", text).hint("use another node")
        })?;
        let caller = parts.extensions.get::<Client>().zip(parts.extensions.get::<Rights>());
        let (client, rights) = caller.ok_or_else(ApiError::not_identified)?;
        let caller = api.map(|api| (api.clone(), rights.clone(), audit::Connection::of(parts, client.peer, rights)));
        let upgrade = upgrade.read_buffer_size(BUFFER_BYTES).write_buffer_size(BUFFER_BYTES);
        Ok(Self { upgrade, admission: Admission { caller, _permit: permit } })
    }
}

/// The notice as a text message. Only its first receiver calls `encode`.
pub(crate) fn shared_text(shared: &Shared, encode: impl FnOnce() -> String) -> Message {
    let bytes = shared.encoded(encode);
    Message::Text(Utf8Bytes::try_from(bytes).expect("the bytes are those of a string"))
}

/// Sends a close frame, or answers the peer's, unless the peer does not read.
pub(crate) async fn close(mut socket: WebSocket, code: u16, reason: &str) {
    let reason = reason[..reason.floor_char_boundary(REASON_BYTES_MAX)].into();
    let close = async {
        let _ = socket.send(Message::Close(Some(CloseFrame { code, reason }))).await;
        // Unread data would turn the close into a reset, which can discard the frame.
        while let Some(Ok(_)) = socket.recv().await {}
    };
    let _ = tokio::time::timeout(CLOSE_TIMEOUT, close).await;
}
