//! Tells whether two rules lead to the same application.

use std::net::IpAddr;

use roo_route::{Destination, DestinationHost};

use crate::router::rules::Rule;
use crate::router::spelling::below;

/// Equal for `web`, `tasks.web` and `web.service.roo` at one port, and for `localhost` and `127.0.0.1`.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Backend<'a> {
    Address(IpAddr, u16),
    Name(&'a str, u16),
}

/// A [`Backend`] that borrows nothing.
pub(super) type BackendId = (String, u16);

impl<'a> Backend<'a> {
    pub(super) fn id(self) -> BackendId {
        match self {
            Self::Address(address, port) => (address.to_string(), port),
            Self::Name(name, port) => (name.to_owned(), port),
        }
    }

    fn of(destination: &'a Destination) -> Self {
        let port = destination.port_or_default();
        match &destination.host {
            DestinationHost::Address(address) if is_localhost(*address) => Self::Name("localhost", port),
            DestinationHost::Address(address) => Self::Address(*address, port),
            DestinationHost::Name(name) => Self::Name(name.trim_end_matches('.').trim_start_matches("tasks."), port),
            DestinationHost::Service(name) | DestinationHost::Unix(name) => Self::Name(name, port),
        }
    }
}

fn is_localhost(address: IpAddr) -> bool {
    address == IpAddr::from([127, 0, 0, 1]) || address.is_ipv6() && address.is_loopback()
}

/// One PHP-FPM runs many applications, so only the directory of a FastCGI rule counts.
fn destinations(rule: &Rule) -> impl Iterator<Item = &Destination> {
    let route = &rule.entry.route;
    let has_scripts = route.is_fastcgi() && route.file_source().is_some();
    route.upstreams().skip(if has_scripts { route.destinations().count() } else { 0 })
}

pub(super) fn backends(rule: &Rule) -> impl Iterator<Item = Backend<'_>> {
    destinations(rule).map(Backend::of)
}

/// `http://s3/a` and `http://s3/b` are different applications, but `http://s3` reaches both. Different applications may
/// have the same standby, such as an apology page.
pub(in crate::router) fn share_backend(rule: &Rule, other: &Rule) -> bool {
    let is_shared = |a: &Destination, b: &Destination| {
        Backend::of(a) == Backend::of(b) && below(&a.path, &b.path).or(below(&b.path, &a.path)).is_some()
    };
    destinations(rule).any(|own| {
        let mut shared = destinations(other).filter(|theirs| is_shared(own, theirs));
        shared.any(|theirs| !(rule.entry.route.is_standby(own) && other.entry.route.is_standby(theirs)))
    })
}
