//! Requests that go on behind their answer.

use bytes::Bytes;
use h2::client::SendRequest;
use h2::{Reason, SendStream};
use http::{Request, Response};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use crate::bench::{Bench, SOON, until};
use crate::client::{Raw, field, status};
use crate::endings;
use crate::http2_upstreams::{say, whole};
use crate::upstream::{Upstream, read_head};

/// Answers once `first` of a body has come, and tells what has come until `last`, or until the request breaks off.
async fn early(heard: UnboundedSender<String>) -> Upstream {
    const ANSWER: &[u8] = b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\nok";
    Upstream::listen(move |mut socket| {
        let heard = heard.clone();
        async move {
            let (mut came, mut is_answered) = (Vec::<u8>::new(), false);
            while !came.ends_with(b"last") && socket.read_buf(&mut came).await.is_ok_and(|count| count > 0) {
                if came.ends_with(b"first") && !is_answered {
                    is_answered = true;
                    socket.write_all(ANSWER).await.unwrap();
                }
            }
            let text = String::from_utf8(came).unwrap();
            heard.send(text.split_once("\r\n\r\n").unwrap().1.to_owned()).unwrap();
        }
    })
    .await
}

/// As `early`, over HTTP/2.
async fn early_http2(heard: UnboundedSender<String>) -> Upstream {
    Upstream::streams(100, move |request, respond| {
        let heard = heard.clone();
        async move {
            let (mut body, mut came, mut respond) = (request.into_body(), Vec::<u8>::new(), Some(respond));
            while let Some(Ok(data)) = body.data().await {
                body.flow_control().release_capacity(data.len()).unwrap();
                came.extend_from_slice(&data);
                if came.ends_with(b"first")
                    && let Some(mut respond) = respond.take()
                {
                    let head = Response::builder().header("content-length", "2").body(()).unwrap();
                    respond.send_response(head, false).unwrap().send_data("ok".into(), true).unwrap();
                }
            }
            heard.send(String::from_utf8(came).unwrap()).unwrap();
        }
    })
    .await
}

