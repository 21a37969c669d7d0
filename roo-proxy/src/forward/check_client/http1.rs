//! A check by HTTP/1.1, or by FastCGI, whose connection reads as HTTP/1.1.

use std::net::Ipv4Addr;

use bytes::{Buf, BytesMut};
use http::{StatusCode, Version};
use tokio::io::{AsyncReadExt, AsyncWriteExt, Take};

use super::headers::scheme_of;
use super::{BodyKind, CheckError, CheckRequest, RESPONSE_BYTES_MAX};
use crate::codec::{Decoder, Framing, HeadEnd, Response, Step, may_be_response, repair_response, write_capitalized};
use crate::forward::fastcgi::{CgiRequest, Script};
use crate::message::streaming::is_event_stream;
use crate::upstream::connection::UpstreamStream;
use crate::upstream::fastcgi::Exchange;

pub(in crate::forward) struct Http1Response {
    pub(super) status: u16,
    pub(super) body_kind: BodyKind,
    reader: Reader,
}

impl Http1Response {
    /// Reads only up to the final status, because a script that answers health checks may send nothing else.
    pub(super) async fn fetch(request: &CheckRequest<'_>, stream: UpstreamStream) -> Result<Self, CheckError> {
        let (mut stream, output) = match &request.script {
            Some(script) => fastcgi_request(request, script, stream)?,
            None => (stream, request_head(request)),
        };
        stream.write_all(&output).await?;
        stream.flush().await?;

        let mut reader = Reader { stream: stream.take(RESPONSE_BYTES_MAX as u64), input: BytesMut::new() };
        loop {
            let status = reader.peek_status().await?;
            if !status.is_informational() {
                return Ok(Http1Response { status: status.as_u16(), body_kind: BodyKind::Finite, reader });
            }
            reader.read_head().await?;
        }
    }

    pub(super) async fn read_rest(&mut self) -> Result<(), CheckError> {
        let head = self.reader.read_head().await?;
        let response = Response::parse(&head).map_err(|_| CheckError::InvalidResponse)?;
        let framing = Framing::of_response(&response.fields, response.is_http10, response.status, false)
            .map_err(|_| CheckError::InvalidResponse)?;

        self.body_kind = match framing {
            _ if is_event_stream(&response.fields) => BodyKind::EventStream,
            Framing::Length(_) | Framing::None => BodyKind::Finite,
            Framing::Chunked | Framing::UntilClose => BodyKind::WithoutLength,
        };
        self.reader.read_body(framing).await
    }
}

fn request_head(request: &CheckRequest<'_>) -> BytesMut {
    let start = format!("GET {} HTTP/1.1\r\nHost: {}\r\n", request.path, request.headers.host);
    let mut head = BytesMut::from(start.as_bytes());
    for (name, value) in &request.headers.others {
        write_capitalized(&mut head, name.as_ref(), value.as_bytes());
    }
    head.extend_from_slice(b"Connection: close\r\n\r\n");
    head
}

/// Returns the connection as a stream that reads as HTTP/1.1, and the records to write to it.
fn fastcgi_request(
    request: &CheckRequest<'_>,
    script: &Script,
    stream: UpstreamStream,
) -> Result<(UpstreamStream, BytesMut), CheckError> {
    let scheme = scheme_of(request.entry);
    let cgi_request = CgiRequest {
        http_head: &request_head(request),
        method: "GET",
        original_target: request.path,
        target: request.path,
        version: Version::HTTP_11,
        scheme,
        host: &request.headers.host,
        server: (Ipv4Addr::LOCALHOST, scheme.default_port()).into(),
        client: (Ipv4Addr::LOCALHOST, 0).into(),
        body_bytes: 0,
    };

    let mut records = BytesMut::new();
    let written = cgi_request.write(script, &mut records);
    let shape = written.map_err(|failure| CheckError::InvalidRequest(failure.to_string()))?;
    Ok((Exchange::wrap(stream, shape, request.entry.origin.clone()), records))
}

struct Reader {
    stream: Take<UpstreamStream>,
    input: BytesMut,
}

impl Reader {
    /// The status of the next response, whose head stays in the input.
    async fn peek_status(&mut self) -> Result<StatusCode, CheckError> {
        while may_be_response(&self.input) {
            let second_word = self.input[..].split(|byte| *byte == b' ').filter(|word| !word.is_empty()).nth(1);
            if let Some(digits) = second_word.and_then(|word| word.get(..3)) {
                return StatusCode::from_bytes(digits).map_err(|_| CheckError::InvalidResponse);
            }
            self.read_more().await?;
        }
        Err(CheckError::InvalidResponse)
    }

    async fn read_head(&mut self) -> Result<BytesMut, CheckError> {
        let mut end = HeadEnd::default();
        while end.find_tolerant(&self.input).is_none() {
            self.read_more().await?;
        }

        let length = repair_response(&mut self.input).map_err(|_| CheckError::InvalidResponse)?;
        Ok(self.input.split_to(length))
    }

    async fn read_body(&mut self, framing: Framing) -> Result<(), CheckError> {
        let mut decoder = Decoder::tolerant(framing);
        loop {
            match decoder.step(&mut self.input).map_err(|_| CheckError::InvalidResponse)? {
                Step::Content(bytes) => {
                    self.input.advance(bytes);
                    decoder.took(bytes);
                }
                Step::End => return Ok(()),
                Step::More if self.stream.limit() == 0 => return Ok(()),
                Step::More => match self.read_more().await {
                    Err(CheckError::Closed) if decoder.closed() => return Ok(()),
                    read => read?,
                },
            }
        }
    }

    async fn read_more(&mut self) -> Result<(), CheckError> {
        self.input.reserve(4096);
        match self.stream.read_buf(&mut self.input).await {
            Ok(0) => Err(CheckError::Closed),
            Ok(_) => Ok(()),
            Err(error) if self.stream.get_ref().is_close_without_alert(&error) => Err(CheckError::Closed),
            Err(error) => Err(error.into()),
        }
    }
}
