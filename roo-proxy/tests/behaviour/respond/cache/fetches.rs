//! Concurrent misses, with an upstream that the test speaks for.

use std::time::Duration;

use futures_util::future::join_all;
use roo_proxy::CachePurge;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

use super::*;
use crate::bench::{SOON, eventually, loopback, until};
use crate::client::{Raw, field, get};
use crate::respond::HOST;
use crate::upstream::read_head;

const HEAD: &str = "HTTP/1.1 200 OK\r\nConnection: close\r\nCache-Control: max-age=600\r\n";
/// The end of a head and the start of a body, in each framing.
const CHUNKED_HALF: &str = "Transfer-Encoding: chunked\r\n\r\n4\r\nhalf\r\n";
const SIZED_HALF: &str = "Content-Length: 900\r\n\r\nhalf";

struct Scripted {
    bench: Bench,
    listener: TcpListener,
}

impl Scripted {
    async fn start(cache: Value) -> Scripted {
        Scripted::with(json!({"cache": cache})).await
    }

    async fn with(route: Value) -> Scripted {
        Scripted::start_with(Config::default(), route).await
    }

    async fn start_with(config: Config, mut route: Value) -> Scripted {
        let listener = TcpListener::bind(loopback()).await.unwrap();
        route["to"] = format!("http://{}", listener.local_addr().unwrap()).into();
        Scripted { bench: proxy_with(config, route), listener }
    }

    async fn client(&self) -> Raw {
        self.request("GET /", "").await
    }

    async fn request(&self, line: &str, headers: &str) -> Raw {
        let mut client = Raw::connect(self.bench.http).await;
        client.send(&format!("{line} HTTP/1.0\r\nHost: {HOST}\r\n{headers}\r\n")).await;
        client
    }

    /// The next request that reaches the upstream.
    async fn fetch(&self) -> TcpStream {
        self.next_request().await.0
    }

    async fn next_request(&self) -> (TcpStream, String) {
        let (mut socket, _) = timeout(SOON, self.listener.accept()).await.unwrap().unwrap();
        let head = read_head(&mut socket).await;
        (socket, head)
    }

    /// Stores `old` under `/`, with these additional headers.
    async fn store(&self, headers: &str) {
        let mut client = self.client().await;
        say(&mut self.fetch().await, &format!("{HEAD}{headers}Content-Length: 3\r\n\r\nold")).await;
        assert!(client.rest().await.ends_with("old"));
    }

    /// Clients that arrive while a fetch is in flight.
    async fn followers(&self) -> Vec<Raw> {
        let clients = join_all((0..8).map(|_| self.client())).await;
        assert!(timeout(Duration::from_millis(200), self.listener.accept()).await.is_err(), "a second fetch");
        clients
    }
}

async fn say(socket: &mut TcpStream, text: &str) {
    socket.write_all(text.as_bytes()).await.unwrap();
}

#[tokio::test]
async fn concurrent_misses_read_one_fetch_as_it_arrives_also_if_its_client_leaves() {
    let site = Scripted::start(json!(true)).await;
    let mut first = site.client().await;
    let mut fetch = site.fetch().await;
    let mut others = site.followers().await;
    say(&mut fetch, &format!("{HEAD}Content-Length: 8\r\n\r\nhalf")).await;
    first.read_until("half").await;
    drop(first);
    for other in &mut others {
        other.read_until("half").await;
    }
    say(&mut fetch, "done").await;
    for other in &mut others {
        assert_eq!(other.rest().await, "done");
    }
    assert!(get(site.bench.http, HOST).await.ends_with("halfdone"));
}

#[tokio::test]
async fn a_first_client_that_does_not_read_holds_up_nobody() {
    const BYTES: usize = 16 << 20;
    let site = Scripted::start(json!({"max_body": BYTES})).await;
    let _stalled = site.client().await;
    let mut fetch = site.fetch().await;
    let mut other = site.client().await;
    say(&mut fetch, &format!("{HEAD}Content-Length: {BYTES}\r\n\r\n{}", "x".repeat(BYTES))).await;
    assert_eq!(other.rest().await.split_once("\r\n\r\n").unwrap().1.len(), BYTES);
}

