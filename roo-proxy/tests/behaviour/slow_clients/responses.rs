//! Responses that are read ahead of their client, and those that must not be.

use std::io::Read;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;

use futures_util::future::join_all;
use roo_proxy::Config;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{Call, VERSIONS, content, start};
use crate::bench::until;
use crate::client::{full, get, status};
use crate::upstream::{Upstream, read_head};

/// More than the windows of the clients.
const BYTES: usize = 6 << 20;

/// Sends a response, and counts the connections that Roo has closed afterwards.
async fn sending(start: &str, body: &[u8], end: &str) -> (Upstream, Arc<AtomicUsize>) {
    let response =
        Arc::new([b"HTTP/1.1 200 OK\r\nConnection: close\r\n", start.as_bytes(), body, end.as_bytes()].concat());
    let released = Arc::new(AtomicUsize::new(0));
    let count = released.clone();
    let upstream = Upstream::listen(move |mut socket| {
        let (response, count) = (response.clone(), count.clone());
        async move {
            read_head(&mut socket).await;
            let _ = (socket.write_all(&response).await, socket.shutdown().await, socket.read_u8().await);
            count.fetch_add(1, SeqCst);
        }
    });
    (upstream.await, released)
}

fn length(bytes: usize) -> String {
    format!("Content-Length: {bytes}\r\n\r\n")
}

#[tokio::test]
async fn a_stalled_download_releases_its_upstream() {
    for version in VERSIONS {
        let (upstream, released) = sending(&length(BYTES), &content(BYTES), "").await;
        let (bench, directory) = start(Config::default(), &json!({"to": upstream.url()}));
        let call = Call::get(&bench, version).await;
        until("the upstream is released", || released.load(SeqCst) == 1).await;
        assert!(bench.control.buffered_bytes() > 1 << 20);
        assert_eq!(directory.path().read_dir().unwrap().count(), 0);
        assert!(call.response().await == (200, Some(content(BYTES))), "{version}");
        until("all is freed", || bench.control.buffered_bytes() == 0 && bench.control.stalled_bytes() == 0).await;
    }
}

#[tokio::test]
async fn a_released_connection_serves_the_next_request() {
    let upstream = Upstream::serve(async |_| http::Response::new(full(content(BYTES)))).await;
    let (bench, directory) = (crate::bench::Bench::start(), tempfile::tempdir().unwrap());
    bench.routes(&[("shop.test:https", upstream.url())]);
    bench.control.set_buffer_directory(directory.path().into(), 1 << 30, 0);
    let stalled = Call::get(&bench, 1).await;
    until("it is read ahead", || bench.control.buffered_bytes() > 0).await;
    assert!(stalled.response().await.1 == Some(content(BYTES)));
    assert!(Call::get(&bench, 1).await.response().await.1 == Some(content(BYTES)));
    assert_eq!(upstream.connections(), 1);
}

#[tokio::test]
async fn any_framing_is_read_ahead_and_no_truncation_is_hidden() {
    let chunked = format!("Transfer-Encoding: chunked\r\n\r\n{BYTES:x}\r\n");
    for (head, end, is_whole) in [
        (chunked.as_str(), "\r\n0\r\n\r\n", true),
        ("\r\n", "", true),
        (&chunked, "\r\n", false),
        (&chunked, "\r\nnonsense", false),
        (&length(BYTES + 1), "", false),
    ] {
        let (upstream, released) = sending(head, &content(BYTES), end).await;
        let (bench, _directory) = start(Config::default(), &json!({"to": upstream.url()}));
        let call = Call::get(&bench, 1).await;
        until("the upstream is released", || released.load(SeqCst) == 1).await;
        assert!(call.response().await.1 == is_whole.then(|| content(BYTES)), "{head} {end}");
    }
}

#[tokio::test]
async fn a_response_without_a_length_is_read_ahead_once_there_is_space() {
    // The buffers of a client take less than half of it, so read-ahead's half of the space fits only one response.
    const LARGE: usize = 2 * BYTES;
    let chunked = format!("Transfer-Encoding: chunked\r\n\r\n{LARGE:x}\r\n");
    for (version, head, end) in
        [(1, chunked.as_str(), "\r\n0\r\n\r\n"), (2, "\r\n", ""), (3, &chunked, "\r\n0\r\n\r\n")]
    {
        let (upstream, released) = sending(head, &content(LARGE), end).await;
        let (bench, directory) = start(Config::default(), &json!({"to": upstream.url()}));
        bench.control.set_buffer_directory(directory.path().into(), 2 * LARGE as u64, 0);
        let first = Call::get(&bench, version).await;
        until("the first is released", || released.load(SeqCst) == 1).await;
        let second = Call::get(&bench, version).await;
        until("the space is used up", || bench.control.buffered_bytes() > LARGE as u64 - (64 << 10)).await;
        // Lets the last write end, which would wake the response.
        tokio::time::sleep(Duration::from_millis(200)).await;
        assert_eq!(released.load(SeqCst), 1, "{version}");
        assert!(first.response().await.1 == Some(content(LARGE)), "{version}");
        until("the second is released", || released.load(SeqCst) == 2).await;
        assert!(second.response().await.1 == Some(content(LARGE)), "{version}");
    }
}

