//! Roo's own responses in HTTP/1.

use std::time::SystemTime;

use bytes::BytesMut;

use super::{AfterResponse, Connection};
use crate::codec::{Framing, Spellings, write_capitalized_response_header, write_field, write_number};
use crate::forward::{write_connection, write_status};
use crate::message::failure::Failure;
use crate::message::local_reply::{self, Form};
use crate::message::request_id::RequestId;
use crate::net::stream::Wire;
use crate::server::exchange::LocalResponse;
use crate::worker::request_record::Record;

impl<S: Wire> Connection<S> {
    /// Responds to input that is not a request.
    pub(super) async fn refuse(&mut self, failure: Failure) -> AfterResponse {
        let id = RequestId::new();
        let mut record = Record::begin(self.client.clone(), None, &id);
        let (mut output, status, body_bytes) = refusal(failure, &id);
        record.failed(failure);
        record.status = Some(status);
        self.client.activity.ends.set(true);
        let is_sent = self.flush(&mut output).await;
        record.sent_local(body_bytes, is_sent);
        record.observe(None, &id);
        if is_sent { AfterResponse::LingeringClose } else { AfterResponse::Abort }
    }
}

/// The response for a connection that is refused before its first request.
pub(crate) fn rejection_response(failure: Failure) -> BytesMut {
    refusal(failure, &RequestId::new()).0
}

/// The serialised response, its status and the length of its body.
fn refusal(failure: Failure, id: &RequestId) -> (BytesMut, u16, usize) {
    let (response, date) = (local_reply::failure(failure, Form::Text, id), httpdate::fmt_http_date(SystemTime::now()));
    let (local, mut out) =
        (LocalResponse { response, id, date: &date, is_head: false, closes: true, streamed: None }, BytesMut::new());
    write_local(&mut out, &local, false);
    (out, local.response.status().as_u16(), local.response.body().len())
}

pub(super) fn write_local(out: &mut BytesMut, local: &LocalResponse<'_>, is_http10: bool) {
    let (response, status) = (&local.response, local.response.status().as_u16());
    write_status(out, is_http10, status, b"");
    let spellings = response.extensions().get::<Spellings>();
    for (name, value) in response.headers() {
        match spellings.and_then(|spellings| spellings.get(name.as_ref())) {
            Some(spelled) => write_field(out, spelled, value.as_bytes()),
            None => write_capitalized_response_header(out, name.as_ref(), value.as_bytes()),
        }
    }
    // A cached response keeps its own.
    if !response.headers().contains_key(http::header::DATE) {
        write_field(out, "Date", local.date.as_bytes());
    }
    local.id.write(out);
    write_connection(out, is_http10, !local.closes);
    match local.streamed.unwrap_or(Framing::Length(response.body().len() as u64)) {
        _ if matches!(status, 204 | 304) => {}
        Framing::Length(length) => write_number(out, "Content-Length", length),
        Framing::Chunked => write_field(out, "Transfer-Encoding", b"chunked"),
        Framing::None | Framing::UntilClose => {}
    }
    out.extend_from_slice(b"\r\n");
    if !local.is_head {
        out.extend_from_slice(response.body());
    }
}
