//! Hands a receive buffer that `SO_RCVBUF` has fixed back to the kernel's autotuning.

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

/// Gives the buffer about `bytes`, and lets the kernel grow it from there.
///
/// # Errors
///
/// Linux before 5.15 cannot unlock a buffer. The buffer then stays fixed, with at most twice `net.core.rmem_max`.
pub(super) fn resume(socket: &TcpStream, bytes: usize) -> io::Result<()> {
    let window_bytes = bytes / 2;
    SockRef::from(socket).set_recv_buffer_size(window_bytes)?;
    setsockopt(socket, WindowClamp, &window_bytes)?;
    setsockopt(socket, BufferLock, &0)?;

    // The kernel grows a buffer only when the rate exceeds the socket's best rate so far. A socket that once had 4 MiB
    // would therefore stay at the usual limit of `SO_RCVBUF`, 416 KiB. A low-water mark makes the kernel enlarge the
    // buffer at once, within `net.ipv4.tcp_rmem`.
    setsockopt(socket, ReceiveLowWater, &window_bytes)?;
    setsockopt(socket, ReceiveLowWater, &1)?;
    Ok(())
}
