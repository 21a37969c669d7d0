//! A time limit for calls that may never return: sled can deadlock after an I/O error.

use std::io;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

/// Runs `work` on a new thread, which is abandoned with [`io::ErrorKind::TimedOut`] after `limit`. A panic is an error.
pub(crate) fn within<T: Send + 'static>(
    limit: Duration,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let (sender, result) = mpsc::channel();
    std::thread::Builder::new().name("checkpoint".to_owned()).spawn(move || drop(sender.send(work())))?;
    result.recv_timeout(limit).map_err(|error| match error {
        RecvTimeoutError::Timeout => {
            io::Error::new(io::ErrorKind::TimedOut, format!("the database did not respond within {limit:?}"))
        }
        RecvTimeoutError::Disconnected => io::Error::other("the database failed"),
    })?
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn a_call_that_hangs_is_abandoned() {
        let (_release, blocked) = mpsc::channel::<()>();
        let hung = within(Duration::from_millis(10), move || blocked.recv().map_err(io::Error::other));
        assert_eq!(hung.unwrap_err().kind(), io::ErrorKind::TimedOut);
        assert_eq!(within(Duration::from_secs(60), || Ok(7)).unwrap(), 7);
    }
}
