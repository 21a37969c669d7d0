//! A node with an unread log pipe, too few file descriptors, a worker that hangs, or its limits turned off.

use std::net::SocketAddr;
use std::process::Stdio;

use anyhow::Context as _;
use http::Method;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;

use crate::apply::start;
use crate::support::api::{Api, exchange, request, send};
use crate::support::cluster::{Node, Start};
use crate::support::context::{Context, roo_bin};
use crate::support::ports::free_address;
use crate::support::process::{Process, python};
use crate::support::wait::until;
use crate::support::{Result, cli, ensure};

const ROUTE: &str = r#"{"respond": {"body": "ok"}}"#;

async fn has_status(address: SocketAddr, host: &str, path: &str, status: u16) -> Result<()> {
    until(&format!("{host}{path} returns {status}"), async || {
        let response = send(address, request(Method::GET, host, path, "")).await?;
        ensure!(response.status == status, "{} {}", response.status, response.text());
        Ok(())
    })
    .await
}

/// Starts Roo with a full pipe as standard output and error. The FIFO `unopened` has no reader at all.
fn with_full_pipe(context: &Context, args: &str) -> Result<Process> {
    let script = r#"mkfifo full unopened && exec 3<>full
        dd if=/dev/zero of=full bs=4096 count=1024 oflag=nonblock
        exec "$0" "$@" >&3 2>&3"#;
    let mut command = Command::new("sh");
    command.current_dir(context.dir()).args(["-c", script]).arg(roo_bin()).args(args.split_whitespace());
    Process::spawn(command, &context.path("shell.log"))
}

async fn stops(mut process: Process) -> Result<()> {
    process.signal("TERM").await?;
    let status = process.wait().await?;
    ensure!(status.success(), "{status}");
    Ok(())
}

/// Starts a node, and sends it requests that cause access log lines and warnings.
async fn serve_with_full_pipe(context: &Context, logs: &str) -> Result<(Process, Api)> {
    let (http, address) = (free_address()?, free_address()?);
    let ports = format!("--http {http} --api {address} --https 127.0.0.1:0 --raft 127.0.0.1:0");
    let process = with_full_pipe(
        context,
        &format!(
            "run --acme-directory internal --data-dir data --workers 1 {ports} {logs} --secret a-secret-for-the-pipe-tests"
        ),
    )?;
    let token = crate::support::cli::roo(None, &["token", "--secret", "a-secret-for-the-pipe-tests"]).await?;
    let api = Api { address, token: Some(String::from_utf8(token.stdout)?.trim().to_owned()) };
    has_status(address, "localhost", "/readyz", 200).await?;
    api.put("com.roo.host:down.test:http", format!("http://{}", free_address()?)).await?;
    api.put("com.roo.host:app.test:http", ROUTE).await?;
    for _ in 0..10 {
        has_status(http, "app.test", "/", 200).await?;
        ensure!(send(http, request(Method::GET, "down.test", "/", "")).await?.status.is_server_error());
    }
    Ok((process, api))
}

#[tokio::test]
async fn an_unread_output_loses_lines_but_no_requests_or_writes() -> Result<()> {
    let context = Context::new();
    let (process, api) = serve_with_full_pipe(&context, "--access-log stdout").await?;
    // More than the queues of the audit log and the output hold together.
    let path = format!("/roo/v1/kv/{}", "x".repeat(3 * roo_kv::KEY_BYTES_MAX));
    for _ in 0..(6 << 20) / path.len() {
        api.call(Method::PUT, &path, "").await?;
    }
    api.put("key", "value").await?;
    until("lost lines are counted", async || {
        ensure!(api.get("/metrics").await?.text().contains("\nroo_log_lost_total "));
        Ok(())
    })
    .await?;
    stops(process).await
}

#[tokio::test]
async fn a_fifo_without_a_reader_as_log_file_blocks_neither_requests_nor_the_stop() -> Result<()> {
    let context = Context::new();
    stops(serve_with_full_pipe(&context, "--access-log ./unopened --audit ./unopened").await?.0).await
}

#[tokio::test]
async fn an_unread_output_does_not_block_an_agent() -> Result<()> {
    let (context, address) = (Context::new(), free_address()?);
    let process = with_full_pipe(&context, &format!("agent --listen {address} --join {}", free_address()?))?;
    has_status(address, "localhost", "/livez", 200).await?;
    stops(process).await
}

/// Opens more connections than the node has descriptors, and sends `text` on each.
async fn connect_many(address: SocketAddr, text: &str) -> Result<Vec<TcpStream>> {
    let mut connections = Vec::new();
    for _ in 0..270 {
        let mut connection = TcpStream::connect(address).await?;
        // The node may have closed it.
        drop(connection.write_all(text.as_bytes()).await);
        connections.push(connection);
    }
    Ok(connections)
}

fn entries(node: &Node, directory: &str) -> Result<std::fs::ReadDir> {
    Ok(std::fs::read_dir(format!("/proc/{}/{directory}", node.process.id().context("the node has ended")?))?)
}

