//! Write coalescing below the h2 crate, which writes and flushes each DATA frame of 256 bytes or more by itself, and
//! reads again for each request that it hands over.

use std::cell::RefCell;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::net::budget::Memory;
use crate::net::buffer::{BUFFER_BYTES, consume};
use crate::net::stream::Wire;
use crate::worker::Worker;

/// A stream that buffers writes between [`cork`](Self::cork) and [`poll_uncork`](Self::poll_uncork), so that several
/// responses share a TLS record, and all frames of a turn share a system call. The h2 crate owns one handle and the connection another.
pub(super) struct Corked<S>(Rc<RefCell<State<S>>>);

struct State<S> {
    stream: S,
    /// What was read from `stream` before the protocol was known.
    unread: BytesMut,
    worker: Rc<Worker>,
    /// Borrowed from the worker until it is written.
    buffered: BytesMut,
    /// What `stream` has [encrypted](Wire::encrypt) since it was last flushed.
    encrypted_bytes: usize,
    is_corked: bool,
    /// Whether a read has returned `Pending` since it was corked, and so has registered the waker.
    is_drained: bool,
}

/// Room for one full frame. It is less while memory is short.
const BUFFERED_BYTES_MAX: u64 = 2 * BUFFER_BYTES as u64;

/// The content of a full TLS record.
const RECORD_BYTES: usize = 16 * 1024;

impl<S: Wire> Corked<S> {
    pub(super) fn new(stream: S, unread: BytesMut, worker: Rc<Worker>) -> Corked<S> {
        let state = State {
            stream,
            unread,
            worker,
            buffered: BytesMut::new(),
            encrypted_bytes: 0,
            is_corked: false,
            is_drained: false,
        };
        Corked(Rc::new(RefCell::new(state)))
    }

    pub(super) fn handle(&self) -> Corked<S> {
        Corked(self.0.clone())
    }

    /// Until it is uncorked, flushes do nothing, and all calls must use the same waker.
    pub(super) fn cork(&self) {
        self.0.borrow_mut().is_corked = true;
    }

    /// Writes and flushes what is buffered.
    pub(super) fn poll_uncork(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let state = &mut *self.0.borrow_mut();
        (state.is_corked, state.is_drained) = (false, false);
        state.poll_flush(context)
    }

    /// What the client has taken from the kernel's queue while writes were blocked.
    pub(super) fn drained_bytes(&self) -> u64 {
        self.0.borrow().stream.bytes_ahead()
    }

    /// See [`Wire::poll_low_water`].
    pub(super) fn poll_low_water(&self, context: &mut Context<'_>) -> Poll<io::Result<usize>> {
        self.0.borrow_mut().stream.poll_low_water(context)
    }
}

impl<S: Wire> State<S> {
    #[cold]
    fn take_unread(&mut self, buffer: &mut ReadBuf<'_>) {
        let bytes = self.unread.len().min(buffer.remaining());
        buffer.put_slice(&self.unread[..bytes]);
        consume(&mut self.unread, bytes);
        if self.unread.is_empty() {
            self.worker.buffers.give(std::mem::take(&mut self.unread));
        }
    }

    fn poll_write(&mut self, context: &mut Context<'_>, slices: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        let bytes = slices.iter().map(|slice| slice.len()).sum();
        if self.is_corked
            && self.buffered.len() + bytes > RECORD_BYTES
            && let taken @ 1.. = self.encrypt_record(slices)
        {
            return Poll::Ready(Ok(taken));
        }
        if self.is_corked && self.buffered.len() + bytes <= self.worker.buffers.room(BUFFERED_BYTES_MAX) {
            if self.buffered.capacity() == 0 {
                self.buffered = self.worker.buffers.take();
            }
            slices.iter().for_each(|slice| self.buffered.extend_from_slice(slice));
            return Poll::Ready(Ok(bytes));
        }
        match ready!(self.poll_buffered(context, slices))? {
            0 => Pin::new(&mut self.stream).poll_write_vectored(context, slices),
            written => Poll::Ready(Ok(written)),
        }
    }

    /// Encrypts what is buffered and a prefix of `next` as one full record, and returns the length of that prefix.
    ///
    /// A full frame is nine bytes longer than a record. The h2 crate writes the rest again, and it begins the next record.
    fn encrypt_record(&mut self, next: &[IoSlice<'_>]) -> usize {
        if self.encrypted_bytes >= Memory::current().read_bytes_max() {
            return 0;
        }

        let mut room = RECORD_BYTES.saturating_sub(self.buffered.len());
        let [head, payload] = [0, 1].map(|index| {
            let slice = next.get(index).map_or(&[][..], |slice| &slice[..slice.len().min(room)]);
            room -= slice.len();
            IoSlice::new(slice)
        });
        let encrypted = self.stream.encrypt(&[IoSlice::new(&self.buffered), head, payload]);
        self.encrypted_bytes += encrypted;

        let of_next = encrypted.saturating_sub(self.buffered.len());
        consume(&mut self.buffered, encrypted - of_next);
        of_next
    }

    /// Writes all that is buffered, and in the same call a prefix of `next`, whose length it returns.
    fn poll_buffered(&mut self, context: &mut Context<'_>, next: &[IoSlice<'_>]) -> Poll<io::Result<usize>> {
        let slice = |index: usize| next.get(index).copied().unwrap_or(IoSlice::new(&[]));
        let mut of_next = 0;
        while !self.buffered.is_empty() {
            let stream = Pin::new(&mut self.stream);
            let written = ready!(match next {
                [] => stream.poll_write(context, &self.buffered),
                _ => stream.poll_write_vectored(context, &[IoSlice::new(&self.buffered), slice(0), slice(1)]),
            })?;
            if written == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            of_next = written.saturating_sub(self.buffered.len());
            consume(&mut self.buffered, written - of_next);
        }
        Poll::Ready(Ok(of_next))
    }

    fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.encrypted_bytes = 0;
        ready!(self.poll_buffered(context, &[]))?;
        if self.buffered.capacity() > 0 {
            self.worker.buffers.give(std::mem::take(&mut self.buffered));
        }
        Pin::new(&mut self.stream).poll_flush(context)
    }
}

impl<S: Wire> AsyncRead for Corked<S> {
    #[inline(always)]
    fn poll_read(self: Pin<&mut Self>, context: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let state = &mut *self.0.borrow_mut();
        if state.is_drained {
            return Poll::Pending;
        }
        if !state.unread.is_empty() {
            state.take_unread(buffer);
            return Poll::Ready(Ok(()));
        }
        let read = match state.stream.poll_readable(context) {
            Poll::Ready(()) => Pin::new(&mut state.stream).poll_read(context, buffer),
            Poll::Pending => Poll::Pending,
        };
        state.is_drained = state.is_corked && read.is_pending();
        read
    }
}

impl<S: Wire> AsyncWrite for Corked<S> {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.0.borrow_mut().poll_write(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    #[inline(always)]
    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let state = &mut *self.0.borrow_mut();
        if state.is_corked { Poll::Ready(Ok(())) } else { state.poll_flush(context) }
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let state = &mut *self.0.borrow_mut();
        ready!(state.poll_flush(context))?;
        Pin::new(&mut state.stream).poll_shutdown(context)
    }
}
