//! Starts the DNS server.

mod health;
mod sockets;

use std::io;

use tokio::net::{TcpListener, UdpSocket};

pub(crate) use self::sockets::DnsSockets;
use super::dialects::Setup;
use crate::error::Failure;
use crate::input::address::is_private;

/// Serves DNS until shutdown, if `--dns-listen` is set.
pub(super) fn start(setup: &mut Setup<'_>) -> Result<(), Failure> {
    let Some(address) = setup.config.dns_listen else { return Ok(()) };
    let failed = |error| Failure::Failed(format!("cannot listen on {address}: {error}; choose another --dns-listen"));
    let sockets = setup.dns.take().map_or_else(|| DnsSockets::bind(address), Ok);
    let (udp, tcp) = sockets.and_then(register).map_err(failed)?;
    tracing::info!(listener = "dns", address = %tcp.local_addr().map_err(failed)?, "listening");
    // DNS has no tokens. The API asks one of every client outside a private network.
    let serve = roo_discovery::dns::serve(setup.shared(), udp, tcp, is_private, health::follow(setup.proxy.clone()));
    setup.tasks.spawn(serve);
    Ok(())
}

fn register(DnsSockets { udp, tcp }: DnsSockets) -> io::Result<(UdpSocket, TcpListener)> {
    udp.set_nonblocking(true)?;
    tcp.set_nonblocking(true)?;
    Ok((UdpSocket::from_std(udp)?, TcpListener::from_std(tcp)?))
}
