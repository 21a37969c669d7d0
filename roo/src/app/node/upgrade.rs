//! The end of a node that another process of the same node takes over from.

use std::io;
use std::time::Duration;

use ::sd_notify::NotifyState;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::{ClosedPorts, Next, Node};
use crate::config::Mode;
use crate::error::Failure;
use crate::process::sd_notify;
use crate::process::signals::Stop;
use crate::process::systemd::reload::{Environment, Reload};
use crate::process::upgrade::{Giver, Name, Named, Request, running_program};
use crate::task::spawn_blocking;

/// How long the store may take to end. Nobody waits for it, since the proxy serves on, and who takes over can't begin
/// before.
const STORE_STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// How many may wait for an upgrade at a time.
const REQUESTS_MAX: usize = 4;

pub(super) fn channel() -> (mpsc::Sender<Request>, mpsc::Receiver<Request>) {
    mpsc::channel(REQUESTS_MAX)
}

/// What has asked for a handover.
pub(super) enum Requester {
    Signal,
    Api(Request),
    Reload(Reload),
}

impl Requester {
    /// Only a reload changes the environment.
    pub(super) fn environment(&self) -> Option<Environment> {
        match self {
            Self::Reload(reload) => Some(reload.environment.clone()),
            Self::Signal | Self::Api(_) => None,
        }
    }

    /// Responds to the API's caller now, since the API closes next. Returns a reload, which waits for the end of the handover.
    pub(super) fn accept(self, version: &str) -> Option<Reload> {
        match self {
            Self::Signal => {}
            // The caller may be gone.
            Self::Api(request) => drop(request.send(Ok(version.to_owned()))),
            Self::Reload(reload) => return Some(reload),
        }
        None
    }

    pub(super) async fn refuse(self, reason: String) {
        let action = if matches!(self, Self::Reload(_)) { "reload" } else { "upgrade" };
        tracing::error!(reason, "the {action} failed; this process keeps running");

        match self {
            Self::Signal => {}
            Self::Api(request) => drop(request.send(Err(reason))),
            Self::Reload(reload) => reload.finish(Err(reason)).await,
        }
    }
}

impl Node {
    /// Starts the program anew and gives it the sockets. Nothing changes here.
    ///
    /// # Errors
    /// What is in the way, in a sentence.
    pub(super) async fn begin_upgrade(&self, environment: Option<Environment>) -> Result<Giver, String> {
        if self.mode == Mode::Dev {
            return Err("`roo dev` cannot be upgraded in place; restart it".to_owned());
        }
        if std::process::id() == 1 {
            return Err("this process is PID 1, so the container would exit with it; replace the container".to_owned());
        }
        if self.proxy.is_none() {
            return Err(
                "this node has closed its ports, because its routes are outdated; restart it instead".to_owned()
            );
        }

        match (&self.reloads, &environment) {
            (Some(reloads), Some(environment)) => reloads.check(environment.clone()).await?,
            (Some(reloads), None) => reloads.warn_of_ignored_changes().await,
            (None, _) => {}
        }

        let sockets = self.sockets().map_err(|error| format!("cannot duplicate the listening sockets: {error}"))?;
        // Not the running file, which may have been replaced by a new version: that one is meant.
        let program = std::env::args_os().next().unwrap_or_else(|| "roo".into());
        let started = spawn_blocking(move || Giver::start(&program, &sockets, environment)).await;
        started.map_err(|error| format!("cannot start the new process: {error}"))?
    }

    /// Copies of all sockets that are listened on. Closed ports begin to listen again, for the next process.
    pub(super) fn sockets(&self) -> io::Result<Vec<Named>> {
        let own = self
            .copies
            .iter()
            .map(|Named { name, listener }| Ok(Named { name: *name, listener: listener.try_clone()? }));
        let Some(proxy) = &self.proxy else {
            let reopened = self.closed_ports.as_ref().map(ClosedPorts::reopen).transpose()?;
            return own.chain(reopened.into_iter().flatten().map(Ok)).collect();
        };

        let streams = proxy.stream_sockets()?.into_iter().map(|socket| Ok(socket.into()));
        let http3 = proxy.http3_sockets()?.into_iter();
        let own = own.chain(http3.map(|socket| Ok(Named { name: Name::Http3, listener: socket.into() })));
        own.chain(streams).chain(proxy.sockets()?.into_iter().map(|socket| Ok(socket.into()))).collect()
    }

    /// Ends everything but the proxy, gives the store to the next process, and drains once that one serves.
    pub(super) async fn hand_over(
        self,
        giver: Giver,
        reload: Option<Reload>,
        mut stop: Stop,
        drain: Duration,
    ) -> Result<Next, Failure> {
        tracing::info!(version = giver.version, "handing over to a new process");
        let sockets = self.sockets();
        let Self { proxy, store, tasks, stopping, shutdown, handover, copies, drain_timeout, .. } = self;
        let proxy =
            proxy.ok_or_else(|| Failure::Failed("the proxy's ports are closed; start the node again".to_owned()))?;
        handover.cancel();
        stopping.cancel();
        shutdown.cancel();

        // Set if the new process has failed, even if the running version then takes over again.
        let mut failure = None;
        let handing_over = async {
            tasks.join().await;
            if timeout(STORE_STOP_TIMEOUT, store.shutdown()).await.is_err() {
                tracing::warn!("the store did not stop in time; its log is on disk");
            }
            let reason = match giver.give_store().await {
                Ok(next) => return Ok(next),
                Err(reason) => reason,
            };
            tracing::error!(reason, "the upgrade failed; restarting the running version");
            failure = Some(reason.clone());
            let sockets =
                sockets.map_err(|error| format!("{reason}; cannot duplicate the listening sockets: {error}"))?;
            let again = spawn_blocking(move || Giver::start(&running_program(), &sockets, None)).await;
            again.map_err(|error| error.to_string())??.give_store().await
        };
        let outcome = tokio::select! {
            outcome = handing_over => outcome,
            () = stop.asked() => Err("stopped by a signal during the upgrade".to_owned()),
        };
        drop(copies);
        match &outcome {
            Ok(next) => {
                proxy.hand_over_http3();
                sd_notify::tell(NotifyState::MainPid(*next));
                tracing::info!(
                    process = next,
                    "the new process is serving; draining requests for up to {} s",
                    drain.as_secs()
                );
            }
            Err(reason) => tracing::error!(reason, "no process has taken over; the node is exiting; start it again"),
        }

        // systemd must know the new main process before the reload ends.
        if let Some(reload) = reload {
            reload.finish(failure.map_or_else(|| outcome.clone(), Err)).await;
        }

        // Where nobody serves, it is to be started again soon.
        let drain = if outcome.is_ok() { drain } else { drain_timeout };
        // As at any stop: the first signal leaves open requests their time, the second does not.
        let stopped = async {
            stop.asked().await;
            tracing::info!("stopping: draining requests for up to {} s", drain_timeout.as_secs());
            let _ = timeout(drain_timeout, stop.asked()).await;
        };
        tokio::select! {
            () = proxy.shutdown(drain) => {}
            () = stopped => {}
        }
        outcome.map(|_| Next::End).map_err(|reason| Failure::Failed(format!("{reason}; start the node again")))
    }
}
