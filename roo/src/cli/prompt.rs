//! Confirms the writes for which the node answers 409 `protection-lost`. A user at a terminal is asked, and a script needs `--yes`.

use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal, Write};

use bytes::Bytes;
use http::response::Parts;
use http::{Method, StatusCode};

use super::client::{self, ClientArgs};
use super::{cause, output};
use crate::error::Failure;
use crate::model;

/// The `--yes` flag of commands that can drop a route's protection.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct Consent {
    /// Confirm that a route may lose a protection, such as its password
    #[arg(long, short)]
    pub(crate) yes: bool,
}

/// The terminal that the user answers on.
pub(crate) struct Prompt(Box<dyn BufRead>);

/// Whether the user has agreed to a loss of protection, or can be asked.
pub(crate) struct Confirmation {
    is_given: bool,
    prompt: Option<Prompt>,
    /// The revision of the route or policy that the user is asked about.
    revision: Option<u64>,
}

impl Confirmation {
    /// An answer at the prompt is then for this revision, and not for one that is written while the prompt is open.
    pub(crate) fn for_revision(self, revision: Option<u64>) -> Self {
        Self { revision, ..self }
    }

    /// As [`ClientArgs::send`].
    pub(crate) async fn send(
        &mut self,
        client: &ClientArgs,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<Bytes, Failure> {
        let (head, body) = self.request(client, method, path, body).await?;
        if head.status.is_success() { Ok(body) } else { Err(cause::refusal(head.status, &body)) }
    }

    /// As [`ClientArgs::request`]. It adds `confirm=true` only after the node has asked for it.
    pub(crate) async fn request(
        &mut self,
        client: &ClientArgs,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<(Parts, Bytes), Failure> {
        let (head, response) = client.request(method.clone(), path, body.clone()).await?;
        let error = (head.status == StatusCode::CONFLICT).then(|| client::parse::<model::Error>(&response).ok());
        let Some(losses) = error.flatten().and_then(|error| error.details.losses) else { return Ok((head, response)) };

        let separator = if path.contains('?') { '&' } else { '?' };
        let mut confirmed = format!("{path}{separator}confirm=true");
        match self.prompt.as_mut() {
            Some(prompt) => {
                prompt.confirm(&losses)?;
                confirmed.extend(self.revision.map(|revision| format!("&prev_revision={revision}")));
            }
            None if self.is_given => {}
            None => return Err(unconfirmed(&losses)),
        }
        client.request(method, &confirmed, body).await
    }
}

/// The failure of a command that would cause `losses`, and has neither a terminal nor `--yes`.
pub(crate) fn unconfirmed(losses: &[String]) -> Failure {
    Failure::Failed(format!("{}\nnothing was changed; add --yes if that is intended", losses.join("\n")))
}

impl Consent {
    pub(crate) fn confirmation(self, stdin_is_used: bool) -> Confirmation {
        Confirmation { is_given: self.yes, prompt: self.prompt(stdin_is_used), revision: None }
    }

    /// `None` if nobody is to be asked. If the command has read its document from stdin, the answer comes from the
    /// controlling terminal.
    pub(crate) fn prompt(self, stdin_is_used: bool) -> Option<Prompt> {
        if self.yes || !io::stderr().is_terminal() {
            None
        } else if io::stdin().is_terminal() {
            Some(Prompt(Box::new(BufReader::new(io::stdin()))))
        } else if stdin_is_used {
            Some(Prompt(Box::new(BufReader::new(File::open("/dev/tty").ok()?))))
        } else {
            None
        }
    }
}

impl Prompt {
    /// Prints the warnings and fails unless the user answers yes.
    pub(crate) fn confirm(&mut self, warnings: &[String]) -> Result<(), Failure> {
        warnings.iter().for_each(output::warn);
        let mut answer = String::new();
        let asked = write!(io::stderr(), "Continue? [y/N] ").and_then(|()| self.0.read_line(&mut answer));
        if asked.is_ok() && matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes") {
            return Ok(());
        }
        Err(Failure::Failed("cancelled; nothing was changed (--yes skips the question)".to_owned()))
    }
}
