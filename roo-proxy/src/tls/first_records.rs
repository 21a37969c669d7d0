//! Keeps the first TLS records of a connection small.
//!
//! A client can use a record only when it has all of it. A full one is larger than TCP's initial congestion window, so a
//! page would begin one round trip late.

use std::io::{IoSlice, Write};

use rustls::ServerConnection;

/// TCP's initial congestion window: ten segments (RFC 6928).
const FIRST_BYTES: usize = 14_600;

/// With its overhead, such a record fits into two segments.
const RECORD_BYTES: usize = 2_700;

#[derive(Default)]
pub(super) struct FirstRecords {
    written: usize,
}

impl FirstRecords {
    #[inline]
    pub(super) fn are_written(&self) -> bool {
        self.written >= FIRST_BYTES
    }

    /// Encrypts the start of `slices` as a small record, and returns its length. `None` if they can be written as they are.
    ///
    /// It never takes all bytes. So the caller writes again, and one system call sends all records.
    #[inline]
    pub(super) fn write(&mut self, session: &mut ServerConnection, slices: &[IoSlice<'_>]) -> Option<usize> {
        if self.are_written() {
            return None;
        }

        let length: usize = slices.iter().map(|slice| slice.len()).sum();
        if length <= RECORD_BYTES {
            self.written += length;
            return None;
        }

        let first = slices.iter().find(|slice| !slice.is_empty())?;
        let written = session.writer().write(&first[..first.len().min(RECORD_BYTES)]).ok()?;
        self.written += written;
        (written > 0).then_some(written)
    }
}
