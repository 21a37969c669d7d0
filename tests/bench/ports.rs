//! Ports for programs that can't pick one themselves.

use std::net::SocketAddr;

use anyhow::Result;

use crate::support::ports::free_address;

/// `N` different addresses on loopback that nobody listens on just now.
pub fn free<const N: usize>() -> Result<[SocketAddr; N]> {
    let mut addresses = [SocketAddr::from(([127, 0, 0, 1], 0)); N];
    for address in &mut addresses {
        *address = free_address()?;
    }
    Ok(addresses)
}
