//! Confirmation prompts. Only a user at a terminal is asked; a script is never blocked.

use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal, Write};

use super::output;
use crate::error::Failure;

/// The `--yes` flag of commands that can drop a route's protection.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct Consent {
    /// Do not ask before dropping a protection of a route, such as mTLS
    #[arg(long, short)]
    pub(crate) yes: bool,
}

/// The terminal that the user answers on.
pub(crate) struct Prompt(Box<dyn BufRead>);

impl Consent {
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
    pub(crate) fn confirm(mut self, warnings: &[String]) -> Result<(), Failure> {
        warnings.iter().for_each(output::warn);
        let mut answer = String::new();
        let asked = write!(io::stderr(), "Continue? [y/N] ").and_then(|()| self.0.read_line(&mut answer));
        if asked.is_ok() && matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes") {
            return Ok(());
        }
        Err(Failure::Failed("cancelled; nothing was changed (--yes skips the question)".to_owned()))
    }
}
