//! TCP keepalive, which ends a silent connection 90 s after its peer has disappeared.

use std::io;
use std::os::fd::AsFd;
use std::time::Duration;

use socket2::{SockRef, TcpKeepalive};

/// Also below the 900 s after which Swarm's virtual addresses forget a silent connection.
const IDLE: Duration = Duration::from_secs(30);
const INTERVAL: Duration = Duration::from_secs(15);
const PROBES: u32 = 4;

pub(crate) fn enable(socket: &impl AsFd) -> io::Result<()> {
    SockRef::from(socket)
        .set_tcp_keepalive(&TcpKeepalive::new().with_time(IDLE).with_interval(INTERVAL).with_retries(PROBES))
}
