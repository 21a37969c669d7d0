//! Receive windows and TLS records for distant peers.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use h2::SendStream;
use http::{Request, Response};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until, timeout};

use crate::bench::{Bench, SOON, until};
use crate::client::{Raw, full};
use crate::http2_upstreams::bench;
use crate::upstream::Upstream;

const ROUND_TRIP: Duration = Duration::from_millis(400);
const MIB: usize = 1 << 20;

/// Stands in front of `address`, and delays what it sends.
async fn far(address: SocketAddr, round_trip: Duration) -> Upstream {
    Upstream::listen(move |near| async move {
        let (mut from_near, mut to_near) = near.into_split();
        let (mut from_far, mut to_far) = TcpStream::connect(address).await.unwrap().into_split();
        let (sender, mut in_transit) = mpsc::unbounded_channel();

        tokio::spawn(async move { tokio::io::copy(&mut from_near, &mut to_far).await });
        tokio::spawn(async move {
            let mut buffer = vec![0; 1 << 16];
            while let Ok(length @ 1..) = from_far.read(&mut buffer).await {
                let _ = sender.send((Instant::now() + round_trip, buffer[..length].to_vec()));
            }
        });

        while let Some((arrival, bytes)) = in_transit.recv().await {
            sleep_until(arrival).await;
            if to_near.write_all(&bytes).await.is_err() {
                return;
            }
        }
    })
    .await
}

/// Sends `total` bytes as fast as the window allows.
async fn send(stream: &mut SendStream<Bytes>, mut total: usize) {
    while total > 0 {
        stream.reserve_capacity(total);
        until("the window opens", || stream.capacity() > 0).await;

        let length = stream.capacity().min(total);
        stream.send_data(vec![0; length].into(), false).unwrap();
        total -= length;
    }
}

/// The window of a stream that has sent nothing, up to the sender's own buffer.
fn window(stream: &mut SendStream<Bytes>) -> usize {
    stream.reserve_capacity(64 * MIB);
    stream.capacity()
}

/// A client that is far from the proxy.
struct Uploader {
    client: h2::client::SendRequest<Bytes>,
    _link: Upstream,
}

impl Uploader {
    async fn connect(bench: &Bench, round_trip: Duration) -> Uploader {
        let link = far(bench.https, round_trip).await;
        let socket = TcpStream::connect(link.address).await.unwrap();
        let tls = bench.tls_on(socket, "shop.test", &[b"h2"]).await.unwrap();

        let (client, connection) =
            h2::client::Builder::new().max_send_buffer_size(64 * MIB).handshake(tls).await.unwrap();
        tokio::spawn(connection);
        Uploader { client, _link: link }
    }

    async fn open(&self) -> SendStream<Bytes> {
        let request = Request::post("https://shop.test/").body(()).unwrap();
        let (_, stream) = self.client.clone().ready().await.unwrap().send_request(request, false).unwrap();
        stream
    }

    async fn window(&self) -> usize {
        let mut stream = self.open().await;
        until("the stream is open", || window(&mut stream) > 0).await;
        window(&mut stream)
    }

    /// Whether the window reaches its maximum within 16 MiB of `upload`.
    async fn grows_window(&self, upload: &mut SendStream<Bytes>) -> bool {
        for _ in 0..8 {
            send(upload, 2 * MIB).await;
            if self.window().await == 4 * MIB {
                return true;
            }
        }
        false
    }
}

async fn sink() -> Upstream {
    Upstream::listen(async |mut socket| drop(tokio::io::copy(&mut socket, &mut tokio::io::sink()).await)).await
}

#[tokio::test]
async fn the_window_of_a_distant_upload_grows() {
    let upstream = sink().await;
    let bench = bench(upstream.unbuffered());
    // The window grows only while the link is slower than the machine. So a slow machine gets a longer link.
    let mut round_trip = ROUND_TRIP;
    let (client, _upload) = loop {
        let client = Uploader::connect(&bench, round_trip).await;
        let mut upload = client.open().await;
        if client.grows_window(&mut upload).await {
            break (client, upload);
        }
        round_trip *= 3;
        assert!(round_trip < SOON / 2, "the window does not grow");
    };

    // The connection's window has grown too, so that unread bodies block no others.
    let mut others = [client.open().await, client.open().await, client.open().await];
    until("each has a whole window", || others.iter_mut().all(|stream| window(stream) == 4 * MIB)).await;

    until("windows without unread bytes are not charged", || bench.control.stalled_bytes() == 0).await;
}