#[tokio::test]
async fn a_compressed_response_is_read_ahead() {
    let mut body = vec![0; BYTES];
    fastrand::Rng::with_seed(1).fill(&mut body);
    let (upstream, released) = sending(&format!("Content-Type: text/plain\r\n{}", length(BYTES)), &body, "").await;
    let (bench, _directory) = start(Config::default(), &json!({"to": upstream.url(), "compress": true}));
    let call = Call::open(&bench, 1, "GET", &[("accept-encoding", "zstd")]).await.end();
    until("the upstream is released", || released.load(SeqCst) == 1).await;
    let mut plain = Vec::new();
    zstd::Decoder::new(&call.response().await.1.unwrap()[..]).unwrap().read_to_end(&mut plain).unwrap();
    assert!(plain == body);
}

#[tokio::test]
async fn streams_limits_and_disk_errors_mean_backpressure() {
    let cases = [
        ("", json!(false), "", 1 << 30, 0),
        ("X-Accel-Buffering: no\r\n", json!(true), "", 1 << 30, 0),
        ("Content-Type: text/event-stream\r\n", json!(true), "", 1 << 30, 0),
        ("Content-Type: video/mp4\r\n", json!({"request": true}), "", 1 << 30, 0),
        ("Content-Type: Audio/Ogg\r\n", json!({"request": true}), "", 1 << 30, 0),
        ("Content-Type: multipart/x-mixed-replace; boundary=a\r\n", json!({"request": true}), "", 1 << 30, 0),
        ("", json!({"max": "256k"}), "", 1 << 30, 0),
        ("", json!(true), "", 1 << 20, 0),
        ("", json!(true), "", 1 << 30, u64::MAX),
        ("", json!(true), "missing", 1 << 30, 0),
    ];
    join_all(cases.map(async |(header, buffer, folder, bytes_max, reserve)| {
        let (upstream, released) = sending(&format!("{header}{}", length(BYTES)), &content(BYTES), "").await;
        let (bench, directory) = start(Config::default(), &json!({"to": upstream.url(), "buffer": buffer}));
        bench.control.set_buffer_directory(directory.path().join(folder), bytes_max, reserve);
        let call = Call::get(&bench, 1).await;
        until("the client has stalled", || bench.control.stalled_bytes() > 0).await;
        // Several times the delay before a response is read ahead.
        tokio::time::sleep(Duration::from_millis(500)).await;
        until("little is buffered", || bench.control.buffered_bytes() < 1 << 20).await;
        assert_eq!(released.load(SeqCst), 0, "{header} {buffer}");
        assert!(call.response().await.1 == Some(content(BYTES)), "{header} {buffer}");
    }))
    .await;
}

#[tokio::test]
async fn a_range_is_read_ahead_only_on_request() {
    let response = Arc::new([b"HTTP/1.1 206 Partial Content\r\n", length(BYTES).as_bytes(), &content(BYTES)].concat());
    let upstream = Upstream::listen(move |mut socket| {
        let response = response.clone();
        async move {
            read_head(&mut socket).await;
            let _ = socket.write_all(&response).await;
        }
    });
    let upstream = upstream.await;
    let [(default, _first), (buffered, _second)] =
        [json!({"to": upstream.url()}), json!({"to": upstream.url(), "buffer": true})]
            .map(|route| start(Config::default(), &route));
    let _stalled = Call::get(&default, 1).await;
    until("the client has stalled", || default.control.stalled_bytes() > 0).await;
    let _stalled = Call::get(&buffered, 1).await;
    until("it is read ahead", || buffered.control.buffered_bytes() > 1 << 20).await;
    assert_eq!(default.control.buffered_bytes(), 0);
}

#[tokio::test]
async fn stalled_downloads_leave_half_of_the_space_to_uploads() {
    const SPACE: u64 = 4 << 20;
    let ((clip, _), app) = (sending("\r\n", &content(2 * BYTES), "").await, Upstream::echo("app").await);
    let (bench, directory) = start(Config::default(), &json!({"to": clip.url()}));
    bench.control.set_buffer_directory(directory.path().into(), SPACE, 0);
    let _stalled = Call::get(&bench, 1).await;
    until("its half is used up", || bench.control.buffered_bytes() > SPACE / 2).await;
    // Enough to take the other half too.
    tokio::time::sleep(Duration::from_millis(300)).await;
    bench.routes(&[("shop.test:https", json!({"to": app.url(), "buffer": true}).to_string())]);
    let upload = Call::open(&bench, 1, "PUT", &[("content-length", &(SPACE / 2).to_string())]).await;
    upload.send(&content(SPACE as usize / 2)).await.seen().await;
    assert_eq!(bench.control.buffer_shortages(), 0);
}

