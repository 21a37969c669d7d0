//! Sending by HTTP/2, on connections that carry several exchanges.

use std::rc::Rc;

use tokio::time::Instant;

use super::attempt::{Attempt, AttemptError};
use super::{Missed, PendingResponse, Sending, attended};
use crate::forward::Outgoing;
use crate::forward::pick::Picked;
use crate::forward::{Downstream, connect};
use crate::message::failure::Failure;
use crate::message::streaming;
use crate::upstream::connection::{ConnectError, Connection, UpstreamStream};
use crate::upstream::http2::{Exchange, FIELD_BYTES, SHARED_FIELDS_BYTES_MAX, Turn, asks_for_websocket};
use crate::upstream::pool::Key;
use crate::worker::client::boxed;

/// Connections that a request waits for at most.
const CONNECTIONS_MAX: usize = 64;

/// The size of a head as RFC 9113 §6.5.2 counts it, roughly.
fn header_list_bytes(outgoing: &Outgoing<'_>) -> usize {
    let fields = &outgoing.request.fields;
    let added = outgoing.edits.map_or(0, |edits| edits.headers.added_bytes(FIELD_BYTES));
    outgoing.path().len() + fields.bytes() + FIELD_BYTES * fields.len() + added
}

impl Sending<'_> {
    /// One instance: a connection that others use as well, and once more a new one if the upstream has done nothing with
    /// the request (RFC 9113 §8.7).
    pub(super) async fn attempt_http2<D: Downstream>(
        &mut self,
        mut key: Key,
        picked: &mut Picked,
        client: &mut D,
    ) -> Result<PendingResponse, Missed> {
        if header_list_bytes(self.outgoing) > SHARED_FIELDS_BYTES_MAX {
            key.client = self.outgoing.peer.id;
        }
        if let Some(turn) = self.worker.links.turn(&key) {
            match self.exchange_http2(turn, &key, picked, client, true).await {
                Err(missed) => self.retry_same_instance(missed, picked)?,
                answered => return answered,
            }
        }
        let began = Instant::now();
        let deadline = self.connect_deadline(picked, began);
        let connected = attended(client, self.new_turn(&key, picked, deadline)).await;
        let turn = match connected {
            Ok(Ok(turn)) => {
                self.connected(picked, began)?;
                turn
            }
            Ok(Err(fault)) => return Err(self.not_connected(picked, &fault)),
            Err(_) => return Err(Missed::Gone),
        };
        self.exchange_http2(turn, &key, picked, client, false).await
    }

    /// A turn on a connection that was made for it, or for others at the same time.
    async fn new_turn(&self, key: &Key, picked: &Picked, deadline: Instant) -> Result<Turn, Rc<ConnectError>> {
        // Many may wait for one connection; who never gets a turn does not make connections without end.
        for _ in 0..CONNECTIONS_MAX {
            let connect = || {
                let (worker, instance) = (self.worker.clone(), picked.instance().clone());
                let ends = self.outgoing.peer.ends;
                async move { connect::connect_http2(&worker, &instance.upstream, &instance.address, &ends, deadline).await }
            };
            let connecting = self.worker.links.connect(key.clone(), connect);
            match tokio::time::timeout_at(deadline, connecting).await {
                // Others that began it may have had less time.
                Ok(Err(fault)) if fault.failure() == Failure::Timeout && Instant::now() < deadline => continue,
                Ok(connected) => connected?,
                Err(_) => return Err(Rc::new(ConnectError::Timeout)),
            }
            // More may have waited than it has turns.
            if let Some(turn) = self.worker.links.turn(key) {
                return Ok(turn);
            }
        }
        Err(Rc::new(ConnectError::Timeout))
    }

    async fn exchange_http2<D: Downstream>(
        &mut self,
        turn: Turn,
        key: &Key,
        picked: &mut Picked,
        client: &mut D,
        reused: bool,
    ) -> Result<PendingResponse, Missed> {
        let scheme = picked.instance().upstream.destination.scheme;
        let mut head = self.head(picked);
        if self.outgoing.upgrade.is_some() && !(turn.link().takes_websockets() && asks_for_websocket(&head)) {
            drop((turn, head));
            return boxed(|| self.upgrade_by_http1(picked, client)).await;
        }

        let activity = self.worker.sweep.activity();
        // Many gRPC servers send their headers only with their first message. This is limited to HTTP/2 upstreams, since any
        // client can claim a content type, and a silent request would occupy a whole connection of an HTTP/1 upstream.
        if self.entry.route.body_timeout.is_none() && streaming::is_stream(&self.outgoing.request.fields) {
            activity.set_request_stream();
        }
        let begun = Exchange::begin(turn, &head, scheme, activity.clone());
        head.clear();
        let exchange = match begun {
            Ok(Some(exchange)) => exchange,
            Ok(None) => return Err(Missed::Unsent(Failure::Reset)),
            Err(malformed) => return Err(Missed::Over(malformed.into())),
        };
        let stream = UpstreamStream::Http2(Box::new(exchange));
        let connection = Box::new(Connection::new(stream, activity, key.clone()));
        self.send_and_read_head(connection, head, picked, client, reused).await
    }

    /// What no answer to a stream of HTTP/2 means; `None` if the same as in HTTP/1. Its head has gone before its upload.
    pub(super) fn missed_http2(&mut self, lost: &AttemptError, attempt: &mut Attempt<'_>) -> Option<Missed> {
        let input_is_empty = attempt.connection.input.is_empty();
        let exchange = attempt.connection.http2()?;
        match lost {
            AttemptError::Late if !attempt.upload.waits_for_client => {
                // The connection may be dead, or just the one request slow.
                exchange.doubt();
                None
            }
            AttemptError::Closed if exchange.has_large_trailers() => Some(Missed::Over(Failure::HeaderTooLarge)),
            AttemptError::Closed if exchange.lost().is_some_and(|lost| lost.is_invalid) => {
                Some(Missed::Over(Failure::InvalidResponse {
                    why: "the response breaks the rules or limits of HTTP/2",
                }))
            }
            AttemptError::Closed => {
                if exchange.lost().is_some_and(|lost| lost.unprocessed) {
                    // Whatever the method: nobody has seen it. The body must still be there as well.
                    if let Some(kept) = exchange.take_kept() {
                        *self.body = attempt.upload.take_body_behind(kept);
                        return Some(Missed::Unsent(Failure::Reset));
                    }
                }
                let repeats = input_is_empty && self.may_repeat(&mut attempt.upload);
                Some(if repeats { Missed::Unheard(Failure::Reset) } else { Missed::Over(Failure::Reset) })
            }
            _ => None,
        }
    }
}
