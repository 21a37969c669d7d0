//! Replies that PHP-FPM does not send, from a mock.

use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{HOST, body};
use crate::bench::Bench;
use crate::client::{field, get, status};
use crate::upstream::Upstream;

const INVALID: (u16, &str) = (502, "upstream-invalid-response");

fn record(kind: u8, content: &[u8]) -> Vec<u8> {
    [&[1, kind, 0, 1][..], &(content.len() as u16).to_be_bytes(), &[0, 0], content].concat()
}

fn reply(output: &str) -> Vec<u8> {
    [record(6, output.as_bytes()), record(3, &[0; 8])].concat()
}

#[tokio::test]
async fn a_reply_is_translated_or_gives_502() {
    let bench = Bench::start();
    let cases = [
        (reply("Location: /next\n\nmoved"), (302, "moved")),
        (reply("Location: /next\r\nstatus:201\r\n\r\nmade"), (201, "made")),
        (reply("\r\nno headers"), (200, "no headers")),
        (reply("Transfer-Encoding: chunked\r\n\r\nplain"), (200, "plain")),
        (reply("Content-Length: 2\r\n\r\nokHTTP/1.1 200 OK\r\n\r\n"), (200, "ok")),
        (reply("Status: 304\r\n\r\nignored"), (304, "")),
        (reply("Status: 101\r\n\r\n"), INVALID),
        (reply("Status: 2000\r\n\r\n"), INVALID),
        (reply("Status: 200 a\rX: b\r\n\r\n"), INVALID),
        (reply("no colon\r\nbad name: 1\r\n: 2\r\n\r\npage"), (200, "page")),
        (reply("Content-Length: \r\nContent-Length: -1\r\n\r\npage"), (200, "page")),
        (reply("Status: 404: Not Found\r\n\r\npage"), (404, "page")),
        (reply("Content-Length: 1\r\nContent-Length: 2\r\n\r\npage"), INVALID),
        (reply("X: no end"), INVALID),
        (record(6, &[b'a'; 50_000]).repeat(3), INVALID),
        (record(3, &[0, 0, 0, 0, 2, 0, 0, 0]), INVALID),
        (record(11, &[0; 8]), INVALID),
        (b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n".to_vec(), INVALID),
        (b"+OK".to_vec(), INVALID),
    ];
    for (case, (bytes, expected)) in cases.into_iter().enumerate() {
        let upstream = Upstream::listen(move |mut socket| {
            let bytes = bytes.clone();
            async move {
                let _ = socket.write_all(&bytes).await;
                let _ = socket.read_to_end(&mut Vec::new()).await;
            }
        })
        .await;
        let route = json!({"to": format!("fastcgi://{}", upstream.address), "fastcgi": {"root": "/app"}});
        bench.only_routes(&[("shop.test:http", route.to_string())]);
        let response = get(bench.http, HOST).await;
        assert_eq!((status(&response), field(&response, "roo-error").unwrap_or(body(&response))), expected, "{case}");
    }
}
