//! Reads and writes by `splice` and `sendfile`. They count for timeouts, byte counts and the memory budget as all others do.

use std::io;
use std::task::{Context, Poll};

use tokio::io::Interest;
use tokio::net::TcpStream;

use super::Stream;
use crate::net::pipe::Pipe;

impl Stream {
    /// Takes up to `size` bytes. `None` if the caller must read instead, which also waits for more and finds the end.
    pub(crate) fn fill_pipe(&mut self, size: usize) -> io::Result<Option<Pipe>> {
        let pipe = match self.socket.try_io(Interest::READABLE, || Pipe::fill_with_body(&self.socket, size)) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => None,
            filled => filled?,
        };

        if let Some(pipe) = &pipe {
            self.activity.read(pipe.len());
        }
        Ok(pipe)
    }

    /// Calls `send` once the socket is writable. It returns how many bytes it has written, or fails with `WouldBlock`.
    pub(crate) fn poll_send_with(
        &mut self,
        context: &mut Context<'_>,
        mut send: impl FnMut(&TcpStream) -> io::Result<usize>,
    ) -> Poll<io::Result<usize>> {
        let mut result = Poll::Pending;
        while result.is_pending() && self.socket.poll_write_ready(context)?.is_ready() {
            result = match self.socket.try_io(Interest::WRITABLE, || send(&self.socket)) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => Poll::Pending,
                sent => Poll::Ready(sent),
            };
        }

        let result = self.charged(context, result, || 0);
        self.wrote(result)
    }
}
