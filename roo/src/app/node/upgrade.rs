//! The end of a node that another process of the same node takes over from.

use std::io;
use std::os::fd::OwnedFd;
use std::time::Duration;

use ::sd_notify::NotifyState;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::draining::{self, Drain};
use super::{ClosedPorts, LocalCli, Next, Node, Reloads};
use crate::cli::output::counted;
use crate::config::Mode;
use crate::context::AfterDrain;
use crate::error::Failure;
use crate::process::sd_notify;
use crate::process::signals::Stop;
use crate::process::supervisor::{self, Reports, Supervisor};
use crate::process::systemd::reload::{Environment, Reload};
use crate::process::threads::ThreadReserve;
use crate::process::upgrade::{Giver, Name, Named, Request, Successor, running_program};
use crate::task::{self, spawn_blocking};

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
    fn environment(&self) -> Option<Environment> {
        match self {
            Self::Reload(reload) => Some(reload.environment.clone()),
            Self::Signal | Self::Api(_) => None,
        }
    }

    /// Responds to the API's caller now, since the API closes next. Returns a reload, which waits for the end of the handover.
    pub(super) fn accept(self, successor: &Successor) -> Option<Reload> {
        match self {
            Self::Signal => {}
            // The caller may be gone.
            Self::Api(request) => drop(request.send(Ok(successor.clone()))),
            Self::Reload(reload) => return Some(reload),
        }
        None
    }

    pub(super) async fn refuse(self, reason: String) {
        let action = match self {
            Self::Signal | Self::Api(_) => "upgrade",
            Self::Reload(_) => "reload",
        };
        tracing::error!(reason, "the {action} failed; this process keeps running");

        match self {
            Self::Signal => {}
            Self::Api(request) => drop(request.send(Err(reason))),
            Self::Reload(reload) => reload.finish(Err(reason)).await,
        }
    }
}

/// A handover whose new process has the sockets.
pub(super) struct Handover {
    giver: Giver,
    reports: Reports,
}

impl Handover {
    pub(super) fn successor(&self) -> &Successor {
        &self.giver.successor
    }
}

impl Node {
    /// Starts the program anew and gives it the sockets. Nothing changes in this process, but older ones may have to end.
    ///
    /// # Errors
    /// What is in the way, in a sentence.
    pub(super) async fn begin_upgrade(&self, requester: &Requester) -> Result<Handover, String> {
        if self.mode == Mode::Dev {
            return Err("`roo dev` cannot be upgraded in place; restart it".to_owned());
        }
        let Some(proxy) = &self.proxy else {
            return Err(
                "this node has closed its ports, because its routes are outdated; restart it instead".to_owned()
            );
        };
        check_threads()?;

        let environment = requester.environment();
        match (&self.reloads, &environment) {
            (Some(reloads), Some(environment)) => reloads.check(environment.clone()).await?,
            (Some(reloads), None) => reloads.warn_of_ignored_changes().await,
            (None, _) => {}
        }
        // Not the running file, which may have been replaced by a new version: that one is meant.
        let program = std::env::args_os().next().unwrap_or_else(|| "roo".into());

        let cut_connections = draining::make_room(self.store.status().node_id, &proxy.control()).await?;

        let reports = Reports::open().map_err(no_sockets)?;
        let mut sockets = self.sockets().map_err(no_sockets)?;
        sockets.push(Named { name: Name::Supervisor, listener: reports.for_successor().map_err(no_sockets)? });

        let started = spawn_blocking(move || Giver::start(&program, &sockets, environment)).await;
        let started = started.unwrap_or_else(|error| Err(format!("cannot start the new process: {error}")));
        let mut giver = started.map_err(|reason| match cut_connections {
            0 => reason,
            _ => format!(
                "{reason}; {} of older processes had been cut to make room for it",
                counted(cut_connections, "connection")
            ),
        })?;
        giver.successor.cut_connections = cut_connections;
        Ok(Handover { giver, reports })
    }

    /// What this process needs after it has executed its program again.
    pub(super) fn sockets_for_restart(&self) -> io::Result<Vec<Named>> {
        self.sockets_with_settings(supervisor::joined_socket().transpose()?)
    }

    /// The sockets for a process that must keep this node's own settings as they are.
    fn sockets_with_settings(&self, reports: Option<OwnedFd>) -> io::Result<Vec<Named>> {
        let mut sockets = self.sockets()?;
        sockets.extend(self.reloads.as_ref().map(Reloads::former_settings).transpose()?);
        sockets.extend(reports.map(|listener| Named { name: Name::Supervisor, listener }));
        Ok(sockets)
    }

    /// Copies of all sockets that are listened on. Closed ports begin to listen again, for the next process.
    pub(super) fn sockets(&self) -> io::Result<Vec<Named>> {
        let own = self
            .copies
            .iter()
            .map(|Named { name, listener }| Ok(Named { name: *name, listener: listener.try_clone()? }));
        let own = own.chain(self.local_cli.as_ref().map(LocalCli::socket));
        let own = own.chain(self.reloads.as_ref().and_then(Reloads::socket));
        let Some(proxy) = &self.proxy else {
            let reopened = self.closed_ports.as_ref().map(ClosedPorts::reopen).transpose()?;
            return own.chain(reopened.into_iter().flatten().map(Ok)).collect();
        };

        let streams = proxy.stream_sockets()?.into_iter().map(|socket| Ok(socket.into()));
        let http3 = proxy.http3_sockets()?.into_iter();
        let own = own.chain(http3.map(|socket| Ok(Named { name: Name::Http3, listener: socket.into() })));
        own.chain(streams).chain(proxy.sockets()?.into_iter().map(|socket| Ok(socket.into()))).collect()
    }

