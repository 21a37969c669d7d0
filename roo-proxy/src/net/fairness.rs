//! Keeps long transfers and TLS handshakes from delaying the other connections of a worker.

use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker, ready};

use futures_util::future::LocalBoxFuture;
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};
use tokio::task::yield_now;

/// What a response compresses or reads ahead before it first waits. Most pages never do.
const FIRST_TURN_BYTES: usize = 64 * 1024;
/// The same for each further turn: about 0.3 ms of gzip.
const TURN_BYTES: usize = 32 * 1024;

/// The handshakes of a worker for each poll of its sockets. One takes as long as some dozen requests.
pub(crate) const HANDSHAKES_PER_POLL: usize = 1;

thread_local! {
    static HANDSHAKES: Arc<Semaphore> = Arc::new(Semaphore::new(HANDSHAKES_PER_POLL));
    /// A FIFO queue of this worker's responses that wait for a turn.
    static QUEUE: Rc<Mutex<()>> = Rc::default();
}

/// Returns `Pending`, and wakes the task after the event loop has polled its sockets. A task that wakes itself would run
/// dozens of times before that.
pub(crate) fn yield_to_sockets<T>(context: &mut Context<'_>) -> Poll<T> {
    let _ = pin!(yield_now()).poll(context);
    Poll::Pending
}

/// Waits until this task may do the key exchange and the signature of a handshake, so that established connections are served
/// between the handshakes of a burst. The first one does not wait.
pub(crate) async fn handshake_turn() {
    /// A waker that wakes nothing. The event loop drops it, and so releases the permit, after it has polled its sockets.
    struct Release {
        _permit: OwnedSemaphorePermit,
    }

    impl Wake for Release {
        fn wake(self: Arc<Self>) {}
    }

    if let Ok(permit) = HANDSHAKES.with(Arc::clone).acquire_owned().await {
        let release = Waker::from(Arc::new(Release { _permit: permit }));
        let _ = yield_to_sockets::<()>(&mut Context::from_waker(&release));
    }
}

/// Paces the compression or the read-ahead of one response. All large responses of a worker together get one turn per poll
/// of the sockets.
pub(crate) struct Pacer {
    bytes_left: usize,
    waiting: Option<LocalBoxFuture<'static, ()>>,
}

impl Pacer {
    pub(crate) fn new() -> Pacer {
        Pacer { bytes_left: FIRST_TURN_BYTES, waiting: None }
    }

    /// Ready if more input may be processed. After `Pending`, the caller must call it again when it is woken, or drop it,
    /// since other responses wait behind it.
    pub(crate) fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if self.bytes_left == 0 {
            ready!(self.waiting.get_or_insert_with(|| Box::pin(next_turn())).as_mut().poll(context));
            *self = Pacer { bytes_left: TURN_BYTES, waiting: None };
        }
        Poll::Ready(())
    }

    pub(crate) fn spend(&mut self, bytes: usize) {
        self.bytes_left = self.bytes_left.saturating_sub(bytes);
    }
}

async fn next_turn() {
    let queue = QUEUE.with(Rc::clone);
    let _first = queue.lock().await;
    yield_now().await;
}
