//! Reads a watch channel without its lock, unless the value has changed.

use tokio::sync::watch;

/// A copy of the channel's value. It keeps a replaced value in memory until the next read.
pub(super) struct Latest<T> {
    receiver: watch::Receiver<T>,
    value: T,
}

impl<T: Clone> Latest<T> {
    pub(super) fn new(mut receiver: watch::Receiver<T>) -> Self {
        let value = receiver.borrow_and_update().clone();
        Self { receiver, value }
    }

    /// Includes every change that was sent before this call, for as long as the sender exists.
    pub(super) fn get(&mut self) -> &T {
        if self.receiver.has_changed().unwrap_or(false) {
            self.value = self.receiver.borrow_and_update().clone();
        }
        &self.value
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_read_shows_a_change() {
        let (sender, receiver) = watch::channel(1);
        let mut latest = Latest::new(receiver);
        assert_eq!(*latest.get(), 1);
        sender.send_replace(2);
        assert_eq!(*latest.get(), 2);
    }
}
