//! The listening sockets of a process that starts itself anew. They stay open on their way to the program that it
//! becomes: whoever connects meanwhile waits.

use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::Command;

use super::{Handed, KEPT_VARIABLE, Named, VARIABLE, sockets, wire};
use crate::error::Failure;

/// Leaves the sockets to the program that takes the place of this one.
///
/// # Errors
/// If the system takes no more of them. Then the program can be started all the same, and binds its ports itself.
pub(crate) fn keep(sockets: &[Named], next: &mut Command) -> io::Result<()> {
    // This process may have been given its own in either way.
    next.env_remove(VARIABLE).env_remove(KEPT_VARIABLE);
    let kept = put_away(sockets)?;
    next.env(KEPT_VARIABLE, "1").stdin(OwnedFd::from(kept));
    Ok(())
}

/// One end of a line, with the sockets on it. They stay there once the other end is closed.
fn put_away(sockets: &[Named]) -> io::Result<UnixStream> {
    let (stream, kept) = UnixStream::pair()?;
    // Nobody reads yet: waiting for room would never end.
    stream.set_nonblocking(true)?;
    sockets::give(&stream, sockets, || Ok(()))?;
    Ok(kept)
}

/// The sockets that this process had before it started itself anew, if it did.
///
/// # Errors
/// If they are not there.
pub(crate) fn take() -> Result<Option<Handed>, Failure> {
    if std::env::var_os(KEPT_VARIABLE).is_none() {
        return Ok(None);
    }
    let taken = wire::standard_input().and_then(|kept| sockets::take(&kept, || Ok(())));
    taken
        .map(Some)
        .map_err(|error| Failure::Failed(format!("cannot recover the listening sockets after the restart: {error}")))
}

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;
    use std::net::{TcpListener, TcpStream};

    use roo_route::Scheme;

    use super::*;
    use crate::process::upgrade::Name;

    #[test]
    fn ports_stay_open_while_nobody_has_their_sockets() {
        let name = Name::Proxy { scheme: Scheme::Http, is_routes: false };
        let bind = |_| TcpListener::bind("127.0.0.1:0").expect("a listener");
        // More than go at once.
        let bound: Vec<_> = (0..=wire::DESCRIPTORS_MAX).map(bind).collect();
        let address = |listener: &TcpListener| listener.local_addr().expect("an address");
        let addresses: Vec<_> = bound.iter().map(address).collect();
        let bound: Vec<_> = bound.into_iter().map(|listener| Named { name, listener: listener.into() }).collect();
        let kept = put_away(&bound).expect("there is room");
        drop(bound);
        for port in &addresses {
            TcpStream::connect(port).expect("it waits");
        }
        let handed = sockets::take(&kept, || Ok(())).expect("all are there");
        let taken: Vec<_> = handed.proxy.iter().map(|socket| address(&socket.listener)).collect();
        assert_eq!(taken, addresses);
    }

    #[test]
    fn the_next_program_is_not_told_to_take_over_as_well() {
        let mut next = Command::new("roo");
        keep(&[], &mut next).expect("there is room");
        let told: Vec<_> = next.get_envs().collect();
        assert_eq!(told, [(OsStr::new(KEPT_VARIABLE), Some(OsStr::new("1"))), (OsStr::new(VARIABLE), None)]);
    }
}
