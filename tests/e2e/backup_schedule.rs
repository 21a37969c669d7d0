//! `--backup-dir`.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::Context as _;

use crate::disk::Small;
use crate::support::cluster::{Node, SECRET, Start};
use crate::support::context::Context;
use crate::support::wait::until;
use crate::support::{Result, cli, ensure};

async fn start(context: &Context, directory: &Path, every: &str) -> Result<Node> {
    let args = ["--backup-dir", &directory.to_string_lossy(), "--backup-every", every, "--backup-keep", "2"];
    let node = Start::new(context, "node").secret()?.args(args).spawn().await?;
    node.ready().await?;
    Ok(node)
}

/// The finished backups, sorted by name.
fn backups(directory: &Path) -> Result<Vec<PathBuf>> {
    let mut files: Vec<_> = std::fs::read_dir(directory)?.flatten().map(|entry| entry.path()).collect();
    files.retain(|file| file.extension().is_some_and(|extension| extension == "backup"));
    files.sort();
    Ok(files)
}

async fn writes_more(node: &Node, count: usize) -> Result<()> {
    let written = || node.process.output().matches("wrote a backup").count();
    let expected = written() + count;
    until("more backups are written", async || {
        ensure!(written() >= expected);
        Ok(())
    })
    .await
}

async fn shows(node: &Node, path: &str, part: &str) -> Result<()> {
    until(part, async || {
        let text = node.api.get(path).await?.text();
        ensure!(text.contains(part), "{text}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn backups_rotate_outlive_their_cluster_and_are_restored() -> Result<()> {
    let context = Context::new();
    let directory = context.path("backups/roo");
    let mut node = start(&context, &directory, "1s").await?;
    node.api.put("greeting", "hello").await?;
    writes_more(&node, 3).await?;
    until("the oldest is removed", async || {
        ensure!(backups(&directory)?.len() == 2);
        Ok(())
    })
    .await?;
    node.stop().await?;
    let old = backups(&directory)?;

    let mut node = start(&context, &directory, "24h").await?;
    shows(&node, "/metrics", "\nroo_backup_age_seconds ").await?;
    ensure!(cli::ok(&node, &["status"]).await?.contains(" ago, every 24h\n"));
    ensure!(node.api.get("/roo/v1/nodes").await?.json()?[0]["backup"]["age_seconds"].is_u64());
    node.stop().await?;
    assert_eq!(backups(&directory)?, old, "a restart continues the schedule");

    std::fs::remove_dir_all(context.path("node"))?;
    let node = start(&context, &directory, "1s").await?;
    writes_more(&node, 2).await?;
    ensure!(old.iter().all(|file| file.exists()) && node.api.value("greeting").await?.is_none());
    cli::ok(&node, &["restore", &old[old.len() - 1].to_string_lossy()]).await?;
    assert_eq!(node.api.value("greeting").await?.as_deref(), Some("hello"));
    Ok(())
}

#[tokio::test]
async fn finishing_a_secret_rotation_writes_a_backup_for_the_new_secret() -> Result<()> {
    let (context, secret) = (Context::new(), "the secret after the rotation");
    let (directory, file) = (context.path("backups"), context.path("new-secret"));
    let mut node = start(&context, &directory, "24h").await?;
    shows(&node, "/metrics", "\nroo_backup_age_seconds ").await?;
    node.route("app.test:https", r#"{"respond": "here"}"#).await?;
    shows(&node, "/roo/v1/certs", "ready").await?;
    std::fs::write(&file, secret)?;
    cli::ok(&node, &["secret", "rotate", "--to", &file.to_string_lossy(), "--secret", SECRET]).await?;
    let before = backups(&directory)?;
    node.api.token = None;
    let printed = cli::ok(&node, &["secret", "finish", "--secret", secret]).await?;
    ensure!(printed.contains("Earlier backups need the old secret"), "{printed}");
    let newest = until("there is a new backup", async || {
        backups(&directory)?.pop().filter(|newest| !before.contains(newest)).context("none")
    })
    .await?;

    let new = Start::new(&context, "new").args(["--secret", secret, "--await-restore"]).spawn().await?;
    new.ready().await?;
    cli::ok(&new, &["restore", &newest.to_string_lossy(), "--secret", secret]).await?;
    ensure!(cli::ok(&new, &["cert", "ls", "--secret", secret]).await?.contains("app.test"));
    Ok(())
}

#[tokio::test]
async fn an_old_backup_that_cannot_be_removed_is_reported_and_stops_no_backup() -> Result<()> {
    let context = Context::new();
    let directory = context.path("backups");
    let node = start(&context, &directory, "1s").await?;
    writes_more(&node, 1).await?;

    // Unlike a file's permissions, a directory under a backup's name stops root too.
    let backup = backups(&directory)?.pop().context("no backup")?;
    let backup = backup.to_string_lossy();
    let (prefix, _) = backup.rsplit_once('-').context("the name has no time")?;
    let blocked = PathBuf::from(format!("{prefix}-20200101T000000Z.backup"));
    std::fs::create_dir(&blocked)?;

    writes_more(&node, 4).await?;
    ensure!(node.process.output().contains("cannot remove an old backup"));
    shows(&node, "/metrics", "roo_backup_late 0").await?;
    until("the others still rotate", async || {
        let files = backups(&directory)?;
        ensure!(files.len() == 3 && files[0] == blocked, "{files:?}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn a_full_disk_loses_no_backup() -> Result<()> {
    let context = Context::new();
    let directory = context.path("backups");
    let disk = Small::mount(&directory)?;
    let node = start(&context, &directory, "1s").await?;
    writes_more(&node, 2).await?;
    disk.fill()?;
    // A rotation during the fill may have freed the space of a small backup.
    node.api.put("large", (0..20_000u64).map(|n| (n * n * n).to_string()).collect::<String>()).await?;
    shows(&node, "/roo/v1/attention", "No space left").await?;
    shows(&node, "/metrics", "roo_backup_late 1").await?;
    assert_eq!(backups(&directory)?.len(), 2);
    node.api.put("key", "value").await?;
    disk.empty()?;
    shows(&node, "/metrics", "roo_backup_late 0").await
}

#[tokio::test]
async fn a_full_disk_keeps_its_last_space_for_the_store() -> Result<()> {
    let context = Context::new();
    let _disk = Small::mount(&context.path("node"))?;
    let directory = context.path("node/backups");
    let node = start(&context, &directory, "1s").await?;
    shows(&node, "/roo/v1/attention", "shares with the store").await?;
    ensure!(backups(&directory)?.is_empty() && cli::ok(&node, &["status"]).await?.contains("is late"));
    node.api.put("key", "value").await
}

fn secret_beside(backup: &Path) -> Option<String> {
    std::fs::read_to_string(backup.with_added_extension("secret")).ok()
}

#[tokio::test]
async fn a_generated_secret_is_written_beside_each_backup_unless_earlier_backups_lack_it() -> Result<()> {
    let context = Context::new();
    let directory = context.path("backups");
    let args = ["--backup-dir", &directory.to_string_lossy(), "--backup-every", "1s", "--backup-keep", "1"];
    let settings = Start::new(&context, "node").args(args);
    let mut node = settings.spawn().await?;
    writes_more(&node, 3).await?;
    node.stop().await?;

    let generated = std::fs::read_to_string(context.path("node/secret"))?;
    let written = backups(&directory)?;
    ensure!(node.process.output().contains("wrote the generated secret"));
    ensure!(std::fs::read_dir(&directory)?.count() == 2 * written.len(), "a secret outlives its backup");
    for backup in &written {
        ensure!(secret_beside(backup).context("no secret")?.trim() == generated.trim());
        ensure!(backup.with_added_extension("secret").metadata()?.mode() & 0o777 == 0o600);
        // Releases up to 0.11.0 left the directory like this.
        std::fs::remove_file(backup.with_added_extension("secret"))?;
    }

    let mut node = settings.spawn().await?;
    writes_more(&node, 3).await?;
    node.stop().await?;
    ensure!(backups(&directory)?.iter().all(|backup| secret_beside(backup).is_none()));
    ensure!(node.process.output().contains("`roo secret show`"));
    Ok(())
}

#[tokio::test]
async fn the_cli_saves_only_the_generated_secret_of_the_called_cluster() -> Result<()> {
    let context = Context::new();
    let generated = Start::new(&context, "generated").spawn().await?;
    let own = start(&context, &context.path("scheduled"), "24h").await?;
    generated.ready().await?;
    shows(&own, "/metrics", "\nroo_backup_age_seconds ").await?;
    ensure!(std::fs::read_dir(context.path("scheduled"))?.count() == 1, "a configured secret is written");
    for name in ["a", "b", "c"] {
        std::fs::create_dir(context.path(name))?;
    }

    for (node, data_dir, file, is_saved) in [
        (&generated, "generated", "a/roo.backup", true),
        (&generated, "generated", "a/roo.backup", true),
        (&generated, "generated", "scheduled/manual.backup", false),
        (&own, "generated", "b/roo.backup", false),
        (&own, "node", "c/roo.backup", false),
    ] {
        let [data_dir, path] = [data_dir, file].map(|name| context.path(name).display().to_string());
        let printed = cli::text(&cli::roo(Some(node), &["backup", &path, "--data-dir", &data_dir]).await?);
        ensure!(context.path(file).exists() && printed.contains("wrote the generated secret") == is_saved, "{printed}");
        ensure!(secret_beside(&context.path(file)).is_some() == is_saved, "{file}");
    }

    let secret = context.path("a/roo.backup.secret");
    let restored = Start::new(&context, "restored").environment("ROO_SECRET_FILE", &secret).spawn().await?;
    restored.ready().await?;
    let [backup, secret] = [context.path("a/roo.backup"), secret].map(|path| path.display().to_string());
    cli::ok(&restored, &["restore", &backup, "--secret", &secret]).await.map(drop)
}
