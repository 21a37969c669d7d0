//! How much is read of a connection before its exchanges have their turn.

use std::cell::Cell;

use super::frames::Frame;

/// The frames that were read since then. Left to itself, the library reads on for as long as anything comes.
#[derive(Debug, Default)]
pub(super) struct Batch(Cell<u32>);

/// Frames and KiB of them, added up.
const WEIGHT_MAX: u32 = 256;

/// What the library may hold for small frames of content, at 256 bytes each: a batch, and the 1,638 that may come with
/// the last one in a record of TLS.
pub(super) const SMALL_FRAMES_BYTES: usize = 512 * 1024;

impl Batch {
    pub(super) fn add(&self, frame: Frame) {
        self.0.set(self.0.get().saturating_add(1 + frame.length / 1024));
    }

    /// Whether nothing more is to be read for now.
    pub(super) fn is_full(&self) -> bool {
        self.0.get() >= WEIGHT_MAX
    }

    pub(super) fn clear(&self) {
        self.0.set(0);
    }
}
