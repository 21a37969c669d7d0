//! Reads a large file: on the worker from the page cache, and otherwise on a thread.

use std::cell::RefCell;
use std::fs::File;
use std::io::{self, IoSliceMut};
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use bytes::Bytes;
use rustix::io::ReadWriteFlags;

use crate::config::machine::WorkerLimits;
use crate::files::directory::blocking;

thread_local! {
    /// A new buffer would have to be zeroed for each read.
    static SPARE_BUFFERS: RefCell<Vec<Vec<u8>>> = const { RefCell::new(Vec::new()) };
}

pub(in super::super) struct OpenFile {
    /// `None` only while it is dropped.
    file: Option<File>,
    /// On a network or FUSE file system any call may block, also `close`.
    is_local: bool,
}

impl OpenFile {
    pub(super) fn new(file: File, is_local: bool) -> OpenFile {
        OpenFile { file: Some(file), is_local }
    }

    /// At most `length` bytes. Empty only if the file has shrunk.
    pub(in super::super) async fn read(self: &Arc<Self>, start: u64, length: u64) -> io::Result<Bytes> {
        if let Some(piece) = self.read_cached(start, length as usize) {
            return Ok(piece);
        }
        let own = self.clone();
        blocking(move || read_at(own.file(), start, length)).await?
    }

    fn read_cached(&self, start: u64, length: usize) -> Option<Bytes> {
        let mut buffer = self.is_local.then(|| Buffer::take(length))?;
        let slices = &mut [IoSliceMut::new(&mut buffer.0[..length])];
        // Linux 5.9 and 5.10 may return 0 before the end of the file.
        let filled =
            rustix::io::preadv2(self.file(), slices, start, ReadWriteFlags::NOWAIT).ok().filter(|it| *it > 0)?;
        let mut piece = Bytes::from_owner(buffer);
        piece.truncate(filled);
        Some(piece)
    }

    fn file(&self) -> &File {
        self.file.as_ref().expect("only `drop` takes the file")
    }
}

impl Drop for OpenFile {
    fn drop(&mut self) {
        if !self.is_local
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let file = self.file.take();
            runtime.spawn_blocking(move || drop(file));
        }
    }
}

struct Buffer(Vec<u8>);

impl Buffer {
    /// Less than twice as large as `length`.
    fn take(length: usize) -> Buffer {
        let size = length.next_power_of_two();
        let spare = SPARE_BUFFERS.with_borrow_mut(|spare| {
            spare.iter().rposition(|buffer| buffer.len() == size).map(|place| spare.remove(place))
        });
        Buffer(spare.unwrap_or_else(|| vec![0; size]))
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        // It fails while the thread ends.
        let _ = SPARE_BUFFERS.try_with(|spare| {
            let mut spare = spare.borrow_mut();
            if spare.len() >= WorkerLimits::current().file_buffers {
                spare.remove(0);
            }
            spare.push(std::mem::take(&mut self.0));
        });
    }
}

/// It blocks. Fewer than `length` bytes only if the file has shrunk.
pub(super) fn read_at(file: &File, start: u64, length: u64) -> io::Result<Bytes> {
    let (mut buffer, mut filled) = (vec![0; length as usize], 0);
    while filled < buffer.len() {
        match file.read_at(&mut buffer[filled..], start + filled as u64) {
            Ok(0) => break,
            Ok(bytes) => filled += bytes,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    buffer.truncate(filled);
    Ok(buffer.into())
}