#[tokio::test]
async fn a_page_that_proves_uncacheable_puts_nobody_in_a_queue() {
    let site = Scripted::start(json!(true)).await;
    let _first = site.client().await;
    let mut fetch = site.fetch().await;
    let mut others = site.followers().await;
    let released = std::time::Instant::now();
    say(&mut fetch, &format!("{HEAD}Set-Cookie: id=1\r\nContent-Length: 3\r\n\r\nown")).await;
    others.extend(join_all((0..4).map(|_| site.client())).await);
    // All are in flight at once, sooner than a wait would end.
    let mut fetches = join_all(others.iter().map(|_| site.fetch())).await;
    assert!(released.elapsed() < Duration::from_secs(4));
    for fetch in &mut fetches {
        say(fetch, "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nother").await;
    }
    for other in &mut others {
        assert!(other.rest().await.ends_with("other"));
    }
}

#[tokio::test]
async fn a_streamed_page_is_fetched_once() {
    for has_expired_page in [false, true] {
        let site = Scripted::start(json!(true)).await;
        if has_expired_page {
            site.store("Age: 601\r\n").await;
        }
        let mut first = site.client().await;
        let mut fetch = site.fetch().await;
        let mut others = site.followers().await;
        say(&mut fetch, &format!("{HEAD}{CHUNKED_HALF}")).await;
        first.read_until("half").await;
        others.extend(site.followers().await);
        sleep(Duration::from_millis(500)).await;
        say(&mut fetch, "4\r\ndone\r\n0\r\n\r\n").await;
        assert_eq!(first.rest().await, "done");
        for other in &mut others {
            assert!(other.rest().await.ends_with("halfdone"));
        }
    }
}

#[tokio::test]
async fn a_request_sends_its_own_fetch_after_waiting_5_seconds_for_a_body() {
    let site = Scripted::start(json!(true)).await;
    let mut first = site.client().await;
    let mut frozen = site.fetch().await;
    say(&mut frozen, &format!("{HEAD}{CHUNKED_HALF}")).await;
    first.read_until("half").await;
    let began = std::time::Instant::now();
    let mut other = site.client().await;
    say(&mut site.fetch().await, &format!("{HEAD}Content-Length: 3\r\n\r\nown")).await;
    assert!(began.elapsed() >= Duration::from_secs(5), "{:?}", began.elapsed());
    assert!(other.rest().await.ends_with("own"));
}

#[tokio::test]
async fn a_stale_page_replaces_a_frozen_or_broken_body_for_every_client() {
    let check = async |half: &str, is_broken: bool| {
        let site = Scripted::start(json!({"stale": "1h"})).await;
        site.store("Age: 601\r\n").await;
        let first = site.client().await;
        let mut fetch = site.fetch().await;
        say(&mut fetch, &format!("{HEAD}{half}")).await;
        let others = site.followers().await;
        if is_broken {
            fetch.shutdown().await.unwrap();
        }
        for mut client in others.into_iter().chain([first]) {
            assert!(client.rest().await.ends_with("old"), "{half}");
        }
    };
    join_all([CHUNKED_HALF, SIZED_HALF].into_iter().flat_map(|half| [check(half, false), check(half, true)])).await;
}

#[tokio::test]
async fn a_full_cache_keeps_the_stale_page() {
    const BYTES: usize = 300_000;
    let page = "x".repeat(BYTES);
    for body in [
        format!("Content-Length: {BYTES}\r\n\r\n{page}"),
        format!("Transfer-Encoding: chunked\r\n\r\n{BYTES:x}\r\n{page}\r\n0\r\n\r\n"),
    ] {
        let config = Config { cache_bytes: 200_000, ..Config::default() };
        let site = Scripted::start_with(config, json!({"cache": {"stale": "1h"}})).await;
        site.store("Age: 601\r\n").await;
        let (mut client, response) = (site.client().await, format!("{HEAD}{body}"));
        let mut fetch = site.fetch().await;
        assert!(tokio::join!(say(&mut fetch, &response), client.rest()).1.ends_with(&page));
        let mut client = site.client().await;
        say(&mut site.fetch().await, "HTTP/1.1 500 Error\r\nContent-Length: 0\r\n\r\n").await;
        assert!(client.rest().await.ends_with("old"));
    }
}

