//! Keeps client traffic from using up the file descriptors of the process.
//!
//! The kernel assigns the lowest free number. Closing each descriptor above a threshold therefore keeps all higher numbers free, and
//! needs no counter.

use std::io;
use std::os::fd::AsRawFd;
use std::sync::atomic::{AtomicI32, Ordering};

static FIRST_RESERVED: AtomicI32 = AtomicI32::new(i32::MAX);

/// Makes all proxies of this process leave the descriptors numbered `first` and higher to other code.
pub fn reserve_descriptors_from(first: u64) {
    FIRST_RESERVED.store(first.try_into().unwrap_or(i32::MAX), Ordering::Relaxed);
}

/// The number of descriptors that client traffic may use.
pub(super) fn unreserved() -> usize {
    FIRST_RESERVED.load(Ordering::Relaxed) as usize
}

/// Closes a new socket or file and returns `EMFILE` if its descriptor is reserved.
pub(crate) fn outside_reserve<T: AsRawFd>(opened: T) -> io::Result<T> {
    if opened.as_raw_fd() < FIRST_RESERVED.load(Ordering::Relaxed) {
        Ok(opened)
    } else {
        Err(rustix::io::Errno::MFILE.into())
    }
}
