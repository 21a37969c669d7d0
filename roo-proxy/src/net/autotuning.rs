//! Stops and resumes the kernel's autotuning of a receive buffer. Both need Linux 5.15.

use std::io;

use nix::sys::socket::setsockopt;
use socket2::SockRef;
use tokio::net::TcpStream;

use self::options::{BufferLock, ReceiveLowWater, WindowClamp};

mod options {
    use nix::{libc, setsockopt_impl, sockopt_impl};

    sockopt_impl!(BufferLock, SetOnly, libc::SOL_SOCKET, libc::SO_BUF_LOCK, usize);
    sockopt_impl!(ReceiveLowWater, SetOnly, libc::SOL_SOCKET, libc::SO_RCVLOWAT, usize);
    sockopt_impl!(WindowClamp, SetOnly, libc::IPPROTO_TCP, libc::TCP_WINDOW_CLAMP, usize);
}

/// The bit of `SO_BUF_LOCK` for the receive buffer.
const RECEIVE_LOCK: usize = 2;

/// Keeps the buffer at its size. `SO_RCVBUF` would cut it to `net.core.rmem_max`, and drop packets that are on their way.
pub(super) fn lock(socket: &TcpStream) -> io::Result<()> {
    Ok(setsockopt(socket, BufferLock, &RECEIVE_LOCK)?)
}

pub(super) fn unlock(socket: &TcpStream) -> io::Result<()> {
    Ok(setsockopt(socket, BufferLock, &0)?)
}

/// Enlarges an unlocked buffer to about `bytes`, within `net.ipv4.tcp_rmem`. The kernel does that for a low-water mark.
pub(super) fn enlarge(socket: &TcpStream, bytes: usize) -> io::Result<()> {
    setsockopt(socket, ReceiveLowWater, &(bytes / 2))?;
    Ok(setsockopt(socket, ReceiveLowWater, &1)?)
}

/// Gives a buffer that `SO_RCVBUF` has fixed about `bytes`, and lets the kernel grow it from there.
///
/// # Errors
///
/// Linux before 5.15 cannot unlock a buffer. The buffer then stays fixed, with at most twice `net.core.rmem_max`.
pub(super) fn resume(socket: &TcpStream, bytes: usize) -> io::Result<()> {
    let window_bytes = bytes / 2;
    SockRef::from(socket).set_recv_buffer_size(window_bytes)?;
    setsockopt(socket, WindowClamp, &window_bytes)?;
    unlock(socket)?;

    // The kernel grows a buffer only when the rate exceeds the socket's best rate so far. A socket that once had 4 MiB
    // would therefore stay at the usual limit of `SO_RCVBUF`, 416 KiB.
    enlarge(socket, bytes)
}
