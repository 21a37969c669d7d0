//! A full memory budget closes transfers that have stopped, and lets new large transfers wait.

use std::cell::Cell;
use std::path::Path;
use std::time::Duration;

use futures_util::future::join_all;
use http::Response;
use roo_proxy::{AccessFormat, AccessLog, AccessOnly, AccessTo, Config};
use serde_json::json;
use socket2::SockRef;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpSocket;
use tokio::time::{interval, sleep, timeout};

use super::{Call, VERSIONS, content, start};
use crate::bench::{Bench, SOON, loopback, until};
use crate::client::{Raw, field, full, request2, status};
use crate::http3;
use crate::ports::{at, free};
use crate::upstream::{Upstream, read_head};

const BUDGET: usize = 1 << 20;

/// More stalled transfers than fit into it.
const CLIENTS: usize = 24;

const LARGE_BYTES: usize = 300_000;

const SOON_STOPPED: Duration = Duration::from_millis(200);

/// Longer than any test.
const NEVER_STOPPED: Duration = Duration::from_secs(600);

/// Sends `head`, then bytes until the connection ends.
async fn endless(head: &'static str) -> Upstream {
    Upstream::listen(move |mut socket| async move {
        read_head(&mut socket).await;
        let _ = socket.write_all(head.as_bytes()).await;
        while socket.write_all(&[0; 1 << 16]).await.is_ok() {}
    })
    .await
}

async fn until_evicted(bench: &Bench, open: impl Fn() -> usize) {
    until("the budget holds", || open() <= CLIENTS * 3 / 4 && bench.control.stalled_bytes() <= BUDGET).await;
}

fn logging_to(path: &Path) -> Config {
    let to = AccessTo::File(path.into());
    let log = AccessLog { to, format: AccessFormat::Json, only: AccessOnly::All, node: "node".into() };
    Config { access_log: Some(log), ..Config::default() }
}

