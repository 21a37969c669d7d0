//! The attempt step for FastCGI, on a new connection.

use super::{Missed, PendingResponse, Sending};
use crate::codec::Framing;
use crate::forward::Downstream;
use crate::forward::buffer::BUFFER_FULL;
use crate::forward::fastcgi::{CgiRequest, Script};
use crate::forward::pick::Picked;
use crate::message::failure::Failure;
use crate::upstream::fastcgi::Exchange;
use crate::upstream::pool::Key;

impl Sending<'_> {
    pub(super) async fn attempt_fastcgi<D: Downstream>(
        &mut self,
        key: Key,
        picked: &mut Picked,
        client: &mut D,
    ) -> Result<PendingResponse, Missed> {
        let outgoing = self.outgoing;
        let body_bytes = match outgoing.buffered.unwrap_or(outgoing.request.framing) {
            Framing::None => 0,
            Framing::Length(length) => length,
            // A former route of the request has buffered only a part. PHP would read an empty body.
            Framing::Chunked | Framing::UntilClose => return Err(Missed::Over(BUFFER_FULL)),
        };

        let own_script;
        let script = match outgoing.edits.and_then(|edits| edits.script.as_deref()) {
            Some(script) => script,
            None => {
                own_script = Script::for_own_request(self.worker, self.entry, outgoing.path()).await;
                own_script.as_ref().ok_or(Missed::Over(Failure::NoUpstream))?
            }
        };

        let mut connection = self.new_connection(key, picked, client).await?;
        if body_bytes > 0 {
            connection.stream.set_write_options();
        }

        let http_head = self.head(picked);
        let mut records = self.worker.buffers.take();
        let shape = CgiRequest::new(outgoing, &http_head, body_bytes).write(script, &mut records);
        self.worker.buffers.give(http_head);

        connection.stream = Exchange::wrap(connection.stream, shape.map_err(Missed::Over)?, self.entry.origin.clone());
        self.send_and_read_head(connection, records, picked, client, false).await
    }
}
