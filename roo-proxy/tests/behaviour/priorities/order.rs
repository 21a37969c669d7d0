//! Each signal that browsers send decides the order.

use roo_proxy::Config;
use roo_test_support::frame::HOST;

use super::visitor::{HTTP3_PRIORITY_UPDATE, Version, Visitor, Weight};
use super::{KB, Site, VERSIONS};
use crate::http3::{self, client as h3};

/// In a round-robin with the images, 200 KB would wait for 4,800 KB.
const IMAGES: usize = 24;
const AHEAD_BYTES_MAX: usize = 1_600 * KB;

async fn loading_images(site: &Site, version: Version) -> Visitor {
    let mut visitor = Visitor::connect(&site.bench, version).await;
    visitor.get_many(IMAGES, "/500", "i").await;
    visitor.read(200 * KB).await;
    visitor
}

async fn assert_overtakes(visitor: &mut Visitor, id: u32, case: &str) {
    let ahead = visitor.finish(id).await;
    assert!(visitor.received(id) >= 200 * KB, "{case}: the body has {} bytes", visitor.received(id));
    assert!(ahead < AHEAD_BYTES_MAX, "{case}: it waited for {ahead} bytes");
}

#[tokio::test]
async fn an_urgent_response_of_any_source_overtakes_images() {
    for version in VERSIONS {
        let site = Site::start(Config::default()).await;
        let mut visitor = loading_images(&site, version).await;
        for path in ["/200", "/cached/200", "/cached/200", "/compressed/200", "/files/200"] {
            let script = visitor.get(path, "u=1").await;
            assert_overtakes(&mut visitor, script, &format!("{version:?} {path}")).await;
        }
    }
}

#[tokio::test]
async fn small_responses_also_wait_for_their_turn() {
    for version in VERSIONS {
        let site = Site::start(Config::default()).await;
        let mut visitor = Visitor::connect(&site.bench, version).await;
        let script = visitor.get("/600", "u=1").await;
        visitor.read(1).await;
        let icons = visitor.get_many(100, "/files/16", "u=5, i").await;

        let ahead = visitor.finish(script).await;
        assert!(ahead < 800 * KB, "{version:?}: it waited for {ahead} bytes");
        for icon in icons {
            visitor.finish(icon).await;
            assert_eq!(visitor.received(icon), 16 * KB);
        }
    }
}

#[tokio::test]
async fn responses_that_are_not_incremental_are_sent_in_order() {
    for version in VERSIONS {
        let site = Site::start(Config::default()).await;
        let mut visitor = Visitor::connect(&site.bench, version).await;
        let scripts = visitor.get_many(IMAGES, "/200", "u=2").await;
        assert_overtakes(&mut visitor, scripts[1], &format!("{version:?}")).await;
    }
}

#[tokio::test]
async fn only_an_exclusive_weight_overrides_the_header() {
    let site = Site::start(Config::default()).await;
    let mut visitor = loading_images(&site, Version::Http2).await;

    let image = visitor.get_weighted("/200", "i", Some(Weight::Exclusive(220))).await;
    assert_overtakes(&mut visitor, image, "in HEADERS").await;

    let image = visitor.get_weighted("/200", "i", Some(Weight::Exclusive(147))).await;
    visitor.read(200 * KB).await;
    visitor.send_weight(image, Weight::Exclusive(220)).await;
    assert_overtakes(&mut visitor, image, "in PRIORITY").await;

    let script = visitor.get_weighted("/200", "u=2", Some(Weight::Shared(22))).await;
    assert_overtakes(&mut visitor, script, "Firefox's weight").await;
}

#[tokio::test]
async fn priority_update_overrides_the_header() {
    for version in VERSIONS {
        let site = Site::start(Config::default()).await;
        let mut visitor = loading_images(&site, version).await;

        let image = visitor.get("/200", "i").await;
        visitor.send_update(visitor.next_id, "u=1, i").await;
        visitor.read(200 * KB).await;
        visitor.send_update(image, "u=1, i").await;
        assert_overtakes(&mut visitor, image, &format!("{version:?} after the request")).await;

        let image = visitor.get("/200", "i").await;
        assert_overtakes(&mut visitor, image, &format!("{version:?} before the request")).await;
    }
}

#[tokio::test]
async fn a_css_background_overtakes_images_over_http3() {
    let site = Site::start(Config::default()).await;
    let mut visitor = loading_images(&site, Version::Http3).await;

    // Chromium repeats the header in a frame.
    visitor.send_update(visitor.next_id, "i").await;
    visitor.referer = "https://shop.test/theme.css";
    let background = visitor.get("/200", "i").await;
    assert_overtakes(&mut visitor, background, "the background").await;
}

#[tokio::test]
async fn priority_updates_count_as_a_flood() {
    for version in VERSIONS {
        let site = Site::start(Config::default()).await;
        let mut visitor = Visitor::connect(&site.bench, version).await;
        for number in 0..5_000 {
            visitor.send_update(visitor.next_id + 4 * number, "u=1").await;
        }
        visitor.expect_close().await;
    }
}

#[tokio::test]
async fn an_invalid_http3_priority_update_closes_the_connection() {
    const FRAME_ERROR: u64 = 0x106;
    const ID_ERROR: u64 = 0x108;

    let site = Site::start(Config::default()).await;
    for (payload, code) in [("", FRAME_ERROR), ("\x02u=1", ID_ERROR)] {
        let mut client = http3::connect(&site.bench, HOST).await.unwrap();
        client.control.write_all(&h3::frame(HTTP3_PRIORITY_UPDATE, payload)).await.unwrap();
        assert_eq!(client.closed().await, code);
    }
}
