//! PostgreSQL by SNI, with `psql` and a real server.

use std::net::SocketAddr;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::path::PathBuf;

use anyhow::Context as _;
use tokio::process::Command;

use crate::support::cli::{ok, text};
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::ports::free_address;
use crate::support::process::{Process, find_program};
use crate::support::wait::until;
use crate::support::{Result, ensure};

/// The server refuses to run as root.
const NOBODY: u32 = 65_534;

/// Debian keeps the server's programs out of the `PATH`.
fn program(name: &str) -> Result<PathBuf> {
    let versions = std::fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let debian = versions.map(|version| version.path().join("bin").join(name)).filter(|path| path.is_file()).max();
    debian.or_else(|| find_program(name)).with_context(|| format!("no {name}; run misc/install.sh"))
}

/// Starts a server whose certificate for `passed.test` is `server.crt` in `home`.
async fn start_server(context: &Context, home: &Context) -> Result<(Process, SocketAddr)> {
    let (address, is_root) = (free_address()?, std::fs::metadata(home.dir())?.uid() == 0);
    let pair = rcgen::generate_simple_self_signed(["passed.test".to_owned()])?;
    std::fs::write(home.path("server.crt"), pair.cert.pem())?;
    std::fs::write(home.path("server.key"), pair.signing_key.serialize_pem())?;
    std::fs::set_permissions(home.path("server.key"), PermissionsExt::from_mode(0o600))?;
    for path in [home.dir(), &home.path("server.key")] {
        chown(path, is_root.then_some(NOBODY), None)?;
    }
    let command = |name| {
        let mut command = Command::new(program(name)?);
        command.current_dir(home.dir()).args(["-D", "data"]).env("LC_ALL", "C").kill_on_drop(true);
        if is_root {
            command.uid(NOBODY).gid(NOBODY);
        }
        anyhow::Ok(command)
    };
    let output = command("initdb")?.args(["--no-sync", "--auth=trust", "--username=shop"]).output().await?;
    ensure!(output.status.success(), "{}", text(&output));
    let mut server = command("postgres")?;
    server.args(["-h", "127.0.0.1", "-p", &address.port().to_string(), "-k", "", "--ssl=on"]);
    server.args(["--ssl_cert_file=../server.crt", "--ssl_key_file=../server.key"]);
    Ok((Process::spawn(server, &context.path("postgres.log"))?, address))
}

/// Whether the server sees TLS on a connection with these parameters: `t` or `f`.
async fn server_sees_tls(host: &str, port: u16, ssl: &str) -> Result<String> {
    let mut psql = Command::new(program("psql")?);
    psql.arg(format!("host={host} hostaddr=127.0.0.1 port={port} user=shop dbname=postgres connect_timeout=120 {ssl}"));
    let output = psql.args(["-XAtwc", "select ssl from pg_stat_ssl where pid = pg_backend_pid()"]).output().await?;
    ensure!(output.status.success(), "{}", text(&output));
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

#[tokio::test]
async fn psql_is_routed_by_sni() -> Result<()> {
    let (context, home) = (Context::new(), Context::new());
    let ((mut server, backend), node) =
        tokio::try_join!(start_server(&context, &home), async { Start::new(&context, "node").spawn().await })?;
    node.ready().await?;
    std::fs::write(context.path("ca.pem"), node.api.get("/roo/v1/ca").await?.text())?;
    let verify = |root: PathBuf| format!("sslmode=verify-full sslrootcert={}", root.display());
    let to = format!("tcp://{backend}");
    for port in [free_address()?.port(), node.https.port()] {
        let key = |host| format!("{host}:{port}:tcp");
        ok(&node, &["route", "add", &key("denied.test"), &to, "--deny-client", "127.0.0.1"]).await?;
        ok(&node, &["route", "add", &key("passed.test"), &to]).await?;
        ok(&node, &["route", "add", &key("ended.test"), &to, "--terminate-tls"]).await?;
        for (host, root, expected) in
            [("ended.test", context.path("ca.pem"), "f"), ("passed.test", home.path("server.crt"), "t")]
        {
            let seen = until("psql connects", async || server_sees_tls(host, port, "sslmode=require").await).await?;
            ensure!(seen == expected, "{host}: {seen}");
            server_sees_tls(host, port, &verify(root)).await?;
        }
        for (host, mode) in [("denied.test", "require"), ("unknown.test", "require"), ("passed.test", "disable")] {
            ensure!(server_sees_tls(host, port, &format!("sslmode={mode}")).await.is_err(), "{host}, {mode}");
        }
    }
    // A killed server would leave its shared memory behind.
    server.signal("QUIT").await?;
    server.wait().await?;
    Ok(())
}