#[tokio::test]
async fn a_body_that_outgrows_the_limit_streams_through() {
    let site = Scripted::start(json!({"max_body": 6})).await;
    for status in ["stored", "detail=too-large"] {
        let mut client = site.client().await;
        let mut fetch = site.fetch().await;
        say(&mut fetch, &format!("{HEAD}Transfer-Encoding: chunked\r\n\r\n4\r\nhalf\r\n")).await;
        assert!(client.read_until("half").await.contains(status), "{status}");
        say(&mut fetch, "4\r\nmore\r\n").await;
        assert_eq!(client.read_until("more").await, "more");
        say(&mut fetch, "3\r\nend\r\n0\r\n\r\n").await;
        assert_eq!(client.rest().await, "end");
    }
}

#[tokio::test]
async fn a_body_that_may_be_truncated_is_not_stored() {
    for rest in ["Content-Length: 8\r\n\r\nhalf", "Transfer-Encoding: chunked\r\n\r\n4\r\nhalf\r\n", "\r\nhalf"] {
        let site = Scripted::start(json!(true)).await;
        let mut client = site.client().await;
        let mut fetch = site.fetch().await;
        say(&mut fetch, &format!("{HEAD}{rest}")).await;
        client.read_until("half").await;
        drop(fetch);
        // Until the proxy has ended the response, by a close or a reset.
        let _ = tokio::io::copy(&mut client.0, &mut tokio::io::sink()).await;
        let mut next = site.client().await;
        say(&mut site.fetch().await, &format!("{HEAD}Transfer-Encoding: chunked\r\n\r\n5\r\nwhole\r\n0\r\n\r\n")).await;
        assert!(next.rest().await.ends_with("whole"), "{rest}");
        assert!(get(site.bench.http, HOST).await.ends_with("whole"));
    }
}

#[tokio::test]
async fn a_fetch_that_began_before_a_purge_is_neither_stored_nor_shared() {
    let site = Scripted::start(json!(true)).await;
    let mut first = site.client().await;
    let mut fetch = site.fetch().await;
    site.bench.control.purge_cache(CachePurge::default());
    let mut later = site.client().await;
    sleep(Duration::from_millis(50)).await;
    say(&mut fetch, &format!("{HEAD}Content-Length: 3\r\n\r\nold")).await;
    assert!(first.rest().await.ends_with("old"));
    say(&mut site.fetch().await, &format!("{HEAD}Content-Length: 3\r\n\r\nnew")).await;
    assert!(later.rest().await.ends_with("new"));
    let hit = get(site.bench.http, HOST).await;
    assert!(hit.ends_with("new") && field(&hit, "age").is_some(), "{hit}");
}

#[tokio::test]
async fn with_a_stale_page_nobody_waits_for_a_frozen_application() {
    let site = Scripted::start(json!({"stale": "1h"})).await;
    site.store("Age: 601\r\n").await;
    let mut first = site.client().await;
    let mut frozen = site.fetch().await;
    assert!(first.rest().await.ends_with("old"));
    assert!(site.client().await.rest().await.ends_with("old"));
    // The fetch has outlived both clients.
    say(&mut frozen, &format!("{HEAD}Content-Length: 3\r\n\r\nnew")).await;
    eventually("the page is updated", async || get(site.bench.http, HOST).await.ends_with("new")).await;
}