/// Answers at the head of a request, keeps the connection open and reads no more. Its bodies may pause for so long.
async fn deaf(bench: &Bench, status: &'static str, body_timeout: &str) -> Upstream {
    let upstream = Upstream::listen(move |mut socket| async move {
        read_head(&mut socket).await;
        let answer = format!("HTTP/1.1 {status}\r\nContent-Length: 2\r\n\r\nok");
        socket.write_all(answer.as_bytes()).await.unwrap();
        std::future::pending().await
    })
    .await;
    let route = format!(r#"{{"to":"{}","body_timeout":"{body_timeout}","buffer":false}}"#, upstream.url());
    bench.routes(&[("shop.test:http", &route), ("shop.test:https", &route)]);
    upstream
}

/// The answer to a client that looks for it only once it has sent everything.
async fn answer_behind_all(bench: &Bench) -> String {
    const BYTES: usize = 32 << 20;
    let mut client = Raw::connect(bench.http).await;
    client.send(&format!("POST / HTTP/1.1\r\nHost: shop.test\r\nContent-Length: {BYTES}\r\n\r\n")).await;
    // More than fits into the buffers on the way.
    let body = "x".repeat(BYTES);
    tokio::time::timeout(SOON, client.send(&body)).await.expect("the body should be taken");
    client.rest().await
}

/// What an `early` upstream tells next.
async fn next(bodies: &mut UnboundedReceiver<String>) -> String {
    tokio::time::timeout(SOON, bodies.recv()).await.expect("the request should end").unwrap()
}

/// Sends `first` of a body and reads the whole answer: what that says of the connection.
async fn ask(client: &mut Raw) -> Option<String> {
    client.send("POST / HTTP/1.1\r\nHost: shop.test\r\nContent-Length: 9\r\n\r\nfirst").await;
    let response = client.read_until("\r\n\r\nok").await;
    field(&response, "connection").map(str::to_owned)
}

/// A client of HTTP/2 that has sent `first`, and has its whole answer.
async fn answered_http2(bench: &Bench) -> (SendRequest<Bytes>, SendStream<Bytes>) {
    let mut client = bench.h2("shop.test").await;
    let request = Request::post("https://shop.test/").header("content-length", "9").body(()).unwrap();
    let (response, mut upload) = client.send_request(request, false).unwrap();
    upload.send_data("first".into(), false).unwrap();
    let answer = async { whole(response.await.unwrap().into_body()).await.0 };
    assert_eq!(tokio::time::timeout(SOON, answer).await.expect("the answer should end"), b"ok");
    (client, upload)
}

#[tokio::test]
async fn a_service_that_has_answered_still_gets_the_rest() {
    let (heard, mut bodies) = unbounded_channel();
    let (one, two) = (early(heard.clone()).await, early_http2(heard).await);
    for (route, told) in [(one.unbuffered(), Some("close")), (two.h2c(), None)] {
        let bench = Bench::start();
        bench.routes(&[("shop.test:http", &route), ("shop.test:https", &route)]);
        let mut client = Raw::connect(bench.http).await;
        assert_eq!(ask(&mut client).await.as_deref(), told, "{route}");
        client.send("last").await;
        assert_eq!(next(&mut bodies).await, "firstlast", "{route}");
        let (_client, mut upload) = answered_http2(&bench).await;
        upload.send_data("last".into(), true).unwrap();
        assert_eq!(next(&mut bodies).await, "firstlast", "{route}");
        until("nothing is left", || bench.control.stats().requests == 0).await;
    }
}

#[tokio::test]
async fn a_client_that_leaves_with_its_answer_ends_its_request() {
    let (heard, mut bodies) = unbounded_channel();
    let (one, two) = (early(heard.clone()).await, early_http2(heard).await);
    for route in [one.unbuffered(), two.h2c()] {
        let bench = Bench::start();
        bench.routes(&[("shop.test:http", &route), ("shop.test:https", &route)]);
        let mut client = Raw::connect(bench.http).await;
        ask(&mut client).await;
        drop(client);
        assert_eq!(next(&mut bodies).await, "first", "{route}");
        let (_client, mut upload) = answered_http2(&bench).await;
        upload.send_reset(Reason::CANCEL);
        assert_eq!(next(&mut bodies).await, "first", "{route}");
        until("nothing is left", || bench.control.stats().requests == 0).await;
    }
}

#[tokio::test]
async fn a_service_that_ends_with_its_answer_wants_no_more() {
    let one = Upstream::says(&["HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"]).await;
    let two = Upstream::streams(100, |_, respond| async move { say(respond, "ok") }).await;
    for route in [one.unbuffered(), two.h2c()] {
        let bench = Bench::start();
        bench.routes(&[("shop.test:http", &route)]);
        let mut client = Raw::connect(bench.http).await;
        client.send("POST / HTTP/1.1\r\nHost: shop.test\r\nContent-Length: 9\r\n\r\nfirst").await;
        // The client says nothing more, and is not waited for.
        assert_eq!(status(&client.rest().await), 200, "{route}");
    }
}

#[tokio::test]
async fn a_client_that_is_refused_early_is_not_held_up() {
    let bench = Bench::start();
    let _upstream = deaf(&bench, "413 Content Too Large", "1h").await;
    let response = answer_behind_all(&bench).await;
    assert_eq!((status(&response), field(&response, "connection")), (413, Some("close")), "{response}");
    assert!(response.ends_with("ok"), "{response}");
    // Over HTTP/2 it is told to stop.
    let (_client, mut upload) = answered_http2(&bench).await;
    let reset = std::future::poll_fn(|context| upload.poll_reset(context));
    let reset = tokio::time::timeout(SOON, reset).await.expect("the stream should be reset");
    assert_eq!(reset.unwrap(), Reason::NO_ERROR);
}

#[tokio::test]
async fn a_service_that_answers_and_reads_no_more_is_not_waited_for_long() {
    let bench = Bench::start();
    let _upstream = deaf(&bench, "200 OK", "1s").await;
    let response = answer_behind_all(&bench).await;
    assert!(status(&response) == 200 && response.ends_with("ok"), "{response}");
}

#[tokio::test]
async fn a_body_that_comes_without_leave_reaches_a_service_that_is_answering() {
    let upstream = Upstream::listen(|mut socket| async move {
        read_head(&mut socket).await;
        socket.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n").await.unwrap();
        let mut body = [0; 5];
        socket.read_exact(&mut body).await.unwrap();
        socket.write_all(&body).await.unwrap();
    })
    .await;
    let bench = Bench::start();
    bench.routes(&[("shop.test:http", upstream.unbuffered())]);
    let mut client = Raw::connect(bench.http).await;
    client.send("POST / HTTP/1.1\r\nHost: shop.test\r\nExpect: 100-continue\r\nContent-Length: 5\r\n\r\n").await;
    client.read_until("\r\n\r\n").await;
    client.send("hello").await;
    assert_eq!(client.rest().await, "hello");
}

#[tokio::test]
async fn a_client_that_goes_on_behind_an_early_answer_can_ask_again() {
    let (bench, upstream) = (Bench::start(), endings::early().await);
    bench.routes(&[("shop.test:http", upstream.unbuffered())]);
    let mut client = Raw::connect(bench.http).await;
    for connections in 1..=2 {
        assert_eq!(ask(&mut client).await, None);
        client.send("last").await;
        // The service may never have read the rest: its own connection is not used again.
        assert_eq!(upstream.connections(), connections);
    }
}

#[tokio::test]
async fn what_is_left_of_a_body_never_passes_for_a_request() {
    // It does not say that it ends with its answer.
    let upstream = Upstream::says(&["HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"]).await;
    let bench = Bench::start();
    bench.routes(&[("shop.test:http", upstream.unbuffered())]);
    let mut client = Raw::connect(bench.http).await;
    client.send("POST / HTTP/1.1\r\nHost: shop.test\r\nContent-Length: 99\r\n\r\nfirst").await;
    client.read_until("\r\n\r\nok").await;
    client.send("GET / HTTP/1.1\r\nHost: shop.test\r\n\r\n").await;
    assert_eq!(client.rest().await, "");
}

#[tokio::test]
async fn a_client_is_not_told_to_stop_its_upload_in_a_drain() {
    let (heard, mut bodies) = unbounded_channel();
    let (bench, upstream) = (Bench::start(), early_http2(heard).await);
    bench.routes(&[("shop.test:http", upstream.h2c())]);
    let mut client = Raw::connect(bench.http).await;
    until("it is in", || bench.control.stats().connections == 1).await;
    let stopping = tokio::spawn(bench.proxy.shutdown(SOON));
    until("nothing new is let in", || std::net::TcpStream::connect(bench.http).is_err()).await;
    assert_eq!(ask(&mut client).await, None);
    client.send("last").await;
    assert_eq!(next(&mut bodies).await, "firstlast");
    assert_eq!(client.rest().await, "", "it should end with the drain");
    tokio::time::timeout(SOON, stopping).await.expect("the drain should end by itself").unwrap();
}

#[tokio::test]
async fn a_complete_request_is_delivered_although_its_client_has_closed() {
    let (heard, mut bodies) = unbounded_channel();
    let upstream = early(heard).await;
    // Keeps the request in the proxy until the client has closed.
    let gate = Upstream::listen(|mut socket| async move {
        read_head(&mut socket).await;
        tokio::time::sleep(std::time::Duration::from_millis(1500)).await;
        let _ = socket.write_all(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n").await;
    })
    .await;
    let mut config = roo_proxy::Config::default();
    config.timeouts.half_closed = SOON;
    let bench = Bench::with(config);
    let route = serde_json::json!({ "to": upstream.url(), "auth": { "forward": { "url": gate.url() } } });
    bench.routes(&[("shop.test:https", route.to_string())]);

    for rest in ["Content-Length: 4\r\n\r\nlast", "Transfer-Encoding: chunked\r\n\r\n4\r\nlast\r\n0\r\n\r\n"] {
        let mut client = bench.tls("shop.test", &[b"http/1.1"]).await.unwrap();
        client.write_all(format!("PUT / HTTP/1.1\r\nHost: shop.test\r\n{rest}").as_bytes()).await.unwrap();
        client.shutdown().await.unwrap();
        let body = tokio::time::timeout(SOON, bodies.recv()).await.unwrap().unwrap();
        assert!(body.contains("last"), "{body}");
    }
    until("the requests have ended", || bench.control.stats().requests == 0).await;
}
