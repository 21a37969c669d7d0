//! The responses of a connection while memory is short.

use std::time::Duration;

use futures_util::future::join_all;
use roo_proxy::Config;
use serde_json::json;
use tokio::time::timeout;

use super::visitor::Visitor;
use super::{KB, Site, VERSIONS};
use crate::bench::{SOON, until};
use crate::http3::{self, client as h3};

const UPLOAD_WINDOW: usize = 4 << 20;

async fn site_with_budget(bytes: usize) -> Site {
    let site = Site::start(Config::default()).await;
    site.bench.control.set_memory_budget(bytes);
    // On a busy machine a visitor may pause for longer than the default.
    site.bench.control.set_stopped_after(Duration::from_secs(600));
    site
}

#[tokio::test]
async fn all_visitors_get_all_images_of_pages_that_exceed_the_budget() {
    for version in VERSIONS {
        let site = site_with_budget(10_000 * KB).await;

        join_all((0..8).map(async |_| {
            let mut visitor = Visitor::with_pause(&site.bench, version, Duration::from_millis(10)).await;
            for image in visitor.get_many(60, "/25", "i").await {
                visitor.finish(image).await;
                assert_eq!(visitor.received(image), 25 * KB, "{version:?}");
            }
        }))
        .await;
    }
}

#[tokio::test]
async fn with_a_full_budget_a_request_is_forwarded_only_when_its_turn_is_near() {
    for version in VERSIONS {
        let (site, _client, _uploads) = site_with_uploads(4, 4 * UPLOAD_WINDOW + 2_000 * KB).await;
        let mut visitor = Visitor::with_pause(&site.bench, version, Duration::from_millis(20)).await;

        let images = visitor.get_many(100, "/80", "u=5, i").await;
        visitor.finish(images[0]).await;
        let script = visitor.get("/20", "u=1").await;
        visitor.finish(script).await;

        let forwarded = site.upstream.connections();
        assert!(forwarded < images.len(), "{version:?}: {forwarded} requests were forwarded");
    }
}

/// A site on which each of `count` open HTTP/3 uploads takes [`UPLOAD_WINDOW`] of the budget.
async fn site_with_uploads(count: usize, budget: usize) -> (Site, h3::Client, Vec<h3::Stream>) {
    let site = site_with_budget(usize::MAX).await;
    let control = &site.bench.control;
    let client = http3::connect(&site.bench, "shop.test").await.unwrap();
    let mut uploads = Vec::new();
    for _ in 0..count {
        uploads.push(client.open(&h3::request("POST", "shop.test", "/poll/0", &[])).await);
    }
    until("the windows are charged", || control.stalled_bytes() >= count * UPLOAD_WINDOW).await;

    control.set_memory_budget(budget);
    (site, client, uploads)
}

#[tokio::test]
async fn requests_that_wait_for_their_application_run_together_while_memory_is_short() {
    const CALLS: usize = 30;

    for version in VERSIONS {
        let (site, _client, _uploads) = site_with_uploads(1, 2 * UPLOAD_WINDOW - 2).await;
        let control = &site.bench.control;
        let mut visitor = Visitor::connect(&site.bench, version).await;
        let before = control.stalled_bytes();

        visitor.get_many(CALLS, "/poll/0", "u=1, i").await;

        until("all calls are forwarded", || {
            assert_eq!(control.stalled_bytes(), before, "{version:?}: a held request is charged");
            site.upstream.connections() >= CALLS
        })
        .await;
    }
}

#[tokio::test]
async fn held_requests_are_charged_and_refused_beyond_the_budget() {
    const ROOM: usize = 250 * KB;

    for version in VERSIONS {
        let (site, _client, _uploads) = site_with_uploads(1, UPLOAD_WINDOW + ROOM).await;
        let mut visitor = Visitor::connect(&site.bench, version).await;

        // The upstream never responds, so only a refusal has a body.
        visitor.get_many(120, "/poll/0", "").await;
        visitor.read(1).await;

        assert!(site.bench.control.stalled_bytes() > UPLOAD_WINDOW + ROOM / 2, "{version:?}");
        assert!(site.bench.control.memory_shortages() > 0, "{version:?}");
    }
}

#[tokio::test]
async fn a_waiting_http3_upload_blocks_no_request_while_memory_is_short() {
    let body = vec![0; 900 * KB];
    let length = body.len().to_string();

    for headers in [&[("content-length", length.as_str())][..], &[]] {
        // Just over half of the budget is in use, and an eighth of the budget holds the waiting upload's window.
        let (site, _client, _uploads) = site_with_uploads(2, 4 * UPLOAD_WINDOW - 2).await;
        let silent_auth = json!({"forward": {"url": format!("{}/poll/0", site.upstream.url()), "timeout": "1m"}});
        site.bench.only_routes(&[
            ("shop.test:https", site.upstream.url()),
            ("shop.test:https/upload", json!({"to": site.upstream.url(), "auth": silent_auth}).to_string()),
        ]);
        let client = http3::connect(&site.bench, "shop.test").await.unwrap();

        let mut upload = client.open(&h3::request("POST", "shop.test", "/upload", headers)).await;
        assert!(timeout(SOON, upload.write(&h3::frame(h3::DATA, &body))).await.unwrap());

        assert_eq!(client.get("shop.test", "/1").await.status, 200);
        assert!(site.bench.control.stalled_bytes() >= 2 * UPLOAD_WINDOW + body.len());
    }
}

#[tokio::test]
async fn long_polls_and_paused_videos_hold_no_request_back() {
    for version in VERSIONS {
        let site = site_with_budget(2_000 * KB).await;
        let mut visitor = Visitor::connect(&site.bench, version).await;

        for _ in 0..5 {
            visitor.get_paused("/2000", "u=0", None).await;
            visitor.get("/poll/0", "u=0").await;
        }
        let image = visitor.get("/80", "u=5, i").await;
        visitor.finish(image).await;

        assert_eq!(visitor.received(image), 80 * KB, "{version:?}");
        assert!(site.bench.control.stats().requests >= 5, "{version:?}: the image waited for a timeout");
    }
}

#[tokio::test]
async fn a_queued_response_is_charged_after_its_exchange_has_ended() {
    for version in VERSIONS {
        let site = Site::start(Config::default()).await;
        let control = &site.bench.control;
        let mut visitor = Visitor::with_pause(&site.bench, version, Duration::from_secs(1)).await;

        visitor.get_many(100, "/files/16", "i").await;

        until("the responses are charged", || control.stats().requests == 0 && control.stalled_bytes() > 500 * KB)
            .await;
    }
}