#[tokio::test]
async fn an_unknown_header_waits_for_its_own_page_unless_that_fails() {
    let site = Scripted::start(json!({"ttl": "1h", "stale": "1h"})).await;
    let response =
        |status, body| format!("HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: 5\r\n\r\n{body}");
    let mut guest = site.client().await;
    say(&mut site.fetch().await, &response(200, "guest")).await;
    guest.rest().await;
    let with_key = || site.request("GET /", "X-Access-Key: ann\r\n");

    for (status, expected) in [(200, "ann's"), (500, "guest")] {
        let mut client = with_key().await;
        let mut fetch = site.fetch().await;
        sleep(Duration::from_millis(if status == 200 { 3500 } else { 0 })).await;
        say(&mut fetch, &response(status, "ann's")).await;
        assert!(client.rest().await.ends_with(expected), "{status}");
    }
}

#[tokio::test]
async fn a_hit_needs_no_slot_and_a_stale_page_ends_the_wait_for_one() {
    let site = Scripted::with(json!({"cache": {"stale": "1h"}, "max_in_flight": 1, "queue": "1m"})).await;
    site.store("Age: 601\r\n").await;
    let mut client = site.request("GET /fresh", "").await;
    say(&mut site.fetch().await, &format!("{HEAD}Content-Length: 5\r\n\r\nfresh")).await;
    client.rest().await;
    let _slow = site.request("GET /slow", "").await;
    let _hanging = site.fetch().await;
    assert!(site.request("GET /fresh", "").await.rest().await.ends_with("fresh"));
    assert!(site.client().await.rest().await.ends_with("old"));
    assert!(timeout(Duration::ZERO, site.listener.accept()).await.is_err(), "a fetch without a slot");
}

#[tokio::test]
async fn a_fetch_ends_with_its_last_client_and_not_with_its_first() {
    let site = Scripted::start(json!(true)).await;
    let first = site.client().await;
    let mut fetch = site.fetch().await;
    let mut others = site.followers().await;
    drop(first);
    others.extend(site.followers().await);
    say(&mut fetch, &format!("{HEAD}Content-Length: 4\r\n\r\npage")).await;
    for other in &mut others {
        assert!(other.rest().await.ends_with("page"));
    }

    let only = site.request("GET /other", "").await;
    let mut fetch = site.fetch().await;
    only.0.set_zero_linger().unwrap();
    drop(only);
    assert!(matches!(timeout(SOON, fetch.read(&mut [0])).await, Ok(Ok(0) | Err(_))));
}

#[tokio::test]
async fn a_body_without_readers_ends_and_frees_its_slot() {
    let check = async |method: &str, half: &str| {
        let site = Scripted::with(json!({"cache": true, "max_in_flight": 1, "queue": "1m"})).await;
        let mut only = site.request(&format!("{method} /"), "").await;
        let mut fetch = site.fetch().await;
        say(&mut fetch, &format!("{HEAD}{half}")).await;
        only.read_until(if method == "GET" { "half" } else { "\r\n\r\n" }).await;
        only.0.set_zero_linger().unwrap();
        drop(only);
        say(&mut fetch, "4\r\nmore\r\n").await;
        assert!(matches!(timeout(SOON, fetch.read(&mut [0])).await, Ok(Ok(0) | Err(_))), "{method} {half}");
        site.store("").await;
    };
    join_all([CHUNKED_HALF, SIZED_HALF].into_iter().flat_map(|half| [check("GET", half), check("HEAD", half)])).await;
}

#[tokio::test]
async fn a_new_reader_keeps_an_abandoned_body_going() {
    let site = Scripted::start(json!(true)).await;
    let mut first = site.request("HEAD /", "").await;
    let mut fetch = site.fetch().await;
    say(&mut fetch, &format!("{HEAD}Content-Length: 8\r\n\r\nhalf")).await;
    first.rest().await;
    let mut second = site.client().await;
    second.read_until("half").await;
    sleep(Duration::from_secs(3)).await;
    say(&mut fetch, "done").await;
    assert_eq!(second.rest().await, "done");
}

