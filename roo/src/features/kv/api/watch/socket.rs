//! A watch over a websocket: one message for each event. A client may send `progress` to get a progress mark.

use std::convert::Infallible;

use axum::body::Bytes;
use axum::extract::FromRequestParts;
use axum::http::header::{CONNECTION, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION, UPGRADE};
use axum::http::request::Parts;
use axum::http::{HeaderName, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use futures_util::{SinkExt, StreamExt};
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use tokio::io::AsyncWriteExt;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::frame::FrameHeader;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{CloseCode, Data, OpCode};
use tokio_tungstenite::tungstenite::protocol::{CloseFrame, Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message, Utf8Bytes};

use super::reader::Reader;
use crate::task;

/// Clients have little to say.
const MESSAGE_BYTES_MAX: usize = 4096;

/// Larger messages bypass the socket's write buffer, which never shrinks.
const BUFFERED_BYTES_MAX: usize = 4096;

/// What a client sends to be told how far it is.
const PROGRESS: &str = "progress";

type Socket = WebSocketStream<TokioIo<Upgraded>>;

/// The opening handshake (RFC 6455, section 4.2.1), if the request is one.
pub(crate) struct Upgrade(pub(super) Option<Handshake>);

pub(super) struct Handshake {
    accept: String,
    connection: OnUpgrade,
}

impl<S: Sync> FromRequestParts<S> for Upgrade {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        let has = |name: HeaderName, token: &str| {
            let values = parts.headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
            values.flat_map(|value| value.split(',')).any(|listed| listed.trim().eq_ignore_ascii_case(token))
        };
        let is_handshake = parts.method == Method::GET
            && has(CONNECTION, "upgrade")
            && has(UPGRADE, "websocket")
            && has(SEC_WEBSOCKET_VERSION, "13");
        let key = parts.headers.get(SEC_WEBSOCKET_KEY).filter(|_| is_handshake);
        let accept = key.map(|key| derive_accept_key(key.as_bytes()));
        Ok(Self(accept.and_then(|accept| Some(Handshake { accept, connection: parts.extensions.remove()? }))))
    }
}

/// Takes the connection over.
pub(super) fn serve(Handshake { accept, connection }: Handshake, reader: Reader) -> Response {
    task::spawn(async move {
        let Ok(connection) = connection.await else { return };
        let config = WebSocketConfig::default()
            .read_buffer_size(MESSAGE_BYTES_MAX)
            .max_frame_size(Some(MESSAGE_BYTES_MAX))
            .max_message_size(Some(MESSAGE_BYTES_MAX));
        let socket = Socket::from_raw_socket(TokioIo::new(connection), Role::Server, Some(config)).await;
        let close = reader.close_token();
        // A client that has left needs no good-bye.
        drop(close.run_until_cancelled(run(socket, reader)).await);
    });
    let headers = [(CONNECTION, "upgrade"), (UPGRADE, "websocket"), (SEC_WEBSOCKET_ACCEPT, &accept)];
    (StatusCode::SWITCHING_PROTOCOLS, headers).into_response()
}

async fn run(mut socket: Socket, mut reader: Reader) -> Result<(), Error> {
    loop {
        tokio::select! {
            lines = reader.next() => match lines {
                Some(lines) => send(&mut socket, &lines).await?,
                None => break,
            },
            message = socket.next() => match message.transpose()? {
                Some(Message::Text(text)) if text.as_str().trim() == PROGRESS => {
                    if let Some(mark) = reader.mark() {
                        send(&mut socket, &mark).await?;
                    }
                }
                // Pongs would pile up for a client that does not read.
                Some(Message::Ping(_)) => socket.flush().await?,
                Some(Message::Close(_)) | None => return Ok(()),
                Some(_) => {}
            },
        }
    }
    let close = CloseFrame { code: CloseCode::Away, reason: Utf8Bytes::from_static("the watch has ended") };
    socket.send(Message::Close(Some(close))).await
}

/// Sends each line as a message of its own.
async fn send(socket: &mut Socket, lines: &Bytes) -> Result<(), Error> {
    for line in lines.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
        if line.len() <= BUFFERED_BYTES_MAX {
            socket.send(Message::Text(Utf8Bytes::try_from(lines.slice_ref(line))?)).await?;
            continue;
        }
        let mut header = Vec::new();
        FrameHeader { opcode: OpCode::Data(Data::Text), ..FrameHeader::default() }
            .format(line.len() as u64, &mut header)?;
        // A pong may be partly written.
        socket.flush().await?;
        let connection = socket.get_mut();
        connection.write_all(&header).await?;
        connection.write_all(line).await?;
        connection.flush().await?;
    }
    Ok(())
}