/// No client has left so far.
async fn assert_logged_as_stuck(log: &Path) {
    let text = || std::fs::read_to_string(log).unwrap();
    until("the evictions are logged", || text().matches(r#""end":"#).count() >= CLIENTS / 4).await;
    assert!(text().contains(r#""end":"stuck""#) && !text().contains(r#""end":"left""#), "{}", text());
}

#[tokio::test]
async fn stalled_downloads_are_evicted_and_others_are_served() {
    for version in VERSIONS {
        let (upstream, other) = (endless("HTTP/1.1 200 OK\r\n\r\n").await, Upstream::echo("other").await);
        let log = tempfile::NamedTempFile::new().unwrap();
        let (bench, _directory) = start(logging_to(log.path()), &json!({"to": upstream.url()}));
        let mut calls = Vec::new();
        for _ in 0..CLIENTS {
            calls.push(Call::get(&bench, version).await);
        }
        until("all have begun", || upstream.connections() == CLIENTS).await;
        bench.control.set_memory_budget(BUDGET);
        bench.control.set_stopped_after(SOON_STOPPED);
        until_evicted(&bench, || bench.control.stats().requests).await;
        assert_logged_as_stuck(log.path()).await;

        bench.only_routes(&[("shop.test:https", other.url())]);
        assert_eq!(Call::get(&bench, version).await.seen().await["name"], "other");
    }
}

#[tokio::test]
async fn stalled_files_tunnels_and_tcp_connections_are_evicted() {
    let upstream = endless("HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: raw\r\n\r\n").await;
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("large"), content(8 << 20)).unwrap();
    let file_roots = [directory.path().to_owned()].into();
    let bench = Bench::with(Config { opens_ports: true, memory_budget: BUDGET, file_roots, ..Config::default() });
    let port = free();
    bench.control.set_stopped_after(SOON_STOPPED);
    bench.only_routes(&[
        ("files.test:http", format!("file:{}", directory.path().display())),
        ("tunnel.test:http", upstream.url()),
        (&format!("*:{port}:tcp"), format!("tcp://{}", upstream.address)),
    ]);
    until("the port is open", || !bench.control.stream_ports().is_empty()).await;
    for (address, headers) in [
        (bench.http, "Host: files.test"),
        (bench.http, "Host: tunnel.test\r\nConnection: upgrade\r\nUpgrade: raw"),
        (at(port), ""),
    ] {
        let mut clients = Vec::new();
        for _ in 0..CLIENTS {
            let mut client = Raw::connect(address).await;
            client.send(&format!("GET /large HTTP/1.1\r\n{headers}\r\n\r\n")).await;
            client.0.readable().await.unwrap();
            clients.push(client);
        }
        until_evicted(&bench, || bench.control.stats().connections).await;
        drop(clients);
        until("all is freed", || bench.control.stalled_bytes() == 0).await;
    }
}

/// Reads at full speed, which lets the proxy's send queue grow to 1 MiB, and then at 20 KiB/s for a minute.
async fn slow_down(bench: &Bench, request: &[u8], has_slowed: &Cell<usize>) {
    // With a small buffer and small segments, the proxy's kernel learns of each read.
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(8 << 10).unwrap();
    SockRef::from(&socket).set_tcp_mss(1_460).unwrap();
    let mut client = socket.connect(bench.http).await.unwrap();
    client.write_all(request).await.unwrap();
    client.read_exact(&mut vec![0; 8 << 20]).await.unwrap();

    let mut ticks = interval(Duration::from_millis(100));
    for round in 0..600 {
        ticks.tick().await;
        client.read_exact(&mut [0; 2 << 10]).await.expect("a moving transfer stays open");
        // By now the proxy's buffers have filled.
        if round == 10 {
            has_slowed.update(|count| count + 1);
        }
    }
}

/// The preface, windows of 1 GiB for the streams and the connection, and `GET http://video.test/`.
const HTTP2_REQUEST: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\
    \0\0\x06\x04\0\0\0\0\0\0\x04\x40\0\0\0\
    \0\0\x04\x08\0\0\0\0\0\x40\0\0\0\
    \0\0\x0f\x01\x05\0\0\0\x01\x82\x86\x84\x01\x0avideo.test";

#[tokio::test]
async fn a_client_that_slows_down_is_neither_evicted_nor_timed_out() {
    let video = endless("HTTP/1.1 200 OK\r\nContent-Type: video/mp4\r\n\r\n").await;
    let tunnel = endless("HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n").await;
    let directory = tempfile::tempdir().unwrap();
    std::fs::File::create(directory.path().join("file")).unwrap().set_len(1 << 30).unwrap();

    let node = Full::start(Duration::from_secs(7)).await;
    let control = &node.bench.control;
    control.set_memory_budget(usize::MAX);
    node.bench.only_routes(&[
        ("video.test:http", json!({"to": video.url(), "body_timeout": "8s"}).to_string()),
        ("tunnel.test:http", tunnel.url()),
        ("files.test:http", format!("file:{}", directory.path().display())),
    ]);

    let requests = [
        HTTP2_REQUEST,
        b"GET / HTTP/1.1\r\nHost: video.test\r\n\r\n",
        b"GET / HTTP/1.1\r\nHost: tunnel.test\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n",
        b"GET /file HTTP/1.1\r\nHost: files.test\r\n\r\n",
    ];
    let has_slowed = Cell::new(0);
    let mut clients = join_all(requests.map(|request| slow_down(&node.bench, request, &has_slowed)));
    let keep_budget_full = async {
        until("all clients are slow", || has_slowed.get() == requests.len()).await;
        let open = control.stats().requests;
        // A charge lapses for a moment whenever a write succeeds. With the peak as its base, the budget does not overflow.
        let mut peak = 0;
        for _ in 0..100 {
            peak = control.stalled_bytes().max(peak);
            control.set_memory_budget(peak / 20 * 21);
            sleep(Duration::from_millis(100)).await;
        }
        assert_eq!((control.memory_shortages(), control.stats().requests), (0, open));
    };
    tokio::select! {
        _ = &mut clients => panic!("the clients have ended too soon"),
        () = keep_budget_full => {}
    }

    // The clients stay connected, and read no more.
    control.set_memory_budget(control.stalled_bytes());
    control.set_stopped_after(SOON_STOPPED);
    until("a stopped transfer is closed", || control.memory_shortages() > 0).await;
}

#[tokio::test]
async fn an_upload_that_the_upstream_does_not_read_is_evicted() {
    let upstream = Upstream::listen(async |_socket| std::future::pending().await).await;
    let (bench, _directory) = start(Config::default(), &json!({"to": upstream.url()}));
    for (earlier, version) in VERSIONS.into_iter().enumerate() {
        bench.control.set_memory_budget(usize::MAX);
        let call = Call::open(&bench, version, "POST", &[]).await.send(&content(2 << 20)).await;
        until("the upload is forwarded", || upstream.connections() > earlier).await;

        bench.control.set_memory_budget(1);
        assert_eq!(call.end().response().await.0, 503, "{version}");
    }
}

/// A proxy whose budget is full of something that it cannot close: the window of an open HTTP/3 upload.
struct Full {
    bench: Bench,
    upload: Call,
    upstream: Upstream,
    _directory: TempDir,
}

impl Full {
    /// `/large` and `/file` are large, and other paths are small. `/chunked` behind a path removes its length.
    async fn start(stopped_after: Duration) -> Full {
        let upstream = Upstream::serve(async |request| {
            let path = request.uri().path().to_owned();
            let _ = http_body_util::BodyExt::collect(request.into_body()).await;
            let body = full(content(if path.starts_with("/large") { LARGE_BYTES } else { 100 }));
            let chunked = path.ends_with("/chunked").then_some(("transfer-encoding", "chunked"));
            chunked
                .into_iter()
                .fold(Response::builder(), |head, (name, value)| head.header(name, value))
                .body(body)
                .unwrap()
        })
        .await;
        // Tests add routes to temporary directories of their own.
        let file_roots = [std::env::temp_dir()].into();
        let bench = http3::start_with_workers(Config { file_roots, ..Config::default() }, 1);
        bench.routes(&[("shop.test:https", upstream.url())]);
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("file"), content(LARGE_BYTES)).unwrap();
        bench.only_routes(&[
            ("shop.test:https", json!({"to": upstream.url(), "buffer": false}).to_string()),
            ("shop.test:http", upstream.url()),
            ("files.test:http", format!("file:{}", directory.path().display())),
        ]);

        let upload = Call::open(&bench, 3, "POST", &[]).await.send(b"a").await;
        until("the window is charged", || bench.control.stalled_bytes() == 4 << 20).await;
        bench.control.set_memory_budget(4 << 20);
        let node = Full { bench, upload, upstream, _directory: directory };

        // The worker learns of the new limit with its next large transfer.
        assert_eq!(status(&node.request(LARGE_POST).await.read_until("\r\n\r\n").await), 200);

        // That response is unread, so it could be closed as stopped and count as a shortage.
        until("only the upload is left", || node.bench.control.stats().requests == 1).await;
        node.bench.control.set_stopped_after(stopped_after);
        node
    }

    async fn request(&self, head: &str) -> Raw {
        let mut client = Raw::connect(self.bench.http).await;
        client.send(head).await;
        client
    }
}

/// Its response never waits: a 503 would invite the client to repeat what the upstream has done.
const LARGE_POST: &str = "POST /large HTTP/1.1\r\nHost: shop.test\r\nContent-Length: 0\r\n\r\n";

const LARGE_TRANSFERS: [&str; 3] = [
    "GET /large HTTP/1.1\r\nHost: shop.test\r\n\r\n",
    "GET /file HTTP/1.1\r\nHost: files.test\r\n\r\n",
    "PUT / HTTP/1.1\r\nHost: shop.test\r\nContent-Length: 300000\r\nExpect: 100-continue\r\n\r\n",
];

#[tokio::test]
async fn large_transfers_wait_for_memory_while_small_ones_are_served() {
    let node = Full::start(NEVER_STOPPED).await;
    // The budget stays full, and has room for what the waiting transfers hold.
    node.bench.control.set_memory_budget((4 << 20) + (580 << 10));
    let mut waiting = join_all(LARGE_TRANSFERS.map(|head| node.request(head))).await;

    for head in [
        "GET /small HTTP/1.1\r\nHost: shop.test\r\n\r\n",
        "GET /small/chunked HTTP/1.1\r\nHost: shop.test\r\n\r\n",
        LARGE_POST,
    ] {
        assert_eq!(status(&node.request(head).await.read_until("\r\n\r\n").await), 200, "{head}");
    }
    for client in &waiting {
        assert!(client.0.try_read(&mut [0]).is_err(), "a large transfer has not waited");
    }

    assert_eq!(node.upload.end().response().await.0, 200);
    for (client, expected) in waiting.iter_mut().zip([200, 200, 100]) {
        assert_eq!(status(&client.read_until("\r\n\r\n").await), expected);
    }
}

#[tokio::test]
async fn waiting_transfers_do_not_cost_a_page_its_small_images() {
    const FULL_BUDGET: usize = (4 << 20) + (400 << 10);

    let node = Full::start(NEVER_STOPPED).await;
    let control = &node.bench.control;
    control.set_memory_budget(FULL_BUDGET);
    let mut waiting = Vec::new();
    while control.stalled_bytes() <= FULL_BUDGET + (64 << 10) {
        waiting.push(node.request("GET /file HTTP/1.1\r\nHost: files.test\r\n\r\n").await);
        until("the download waits", || control.stats().requests > waiting.len()).await;
    }

    let mut browser = node.bench.https2("shop.test").await;
    let images = (0..10).map(|_| browser.send_request(request2("GET", "shop.test", "/small")));
    for image in join_all(images).await {
        assert_eq!(image.unwrap().status(), 200);
    }
}

#[tokio::test]
async fn a_small_chunked_response_is_served_while_the_budget_overflows() {
    let node = Full::start(NEVER_STOPPED).await;
    let upstream = Upstream::listen(|mut socket| async move {
        read_head(&mut socket).await;
        socket.write_all(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\npage\r\n0\r\n\r\n").await.unwrap();
        std::future::pending().await
    });
    let upstream = upstream.await;
    node.bench.only_routes(&[("shop.test:http", upstream.url())]);
    node.bench.control.set_memory_budget(3 << 20);

    let mut client = node.request("GET / HTTP/1.1\r\nHost: shop.test\r\n\r\n").await;
    assert_eq!(status(&client.read_until("\r\n\r\n").await), 200);
}

#[tokio::test]
async fn compression_pauses_while_the_budget_is_full() {
    let node = Full::start(NEVER_STOPPED).await;
    let page = Upstream::serve(async |_| {
        Response::builder().header("content-type", "text/html").body(full(content(5_000))).unwrap()
    })
    .await;
    node.bench.only_routes(&[("shop.test:http", json!({"to": page.url(), "compress": true}).to_string())]);
    let is_compressed = async || {
        let mut client = node.request("GET / HTTP/1.1\r\nHost: shop.test\r\nAccept-Encoding: gzip\r\n\r\n").await;
        let head = client.read_until("\r\n\r\n").await;
        assert_eq!(status(&head), 200);
        field(&head, "content-encoding").is_some()
    };
    assert!(!is_compressed().await);

    node.bench.control.set_memory_budget(usize::MAX);
    let resumed = timeout(SOON, async {
        while !is_compressed().await {
            sleep(Duration::from_millis(50)).await;
        }
    });
    resumed.await.expect("compression resumes");
}

#[tokio::test]
async fn a_large_transfer_that_finds_no_memory_gets_503() {
    let node = Full::start(SOON_STOPPED).await;

    for head in LARGE_TRANSFERS {
        let response = node.request(head).await.read_until("\r\n\r\n").await;
        assert_eq!((status(&response), field(&response, "retry-after")), (503, Some("1")), "{response}");
        assert_eq!(field(&response, "roo-error"), Some("buffer-full"));
    }
    assert_eq!(node.bench.control.memory_shortages(), 3);

    // The upload that fills the budget has not stopped by its client's fault, and is not closed.
    assert_eq!(node.upload.end().response().await.0, 200);
    for instance in node.bench.control.upstreams(10).await {
        assert_eq!(instance.state, "in", "{}", node.upstream.url());
    }
}

/// The unread bytes of each socket that is connected to this port.
fn unread_bytes(port: u16) -> Vec<usize> {
    let sockets = std::fs::read_to_string("/proc/net/tcp").unwrap();
    let rows = sockets.lines().skip(1).map(|line| line.split_whitespace().collect::<Vec<_>>());
    // The state 01 is ESTABLISHED. An earlier test's server may have had the port, and left its clients in TIME_WAIT.
    let peer = format!("0100007F:{port:04X}");
    let queues = rows.filter(|row| row[2] == peer && row[3] == "01").map(|row| row[4].to_owned());
    queues.map(|queues| usize::from_str_radix(queues.split_once(':').unwrap().1, 16).unwrap()).collect()
}

#[tokio::test]
async fn a_full_budget_shrinks_an_upstream_buffer_before_the_response_arrives() {
    let node = Full::start(NEVER_STOPPED).await;
    // Ethernet's segments: the smallest buffer for those of loopback is no smaller than the default.
    let listener = TcpSocket::new_v4().unwrap();
    SockRef::from(&listener).set_tcp_mss(1_460).unwrap();
    listener.bind(loopback()).unwrap();
    let address = listener.local_addr().unwrap();
    let listener = listener.listen(1).unwrap();
    node.bench.only_routes(&[("shop.test:http", format!("http://{address}"))]);

    let _client = node.request("GET / HTTP/1.1\r\nHost: shop.test\r\n\r\n").await;
    let (mut upstream, _) = listener.accept().await.unwrap();
    read_head(&mut upstream).await;
    let response = [b"HTTP/1.1 200 OK\r\nContent-Length: 300000\r\n\r\n", &content(LARGE_BYTES)[..]].concat();
    upstream.try_write(&response).unwrap();

    until("the response waits", || node.bench.control.stalled_bytes() > 4 << 20).await;
    let unread = unread_bytes(address.port());
    assert!(matches!(unread[..], [bytes] if bytes <= 80 << 10), "{unread:?}");
}

#[tokio::test]
async fn upstream_sockets_are_charged_and_stay_small_while_memory_is_short() {
    const WINDOWS: usize = 32 << 20;

    let upstream = endless("HTTP/1.1 200 OK\r\nContent-Type: video/mp4\r\n\r\n").await;
    let (bench, _directory) = start(Config::default(), &json!({"to": upstream.url()}));
    let silent = Upstream::listen(async |_socket| std::future::pending().await).await;
    bench.only_routes(&[("shop.test:https", silent.url()), ("shop.test:http", upstream.url())]);
    let uploads = join_all((0..8).map(|_| Call::open(&bench, 3, "POST", &[]))).await;
    until("the uploads' windows are charged", || bench.control.stalled_bytes() >= WINDOWS).await;
    bench.control.set_memory_budget(2 * WINDOWS - 2);
    bench.control.set_stopped_after(NEVER_STOPPED);

    let mut viewers = Vec::new();
    for _ in 0..30 {
        let mut viewer = Raw::connect(bench.http).await;
        viewer.send("GET / HTTP/1.1\r\nHost: shop.test\r\n\r\n").await;
        viewer.0.readable().await.unwrap();
        viewers.push(viewer);
    }

    until("most sockets hold little, and the charge covers all", || {
        let unread = unread_bytes(upstream.address.port());
        // The smallest buffer has four segments, which take 64 KiB each on loopback.
        let small = unread.iter().filter(|bytes| (1..=256 << 10).contains(*bytes)).count();
        small >= 20 && WINDOWS + unread.iter().sum::<usize>() <= bench.control.stalled_bytes()
    })
    .await;
    assert_eq!(bench.control.stats().requests, uploads.len() + viewers.len());
}

#[tokio::test]
async fn an_http2_connection_ends_with_its_only_response_that_times_out() {
    let upstream = endless("HTTP/1.1 200 OK\r\n\r\n").await;
    let mut config = Config::default();
    config.timeouts.body = Duration::from_secs(2);
    let (bench, _directory) = start(config, &json!({"to": upstream.url()}));
    let socket = tokio::net::TcpStream::connect(bench.https).await.unwrap();
    let tls = bench.tls_on(socket, "shop.test", &[b"h2"]).await.unwrap();
    let handshake = h2::client::Builder::new().initial_window_size(0).handshake::<_, bytes::Bytes>(tls);
    let (mut client, connection) = handshake.await.unwrap();
    let connection = tokio::spawn(connection);
    let request = |method| http::Request::builder().method(method).uri("https://shop.test/").body(()).unwrap();

    let _stalled = client.send_request(request("GET"), true).unwrap();
    // Another response makes the connection's own timeout start later than the stream's.
    tokio::time::sleep(Duration::from_secs(1)).await;
    let _other = client.send_request(request("HEAD"), true);

    until("the connection is closed", || connection.is_finished()).await;
}
