//! The running process: starts the next one, gives it the sockets, then the store.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::net::UnixStream;

use rustix::process::Pid;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

use super::wire::{self, unexpected};
use super::{Named, READY_TIMEOUT, STEP_TIMEOUT, sockets, spawn};
use crate::process::systemd::reload::Environment;

/// The process that takes over.
#[derive(Debug, Clone, Default)]
pub(crate) struct Successor {
    pub(crate) process: u32,
    /// The version that it says it is.
    pub(crate) version: String,
    /// The connections of older processes that were cut to make room for it.
    pub(crate) cut_connections: usize,
}

/// The next process, which has the sockets and waits for the store. Dropping this ends it.
pub(crate) struct Giver {
    /// `None` once it has taken over.
    child: Option<Pid>,
    stream: UnixStream,
    pub(crate) successor: Successor,
}

/// The file that this process runs, even if it was replaced or removed.
pub(crate) fn running_program() -> OsString {
    "/proc/self/exe".into()
}

impl Giver {
    /// Starts `program` under the name and with the arguments of this process and gives it the sockets. Blocks.
    /// Without `environment`, the program inherits that of this process.
    ///
    /// # Errors
    /// What went wrong, in a sentence. The program is ended, and nothing has changed.
    pub(crate) fn start(program: &OsStr, sockets: &[Named], environment: Option<Environment>) -> Result<Self, String> {
        let (child, stream) = spawn::start(program, environment)
            .map_err(|error| format!("cannot start {}: {error}", program.display()))?;

        let mut giver = Self { child: Some(child), stream, successor: Successor::default() };
        giver.successor = giver
            .give(child.as_raw_nonzero().get().unsigned_abs(), sockets)
            .map_err(|error| format!("the new process failed to start: {error}; see its log"))?;
        Ok(giver)
    }

    fn give(&self, process: u32, sockets: &[Named]) -> io::Result<Successor> {
        self.stream.set_read_timeout(Some(STEP_TIMEOUT))?;
        let greeting = self.hear()?;
        let ["join", id, version] = greeting.split(' ').collect::<Vec<_>>()[..] else {
            return Err(unexpected(&greeting));
        };
        // The supervisor watches and signals only the process that it has adopted.
        if id.parse() != Ok(process) {
            return Err(io::Error::other("the program is a script that starts Roo without `exec`"));
        }

        sockets::give(&self.stream, sockets, || self.expect("next"))?;
        self.expect("bound")?;
        Ok(Successor { process, version: version.to_owned(), cut_connections: 0 })
    }

    fn hear(&self) -> io::Result<String> {
        wire::receive(&self.stream).map(|(line, _)| line)
    }

    fn expect(&self, line: &str) -> io::Result<()> {
        let heard = self.hear()?;
        if heard == line { Ok(()) } else { Err(unexpected(&heard)) }
    }

    /// Says that the store is free, and waits until the next process accepts connections. From then on it is on its own.
    ///
    /// # Errors
    /// What went wrong, in a sentence. The next process has ended.
    pub(crate) async fn give_store(mut self) -> Result<Successor, String> {
        let ready = tokio::time::timeout(READY_TIMEOUT, self.await_ready()).await;
        match ready {
            Ok(Ok(())) => {
                self.child = None;
                Ok(self.successor.clone())
            }
            Ok(Err(error)) => Err(format!("the new process did not become ready: {error}; see its log")),
            Err(_) => Err(format!("the new process was not ready within {} s", READY_TIMEOUT.as_secs())),
        }
    }

    async fn await_ready(&self) -> io::Result<()> {
        let stream = self.stream.try_clone()?;
        stream.set_nonblocking(true)?;
        let mut stream = BufReader::new(tokio::net::UnixStream::from_std(stream)?);
        stream.get_mut().write_all(b"store\n").await?;
        let mut line = String::new();
        stream.read_line(&mut line).await?;
        match line.trim_end() {
            "ready" => Ok(()),
            "" => Err(io::Error::new(io::ErrorKind::UnexpectedEof, "the process has exited")),
            other => Err(unexpected(other)),
        }
    }
}

impl Drop for Giver {
    fn drop(&mut self) {
        if let Some(child) = self.child {
            spawn::kill(child);
        }
    }
}
