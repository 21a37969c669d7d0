//! `roo backup` and `roo restore` through pipes, as `docker exec` connects them.

use super::{Shell, utf16};
use crate::support::{Result, ensure};

#[tokio::test]
async fn a_backup_goes_through_stdout_and_stdin() -> Result<()> {
    let (old, new) = tokio::try_join!(Shell::start(), Shell::start())?;
    let value: Vec<u8> = std::iter::repeat_with(|| fastrand::u8(..)).take(300_000).collect();
    old.node.api.put("a", value.clone()).await?;
    let backup = old.roo("backup -").await?.expect(0, &["wrote revision", "keep the cluster secret"])?.stdout;
    new.pipe(&backup, "restore -").await?.expect(0, &["restored the backup"])?;
    ensure!(new.roo("kv get a").await?.stdout == value);

    let to_file = old.roo("backup store.backup").await?.expect(0, &["keep the cluster secret"])?.text();
    ensure!(to_file.lines().count() == 1 && to_file.contains("is in store.backup"), "{to_file}");
    old.roo("backup node").await?.expect(1, &["is a directory"])?;
    ensure!(!old.context.path(".node.unfinished").exists());
    Ok(())
}

#[tokio::test]
async fn input_that_is_no_backup_is_refused_with_the_fix() -> Result<()> {
    let shell = Shell::start().await?;
    let empty = shell.roo("restore -").await?.expect(2, &["standard input is empty", "docker exec -i"])?;
    ensure!(!empty.stderr.contains("damaged"), "{empty:?}");
    shell.file("empty", "")?;
    shell.roo("restore empty").await?.expect(2, &["empty is empty"])?;
    shell.pipe(&utf16("a backup"), "restore -").await?.expect(2, &["saved as text", "PowerShell"])?;
    shell.pipe(&vec![7; 32 << 20], "restore - --token a-token-of-another-cluster").await?.expect(1, &["token"])?;
    Ok(())
}
