//! Registering accounts: early where EAB credentials expire, and again when the CA has deactivated one.

use std::time::Duration;

use roo_acme::{ExternalAccount, Item};
use tokio::time::sleep;

use super::ca::Incident::{Problem, ResponseLost, Timeout};
use super::ca::{Ca, DIRECTORY, Rules, SECOND};
use super::{DAY, HOUR, World};

const RULES: Rules =
    Rules { life: Duration::from_hours(6 * 24), latency: Duration::from_millis(400), gives_advice: true, limits: &[] };

#[tokio::test(start_paused = true)]
async fn a_fallback_ca_with_eab_gets_one_account_at_the_start() {
    let mut world = World::with_eab_fallback(3);
    sleep(Duration::from_mins(1)).await;
    assert_eq!((world.ca.accounts(), world.second().accounts()), (0, 1));
    world.kill_one().await;
    sleep(DAY).await;
    assert_eq!(world.second().requests("new-account"), 1);
    world.falls_back().await;
}

#[tokio::test(start_paused = true)]
async fn an_unreachable_fallback_ca_delays_no_order_and_is_registered_later() {
    let world = World::with_eab_fallback(2);
    world.second().inject(|_, _| Some(Timeout));
    sleep(Duration::from_secs(1)).await;
    world.cluster.want(&["shop.example"]);
    sleep(Duration::from_secs(10)).await;
    assert_eq!(world.authority("shop.example"), DIRECTORY);
    sleep(DAY).await;
    world.second().inject(|_, _| None);
    sleep(Duration::from_mins(16)).await;
    assert_eq!(world.second().accounts(), 1);
}

#[tokio::test(start_paused = true)]
async fn single_use_eab_credentials_survive_a_lost_response_and_a_crash() {
    for crashes in [false, true] {
        let mut world = World::with_eab_fallback(1);
        if crashes {
            crate::eventually("an account", async || (world.second().accounts() > 0).then_some(())).await;
            world.kill_one().await;
        } else {
            world.second().fail_once("new-account", ResponseLost);
        }
        sleep(HOUR).await;
        world.falls_back().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_deactivated_account_is_replaced_once_for_all_names() {
    let names = ["a.example", "b.example", "c.example", "d.example", "e.example"];
    for (status, in_mid_order) in [(403, false), (401, false), (403, true)] {
        let world = World::new(2, |clock| Ca::new(RULES, clock));
        world.ca.validate_for(Duration::from_secs(5));
        world.cluster.want(&names);
        match in_mid_order {
            true => crate::eventually("a validation", async || world.ca.is_validating().then_some(())).await,
            false => sleep(HOUR).await,
        }
        world.ca.deactivate_accounts(status);
        sleep(10 * DAY).await;
        for name in names {
            let is_valid = world.cluster.certificate(name).is_some_and(|found| found.not_after > world.now());
            assert!(is_valid, "{status}, {in_mid_order}: {:?}", world.cluster.attempts(name));
        }
        assert_eq!(world.ca.accounts(), 2, "{status}, {in_mid_order}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_caa_refusal_names_the_replaced_account_and_the_new_one() {
    let world = World::new(1, |clock| Ca::new(RULES, clock));
    world.cluster.want(&["a.example"]);
    sleep(HOUR).await;
    world.ca.deactivate_accounts(403);
    world.cluster.want(&["b.example"]);
    sleep(HOUR).await;
    world.ca.inject(|step, _| (step == "new-order").then_some(Problem(403, "caa", "CAA record prevents issuance", 0)));
    world.cluster.want(&["pinned.example"]);
    sleep(HOUR).await;
    let error = world.cluster.attempts("pinned.example").unwrap().last_error;
    assert!(error.contains("/account/0, set accounturi=") && error.ends_with("/account/1)"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn an_account_is_kept_when_the_ca_refuses_one_name_or_everybody() {
    for refuses_everybody in [false, true] {
        let world = World::new(1, |clock| Ca::new(RULES, clock));
        world.cluster.want(&["a.example"]);
        sleep(HOUR).await;
        let account = || world.cluster.item(&Item::Account { directory: DIRECTORY.to_owned() }).unwrap();
        let before = account();
        world.ca.inject(move |step, _| {
            let is_refused = step == "new-order" || refuses_everybody && step.ends_with("account");
            is_refused.then_some(Problem(403, "unauthorized", "account may not", 0))
        });
        world.cluster.want(&["b.example"]);
        sleep(HOUR).await;
        world.ca.inject(|_, _| None);
        sleep(DAY).await;
        assert!(world.cluster.certificate("b.example").is_some());
        assert!(account() == before && world.ca.accounts() == 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_refused_contact_is_left_out_except_with_eab() {
    let mut world = World::new(0, |clock| Ca::new(RULES, clock));
    world.configure = |config| {
        config.email = Some("you@example.com".to_owned());
        config.external_account = ExternalAccount::parse("kid-1:c2VjcmV0").ok();
    };
    world.start_node();
    world.cluster.want(&["a.example"]);
    sleep(HOUR).await;
    let error = world.cluster.attempts("a.example").unwrap().last_error;
    assert!(error.contains("--acme-email") && world.ca.accounts() == 0, "{error}");

    world.configure = |config| config.email = Some("you@example.com".to_owned());
    world.kill_one().await;
    sleep(DAY).await;
    assert_eq!((world.authority("a.example"), world.ca.accounts()), (DIRECTORY, 1));
}

impl World {
    fn with_eab_fallback(nodes: usize) -> Self {
        let mut world = Self::of_two(0, RULES, RULES);
        world.second_eab = Some(ExternalAccount::parse("kid-1:c2VjcmV0").unwrap());
        (0..nodes).for_each(|_| world.start_node());
        world
    }

    /// Checks that the second CA issues when the first one is down.
    async fn falls_back(&self) {
        self.ca.go_down(DAY);
        self.cluster.want(&["shop.example"]);
        sleep(HOUR).await;
        assert_eq!((self.authority("shop.example"), self.second().accounts()), (SECOND, 1));
    }
}
