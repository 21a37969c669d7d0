//! `roo completion`.

use clap_complete::Shell;

use super::usage;
use crate::error::Failure;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The shell
    shell: Shell,
}

pub(crate) fn run(args: &Args) -> Result<(), Failure> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut usage::command(), "roo", &mut script);
    print!("{}", String::from_utf8_lossy(&script));
    Ok(())
}
