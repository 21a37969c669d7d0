//! The installer of the tests' Debian packages, with the real apt on a temporary overlay of the system.

use std::path::Path;
use std::process::Command;

use crate::support::context::Context;
use crate::support::{Result, ensure};

#[test]
fn it_waits_for_apt_and_neither_starts_nor_enables_a_server() -> Result<()> {
    let (context, tests) = (Context::new(), Path::new(env!("CARGO_MANIFEST_DIR")));
    let scripts = [tests.join("e2e/installer/check.sh"), tests.join("../misc/testing/apt.sh")];
    let output = Command::new("unshare").args(["--mount", "bash"]).args(scripts).current_dir(context.dir()).output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
