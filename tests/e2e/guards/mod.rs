//! Generated sequences of what operators and Docker do to one node; `sequences.py` has the rule that must hold.

use std::path::Path;

use tokio::process::Command;

use crate::docker::daemon::isolated;
use crate::support::cli::{text, wrapper};
use crate::support::context::Context;
use crate::support::process::python;
use crate::support::{Result, ensure};

#[tokio::test]
async fn no_sequence_of_starts_files_and_containers_opens_a_site() -> Result<()> {
    isolated(async {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("e2e/guards/sequences.py");
        let context = Context::new();
        let roo = wrapper(context.dir()).await?;
        let output = Command::new(python()).arg("-B").arg(script).arg(roo).kill_on_drop(true).output().await?;
        ensure!(output.status.success(), "{}", text(&output));
        Ok(())
    })
    .await
}