#[tokio::test]
async fn a_range_of_a_miss_does_not_wait_for_the_whole_body() {
    let site = Scripted::start(json!(true)).await;
    let mut player = site.request("GET /", "Range: bytes=2-\r\n").await;
    let (mut fetch, request) = site.next_request().await;
    assert_eq!(field(&request, "range"), None);
    say(&mut fetch, &format!("{HEAD}Content-Length: 900000\r\n\r\n..half")).await;
    let start = player.read_until("\r\n\r\nhalf").await;
    assert_eq!(field(&start, "content-range"), Some("bytes 2-899999/900000"));

    // A range far from the start is sent as it is, beside the fetch.
    let mut seeking = site.request("GET /film", "Range: bytes=899997-\r\n").await;
    let mut requests = [site.next_request().await, site.next_request().await];
    requests.sort_by_key(|(_, request)| field(request, "range").is_some());
    let [(mut whole, _), (mut part, _)] = requests;
    say(&mut whole, &format!("{HEAD}Content-Length: 900000\r\n\r\n{}", "x".repeat(900_000))).await;
    say(&mut part, "HTTP/1.1 206 Partial Content\r\nConnection: close\r\nContent-Length: 3\r\n\r\nend").await;
    assert!(seeking.rest().await.ends_with("end"));
    assert!(site.request("GET /film", "").await.rest().await.ends_with("xxx"));
}

#[tokio::test]
async fn a_range_of_a_body_without_a_length_is_sent_as_it_is() {
    let site = Scripted::start(json!(true)).await;
    let mut player = site.request("GET /", "Range: bytes=0-1\r\n").await;
    let mut whole = site.fetch().await;
    say(&mut whole, &format!("{HEAD}Transfer-Encoding: chunked\r\n\r\n4\r\nfilm\r\n")).await;
    let (mut part, request) = site.next_request().await;
    assert_eq!(field(&request, "range"), Some("bytes=0-1"));
    say(&mut part, "HTTP/1.1 206 Partial Content\r\nConnection: close\r\nContent-Length: 2\r\n\r\nfi").await;
    assert!(player.rest().await.ends_with("\r\n\r\nfi"));
    say(&mut whole, "0\r\n\r\n").await;
    // The proxy closes the connection when it has read the end.
    let _ = timeout(SOON, whole.read(&mut [0])).await;
    sleep(Duration::from_millis(50)).await;
    assert!(site.client().await.rest().await.ends_with("film"));
}

#[tokio::test]
async fn a_response_that_arrives_expired_does_not_end_the_sharing() {
    let site = Scripted::start(json!(true)).await;
    for page in ["one", "two"] {
        let first = site.client().await;
        let mut fetch = site.fetch().await;
        let others = site.followers().await;
        // A request that comes after the response finds it expired, and begins another fetch.
        until("all wait for the fetch", || site.bench.control.stats().requests == others.len() + 1).await;
        say(&mut fetch, &format!("{HEAD}Age: 601\r\nContent-Length: 3\r\n\r\n{page}")).await;
        for mut client in others.into_iter().chain([first]) {
            assert!(client.rest().await.ends_with(page));
        }
    }
}

#[tokio::test]
async fn the_first_client_alone_gets_interim_responses_and_an_unshared_one() {
    let site = Scripted::with(json!({"cache": true, "interim_responses": true})).await;
    let mut client = Raw::connect(site.bench.http).await;
    client.send(&format!("GET / HTTP/1.1\r\nHost: {HOST}\r\n\r\n")).await;
    let mut fetch = site.fetch().await;
    let mut other = site.client().await;
    say(&mut fetch, "HTTP/1.1 103 Early Hints\r\nLink: </a.css>\r\n\r\n").await;
    assert!(client.read_until("\r\n\r\n").await.contains("</a.css>"));
    say(&mut fetch, &format!("{HEAD}Set-Cookie: id=1\r\nContent-Length: 3\r\n\r\nown")).await;
    assert!(client.read_until("own").await.contains("id=1"));
    say(&mut site.fetch().await, &format!("{HEAD}Content-Length: 5\r\n\r\nother")).await;
    let response = other.rest().await;
    assert!(response.ends_with("other") && !response.contains("id=1") && !response.contains("a.css"), "{response}");
}