#[tokio::test]
async fn a_silent_stream_has_the_tunnel_timeout_unless_its_route_has_a_body_timeout() {
    let cases = [
        ("text/event-stream; charset=utf-8", None, true),
        ("application/grpc-web+proto", None, true),
        ("text/event-stream", Some("1s"), false),
        ("text/plain", None, false),
    ];
    join_all(cases.map(async |(kind, body_timeout, survives)| {
        let upstream = Upstream::listen(move |mut socket| async move {
            read_head(&mut socket).await;
            socket.write_all(format!("HTTP/1.1 200 OK\r\nContent-Type: {kind}\r\n\r\na").as_bytes()).await.unwrap();
            tokio::time::sleep(Duration::from_secs(if survives { 3 } else { 600 })).await;
            socket.write_all(b"b").await.unwrap();
        })
        .await;
        let mut config = Config::default();
        config.timeouts.body = Duration::from_secs(1);
        let (bench, _directory) = start(config, &json!({"to": upstream.url(), "body_timeout": body_timeout}));
        let bodies = join_all(VERSIONS.map(async |version| Call::get(&bench, version).await.response().await.1)).await;
        assert_eq!(bodies, vec![survives.then(|| b"ab".to_vec()); 3], "{kind}");
    }))
    .await;
}

#[tokio::test]
async fn only_a_client_of_audio_or_video_may_pause_for_longer_than_the_body_timeout() {
    // More than the buffers on the way, and than Roo reads ahead.
    let body = content(8 * BYTES);
    for (kind, survives) in [("audio/mpeg", true), ("Video/MP4", true), ("application/zip", false)] {
        let (upstream, released) = sending(&format!("Content-Type: {kind}\r\n{}", length(body.len())), &body, "").await;
        let mut config = Config::default();
        config.timeouts.body = Duration::from_secs(if survives { 2 } else { 1 });
        let (bench, _directory) = start(config, &json!({"to": upstream.url()}));
        let calls = join_all(VERSIONS.map(|version| Call::get(&bench, version))).await;
        if !survives {
            until("the responses are given up", || released.load(SeqCst) == VERSIONS.len()).await;
            continue;
        }

        tokio::time::sleep(Duration::from_secs(5)).await;
        for call in calls {
            assert_eq!(call.response().await.1.map(|it| it.len()), Some(body.len()), "{kind}");
        }
    }
}

#[tokio::test]
async fn a_paused_video_from_disk_outlasts_the_body_timeout() {
    let root = tempfile::tempdir().unwrap();
    std::fs::write(root.path().join("film.mp4"), content(4 * BYTES)).unwrap();
    let mut config = Config { file_roots: [root.path().to_owned()].into(), ..Config::default() };
    config.timeouts.body = Duration::from_secs(2);
    let route = json!({"to": format!("file:{}", root.path().display()), "files": {"index": "film.mp4"}});
    let (bench, _directory) = start(config, &route);

    let calls = join_all(VERSIONS.map(|version| Call::get(&bench, version))).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    for call in calls {
        assert_eq!(call.response().await.1.map(|it| it.len()), Some(4 * BYTES));
    }
}

#[tokio::test]
async fn http1_clients_get_interim_responses_only_on_request() {
    let upstream = Upstream::says(&[
        "HTTP/1.1 102 Processing\r\n\r\nHTTP/1.1 103 Early Hints\r\n\r\nHTTP/1.1 204 No Content\r\n\r\n",
    ])
    .await;
    for (route, first) in
        [(json!({"to": upstream.url()}), 204), (json!({"to": upstream.url(), "interim_responses": true}), 102)]
    {
        let (bench, _directory) = start(Config::default(), &route);
        assert_eq!(status(&get(bench.http, "shop.test").await), first);
    }
}

#[tokio::test]
async fn reading_ahead_does_not_extend_the_timeout_of_a_stalled_client() {
    let stall = async |version| {
        let closed = Arc::new(AtomicUsize::new(0));
        let count = closed.clone();
        let upstream = Upstream::listen(move |mut socket| {
            let count = count.clone();
            async move {
                read_head(&mut socket).await;
                let mut piece = [b"HTTP/1.1 200 OK\r\n", length(3 * BYTES).as_bytes(), &content(BYTES)].concat();
                while socket.write_all(&piece).await.is_ok() {
                    piece = content(1000);
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
                count.fetch_add(1, SeqCst);
            }
        });
        let upstream = upstream.await;
        let (bench, _directory) = start(Config::default(), &json!({"to": upstream.url(), "body_timeout": "1s"}));
        let _stalled = Call::get(&bench, version).await;
        until("the response is given up", || closed.load(SeqCst) == 1).await;
    };
    join_all(VERSIONS.map(stall)).await;
}
