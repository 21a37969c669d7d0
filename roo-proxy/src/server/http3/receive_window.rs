//! The receive windows of a connection. That of its streams is fixed by the handshake, so only the connection's can grow.

use std::cell::OnceCell;

use crate::net::budget::{WindowCharge, has_room_for_windows};
use crate::net::h2_window::WINDOW_BYTES_MAX;
use crate::server::http2::Place;
use crate::worker::Worker;
use crate::worker::load::Crowd;

/// Unread request bytes of one stream, and the same while there is memory for distant uploads.
pub(super) const STREAM_WINDOW_BYTES: u32 = 1 << 20;
pub(super) const LARGE_STREAM_WINDOW_BYTES: u32 = WINDOW_BYTES_MAX;

/// Unread request bytes of a connection: at first, during a large upload, and during several with large stream windows.
/// Five bodies that nobody reads leave room for others.
pub(super) const RECEIVE_WINDOW_BYTES: u32 = 256 << 10;
const UPLOAD_WINDOW_BYTES: u32 = 6 * STREAM_WINDOW_BYTES;
const LARGE_UPLOAD_WINDOW_BYTES: u32 = 6 * LARGE_STREAM_WINDOW_BYTES;

const CHARGED_BYTES: usize = (LARGE_UPLOAD_WINDOW_BYTES - UPLOAD_WINDOW_BYTES) as usize;

/// A request body counts as large from this size on.
const LARGE_UPLOAD_BYTES: u64 = 64 << 10;

pub(super) struct ReceiveWindow {
    pub(super) has_large_streams: bool,
    /// Set by the first large upload. Among many clients that needs a place.
    upload: OnceCell<Option<Place>>,
    charge: OnceCell<WindowCharge>,
}

impl ReceiveWindow {
    /// For a connection whose handshake begins now.
    pub(super) fn new(worker: &Worker) -> ReceiveWindow {
        let has_large_streams = Crowd::of(worker) == Crowd::Few && has_room_for_windows(CHARGED_BYTES);
        ReceiveWindow { has_large_streams, upload: OnceCell::new(), charge: OnceCell::new() }
    }

    /// So many bytes of one request body were announced or forwarded, while the connection has so many requests. Returns
    /// the connection's window if it has grown.
    pub(super) fn record_upload(&self, worker: &Worker, bytes: u64, requests: usize) -> Option<u32> {
        if bytes < LARGE_UPLOAD_BYTES || self.charge.get().is_some() {
            return None;
        }

        let is_first = self.upload.get().is_none();
        if is_first {
            let place = Place::take(&worker.upload_places, worker.shared.counts.requests.len());
            if place.is_none() && Crowd::of(worker) != Crowd::Few {
                return None;
            }
            self.upload.get_or_init(|| place);
        }

        let may_block_others = self.has_large_streams && requests > 1 && bytes > u64::from(STREAM_WINDOW_BYTES);
        if may_block_others && let Some(charge) = WindowCharge::new(CHARGED_BYTES) {
            self.charge.get_or_init(|| charge);
            return Some(LARGE_UPLOAD_WINDOW_BYTES);
        }

        is_first.then_some(UPLOAD_WINDOW_BYTES)
    }

    /// What the client may send on one stream before it is read, less what is charged to the budget already.
    pub(super) fn uncharged_stream_bytes(&self) -> u32 {
        match self.upload.get() {
            None => RECEIVE_WINDOW_BYTES,
            Some(_) if self.has_large_streams && self.charge.get().is_none() => LARGE_STREAM_WINDOW_BYTES,
            Some(_) => STREAM_WINDOW_BYTES,
        }
    }
}
