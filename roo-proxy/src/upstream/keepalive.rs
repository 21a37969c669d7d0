//! TCP keepalive on upstream connections, and the detection of a machine that is gone while a response is due.
//!
//! The keepalive probes start when the response is 1 to 2 s late.

use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;

pub(crate) use crate::net::keepalive::enable;
pub(crate) use crate::net::stream::UNSENT_BYTES_MAX;

const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// Leaves room for several retransmissions and two keepalive probes.
const TIMEOUT_MIN: Duration = Duration::from_secs(3);

/// Linux accepts no keepalive time above 32,767 s.
const TIMEOUT_MAX: Duration = Duration::from_hours(1);

/// Makes reads fail once the peer has acknowledged nothing for `timeout`: neither data nor keepalive probes.
pub(crate) fn start_probing(socket: &TcpStream, timeout: Duration) -> io::Result<()> {
    let (socket, timeout) = (SockRef::from(socket), timeout.clamp(TIMEOUT_MIN, TIMEOUT_MAX));
    socket.set_tcp_user_timeout(Some(timeout))?;
    socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(timeout / 2).with_interval(PROBE_INTERVAL))
}

/// Whether all that was written has been transmitted. Otherwise the peer's window may be closed, and probing would end the
/// connection to a peer that only reads slowly.
pub(crate) fn has_sent_all(socket: &TcpStream) -> io::Result<bool> {
    // With this mark, a socket is writable only without unsent bytes.
    SockRef::from(socket).set_tcp_notsent_lowat(1)?;
    let ready = poll(&mut [PollFd::new(socket.as_fd(), PollFlags::POLLOUT)], PollTimeout::ZERO);
    SockRef::from(socket).set_tcp_notsent_lowat(UNSENT_BYTES_MAX)?;
    Ok(ready? > 0)
}

/// Undoes [`start_probing`].
pub(crate) fn stop_probing(socket: &TcpStream) -> io::Result<()> {
    SockRef::from(socket).set_tcp_user_timeout(None)?;
    enable(socket)
}
