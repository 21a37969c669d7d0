//! A CA that leaves an order undecided, or sends an invalid renewal window.

use std::time::Duration;

use roo_acme::{Challenge, Challenges, Wish};
use tokio::time::sleep;

use super::ca::Incident::Page;
use super::{DAY, HOUR, World};
use crate::eventually;

const NAME: &str = "shop.example";

fn world() -> World {
    let world = World::validating(Challenges::default(), Duration::ZERO);
    world.cluster.want(&[NAME]);
    world
}

#[tokio::test(start_paused = true)]
async fn a_stuck_order_is_replaced_after_an_hour_or_on_request() {
    for (is_processing, is_requested) in [(true, true), (true, false), (false, true), (false, false)] {
        let world = world();
        if is_processing {
            world.ca.stall_first_order()
        } else {
            world.ca.validate_for(DAY)
        }
        sleep(HOUR / 2).await;
        world.ca.validate_for(Duration::ZERO);
        assert_eq!((world.ca.tally(NAME).orders, world.cluster.certificate(NAME)), (1, None));
        if is_requested {
            world.cluster.wish(NAME, Wish { at: world.now(), revoke: None });
        }
        sleep(if is_requested { HOUR / 3 } else { HOUR }).await;
        let tally = world.ca.tally(NAME);
        assert_eq!((tally.orders, tally.issued), (2, 1), "processing: {is_processing}, requested: {is_requested}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_error_of_a_challenge_that_the_ca_retries_ends_the_attempt() {
    let world = world();
    world.ca.retry_first_challenge();
    let attempts = eventually("a failure", async || world.cluster.attempts(NAME)).await;
    assert!(attempts.last_error.contains("port 80 is closed"), "{attempts:?}");
    assert_eq!(attempts.challenge, Some(Challenge::Http01), "another type comes next");
    eventually("a certificate", async || world.cluster.certificate(NAME)).await;
}

#[tokio::test(start_paused = true)]
async fn a_renewal_window_that_does_not_end_after_its_start_is_ignored() {
    for (window, is_valid) in [
        (r#"{"suggestedWindow":{"start":"2026-01-02T00:00:00Z","end":"2026-01-02T00:00:01Z"}}"#, true),
        (r#"{"suggestedWindow":{"start":"2026-01-02T00:00:00Z","end":"2026-01-02T00:00:00Z"}}"#, false),
        (r#"{"suggestedWindow":{"start":"2026-01-02T00:00:00Z","end":"2026-01-01T00:00:00Z"}}"#, false),
    ] {
        let world = world();
        world.ca.inject(move |step, _| (step == "advice").then_some(Page(200, window, 21_600)));
        sleep(2 * DAY).await;
        assert_eq!(world.ca.tally(NAME).issued > 1, is_valid, "{window}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_explanation_of_a_renewal_window_is_logged_once() {
    const WINDOW: &str = r#"{"suggestedWindow":{"start":"2026-02-01T00:00:00Z","end":"2026-02-02T00:00:00Z"},
        "explanationURL":"https://ca.example/incident"}"#;
    let log = tempfile::NamedTempFile::new().unwrap();
    let _guard =
        tracing::subscriber::set_default(tracing_subscriber::fmt().with_writer(log.reopen().unwrap()).finish());
    let world = world();
    world.ca.inject(|step, _| (step == "advice").then_some(Page(200, WINDOW, 21_600)));
    sleep(2 * DAY).await;
    assert!(world.ca.requests("advice") > 1);
    assert_eq!(std::fs::read_to_string(log.path()).unwrap().matches("https://ca.example/incident").count(), 1);
}
