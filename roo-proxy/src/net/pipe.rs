//! Moves bytes from one TCP socket to another with `splice`, without a copy in user space.

use std::cell::RefCell;
use std::io;
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::task::{Context, Poll, ready};

use rustix::io::Errno;
use rustix::pipe::{PipeFlags, SpliceFlags, fcntl_setpipe_size, pipe_with, splice};
use tokio::io::Interest;
use tokio::net::TcpStream;

use super::descriptors::{outside_reserve, unreserved};

pub(crate) const PIPE_BYTES: usize = 256 * 1024;

/// A pipe grows to this size for a fast download. Emptying the upstream's socket in one call saves a fifth of the CPU time.
pub(crate) const LARGE_PIPE_BYTES: usize = 1024 * 1024;

/// Fewer bytes of an HTTP body are copied, which takes fewer system calls.
pub(crate) const ZERO_COPY_BYTES_MIN: usize = 64 * 1024;

/// Of the process. Beyond 64 MiB of pipes (`fs.pipe-user-pages-soft`), Linux shrinks the new pipes of all programs of a user.
const PIPES_MAX: usize = 64;

/// How many of them may be large. All pipes then take at most 34 MiB of that limit.
pub(super) const LARGE_PIPES_MAX: usize = 24;

/// At most one pipe is open for so many descriptors, which leaves nearly all of them to connections.
const DESCRIPTORS_PER_PIPE: usize = 256;

/// The empty pipes that a worker keeps for the next transfers.
const SPARE_MAX: usize = 2;

static OPEN: AtomicUsize = AtomicUsize::new(0);

/// The pipes that hold bytes of an HTTP body.
static HELD_BY_BODIES: AtomicUsize = AtomicUsize::new(0);

static LARGE: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static SPARE: RefCell<Vec<Pipe>> = const { RefCell::new(Vec::new()) };
}

/// Outside this module, a pipe always has bytes.
pub(crate) struct Pipe {
    output: OwnedFd,
    input: OwnedFd,
    bytes: usize,
    /// Set while its bytes belong to an HTTP body.
    body_permit: Option<Permit>,
    /// Set once it has grown to [`LARGE_PIPE_BYTES`].
    large_permit: Option<Permit>,
}

/// Counts a pipe until it is dropped.
struct Permit(&'static AtomicUsize);

impl Permit {
    fn take(count: &'static AtomicUsize, count_max: usize) -> Option<Permit> {
        count.try_update(Relaxed, Relaxed, |count| (count < count_max).then_some(count + 1)).ok()?;
        Some(Permit(count))
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

fn open_max() -> usize {
    PIPES_MAX.min(unreserved() / DESCRIPTORS_PER_PIPE)
}

impl Pipe {
    /// Takes up to `size` bytes from a socket. `None` if there is no pipe or nothing was taken, and the caller must read
    /// instead: `splice` also stops at urgent data, so only a read can tell that the socket is empty or at its end.
    pub(super) fn fill(from: &TcpStream, size: usize) -> io::Result<Option<Pipe>> {
        let Some(mut pipe) = SPARE.with_borrow_mut(Vec::pop).or_else(Pipe::open) else { return Ok(None) };
        if size > PIPE_BYTES && pipe.large_permit.is_none() {
            pipe.large_permit = pipe.enlarge();
        }

        let taken = splice(from, None, &pipe.input, None, size, SpliceFlags::NONBLOCK);
        pipe.bytes = taken.unwrap_or(0);
        match taken {
            // The last three come from a sandbox or a socket without `splice`.
            Ok(_) | Err(Errno::AGAIN | Errno::INTR | Errno::INVAL | Errno::NOSYS | Errno::PERM) => {
                Ok(pipe.or_release())
            }
            Err(error) => Err(error.into()),
        }
    }

    /// As [`Pipe::fill`], for an HTTP body.
    pub(super) fn fill_with_body(from: &TcpStream, size: usize) -> io::Result<Option<Pipe>> {
        // A paused video holds its pipe for up to an hour. So HTTP bodies get only half of the pipes, and TCP routes keep the rest.
        let Some(permit) = Permit::take(&HELD_BY_BODIES, open_max() / 2) else { return Ok(None) };
        let Some(mut pipe) = Pipe::fill(from, size)? else { return Ok(None) };
        pipe.body_permit = Some(permit);
        Ok(Some(pipe))
    }

    pub(crate) fn len(&self) -> usize {
        self.bytes
    }

    /// Sends some of the bytes, and returns how many.
    pub(super) fn poll_send(&mut self, context: &mut Context<'_>, to: &TcpStream) -> Poll<io::Result<usize>> {
        loop {
            ready!(to.poll_write_ready(context))?;
            match to.try_io(Interest::WRITABLE, || self.send(to)) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                sent => return Poll::Ready(sent),
            }
        }
    }

    /// As [`Pipe::poll_send`], but fails with `WouldBlock` instead of waiting.
    pub(crate) fn send(&mut self, to: &TcpStream) -> io::Result<usize> {
        let sent = splice(&self.output, None, to, None, self.bytes, SpliceFlags::NONBLOCK)?;
        self.bytes -= sent;
        Ok(sent)
    }

    /// Gives an empty pipe back to the worker.
    pub(crate) fn or_release(mut self) -> Option<Pipe> {
        if self.bytes > 0 {
            return Some(self);
        }

        drop(self.body_permit.take());
        SPARE.with_borrow_mut(|spare| spare.extend((spare.len() < SPARE_MAX).then_some(self)));
        None
    }

    /// `None` if the pipe stays as it is.
    fn enlarge(&self) -> Option<Permit> {
        let permit = Permit::take(&LARGE, LARGE_PIPES_MAX)?;
        fcntl_setpipe_size(&self.input, LARGE_PIPE_BYTES).ok()?;
        Some(permit)
    }

    #[cfg(test)]
    pub(super) fn capacity(&self) -> io::Result<usize> {
        Ok(rustix::pipe::fcntl_getpipe_size(&self.input)?)
    }

    fn open() -> Option<Pipe> {
        if OPEN.load(Relaxed) >= open_max() {
            return None;
        }
        let (output, input) = pipe_with(PipeFlags::CLOEXEC | PipeFlags::NONBLOCK).ok()?;
        let (output, input) = (outside_reserve(output).ok()?, outside_reserve(input).ok()?);
        fcntl_setpipe_size(&input, PIPE_BYTES).ok()?;
        OPEN.fetch_add(1, Relaxed);
        Some(Pipe { output, input, bytes: 0, body_permit: None, large_permit: None })
    }
}

impl Drop for Pipe {
    fn drop(&mut self) {
        OPEN.fetch_sub(1, Relaxed);
    }
}
