//! One process of a node taking over from another, with nobody refused meanwhile.
//!
//! The running process starts the new one with a socket as its standard input. Each step is a line over it:
//!
//! 1. new: `join <process ID> <version>`, which means that it will run under the [supervisor](super::supervisor).
//! 2. old: `sockets <names>`, with the listening sockets (unix(7), `SCM_RIGHTS`), a few at a time; new: `next` after each;
//!    old: `all`.
//! 3. new: `bound`. It has all it needs but the store, also its threads.
//! 4. old: closes the API and the store, while its proxy serves on from what it knows; `store`.
//! 5. new: opens the store, loads what the proxy needs, waits for its first health checks, accepts connections; `ready`.
//! 6. old: reports the new process to the supervisor, drains and ends.
//!
//! Until the fourth step nothing has changed, whatever goes wrong. After it the old process has no store any more: should the
//! new one fail then, it starts the program that it runs itself in the same way, with the former settings.
//!
//! A process that starts itself anew, and keeps its id, has nobody to talk to: the program that it becomes finds the
//! lines of the second step in its standard input.

mod child;
mod parent;
pub(crate) mod reexec;
mod sockets;
mod spawn;
mod wire;

use std::fs::File;
use std::io::{self, Seek, Write};
use std::net::{TcpListener, UdpSocket};
use std::os::fd::OwnedFd;
use std::time::Duration;

use roo_proxy::{ListeningSocket, StreamSocket};
use roo_route::{Scheme, Transport};
use rustix::fs::{MemfdFlags, memfd_create};

pub(crate) use child::{Taker, Waiting};
pub(crate) use parent::{Giver, Successor, running_program};
pub(super) use spawn::run_intermediate;

/// Somebody who wants this process replaced, and waits for the one that will, or for what is in the way.
pub(crate) type Request = tokio::sync::oneshot::Sender<Result<Successor, String>>;

/// Set for a process that is to take over from another.
const VARIABLE: &str = "ROO_HANDOVER";
/// The value of [`VARIABLE`]. Releases before 0.13.0 have no supervisor, and set another value.
const SUPERVISED: &str = "supervised";
/// Set for a process that has started itself anew and kept its sockets. Not `ROO_…`: those are settings, and programs
/// warn of one that they do not know.
const KEPT_VARIABLE: &str = "KEPT_BY_ROO";
/// How long each of the first steps may take.
const STEP_TIMEOUT: Duration = Duration::from_secs(15);
/// How long the new process may take to open the store and to load from it.
const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// A listening socket and what it is for.
#[derive(Debug)]
pub(crate) struct Named {
    pub(crate) name: Name,
    pub(crate) listener: OwnedFd,
}

/// What a listening socket is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Name {
    Proxy {
        scheme: Scheme,
        /// A route has opened it.
        is_routes: bool,
    },
    /// The port of a TCP or UDP route.
    Stream(Transport),
    Http3,
    Api,
    Raft,
    DnsUdp,
    DnsTcp,
    Dispatch,
    /// The local socket for the CLI.
    Cli,
    /// The socket for `systemctl reload` that is named after the first process.
    Reload,
    /// The socket for reports to the supervisor.
    Supervisor,
    /// A file in memory, with the content of the files that the settings were read from.
    Settings,
    /// 0.13.0 passes its stored settings. They are not needed, because the process follows those in the store.
    StoredSettings,
}

impl Name {
    const ALL: [(&'static str, Self); 17] = [
        ("route-tcp", Self::Stream(Transport::Tcp)),
        ("route-udp", Self::Stream(Transport::Udp)),
        ("http", Self::Proxy { scheme: Scheme::Http, is_routes: false }),
        ("https", Self::Proxy { scheme: Scheme::Https, is_routes: false }),
        ("http3", Self::Http3),
        ("api", Self::Api),
        ("raft", Self::Raft),
        ("dns-udp", Self::DnsUdp),
        ("dns-tcp", Self::DnsTcp),
        ("dispatch", Self::Dispatch),
        ("cli", Self::Cli),
        ("reload", Self::Reload),
        ("supervisor", Self::Supervisor),
        ("settings", Self::Settings),
        ("stored-settings", Self::StoredSettings),
        ("route-http", Self::Proxy { scheme: Scheme::Http, is_routes: true }),
        ("route-https", Self::Proxy { scheme: Scheme::Https, is_routes: true }),
    ];

    pub(crate) fn parse(text: &str) -> Option<Self> {
        Self::ALL.iter().find(|(name, _)| *name == text).map(|(_, own)| *own)
    }

    fn text(self) -> &'static str {
        Self::ALL.iter().find(|(_, own)| *own == self).map_or("", |(name, _)| name)
    }
}

impl Named {
    /// A file in memory, for [`Name::Settings`].
    pub(crate) fn file(name: Name, content: &[u8]) -> io::Result<Self> {
        let mut file = File::from(memfd_create("settings", MemfdFlags::CLOEXEC)?);
        file.write_all(content)?;
        file.rewind()?;
        Ok(Self { name, listener: file.into() })
    }
}

impl From<ListeningSocket> for Named {
    fn from(socket: ListeningSocket) -> Self {
        let ListeningSocket { scheme, is_routes, listener } = socket;
        Self { name: Name::Proxy { scheme, is_routes }, listener: listener.into() }
    }
}

impl From<StreamSocket> for Named {
    fn from(StreamSocket { transport, socket }: StreamSocket) -> Self {
        Self { name: Name::Stream(transport), listener: socket }
    }
}

/// What was handed over, by what it is for.
#[derive(Debug, Default)]
pub(crate) struct Handed {
    pub(crate) proxy: Vec<ListeningSocket>,
    pub(crate) streams: Vec<StreamSocket>,
    pub(crate) http3: Vec<UdpSocket>,
    pub(crate) api: Option<TcpListener>,
    pub(crate) raft: Option<TcpListener>,
    pub(crate) dns_udp: Option<UdpSocket>,
    pub(crate) dns_tcp: Option<TcpListener>,
    pub(crate) dispatch: Option<TcpListener>,
    pub(crate) cli: Option<OwnedFd>,
    pub(crate) reload: Option<OwnedFd>,
    pub(crate) settings: Option<File>,
    supervisor: Option<OwnedFd>,
}

impl From<Vec<Named>> for Handed {
    fn from(all: Vec<Named>) -> Self {
        let mut handed = Self::default();
        for Named { name, listener } in all {
            match name {
                Name::Proxy { scheme, is_routes } => {
                    handed.proxy.push(ListeningSocket { scheme, is_routes, listener: listener.into() });
                }
                Name::Stream(transport) => handed.streams.push(StreamSocket { transport, socket: listener }),
                Name::Http3 => handed.http3.push(listener.into()),
                Name::Api => handed.api = Some(listener.into()),
                Name::Raft => handed.raft = Some(listener.into()),
                Name::DnsUdp => handed.dns_udp = Some(listener.into()),
                Name::Dispatch => handed.dispatch = Some(listener.into()),
                Name::DnsTcp => handed.dns_tcp = Some(listener.into()),
                Name::Cli => handed.cli = Some(listener),
                Name::Reload => handed.reload = Some(listener),
                Name::Supervisor => handed.supervisor = Some(listener),
                Name::Settings => handed.settings = Some(listener.into()),
                Name::StoredSettings => {}
            }
        }
        handed
    }
}
