//! The body of a request that lives no longer than its caller's interest.
//!
//! HTTP/2 sends a body by a task of its own, which goes on when nobody waits for the answer any more, and keeps the body while
//! the peer takes nothing. A snapshot transfer that was given up would go on beside the next one, and keep its file open.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Poll, Waker};

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt};

/// Owns the frames. Dropping it drops them, whether or not they are being read, and fails their reader.
pub(super) struct Tether(Arc<Mutex<Source>>);

struct Source {
    frames: BoxStream<'static, io::Result<Bytes>>,
    reader: Waker,
}

impl Tether {
    pub(super) fn new(frames: impl Stream<Item = io::Result<Bytes>> + Send + 'static) -> Self {
        Self(Arc::new(Mutex::new(Source { frames: frames.boxed(), reader: Waker::noop().clone() })))
    }

    /// The frames, for one reader.
    pub(super) fn frames(&self) -> impl Stream<Item = io::Result<Bytes>> + Send + use<> {
        let source = Arc::downgrade(&self.0);
        stream::poll_fn(move |context| {
            let Some(source) = source.upgrade() else {
                return Poll::Ready(Some(Err(io::ErrorKind::ConnectionAborted.into())));
            };
            let mut source = source.lock().unwrap_or_else(PoisonError::into_inner);
            source.reader.clone_from(context.waker());
            source.frames.poll_next_unpin(context)
        })
    }
}

impl Drop for Source {
    fn drop(&mut self) {
        self.reader.wake_by_ref();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_frames_go_at_once_and_their_reader_is_told() {
        let (sender, mut receiver) = tokio::sync::mpsc::channel(1);
        let tether = Tether::new(stream::poll_fn(move |context| receiver.poll_recv(context)));
        let mut frames = tether.frames();
        let reading = tokio::spawn(async move { frames.next().await });
        tokio::task::yield_now().await;
        drop(tether);
        assert!(sender.is_closed());
        assert!(matches!(reading.await, Ok(Some(Err(_)))));
    }
}
