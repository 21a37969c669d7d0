//! The receive windows of a connection. That of its streams is fixed by the handshake, so only the connection's can change.
//!
//! A large body that nobody reads would fill the connection's window, and block all other requests. So the connection's window
//! grows by a window for that body: at once while memory is roomy, and otherwise when the body begins to wait. If no
//! [`WaitingWindow`] is left then, the body holds up its connection.
//!
//! quinn does not report unread bytes. So a body is charged its whole window for as long as it is open.

use std::cell::Cell;
use std::pin::Pin;
use std::rc::Rc;
use std::task::Context;
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

use crate::net::budget::{Charge, WaitingWindow, has_room_for};
use crate::net::h2_window::WINDOW_BYTES_MAX;

/// Unread request bytes of one stream, and the same while there is memory for distant uploads.
pub(super) const STREAM_WINDOW_BYTES: u32 = 1 << 20;
pub(super) const LARGE_STREAM_WINDOW_BYTES: u32 = WINDOW_BYTES_MAX;

/// Unread request bytes of a connection, besides those of the bodies that have a window of their own.
pub(super) const RECEIVE_WINDOW_BYTES: u32 = 256 << 10;

/// A connection gets large stream windows if memory would stay roomy with so many of them.
const LARGE_WINDOWS_MIN: usize = 4;

/// A request body counts as large from this size on.
const LARGE_UPLOAD_BYTES: u64 = 64 << 10;

/// A body waits if nobody has asked for more of it for this long.
const WAITS_AFTER: Duration = Duration::from_millis(250);

pub(super) struct ReceiveWindow {
    pub(super) has_large_streams: bool,
    /// The connection's window.
    bytes: Cell<u32>,
    /// The largest that it has been. QUIC cannot take credit back, so the client may still have that much.
    peak_bytes: Cell<u32>,
    /// Each [`BodyWindow::Shared`] holds a clone, which counts those bodies.
    sharing: Rc<()>,
}

impl ReceiveWindow {
    /// For a connection whose handshake begins now.
    pub(super) fn new() -> ReceiveWindow {
        let has_large_streams = has_room_for(LARGE_WINDOWS_MIN * LARGE_STREAM_WINDOW_BYTES as usize);
        ReceiveWindow {
            has_large_streams,
            bytes: Cell::new(RECEIVE_WINDOW_BYTES),
            peak_bytes: Cell::new(RECEIVE_WINDOW_BYTES),
            sharing: Rc::new(()),
        }
    }

    fn stream_bytes(&self) -> u32 {
        if self.has_large_streams { LARGE_STREAM_WINDOW_BYTES } else { STREAM_WINDOW_BYTES }
    }

    fn grow(&self, quic: &quinn::Connection, bytes: u32) {
        self.bytes.update(|total| total + bytes);
        self.peak_bytes.update(|peak| peak.max(self.bytes.get()));
        quic.set_receive_window(self.bytes.get().into());
    }
}

/// What one request body has of its connection's window.
pub(super) enum BodyWindow {
    /// The body is too small to block other requests.
    Unneeded,
    /// The body needs a window of `bytes` if it waits. `timer` runs from the last read, unless the reader `wants_more`.
    Shared { bytes: u32, timer: Pin<Box<Sleep>>, wants_more: bool, _sharing: Rc<()> },
    /// The connection's window has grown by `bytes` while memory was roomy.
    Own { bytes: u32, _charge: Charge },
    /// The connection's window has grown by `bytes` because the body waited.
    Waiting { bytes: u32, _window: WaitingWindow },
}

impl BodyWindow {
    /// The first call has the body's length, or the maximum if that is unknown. Later calls notice that memory is roomy again.
    pub(super) fn grow_if_roomy(&mut self, connection: &ReceiveWindow, quic: &quinn::Connection, length: u64) {
        let bytes = match self {
            BodyWindow::Unneeded if length >= LARGE_UPLOAD_BYTES => length.min(connection.stream_bytes().into()) as u32,
            BodyWindow::Shared { bytes, .. } => *bytes,
            BodyWindow::Unneeded | BodyWindow::Own { .. } | BodyWindow::Waiting { .. } => return,
        };

        if has_room_for(bytes as usize) {
            connection.grow(quic, bytes);
            *self = BodyWindow::Own { bytes, _charge: Charge::new(bytes as usize) };
        } else if matches!(self, BodyWindow::Unneeded) {
            let timer = Box::pin(sleep(WAITS_AFTER));
            *self = BodyWindow::Shared { bytes, timer, wants_more: false, _sharing: connection.sharing.clone() };
        }
    }

    /// `is_pending` if the reader now waits for the client.
    pub(super) fn record_read(&mut self, is_pending: bool) {
        if let BodyWindow::Shared { timer, wants_more, .. } = self {
            *wants_more = is_pending;
            timer.as_mut().reset(Instant::now() + WAITS_AFTER);
        }
    }

    /// Call it whenever the request waits for anything while its body is incomplete.
    pub(super) fn grow_if_waiting(
        &mut self,
        context: &mut Context<'_>,
        connection: &ReceiveWindow,
        quic: &quinn::Connection,
    ) {
        while let BodyWindow::Shared { bytes, timer, wants_more: false, .. } = self
            && timer.as_mut().poll(context).is_ready()
        {
            match WaitingWindow::new(*bytes as usize) {
                Some(window) => {
                    connection.grow(quic, *bytes);
                    *self = BodyWindow::Waiting { bytes: *bytes, _window: window };
                }
                None => timer.as_mut().reset(Instant::now() + WAITS_AFTER),
            }
        }
    }

    /// What the client may send before the body is read, as far as that is not charged yet.
    ///
    /// The windows of open bodies are charged, whichever body fills them. The credit that is left from ended bodies exists
    /// only once, so the large bodies without a window divide it. Otherwise a few of them would fill the budget.
    pub(super) fn uncharged_bytes(&self, connection: &ReceiveWindow) -> u32 {
        let leftover = connection.peak_bytes.get() - connection.bytes.get();
        match self {
            BodyWindow::Own { .. } | BodyWindow::Waiting { .. } => 0,
            BodyWindow::Shared { bytes, .. } => {
                let bodies = Rc::strong_count(&connection.sharing) as u32 - 1;
                (RECEIVE_WINDOW_BYTES + leftover / bodies).min(*bytes)
            }
            BodyWindow::Unneeded => (RECEIVE_WINDOW_BYTES + leftover).min(connection.stream_bytes()),
        }
    }

    pub(super) fn release(&mut self, connection: &ReceiveWindow, quic: &quinn::Connection) {
        if let BodyWindow::Own { bytes, .. } | BodyWindow::Waiting { bytes, .. } =
            std::mem::replace(self, BodyWindow::Unneeded)
        {
            connection.bytes.update(|total| total - bytes);
            quic.set_receive_window(connection.bytes.get().into());
        }
    }
}
