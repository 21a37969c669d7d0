//! What a name remembers of each challenge type, and which one its next order starts with.

use std::time::Duration;

use roo_acme::{Challenge, Challenges, ProbeConfig, Wish};
use tokio::time::sleep;

use super::{DAY, HOUR, World};
use crate::eventually;

const NAME: &str = "shop.example";

fn world() -> World {
    let world = World::validating(Challenges::default(), Duration::ZERO);
    world.cluster.want(&[NAME]);
    world
}

#[tokio::test(start_paused = true)]
async fn a_renewal_on_any_node_starts_with_the_type_that_last_worked() {
    let mut world = world();
    world.ca.block(&["http-01"]);
    sleep(HOUR).await;
    world.kill_one().await;
    sleep(70 * DAY).await;
    assert_eq!(world.ca.kinds(NAME), ["http-01", "tls-alpn-01", "tls-alpn-01"]);
}

#[tokio::test(start_paused = true)]
async fn a_request_starts_with_the_type_that_last_worked_although_it_has_failed_since() {
    let world = world();
    sleep(HOUR).await;
    world.ca.fail(NAME, 3);
    for _ in 0..2 {
        world.cluster.wish(NAME, Wish { at: world.now(), revoke: None });
        sleep(HOUR / 12).await;
    }
    assert_eq!(world.ca.kinds(NAME), ["http-01", "http-01", "tls-alpn-01", "http-01", "http-01"]);
}

#[tokio::test(start_paused = true)]
async fn requests_reach_each_type_whatever_the_backoff() {
    // One request long ago; or so many just now that the limit on failed validations delays the next type.
    for (requests, pause) in [(1, 12 * HOUR), (3, HOUR / 60)] {
        let world = world();
        sleep(HOUR).await;
        world.ca.block(&["http-01", "tls-alpn-01"]);
        for _ in 0..requests {
            world.cluster.wish(NAME, Wish { at: world.now(), revoke: None });
            sleep(pause).await;
        }
        world.ca.block(&["http-01"]);
        world.cluster.wish(NAME, Wish { at: world.now(), revoke: None });
        sleep(HOUR / 30).await;
        assert_eq!(world.cluster.issued(NAME), 2, "after {requests} requests: {:?}", world.ca.kinds(NAME));
    }
}

#[tokio::test(start_paused = true)]
async fn the_error_of_each_type_is_kept_through_other_failures() {
    let world = world();
    world.ca.fail(NAME, usize::MAX);
    sleep(HOUR / 60).await;
    let errors = "http-01: the ACME CA refused: dns: NXDOMAIN; tls-alpn-01: the ACME CA refused: dns: NXDOMAIN";
    assert_eq!(world.cluster.attempts(NAME).unwrap().last_error, errors);
    world.ca.go_down(DAY);
    sleep(HOUR).await;
    let error = world.cluster.attempts(NAME).unwrap().last_error;
    assert!(error.contains("nobody is there") && error.ends_with(errors), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_failure_to_sign_counts_once_and_is_no_failed_validation() {
    for is_unobserved in [false, true] {
        let mut world = world();
        world.ca.drop_first_order();
        if is_unobserved {
            eventually("a finalization", async || (world.ca.requests("finalize") > 0).then_some(())).await;
            world.kill_one().await;
        }
        sleep(HOUR).await;
        assert_eq!(world.ca.kinds(NAME), ["http-01", "http-01"]);
        assert_eq!((world.cluster.issued(NAME), world.cluster.failures_ever()), (1, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_validation_of_an_address_waits_for_no_dns() {
    let probe = ProbeConfig { resolver: Some(([127, 0, 0, 1], 1).into()), http_port: 1 };
    let world = World::validating(Challenges::default().with_probe(probe), Duration::ZERO);
    world.ca.fail("127.0.0.9", usize::MAX);
    world.cluster.want_from("127.0.0.9", roo_acme::IssuerKind::Acme);
    let attempts = eventually("a failure", async || world.cluster.attempts("127.0.0.9")).await;
    assert_eq!((attempts.challenge, attempts.waits_for()), (Some(Challenge::Http01), None));
}
