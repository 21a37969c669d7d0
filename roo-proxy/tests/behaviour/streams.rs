//! Bodies that last: of very many pieces, or taken slowly. No bound against floods may end them.

use tokio::io::AsyncWriteExt;

use crate::bench::Bench;
use crate::client::{request1, request2, text};
use crate::upstream::{Upstream, read_head};

/// More than any bound counts to.
const PIECES: usize = 30_000;

#[tokio::test]
async fn a_response_may_have_any_number_of_chunks() {
    let upstream = Upstream::listen(|mut socket| async move {
        read_head(&mut socket).await;
        let head = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nConnection: close\r\n\r\n";
        let chunk = format!("100\r\n{}\r\n", "x".repeat(256));
        socket.write_all(format!("{head}{}0\r\n\r\n", chunk.repeat(PIECES)).as_bytes()).await.unwrap();
    })
    .await;
    let bench = Bench::start();
    bench.routes(&[("shop.test:http", upstream.url()), ("shop.test:https", upstream.url())]);
    let one = bench.http1().await.send_request(request1("GET", "shop.test", "/")).await.unwrap();
    assert_eq!(text(one).await.len(), 256 * PIECES);
    let two = bench.https2("shop.test").await.send_request(request2("GET", "shop.test", "/")).await.unwrap();
    assert_eq!(text(two).await.len(), 256 * PIECES);
}
