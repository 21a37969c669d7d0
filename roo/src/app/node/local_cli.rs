//! Tells the CLI on this machine the API's address and the credentials in use.

use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::sync::Arc;

use roo_kv::Keyring;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::config::Config;
use crate::process::local_socket::{self, LocalNode};
use crate::process::upgrade::{Name, Named};
use crate::task;

/// Responds on the local socket until it is dropped, so also during a handover and while the store has failed.
pub(super) struct LocalCli {
    socket: OwnedFd,
    _serving: DropGuard,
}

impl LocalCli {
    /// `None` if the socket cannot be used. The CLI then reads the node's files.
    pub(super) fn start(
        config: &Config,
        handed: Option<OwnedFd>,
        api: SocketAddr,
        keyring: Arc<Keyring>,
    ) -> Option<Self> {
        let has_tls = config.api_tls;
        let configured_token = config.token.clone();
        let describe = move || {
            let secrets = keyring.secrets();
            let token = configured_token.clone().unwrap_or_else(|| secrets.current().api_token());
            LocalNode { api, has_tls, token, secret: secrets.current().reveal().to_string() }
        };

        let socket = handed.map_or_else(|| local_socket::bind(&config.data_dir), Ok);
        let bound = socket.and_then(|socket| Ok((local_socket::listener(&socket)?, socket)));
        let (listener, socket) =
            bound.inspect_err(|error| tracing::warn!(%error, "cannot listen for the local CLI")).ok()?;

        let stop = CancellationToken::new();
        task::spawn(stop.clone().run_until_cancelled_owned(local_socket::serve(listener, describe)));
        Some(Self { socket, _serving: stop.drop_guard() })
    }

    /// A copy of the socket for the next process.
    pub(super) fn socket(&self) -> io::Result<Named> {
        Ok(Named { name: Name::Cli, listener: self.socket.try_clone()? })
    }
}
