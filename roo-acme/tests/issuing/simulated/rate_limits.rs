//! Only the CA refuses a routed name or a person's request. The configured limits ration the other names.

use std::time::Duration;

use roo_acme::{Limit, Limits, Meant, Reason, Revocation, Wish};
use tokio::time::sleep;

use super::ca::Incident::Problem;
use super::ca::{Ca, Rules};
use super::{DAY, HOUR, World};

const NAME: &str = "a.shop.example";
const SOON: Duration = Duration::from_secs(20);

/// One node that expects the CA to allow four of everything in a week. The CA has no limit.
fn world() -> World {
    let rules = Rules { life: 90 * DAY, latency: Duration::ZERO, gives_advice: false, limits: &[] };
    let mut world = World::new(0, |clock| Ca::new(rules, clock));
    let limit = Some(Limit { count: 4, window: 7 * DAY });
    world.limits = Limits { orders: limit, domain: limit };
    world.start_node();
    world
}

async fn renew(world: &World, name: &str) {
    world.cluster.wish(name, Wish { at: world.now(), revoke: None });
    sleep(SOON).await;
}

async fn revoke(world: &World) {
    let meant = Meant::both(&world.cluster.certificate(NAME).unwrap()).ok();
    let revoke = Some(Revocation { reason: Reason::KeyCompromise, renew: true, serial: None, meant });
    world.cluster.wish(NAME, Wish { at: world.now(), revoke });
    sleep(SOON).await;
}

#[tokio::test(start_paused = true)]
async fn no_estimate_delays_a_routed_name_a_request_or_a_replacement() {
    let world = world();
    let names = [NAME, "b.shop.example", "c.shop.example", "d.shop.example", "e.shop.example"];
    world.cluster.want(&names);
    sleep(SOON).await;
    assert_eq!(names.map(|name| world.cluster.issued(name)), [1; 5]);
    world.ca.fail(NAME, 5);
    for _ in 0..8 {
        renew(&world, NAME).await;
    }
    let issued = world.ca.tally(NAME).issued;
    assert!(issued >= 4, "{:?}", world.ca.tally(NAME));
    revoke(&world).await;
    assert_eq!((world.ca.tally(NAME).issued, world.cluster.certificate(NAME).unwrap().revoked), (issued + 1, None));
}

#[tokio::test(start_paused = true)]
async fn a_limit_on_new_names_does_not_delay_the_replacement_of_a_revoked_certificate() {
    let world = world();
    world.cluster.want(&[NAME]);
    sleep(SOON).await;
    world.ca.fail_once("new-order", Problem(429, "rateLimited", "too many certificates for shop.example", 86_400));
    for name in ["b.shop.example", "c.shop.example"] {
        world.cluster.want(&[name]);
        sleep(SOON).await;
    }
    assert!(world.waiting("c.shop.example").await.unwrap().why.contains("a rate limit for shop.example"));
    revoke(&world).await;
    assert_eq!(world.ca.tally(NAME).issued, 2);
}

#[tokio::test(start_paused = true)]
async fn a_request_is_sent_while_a_ca_is_paused_after_an_outage() {
    let world = world();
    world.ca.go_down(2 * HOUR);
    world.cluster.want(&[NAME, "b.shop.example"]);
    sleep(2 * HOUR).await;
    renew(&world, NAME).await;
    assert_eq!(world.cluster.issued(NAME), 1);
}

#[tokio::test(start_paused = true)]
async fn a_rationed_name_waits_until_it_is_requested_or_routed() {
    for (limit, names) in [
        ("`domain`", ["a.shop.example", "b.shop.example", "c.shop.example", "d.shop.example", "e.shop.example"]),
        ("`orders`", ["a.example", "b.example", "c.example", "d.example", "e.example"]),
    ] {
        let mut world = world();
        world.cluster.want_rationed(&names);
        sleep(HOUR).await;
        world.kill_one().await;
        sleep(HOUR).await;
        assert_eq!(names.map(|name| world.cluster.issued(name)), [1, 1, 0, 0, 0], "one of three is reserved");
        let waiting = world.waiting(names[4]).await.unwrap();
        assert!(waiting.why.contains(limit) && waiting.until > world.now() + DAY, "{waiting:?}");
        renew(&world, names[2]).await;
        world.cluster.wanted.send_modify(|wanted| wanted.set_rationed(names[3], false));
        sleep(SOON).await;
        assert_eq!(names.map(|name| world.cluster.issued(name)), [1, 1, 1, 1, 0]);
        sleep(7 * DAY).await;
        assert_eq!(world.cluster.issued(names[4]), 1);
    }
}

#[tokio::test(start_paused = true)]
async fn the_backoff_stays_within_the_limit_on_failed_validations() {
    for is_internal_error in [false, true] {
        let mut world = World::at_lets_encrypt(0);
        world.limits = Limits::default();
        world.start_node();
        world.ca.fail(NAME, usize::MAX);
        if is_internal_error {
            world.ca.blame_itself();
        }
        world.cluster.want(&[NAME]);
        sleep(DAY).await;
        assert_eq!((world.ca.refusals().first(), world.ca.tally(NAME).failures > 5), (None, true));
    }
}

#[tokio::test(start_paused = true)]
async fn a_limit_that_is_hit_often_ends_when_the_ca_says() {
    let world = world();
    world.ca.inject(|step, _| (step == "new-order").then_some(Problem(429, "rateLimited", "this exact set", 3_600)));
    world.cluster.want(&[NAME]);
    sleep(DAY + HOUR / 2).await;
    assert_eq!(world.ca.requests("new-order"), 25);
}
