//! When a manual renewal request is sent, and which errors are its result.

use std::time::Duration;

use roo_acme::{Challenges, Wish};
use tokio::time::sleep;

use super::ca::{DIRECTORY, Rules, SECOND};
use super::{DAY, HOUR, World};
use crate::eventually;

const NAME: &str = "shop.example";
const SECONDS: Duration = Duration::from_secs(3);

fn request(world: &World) -> Wish {
    let wish = Wish { at: world.now(), revoke: None };
    world.cluster.wish(NAME, wish.clone());
    wish
}

#[tokio::test(start_paused = true)]
async fn a_request_ends_the_backoff_of_an_outage() {
    let world = World::validating(Challenges::default(), Duration::ZERO);
    world.ca.go_down(DAY);
    world.cluster.want(&[NAME]);
    while world.cluster.attempts(NAME).is_none_or(|attempts| attempts.next_at < world.now() + HOUR / 6) {
        sleep(SECONDS).await;
    }

    world.ca.go_down(Duration::ZERO);
    sleep(HOUR / 60).await;
    assert_eq!(world.cluster.issued(NAME), 0, "the backoff holds without a request");

    request(&world);
    sleep(SECONDS).await;
    assert_eq!(world.cluster.issued(NAME), 1);
    assert!(world.cluster.wishes.borrow().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_request_after_port_80_was_opened_spends_no_validation_on_port_443() {
    let world = World::validating(Challenges::default(), Duration::ZERO);
    world.ca.block(&["http-01", "tls-alpn-01"]);
    world.cluster.want(&[NAME]);
    sleep(HOUR / 15).await;

    world.ca.block(&["tls-alpn-01"]);
    request(&world);
    sleep(SECONDS).await;
    assert_eq!(world.ca.kinds(NAME), ["http-01", "tls-alpn-01", "http-01", "http-01"]);
}

#[tokio::test(start_paused = true)]
async fn the_result_has_the_error_of_each_ca_and_no_earlier_error() {
    let rules = Rules { life: 90 * DAY, latency: Duration::ZERO, gives_advice: false, limits: &[] };
    let world = World::of_two(1, rules.clone(), rules);
    world.ca.fail(NAME, usize::MAX);
    world.cluster.want(&[NAME]);
    sleep(2 * HOUR).await;

    world.ca.go_down(DAY);
    world.second().go_down(DAY);
    let wish = request(&world);
    let error = eventually("a result", async || world.cluster.attempts(NAME)?.request_error(&wish)).await;
    assert!(error.contains(DIRECTORY) && error.contains(SECOND) && !error.contains("NXDOMAIN"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn an_attempt_that_began_before_the_request_is_not_its_result() {
    let world = World::validating(Challenges::new([roo_acme::Challenge::Http01]), SECONDS);
    world.ca.fail(NAME, 1);
    world.cluster.want(&[NAME]);
    eventually("a validation", async || world.ca.is_validating().then_some(())).await;

    request(&world);
    sleep(7 * SECONDS).await;
    assert_eq!(world.cluster.issued(NAME), 1, "the backoff would last 30 s");
}