    /// Ends everything but the proxy, gives the store to the next process, and drains once that one serves. The node's first
    /// process also becomes the supervisor, so call this on the main thread.
    pub(super) async fn hand_over(
        self,
        Handover { giver, reports }: Handover,
        reload: Option<Reload>,
        mut stop: Stop,
        drain: Duration,
    ) -> Result<Next, Failure> {
        tracing::info!(version = giver.successor.version, "handing over to a new process");
        let fallback_sockets = reports.for_successor().and_then(|reports| self.sockets_with_settings(Some(reports)));
        let Self {
            proxy,
            store,
            tasks,
            after_drain,
            stopping,
            shutdown,
            handover,
            copies,
            local_cli,
            reloads,
            drain_timeout,
            ..
        } = self;
        let proxy =
            proxy.ok_or_else(|| Failure::Failed("the proxy's ports are closed; start the node again".to_owned()))?;
        let draining = Drain::announce(store.status().node_id);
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
            match giver.give_store().await {
                Ok(successor) => Ok(successor),
                Err(reason) => fall_back(failure.insert(reason), fallback_sockets).await,
            }
        };
        let outcome = tokio::select! {
            outcome = handing_over => outcome,
            () = stop.asked() => Err("stopped by a signal during the upgrade".to_owned()),
        };
        drop((copies, local_cli, reloads));

        let outcome =
            outcome.and_then(|successor| Ok((successor.process, announce(&successor, reports, drain_timeout)?)));
        if let Some(reload) = reload {
            let process = outcome.as_ref().map(|(process, _)| *process).map_err(String::clone);
            reload.finish(failure.map_or(process, Err)).await;
        }

        match outcome {
            Ok((process, supervisor)) => {
                proxy.hand_over_http3();
                tracing::info!(
                    process,
                    "the new process is serving; draining requests for up to {} s",
                    drain.as_secs()
                );
                let drained = draining.run(proxy, drain);
                match supervisor {
                    Some(supervisor) => supervise(supervisor, drained, after_drain)?,
                    None => drain_until_stopped(drained, after_drain, stop, drain_timeout).await,
                }
                Ok(Next::End)
            }
            Err(reason) => {
                tracing::error!(reason, "no process has taken over; the node is exiting; start it again");
                drain_until_stopped(proxy.shutdown(drain_timeout), after_drain, stop, drain_timeout).await;
                Err(Failure::Failed(format!("{reason}; start the node again")))
            }
        }
    }
}

/// Without a free thread, the steps of the handover that block would wait for ever.
fn check_threads() -> Result<(), String> {
    ThreadReserve::new(1).map(drop).map_err(|error| no_threads(&error))
}

pub(super) fn no_threads(error: &io::Error) -> String {
    format!(
        "cannot start the threads for a handover: {error}; raise the limit on processes (--pids-limit, TasksMax=), or restart the node instead"
    )
}

fn no_sockets(error: io::Error) -> String {
    format!("cannot duplicate the listening sockets: {error}")
}

/// Starts the running version with the former settings, after the new process has failed for `reason`.
async fn fall_back(reason: &str, sockets: io::Result<Vec<Named>>) -> Result<Successor, String> {
    tracing::error!(reason, "the upgrade failed; restarting the running version");
    let sockets = sockets.map_err(|error| format!("{reason}; {}", no_sockets(error)))?;
    let started = spawn_blocking(move || Giver::start(&running_program(), &sockets, None)).await;
    started.map_err(|error| error.to_string())??.give_store().await
}

/// Tells the supervisor that `successor` serves, and systemd which process to watch. Returns the supervisor if it is this process.
fn announce(successor: &Successor, reports: Reports, drain_timeout: Duration) -> Result<Option<Supervisor>, String> {
    sd_notify::tell(NotifyState::MainPid(supervisor::first_process()));
    reports
        .report(successor.process, drain_timeout)
        .map_err(|error| format!("cannot supervise the new process: {error}"))
}

/// Drains in the background, and blocks until the node has ended.
fn supervise(
    supervisor: Supervisor,
    drained: impl Future<Output = ()> + Send + 'static,
    after_drain: AfterDrain,
) -> Result<(), Failure> {
    task::spawn(async move {
        drained.await;
        after_drain.run().await;
        supervisor::end_own_drain();
    });
    supervisor.run()
}

/// Waits for `drained`. As at any stop, a first signal leaves open requests `drain_timeout`, and a second one nothing.
async fn drain_until_stopped(
    drained: impl Future<Output = ()>,
    after_drain: AfterDrain,
    mut stop: Stop,
    drain_timeout: Duration,
) {
    let stopped = async {
        stop.asked().await;
        tracing::info!("stopping: draining requests for up to {} s", drain_timeout.as_secs());
        let _ = timeout(drain_timeout, stop.asked()).await;
    };
    tokio::select! {
        () = drained => {}
        () = stopped => {}
    }
    after_drain.run().await;
}
