//! New visitors are served on a worker whose core stays full.
//!
//! How long they wait depends on the CPU, so these tests only print it. The unit tests of `net::fairness` and `net::handshake_share`
//! check the scheduling with a simulated clock, and `bench visitors` measures the wait.

use std::cell::Cell;
use std::time::Instant;

use futures_util::future::join_all;
use http::Response;
use http_body_util::BodyExt;
use roo_proxy::{Config, Listeners, Timeouts};
use roo_test_support::wait::PATIENCE;
use serde_json::json;

use crate::bench::{Bench, loopback, until};
use crate::client::{full, get, request1, status};
use crate::http3;
use crate::upstream::Upstream;

const ESTABLISHED: usize = 8;
const VISITORS: usize = 100;

/// Asserts that all visitors are served while established clients request compressed pages without a pause.
async fn assert_admitted(visit: impl AsyncFn(&Bench)) {
    let mut random = fastrand::Rng::with_seed(1);
    let page: &str = (0..60_000).map(|_| random.lowercase()).collect::<String>().leak();
    let respond =
        move |_| async move { Response::builder().header("content-type", "text/html").body(full(page)).unwrap() };
    let upstream = Upstream::serve(respond).await;
    // The UDP port with the number of the TCP port may belong to another test.
    let bind = |_| Listeners::bind(loopback(), loopback(), 1).unwrap().with_http3(Vec::new()).ok();
    // On a busy machine, the visitors may wait for longer than the default timeouts.
    let timeouts = Timeouts { handshake: PATIENCE, header: PATIENCE, ..Timeouts::default() };
    let bench = Bench::on((0..10).find_map(bind).unwrap(), Config { timeouts, ..Config::default() });
    let (compressed, small) = (json!({"to": upstream.url(), "compress": true}), json!({"respond": "ok"}));
    let routes = [("pages.test:http", &compressed), ("shop.test:http", &small), ("shop.test:https", &small)];
    bench.routes(&routes.map(|(key, route)| (key, route.to_string())));
    let pages = Cell::new(0);
    let load = async || {
        let mut client = bench.http1().await;
        loop {
            let mut request = request1("GET", "pages.test", "/");
            request.headers_mut().insert("accept-encoding", "gzip".parse().unwrap());
            client.ready().await.unwrap();
            let response = client.send_request(request).await.unwrap();
            assert_eq!(response.headers()["content-encoding"], "gzip");
            response.into_body().collect().await.unwrap();
            pages.update(|pages| pages + 1);
        }
    };
    let visits = async {
        until("the worker is busy", || pages.get() >= ESTABLISHED).await;
        pages.set(0);

        let began = Instant::now();
        let all_visits = join_all((0..VISITORS).map(|_| visit(&bench)));
        tokio::time::timeout(PATIENCE, all_visits).await.expect("the load should not starve new visitors");
        println!("{VISITORS} visitors took {:.0?}, beside {} pages", began.elapsed(), pages.get());
    };
    tokio::select! {
        _ = join_all((0..ESTABLISHED).map(|_| load())) => unreachable!("the load does not end"),
        () = visits => {}
    }
}

#[tokio::test]
async fn a_full_core_admits_visitors_over_plain_http() {
    assert_admitted(async |bench| assert_eq!(status(&get(bench.http, "shop.test").await), 200)).await;
}

#[tokio::test]
async fn a_full_core_admits_visitors_over_tls() {
    assert_admitted(async |bench| {
        let response = bench.https1("shop.test").await.send_request(request1("GET", "shop.test", "/")).await;
        assert_eq!(response.unwrap().status(), 200);
    })
    .await;
}

#[tokio::test]
async fn a_full_core_admits_visitors_over_quic() {
    assert_admitted(async |bench| {
        assert_eq!(http3::connect(bench, "shop.test").await.unwrap().get("shop.test", "/").await.status, 200);
    })
    .await;
}
