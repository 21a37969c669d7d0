//! A request's outcome is known at the end of its body.

use http::{HeaderMap, Response};
use http_body_util::BodyExt;
use serde_json::json;
use tokio::io::AsyncWriteExt;

use super::{eventually, proxy, start};
use crate::bench::Bench;
use crate::client::request2;
use crate::upstream::{Upstream, read_head};

/// Sends `response`, and then closes the connection or hangs.
async fn sending(response: &'static str, hangs: bool) -> Upstream {
    Upstream::listen(move |mut socket| async move {
        read_head(&mut socket).await;
        let _ = socket.write_all(response.as_bytes()).await;
        if hangs {
            std::future::pending::<()>().await;
        }
    })
    .await
}

async fn cause(bench: &Bench, upstream: &Upstream) -> Option<String> {
    let views = bench.control.upstreams(9).await;
    views.into_iter().find(|view| view.address == upstream.address.to_string())?.cause
}

const PARTIAL: &str = "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf";
const CHUNK: &str = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\nhalf\r\n";

#[tokio::test]
async fn a_failure_after_the_status_line_ejects() {
    for (response, hangs, expected) in [
        (PARTIAL, false, "upstream-reset"),
        (CHUNK, false, "upstream-reset"),
        (PARTIAL, true, "upstream-timeout"),
        ("HTTP/1.1 200 OK\r\nContent-Length: 1\r\nContent-Length: 2\r\n\r\n", false, "upstream-invalid-response"),
    ] {
        let (bad, good) = (sending(response, hangs).await, Upstream::echo("good").await);
        let bench = proxy(&json!({
            "to": [bad.url(), good.url()], "body_timeout": hangs.then_some("1s"), "ignore_stalls": true,
            "ejection": {"failures": 2, "backoff": "1h"},
        }));
        let _requests = [(); 4].map(|()| start(&bench, "GET /"));
        eventually(expected, async || cause(&bench, &bad).await.as_deref() == Some(expected)).await;
    }
}

#[tokio::test]
async fn only_server_errors_of_grpc_eject() {
    let server = |code: &'static str, is_in_trailers: bool| {
        Upstream::streams(9, move |_, mut respond| async move {
            let head = Response::builder().header("content-type", "application/grpc");
            if is_in_trailers {
                let mut body = respond.send_response(head.body(()).unwrap(), false).unwrap();
                body.send_data(vec![0; 5].into(), false).unwrap();
                let mut trailers = HeaderMap::new();
                trailers.insert("grpc-status", code.parse().unwrap());
                body.send_trailers(trailers).unwrap();
            } else {
                respond.send_response(head.header("grpc-status", code).body(()).unwrap(), true).unwrap();
            }
        })
    };
    for (code, is_in_trailers, expected) in
        [("14", false, Some("status-503")), ("13", true, Some("status-500")), ("5", false, None), ("3", true, None)]
    {
        let (bad, good) = (server(code, is_in_trailers).await, server("0", true).await);
        let (bench, route) = (Bench::start(), json!({"to": [bad.h2c(), good.h2c()], "ejection": {"backoff": "1h"}}));
        bench.routes(&[("app.test:https", route.to_string())]);
        let mut client = bench.https2("app.test").await;
        for _ in 0..14 {
            let response = client.send_request(request2("POST", "app.test", "/")).await.unwrap();
            response.into_body().collect().await.unwrap();
        }
        assert_eq!(cause(&bench, &bad).await.as_deref(), expected, "{code}");
    }
}

#[tokio::test]
async fn a_hanging_body_stalls_its_instance_but_an_open_stream_does_not() {
    let events = "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n";
    let (good, mut sites) = (Upstream::echo("good").await, Vec::new());
    for response in [events, CHUNK, PARTIAL] {
        let upstream = sending(response, true).await;
        sites.push((proxy(&json!({"to": [upstream.url(), good.url()], "ejection": {"backoff": "1h"}})), upstream));
    }
    let only_the_last_is_stalled = async || {
        let mut causes = Vec::new();
        for (bench, upstream) in &sites {
            let (before, request) = (upstream.connections(), start(bench, "GET /"));
            eventually("it has arrived", async || request.is_finished() || upstream.connections() > before).await;
            causes.push(cause(bench, upstream).await);
        }
        causes == [None, None, Some("no-response".to_owned())]
            && sites[0].1.connections() > sites[2].1.connections() + 5
    };
    eventually("only the instance with hanging bodies is stalled", only_the_last_is_stalled).await;
}
