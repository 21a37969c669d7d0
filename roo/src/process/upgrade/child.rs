//! The new process: takes the sockets, then the store.

use std::io;
use std::os::unix::net::UnixStream;

use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

use super::wire::{self, unexpected};
use super::{Handed, STEP_TIMEOUT, SUPERVISED, VARIABLE, sockets};
use crate::error::Failure;
use crate::process::restore_name;

/// A process that takes over, with its line to the one before it.
pub(crate) struct Taker {
    stream: UnixStream,
}

/// As [`Taker`], once it has a runtime.
pub(crate) struct Waiting {
    stream: BufReader<tokio::net::UnixStream>,
}

impl Taker {
    /// Takes the listening sockets, if this process was started to take over.
    ///
    /// # Errors
    /// If the process before this one does not keep to the steps.
    pub(crate) fn begin() -> Result<Option<(Self, Handed)>, Failure> {
        let Some(kind) = std::env::var_os(VARIABLE) else { return Ok(None) };
        restore_name();

        if kind != SUPERVISED {
            return Err(fault(io::Error::other("it runs a release before 0.13.0; restart the node instead")));
        }
        Self::take().map(Some).map_err(fault)
    }

    fn take() -> io::Result<(Self, Handed)> {
        let stream = wire::standard_input()?;
        stream.set_read_timeout(Some(STEP_TIMEOUT))?;
        wire::send(&stream, &format!("join {} {}", std::process::id(), env!("CARGO_PKG_VERSION")), &[])?;
        let handed = sockets::take(&stream, || wire::send(&stream, "next", &[]))?;
        Ok((Self { stream }, handed))
    }

    /// Registers the line with the runtime.
    ///
    /// # Errors
    /// If the line can't be used any more.
    pub(crate) fn into_waiting(self) -> Result<Waiting, Failure> {
        let Self { stream } = self;
        let registered = stream.set_nonblocking(true).and_then(|()| tokio::net::UnixStream::from_std(stream));
        Ok(Waiting { stream: BufReader::new(registered.map_err(fault)?) })
    }
}

impl Waiting {
    /// Says that all but the store is there, and waits until that is free.
    ///
    /// # Errors
    /// If the process before this one goes on instead.
    pub(crate) async fn store(&mut self) -> Result<(), Failure> {
        self.say("bound").await.map_err(fault)?;
        let mut line = String::new();
        self.stream.read_line(&mut line).await.map_err(fault)?;
        match line.trim_end() {
            "store" => Ok(()),
            other => Err(fault(unexpected(other))),
        }
    }

    /// Says that connections are accepted.
    ///
    /// # Errors
    /// If nobody hears it.
    pub(crate) async fn ready(mut self) -> Result<(), Failure> {
        self.say("ready").await.map_err(fault)
    }

    async fn say(&mut self, line: &str) -> io::Result<()> {
        self.stream.get_mut().write_all(format!("{line}\n").as_bytes()).await
    }
}

fn fault(error: io::Error) -> Failure {
    Failure::Failed(format!("the handover from the previous process failed: {error}"))
}
