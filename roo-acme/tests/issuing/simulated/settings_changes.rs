//! Changed settings retry a failing name once, within the CA's limits.

use std::time::Duration;

use roo_acme::{AcmeConfig, Challenges};
use tokio::time::sleep;

use super::ca::Incident::Problem;
use super::{DAY, HOUR, World};

const NAME: &str = "shop.example";
const ORIGINAL: fn(&mut AcmeConfig) = |_| {};
const CHANGED: fn(&mut AcmeConfig) = |config| config.email = Some("admin@shop.example".to_owned());

async fn restart(world: &mut World, configure: fn(&mut AcmeConfig)) {
    world.configure = configure;
    world.kill_one().await;
    sleep(Duration::from_secs(15)).await;
}

fn failing() -> World {
    let world = World::validating(Challenges::default(), Duration::ZERO);
    world.ca.fail(NAME, usize::MAX);
    world.cluster.want(&[NAME]);
    world
}

#[tokio::test(start_paused = true)]
async fn each_change_gets_one_attempt_however_often_nodes_restart() {
    let mut world = failing();
    world.start_node();
    sleep(DAY / 2).await;
    let before = world.ca.kinds(NAME).len();

    restart(&mut world, ORIGINAL).await;
    assert_eq!(world.ca.kinds(NAME).len(), before);
    restart(&mut world, CHANGED).await;
    assert_eq!(world.ca.kinds(NAME).len(), before + 1);

    for configure in [ORIGINAL, CHANGED, CHANGED].repeat(10) {
        restart(&mut world, configure).await;
    }
    sleep(HOUR).await;
    assert_eq!(world.ca.kinds(NAME).len(), before + 1);
}

#[tokio::test(start_paused = true)]
async fn settings_that_differ_at_every_start_keep_the_limit_of_failed_validations() {
    let mut world = failing();
    for _ in 0..30 {
        restart(&mut world, |config| config.email = Some(format!("{}@shop.example", fastrand::u64(..)))).await;
    }
    assert_eq!(world.ca.kinds(NAME).len(), 4);
}

#[tokio::test(start_paused = true)]
async fn a_change_ends_the_pause_that_the_old_settings_have_caused() {
    let mut world = World::validating(Challenges::default(), Duration::ZERO);
    restart(&mut world, |config| config.profile = Some("misspelled".to_owned())).await;
    world.cluster.want(&[NAME]);
    while world.cluster.attempts(NAME).is_none_or(|attempts| attempts.next_at < world.now() + HOUR / 6) {
        sleep(Duration::from_secs(1)).await;
    }

    restart(&mut world, ORIGINAL).await;
    assert_eq!(world.cluster.issued(NAME), 1);
}

#[tokio::test(start_paused = true)]
async fn retry_after_outlasts_a_change() {
    for refusal in [
        Problem(429, "rateLimited", "too many failed authorizations", 800),
        Problem(503, "serverInternal", "maintenance", 800),
    ] {
        let mut world = World::validating(Challenges::default(), Duration::ZERO);
        world.ca.fail_once("new-order", refusal);
        world.cluster.want(&[NAME]);
        sleep(HOUR / 60).await;

        restart(&mut world, CHANGED).await;
        sleep(HOUR / 6).await;
        assert_eq!(world.ca.requests("new-order"), 1, "{refusal:?}");
        sleep(HOUR / 12).await;
        assert_eq!(world.cluster.issued(NAME), 1, "{refusal:?}");
    }
}
