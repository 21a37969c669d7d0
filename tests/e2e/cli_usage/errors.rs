//! Error messages name the cause and the fix, and cannot control the terminal.

use super::{Shell, utf16};
use crate::support::cluster::{SECRET, Start};
use crate::support::context::{Context, roo_bin};
use crate::support::pki::Pki;
use crate::support::wait::until;
use crate::support::{Result, ensure};

#[tokio::test]
async fn oversized_input_always_gets_the_same_message() -> Result<()> {
    let shell = Shell::start().await?;
    for bytes in [(1 << 20) + 1, 2 << 20, 10_000_000, 10_000_000, 10_000_000] {
        shell.pipe(&vec![b'a'; bytes], "kv put a -").await?.expect(1, &["a value has at most 1048576 bytes"])?;
    }
    shell.roo("txn /dev/zero").await?.expect(1, &["a transaction as JSON has at most 8388608 bytes"])?;
    ensure!(shell.node.api.value("a").await?.is_none());
    Ok(())
}

#[tokio::test]
async fn terminal_escapes_are_escaped_in_errors_and_reports() -> Result<()> {
    let shell = Shell::start().await?;
    shell.file("escape.json", r#"{"\u001b[31mred": 1}"#)?;
    for (line, code) in [("txn escape.json", 2), ("txn \x1b[31m", 1), ("route add \x1b[31m 127.0.0.1:9", 2)] {
        let run = shell.roo(line).await?.expect(code, &["\\u{1b}[31m"])?;
        ensure!(!run.stderr.contains('\x1b'), "{run:?}");
    }
    for line in ["\x1b]0;title\x07", "kv \u{9b}31m", "status --timeout \x1b[31m", "kv put \u{202e}a 1"] {
        let run = shell.roo(line).await?;
        ensure!(!run.stderr.is_empty() && !run.stderr.contains(['\x1b', '\x07', '\u{9b}', '\u{202e}']), "{run:?}");
    }
    Ok(())
}

#[tokio::test]
async fn a_failed_call_names_the_cause_and_the_fix() -> Result<()> {
    let shell = Shell::start().await?;
    let silent = std::net::TcpListener::bind("127.0.0.1:0")?;
    for (line, code, parts) in [
        ("status --addr 127.0.0.1:9".to_owned(), 3, ["127.0.0.1:9: connection refused\n", "ROO_ADDR"]),
        ("status --addr 127.0.0.1:x".to_owned(), 2, ["--addr", "`x`"]),
        (format!("status --addr {}", shell.node.http), 1, ["404", "API port"]),
        (format!("status --addr {} --timeout 1s", silent.local_addr()?), 3, ["within 1 s", "--timeout"]),
        ("status --tls --secret 0123456789abcdefghij".to_owned(), 3, ["TLS handshake", "--api-tls"]),
        ("status --token a\nb".to_owned(), 2, ["token", "control character"]),
        ("txn -".to_owned(), 2, ["standard input is empty", "docker exec -i"]),
        ("txn absent.json".to_owned(), 1, ["absent.json", "no such file"]),
        ("route add a.test 127.0.0.1:9 --client-ca absent.pem".to_owned(), 1, ["absent.pem", "no such file"]),
    ] {
        let run = shell.roo(&line).await?.expect(code, &parts)?;
        ensure!(!run.stderr.contains("os error"), "{run:?}");
    }
    Ok(())
}

#[tokio::test]
async fn the_api_ca_file_may_be_saved_on_windows() -> Result<()> {
    let context = Context::new();
    let node = Start::new(&context, "node").secret()?.args(["--api-tls"]).spawn().await?;
    let shell = Shell { node, context };
    let root = shell.command(roo_bin()).args(["ca", "api", "--secret", SECRET]).output().await?;
    shell.file("ca.pem", utf16(&String::from_utf8(root.stdout)?))?;
    shell.file("other.pem", Pki::new()?.root())?;
    shell.roo("--tls --ca-file other.pem status").await?.expect(3, &["not signed by a trusted CA", "--ca-file"])?;
    until("the node responds", async || shell.ok("--tls --ca-file ca.pem status").await).await.map(drop)
}