#[tokio::test]
async fn clients_cannot_take_the_descriptors_of_the_store() -> Result<()> {
    let context = Context::new();
    let limited = Start::new(&context, "node").under(["prlimit", "--nofile=256:256"].map(str::to_owned));
    let mut node = start(limited.args(["--header-timeout", "5m", "--drain-timeout", "1s"])).await?;
    let silent = std::net::TcpListener::bind("127.0.0.1:0")?;
    node.route("silent.test:http", &format!("http://{}", silent.local_addr()?)).await?;
    node.route("app.test:http", ROUTE).await?;
    has_status(node.http, "app.test", "/", 200).await?;

    let waiting = "GET / HTTP/1.1\r\nHost: silent.test\r\n\r\n";
    for (address, text) in [(node.http, ""), (node.api.address, ""), (node.http, waiting)] {
        until("the former connections are closed", async || {
            ensure!(entries(&node, "fd")?.count() < 80);
            Ok(())
        })
        .await?;
        let writer = TcpStream::connect(node.api.address).await?;
        let connections = connect_many(address, text).await?;
        until("the node refuses a connection", async || {
            let open = entries(&node, "fd")?.count();
            assert!(open < 240, "{open} of 256 descriptors are open");
            ensure!(connections.iter().any(|connection| connection.try_read(&mut [0]).is_ok()));
            Ok(())
        })
        .await?;
        let value: Vec<u8> = std::iter::repeat_with(|| fastrand::u8(..)).take(500_000).collect();
        let response = exchange(writer, request(Method::PUT, "localhost", "/roo/v1/kv/large", value)).await?;
        ensure!(response.status == 200, "{}", response.text());
        ensure!(entries(&node, "fd")?.count() < 240);
    }
    drop(silent);
    has_status(node.http, "app.test", "/", 200).await?;
    node.stop().await
}

#[tokio::test]
async fn the_memory_budget_and_client_keepalive_can_be_turned_off() -> Result<()> {
    for (flags, is_on) in [(&[][..], true), (&["--memory-budget=0", "--client-keepalive=false"], false)] {
        let context = Context::new();
        let node = start(Start::new(&context, "node").args(flags.iter().copied())).await?;
        let client = TcpStream::connect(node.http).await?;
        let ports = [node.http, client.local_addr()?].map(|address| format!(":{:04X}", address.port()));
        until("the node's socket has the expected timer, and the budget is reported", async || {
            let table = std::fs::read_to_string("/proc/net/tcp")?;
            let mut rows = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
            let row = rows.find(|row| row[1].ends_with(&ports[0]) && row[2].ends_with(&ports[1]));
            // The timer 02 is keepalive, and 00 is none.
            ensure!(row.context("no socket")?[5].starts_with(if is_on { "02:" } else { "00:" }));
            let metrics = node.api.get("/metrics").await?.text();
            let budget = metrics.lines().find_map(|line| line.strip_prefix("roo_memory_budget_bytes "));
            ensure!((budget.context("no budget")?.parse::<f64>()? < 1e15) == is_on, "{budget:?}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

#[tokio::test]
async fn livez_fails_while_a_worker_hangs() -> Result<()> {
    // PR_SET_PTRACER with this test's process, so that its children may trace the node.
    const TRACEABLE: &str = "import ctypes, os, sys
ctypes.CDLL(None).prctl(0x59616d61, os.getppid(), 0, 0, 0)
os.execv(sys.argv[1], sys.argv[1:])";
    // PTRACE_SEIZE and PTRACE_INTERRUPT stop one thread until the script ends.
    const SUSPEND: &str = "import ctypes, sys
for request in 0x4206, 0x4207: assert ctypes.CDLL(None).ptrace(request, int(sys.argv[1]), None, None) == 0
sys.stdin.read()";
    let context = Context::new();
    let traceable = [&*python().to_string_lossy(), "-c", TRACEABLE].map(str::to_owned);
    let node = start(Start::new(&context, "node").under(traceable)).await?;
    has_status(node.http, "app.test", "/", 404).await?;
    let name = |task: &std::fs::DirEntry| std::fs::read_to_string(task.path().join("comm")).unwrap_or_default();
    let worker = entries(&node, "task")?.flatten().find(|task| name(task) == "roo-proxy-0\n").context("no worker")?;

    let mut tracer =
        Command::new(python()).args(["-c", SUSPEND]).arg(worker.file_name()).stdin(Stdio::piped()).spawn()?;
    has_status(node.api.address, "localhost", "/livez", 503).await?;
    ensure!(tracer.wait().await?.success());
    has_status(node.api.address, "localhost", "/livez", 200).await
}

#[tokio::test]
async fn status_says_that_transfers_were_closed_for_lack_of_memory() -> Result<()> {
    let application = TcpListener::bind("127.0.0.1:0").await?;
    let destination = format!("http://{}", application.local_addr()?);
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = application.accept().await {
            tokio::spawn(async move {
                socket.readable().await?;
                socket.write_all(b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n").await?;
                tokio::io::copy(&mut tokio::io::repeat(b':'), &mut socket).await
            });
        }
    });
    let context = Context::new();
    let node = start(Start::new(&context, "node").args(["--memory-budget=16MB"])).await?;
    node.route("app.test:http", &destination).await?;
    node.route("later.test:http", ROUTE).await?;
    has_status(node.http, "later.test", "/", 200).await?;

    let mut paused = Vec::new();
    for _ in 0..200 {
        let mut client = TcpStream::connect(node.http).await?;
        client.write_all(b"GET / HTTP/1.1\r\nHost: app.test\r\n\r\n").await?;
        paused.push(client);
    }

    until("the status names the shortage", async || {
        let status = cli::text(&cli::roo(Some(&node), &["status"]).await?);
        ensure!(status.contains("closed transfers for lack of memory"), "{status}");
        Ok(())
    })
    .await
}
