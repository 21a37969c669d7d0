//! Prompts, colour and progress bars, on a pseudo-terminal that `script` from util-linux provides.

use std::process::Stdio;

use anyhow::Context as _;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::Child;
use tokio::time::timeout;

use super::Shell;
use crate::support::cli;
use crate::support::pki::Pki;
use crate::support::wait::PATIENCE;
use crate::support::{Result, ensure};

const PROMPT: &str = "Continue? [y/N]";

struct Terminal {
    script: Child,
    screen: Vec<u8>,
}

impl Terminal {
    /// Runs a shell command line in which `roo` is the binary under test.
    async fn run(shell: &Shell, line: &str) -> Result<Self> {
        let line = format!("stty cols 120 rows 40; roo() {{ \"$ROO_BINARY\" \"$@\"; }}; {line}");
        let mut script = shell.command("script");
        script.args(["--quiet", "--return", "--command", &line, "/dev/null"]);
        script.env("ROO_BINARY", cli::wrapper(shell.context.dir()).await?).env("TERM", "xterm").env("SHELL", "/bin/sh");
        script.envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        let script = script.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().context("`script` is needed")?;
        Ok(Self { script, screen: Vec::new() })
    }

    /// Reads until the prompt appears, and returns true, or until the command ends.
    async fn is_asked(&mut self) -> Result<bool> {
        let stdout = self.script.stdout.as_mut().context("no stdout")?;
        while !String::from_utf8_lossy(&self.screen).contains(PROMPT) {
            if timeout(PATIENCE, stdout.read_buf(&mut self.screen)).await?? == 0 {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn answer(&mut self, keys: &str) -> Result<()> {
        ensure!(self.is_asked().await?, "no prompt in: {}", String::from_utf8_lossy(&self.screen));
        Ok(self.script.stdin.as_mut().context("no stdin")?.write_all(keys.as_bytes()).await?)
    }

    /// Requires the exit code, and returns all that was printed.
    async fn finish(mut self, code: i32) -> Result<String> {
        timeout(PATIENCE, self.script.stdout.as_mut().context("no stdout")?.read_to_end(&mut self.screen)).await??;
        let (status, screen) = (self.script.wait().await?, String::from_utf8_lossy(&self.screen));
        ensure!(status.code() == Some(code), "{status}: {screen}");
        Ok(screen.into_owned())
    }

    /// Runs a command that must not ask.
    async fn output(shell: &Shell, line: &str, code: i32) -> Result<String> {
        let mut terminal = Self::run(shell, line).await?;
        ensure!(!terminal.is_asked().await?, "`{line}` asks");
        terminal.finish(code).await
    }
}

#[tokio::test]
async fn dropping_a_protection_needs_a_yes() -> Result<()> {
    let shell = Shell::start().await?;
    let key = "com.roo.host:m.test:https";
    shell.file("ca.pem", Pki::new()?.root())?;
    shell.file("route", "http://127.0.0.1:9/v2")?;
    shell.file(
        "txn",
        json!({ "success": [{ "op": "put", "key": key, "text": "http://127.0.0.1:9/v2" }] }).to_string(),
    )?;
    let protect = "route add m.test 127.0.0.1:9 --client-ca ca.pem";
    let is_protected = async || anyhow::Ok(shell.stored_route("m.test:https").await?.contains("client_tls"));
    for (line, refusal) in [
        ("roo route add m.test http://127.0.0.1:9/v2".to_owned(), "\n"),
        ("roo route rm m.test".to_owned(), "n\n"),
        (format!("roo kv put {key} - < route"), "\x04"),
        ("roo txn txn".to_owned(), "no\n"),
    ] {
        shell.ok(protect).await?;
        let mut terminal = Terminal::run(&shell, &line).await?;
        terminal.answer(refusal).await?;
        let screen = terminal.finish(1).await?;
        ensure!(screen.contains("mTLS") && screen.contains("nothing was changed") && is_protected().await?, "{screen}");

        let mut terminal = Terminal::run(&shell, &line).await?;
        terminal.answer("y\n").await?;
        terminal.finish(0).await?;
        ensure!(!is_protected().await?, "{line}");

        shell.ok(protect).await?;
        Terminal::output(&shell, &format!("{line} --yes"), 0).await?;
        ensure!(!is_protected().await?, "{line} --yes");
    }
    shell.ok(protect).await?;
    Terminal::output(&shell, "roo route add m.test 127.0.0.1:8 --client-ca ca.pem --min-tls 1.3", 0).await.map(drop)
}

#[tokio::test]
async fn a_yes_does_not_overwrite_a_route_that_changed_during_the_prompt() -> Result<()> {
    let shell = Shell::start().await?;
    shell.ok("route add m.test 127.0.0.1:9 --min-tls 1.3").await?;
    let mut terminal = Terminal::run(&shell, "roo route add m.test 127.0.0.1:8").await?;
    ensure!(terminal.is_asked().await?);
    shell.ok("route add m.test 127.0.0.1:7 --min-tls 1.3").await?;
    terminal.answer("y\n").await?;
    terminal.finish(1).await?;
    ensure!(shell.stored_route("m.test:https").await?.contains("127.0.0.1:7"));
    Ok(())
}

#[tokio::test]
async fn colour_is_used_only_on_a_terminal_without_no_color() -> Result<()> {
    let shell = Shell::start().await?;
    for (line, code) in [("node ls", 0), ("kv get absent", 1), ("--help", 0)] {
        ensure!(Terminal::output(&shell, &format!("roo {line}"), code).await?.contains("\x1b[1m"), "{line}");
        let plain = Terminal::output(&shell, &format!("export NO_COLOR=1; roo {line}"), code).await?;
        let piped = shell.roo(line).await?;
        ensure!(![plain, piped.text(), piped.stderr].concat().contains('\x1b'), "{line}");
    }
    Ok(())
}

#[tokio::test]
async fn publishing_a_site_shows_progress() -> Result<()> {
    let shell = Shell::start().await?;
    let screen =
        Terminal::output(&shell, "mkdir www; echo page > www/index.html; roo site publish docs www", 0).await?;
    ensure!(screen.contains("uploading [") && screen.contains("published site docs"), "{screen}");
    shell.roo("route add docs.test www").await?.expect(2, &["roo site publish NAME ./www"]).map(drop)
}

#[tokio::test]
async fn backup_and_restore_show_progress_and_keep_the_data_off_the_terminal() -> Result<()> {
    let shell = Shell::start().await?;
    ensure!(Terminal::output(&shell, "roo backup - > store.backup", 0).await?.contains("backing up"));
    ensure!(Terminal::output(&shell, "roo restore store.backup", 0).await?.contains("restoring ["));
    ensure!(!shell.roo("backup store.backup").await?.stderr.contains("backing up"));
    for line in ["roo backup -", "roo restore -"] {
        ensure!(Terminal::output(&shell, line, 2).await?.contains("without -t"), "{line}");
    }
    Ok(())
}