#[tokio::test]
async fn unread_upload_bytes_are_charged_and_shrink_the_window_once_memory_is_short() {
    // The body waits for an authentication service that never responds, so nothing reads it.
    let silent = Upstream::listen(async |_socket| std::future::pending().await).await;
    let route = json!({"to": silent.url(), "auth": {"forward": {"url": silent.url(), "timeout": "1m"}}});
    let bench = bench(route.to_string());
    bench.control.set_memory_budget(3 * MIB / 2);
    let client = Uploader::connect(&bench, ROUND_TRIP).await;

    let mut upload = client.open().await;
    send(&mut upload, MIB).await;

    until("the bytes are charged", || bench.control.stalled_bytes() == MIB).await;
    timeout(3 * SOON, async {
        while client.window().await != MIB / 16 {
            tokio::time::sleep(ROUND_TRIP).await;
        }
    })
    .await
    .unwrap();
}

#[tokio::test]
async fn the_window_of_an_upload_stays_within_a_small_budget() {
    let upstream = sink().await;
    let bench = bench(upstream.unbuffered());
    bench.control.set_memory_budget(4 * MIB);
    let client = Uploader::connect(&bench, ROUND_TRIP).await;

    let mut upload = client.open().await;
    send(&mut upload, 4 * MIB).await;

    assert_eq!(client.window().await, MIB);
}

#[tokio::test]
async fn the_window_of_a_distant_upstream_grows_while_the_budget_has_room() {
    let (sender, mut responses) = mpsc::unbounded_channel();
    let upstream = Upstream::streams(100, move |_, mut respond| {
        sender.send(respond.send_response(Response::new(()), false).unwrap()).unwrap();
        async {}
    })
    .await;
    let link = far(upstream.address, ROUND_TRIP).await;
    let bench = bench(link.h2c());

    let mut download = async || {
        let mut client = Raw::connect(bench.http).await;
        client.send("GET / HTTP/1.1\r\nHost: shop.test\r\n\r\n").await;
        tokio::spawn(async move { tokio::io::copy(&mut client.0, &mut tokio::io::sink()).await });
        timeout(SOON, responses.recv()).await.unwrap().unwrap()
    };

    let mut first = download().await;
    assert_eq!(window(&mut first), MIB / 8);
    send(&mut first, MIB).await;
    assert!(window(&mut download().await) > MIB / 8);
    assert_eq!(upstream.connections(), 1);

    bench.control.set_memory_budget(MIB / 4);
    assert_eq!(window(&mut download().await), MIB / 8);
    assert_eq!(upstream.connections(), 2);
}

#[tokio::test]
async fn the_first_tls_records_fit_the_initial_congestion_window() {
    const PAGE_BYTES: usize = 60_000;
    const TEN_SEGMENTS: usize = 14_480;
    // The preface, empty SETTINGS, and HEADERS for https://shop.test/.
    const HTTP2: &[u8] =
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0\0\0\x0e\x01\x05\0\0\0\x01\x82\x87\x84\x01\x09shop.test";
    const HTTP1: &[u8] = b"GET / HTTP/1.1\r\nHost: shop.test\r\n\r\n";

    let upstream = Upstream::serve(async |_| Response::new(full(vec![b'x'; PAGE_BYTES]))).await;
    let bench = bench(upstream.url());

    for (protocol, request) in [("http/1.1", HTTP1), ("h2", HTTP2)] {
        let mut tls = bench.tls("shop.test", &[protocol.as_bytes()]).await.unwrap();
        tls.write_all(request).await.unwrap();
        let (mut socket, _) = tls.into_inner();

        let mut ends = vec![0];
        while ends[ends.len() - 1] < PAGE_BYTES {
            let mut header = [0; 5];
            timeout(SOON, socket.read_exact(&mut header)).await.unwrap().unwrap();
            let length = usize::from(u16::from_be_bytes([header[3], header[4]]));
            socket.read_exact(&mut vec![0; length]).await.unwrap();
            ends.push(ends[ends.len() - 1] + header.len() + length);
        }

        assert!(ends.iter().any(|end| (11_000..=TEN_SEGMENTS).contains(end)), "{protocol}: {ends:?}");
        assert!(ends.windows(2).any(|pair| pair[1] - pair[0] > 4_000), "later records are large: {ends:?}");
    }
}

#[tokio::test]
async fn the_first_data_frame_fits_the_initial_congestion_window() {
    let upstream = Upstream::serve(async |_| Response::new(full(vec![b'x'; 60_000]))).await;
    let bench = bench(upstream.url());
    let mut client = bench.h2("shop.test").await;

    let (response, _) = client.send_request(Request::get("https://shop.test/").body(()).unwrap(), true).unwrap();
    let frame = response.await.unwrap().into_body().data().await.unwrap().unwrap();

    assert!(frame.len() < 12_000, "{}", frame.len());
}
