//! The listening sockets on their way to another program, a few at a time.

use std::io;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;

use super::wire::{self, unexpected};
use super::{Handed, Name, Named};
use crate::process::supervisor;

/// Gives all of them. `taken` is called after each few, to wait until they were taken where somebody reads already.
pub(super) fn give(stream: &UnixStream, sockets: &[Named], taken: impl Fn() -> io::Result<()>) -> io::Result<()> {
    for some in sockets.chunks(wire::DESCRIPTORS_MAX) {
        let names: Vec<_> = some.iter().map(|socket| socket.name.text()).collect();
        let descriptors: Vec<_> = some.iter().map(|socket| socket.listener.as_fd()).collect();
        wire::send(stream, &format!("sockets {}", names.join(",")), &descriptors)?;
        taken()?;
    }
    wire::send(stream, "all", &[])
}

/// Takes all of them, and joins the supervisor if its socket is among them. `next` is called after each few, to ask for more where somebody waits for that.
pub(super) fn take(stream: &UnixStream, next: impl Fn() -> io::Result<()>) -> io::Result<Handed> {
    let mut sockets: Vec<Named> = Vec::new();
    loop {
        let (line, descriptors) = wire::receive(stream)?;
        if line == "all" {
            let mut handed = Handed::from(sockets);
            handed.supervisor.take().map(supervisor::join).transpose()?;
            return Ok(handed);
        }
        let names = line.strip_prefix("sockets ").ok_or_else(|| unexpected(&line))?;
        let names: Vec<_> =
            names.split(',').map(Name::parse).collect::<Option<_>>().ok_or_else(|| unexpected(&line))?;
        if names.len() != descriptors.len() {
            return Err(unexpected(&line));
        }
        let named = |(name, listener)| Named { name, listener };
        sockets.extend(names.into_iter().zip(descriptors).map(named));
        next()?;
    }
}
