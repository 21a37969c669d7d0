//! A check by HTTP/2.

use std::future::pending;

use bytes::Bytes;
use h2::RecvStream;
use h2::client::Connection;
use http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use http::{HeaderMap, Method, Request};

use super::{BodyKind, CheckError, CheckRequest, RESPONSE_BYTES_MAX};
use crate::message::streaming::EVENT_STREAM;
use crate::upstream::connection::UpstreamStream;

pub(in crate::forward) struct Http2Response {
    pub(super) status: u16,
    /// With the trailers, once the body is read.
    pub(in crate::forward) headers: HeaderMap,
    body: RecvStream,
    driver: Driver,
}

impl Http2Response {
    /// Sends a `POST` if there is a `body`, and otherwise a `GET`.
    pub(in crate::forward) async fn fetch(
        request: &CheckRequest<'_>,
        stream: UpstreamStream,
        body: Option<Bytes>,
    ) -> Result<Self, CheckError> {
        let head = request_head(request, if body.is_some() { Method::POST } else { Method::GET })?;

        let mut builder = h2::client::Builder::new();
        builder.enable_push(false).max_header_list_size(RESPONSE_BYTES_MAX as u32);
        let (sender, connection) = builder.handshake(stream).await?;
        let mut driver = Driver(Some(connection));

        let exchange = async {
            let (response, mut upload) = sender.ready().await?.send_request(head, body.is_none())?;
            if let Some(body) = body {
                upload.send_data(body, true)?;
            }
            response.await
        };
        let (head, body) = driver.run_until(exchange).await?.into_parts();
        Ok(Http2Response { status: head.status.as_u16(), headers: head.headers, body, driver })
    }

    pub(super) fn body_kind(&self) -> BodyKind {
        let content_type = self.headers.get(CONTENT_TYPE).map(|value| value.as_bytes().to_ascii_lowercase());
        if content_type.is_some_and(|value| value.starts_with(EVENT_STREAM.as_bytes())) {
            BodyKind::EventStream
        } else if self.headers.contains_key(CONTENT_LENGTH) {
            BodyKind::Finite
        } else {
            BodyKind::WithoutLength
        }
    }

    /// Returns the start of a long body. No capacity is released, so the upstream can send only 65,535 bytes.
    pub(in crate::forward) async fn read_body(&mut self) -> Result<Vec<u8>, CheckError> {
        let mut content = Vec::new();
        while let Some(data) = self.driver.run_until(self.body.data()).await {
            content.extend_from_slice(&data?);
            if content.len() >= RESPONSE_BYTES_MAX / 2 {
                return Ok(content);
            }
        }

        let trailers = self.driver.run_until(self.body.trailers()).await?;
        self.headers.extend(trailers.unwrap_or_default());
        Ok(content)
    }
}

fn request_head(request: &CheckRequest<'_>, method: Method) -> Result<Request<()>, CheckError> {
    let uri = format!("{}://{}{}", request.upstream.destination.scheme, request.headers.host, request.path);
    let mut head = Request::builder().method(method).uri(uri);
    for (name, value) in &request.headers.others {
        head = head.header(name, value);
    }
    head.body(()).map_err(|error| CheckError::InvalidRequest(error.to_string()))
}

/// The connection, until it has ended.
struct Driver(Option<Connection<UpstreamStream>>);

impl Driver {
    /// When the connection ends, `step` still gets what has arrived, or the error.
    async fn run_until<T>(&mut self, step: impl Future<Output = T>) -> T {
        let drive = async {
            if let Some(connection) = &mut self.0 {
                let _ = connection.await;
            }
            self.0 = None;
            pending().await
        };
        tokio::select! {
            output = step => output,
            never = drive => never,
        }
    }
}

impl From<h2::Error> for CheckError {
    fn from(error: h2::Error) -> CheckError {
        match error.reason() {
            Some(reason) if error.is_reset() && error.is_remote() => CheckError::StreamReset(reason),
            Some(reason) => CheckError::Http2(reason),
            None => CheckError::Http2Connection,
        }
    }
}
