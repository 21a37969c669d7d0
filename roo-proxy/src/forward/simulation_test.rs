//! Runs generated services through the real pick and the real passive health checks, in virtual time.
//!
//! `ROO_SEED` chooses the scenarios, and `ROO_SCENARIOS` their number. Only the network and the retry after a 503 are modelled.

#![allow(clippy::unwrap_used)]

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use fastrand::Rng;
use roo_route::Route;
use serde_json::json;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::pick::{Criteria, Picked, by_balance};
use super::report;
use crate::message::failure::Failure;
use crate::router::Entry;
use crate::services::ServiceTable;
use crate::upstream::group::{Sources, Tried};
use crate::upstream::health::HealthStates;
use crate::upstream::instance::{Cause, Chosen};
use crate::upstream::resolver::Name;

/// In seconds, as all times here.
const FAULTY: Range<f64> = 10.0..30.0;
const RECOVERED: Range<f64> = FAULTY.end + 10.0..50.0;
const CLIENT_TIMEOUT: f64 = 30.0;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    Refuses,
    Status(u16),
    Truncates,
    Freezes,
    HangsAfterHeaders,
    HangsOnHalf,
    Slow,
}

const FAULTS: [Fault; 8] = [
    Fault::Refuses,
    Fault::Status(500),
    Fault::Status(503),
    Fault::Truncates,
    Fault::Freezes,
    Fault::HangsAfterHeaders,
    Fault::HangsOnHalf,
    Fault::Slow,
];

#[derive(Clone, Debug)]
struct Scenario {
    seed: u64,
    weights: Vec<u8>,
    rate: f64,
    latency: f64,
    /// The shares of requests that take `slow_latency`, are POSTs, are streams, and get 500 on any instance.
    slow: f64,
    posts: f64,
    streams: f64,
    errors: f64,
    slow_latency: f64,
    /// The utilization of the instances' workers, if they are limited, and whether a full instance answers 503.
    load: Option<(f64, bool)>,
    /// The fault, and how many instances have it.
    fault: Option<(Fault, usize)>,
}

fn one_of<T: Copy>(rng: &mut Rng, values: &[T]) -> T {
    values[rng.usize(..values.len())]
}

fn scenarios() -> impl Iterator<Item = (Scenario, Rng)> {
    let variable = |name| std::env::var(name).ok().map(|value| value.parse::<u64>().unwrap());
    let count = variable("ROO_SCENARIOS").unwrap_or(32);
    let first = variable("ROO_SEED").unwrap_or(1);
    (0..count).map(move |number| {
        let seed = first.wrapping_add(number);
        let mut rng = Rng::with_seed(seed);
        let (instances, weight_max) = (one_of(&mut rng, &[2, 2, 3, 3, 5, 10]), one_of(&mut rng, &[1, 1, 4]));
        let scenario = Scenario {
            seed,
            weights: (0..instances).map(|_| rng.u8(1..=weight_max)).collect(),
            rate: one_of(&mut rng, &[2.0, 10.0, 20.0, 50.0, 200.0]),
            latency: one_of(&mut rng, &[0.003, 0.03, 0.1, 0.5]),
            slow: one_of(&mut rng, &[0.0, 0.0, 0.02, 0.2]),
            posts: one_of(&mut rng, &[0.0, 0.2, 1.0]),
            streams: one_of(&mut rng, &[0.0, 0.2]),
            errors: 0.0,
            slow_latency: one_of(&mut rng, &[0.7, 3.0, 25.0]),
            load: None,
            fault: None,
        };
        (scenario, rng)
    })
}

impl Scenario {
    fn share(&self, place: usize) -> f64 {
        f64::from(self.weights[place]) / f64::from(self.weights.iter().sum::<u8>())
    }

    fn workers(&self, place: usize) -> usize {
        let busy = self.rate * self.share(place) * (self.latency * (1.0 - self.slow) + self.slow_latency * self.slow);
        self.load.map_or(Semaphore::MAX_PERMITS, |(load, _)| (busy / load).ceil() as usize)
    }
}

struct Addresses(ServiceTable, HealthStates);

impl Sources for Addresses {
    fn name(&self, text: &Arc<str>) -> Arc<Name> {
        panic!("{text} is not an address")
    }

    fn services(&self) -> &ServiceTable {
        &self.0
    }

    fn health_states(&self) -> &HealthStates {
        &self.1
    }

    fn is_scaled(&self, _: &str) -> bool {
        false
    }
}

#[derive(Clone, Copy)]
struct Request {
    at: f64,
    work: f64,
    is_post: bool,
    is_stream: bool,
    is_error: bool,
    is_static: bool,
}

struct Served {
    at: f64,
    first_place: usize,
    /// Whether it failed, or took 2 s longer than its work.
    is_lost: bool,
}

struct Service {
    scenario: Scenario,
    entry: Entry,
    workers: Vec<Semaphore>,
}

fn seconds(seconds: f64) -> Duration {
    Duration::from_secs_f64(seconds)
}

impl Service {
    fn pick(&self, turn: usize, tried: &Tried) -> Picked {
        let criteria = Criteria { is_stream: false, ..Criteria::for_stream(turn, tried) };
        by_balance(&self.entry, self.entry.upstreams.group().as_deref().unwrap(), &criteria).ok().unwrap()
    }

    async fn attempt(&self, request: Request, Picked { mut in_flight, chosen, .. }: Picked) -> Result<(), Cause> {
        let (entry, place) = (&self.entry, in_flight.0.upstream.place);
        let fault = self.scenario.fault.filter(|(_, count)| place < *count && FAULTY.contains(&request.at));
        let fault = fault.map(|(fault, _)| fault);
        if fault == Some(Fault::Refuses) {
            report::failed(entry, &mut in_flight, chosen, Cause::Unconnected(Failure::Refused));
            return Err(Cause::Unconnected(Failure::Refused));
        }
        in_flight.0.connected();
        let sheds = matches!(self.scenario.load, Some((_, true))) && self.workers[place].available_permits() == 0;
        let status = match fault {
            Some(Fault::Status(status)) => status,
            Some(Fault::Freezes) => std::future::pending().await,
            Some(Fault::HangsOnHalf) if !request.is_static => std::future::pending().await,
            _ if sheds => 503,
            _ => {
                let _worker = self.workers[place].acquire().await;
                sleep(seconds(request.work + if fault == Some(Fault::Slow) { 5.0 } else { 0.0 })).await;
                if request.is_error { 500 } else { 200 }
            }
        };
        report::responded(entry, &mut in_flight, chosen, status, Instant::now());
        match fault {
            _ if status != 200 => return Err(Cause::Status(status)),
            Some(Fault::Truncates) if request.at + request.work < FAULTY.end => {
                report::failed(entry, &mut in_flight, Chosen::Turn, Cause::Unanswered(Failure::Reset));
                return Err(Cause::Unanswered(Failure::Reset));
            }
            _ if request.is_stream => {
                in_flight.begin_stream();
                tokio::spawn(async move {
                    sleep(seconds(CLIENT_TIMEOUT)).await;
                    drop(in_flight);
                });
            }
            Some(Fault::HangsAfterHeaders) => {
                in_flight.set_complete(false);
                std::future::pending::<()>().await;
            }
            _ => {}
        }
        Ok(())
    }

    async fn serve(self: Arc<Self>, request: Request) -> Served {
        let (began, mut tried) = (Instant::now(), Tried::default());
        let picked = self.pick(self.entry.upstreams.next_turn(), &tried);
        let first_place = tried[0].insert(picked.instance().clone()).upstream.place;
        let attempts = async {
            match self.attempt(request, picked).await {
                Err(cause) if cause.is_unconnected() || cause == Cause::Status(503) && !request.is_post => {
                    self.attempt(request, self.pick(self.entry.upstreams.turn(), &tried)).await
                }
                result => result,
            }
        };
        let has_failed = timeout(seconds(CLIENT_TIMEOUT), attempts).await != Ok(Ok(()));
        Served { at: request.at, first_place, is_lost: has_failed || began.elapsed() > seconds(request.work + 2.0) }
    }
}

/// Both kinds of run get the same requests.
async fn run(scenario: &Scenario, is_plain_round_robin: bool) -> Vec<Served> {
    let places = 0..scenario.weights.len();
    let to = |place: usize| json!({"url": format!("http://192.0.2.{}", place + 1), "weight": scenario.weights[place]});
    let mut route = json!({"to": places.clone().map(to).collect::<Vec<_>>()});
    if is_plain_round_robin {
        route["ejection"] = json!({"failures": 0});
    }
    let entry = Entry::for_subrequests("app.test:http".into(), route.to_string().parse::<Route>().unwrap());
    entry.upstreams.renew(&Addresses(ServiceTable::new([]), HealthStates::default()));
    let workers = places.map(|place| Semaphore::new(scenario.workers(place))).collect();
    let service = Arc::new(Service { scenario: scenario.clone(), entry, workers });
    // For the jitter of ejections.
    fastrand::seed(scenario.seed);
    let (mut rng, began, mut at, mut requests) = (Rng::with_seed(!scenario.seed), Instant::now(), 0.0, Vec::new());
    while at < RECOVERED.end {
        sleep_until(began + seconds(at)).await;
        let work = if rng.f64() < scenario.slow { scenario.slow_latency } else { scenario.latency * (0.5 + rng.f64()) };
        let [is_post, is_stream, is_error, is_static] =
            [scenario.posts, scenario.streams, scenario.errors, 0.5].map(|share| rng.f64() < share);
        requests.push(tokio::spawn(service.clone().serve(Request {
            at,
            work,
            is_post,
            is_stream,
            is_error,
            is_static,
        })));
        at -= (1.0 - rng.f64()).ln() / scenario.rate;
    }
    let mut served = Vec::new();
    for request in requests {
        served.push(request.await.unwrap());
    }
    served
}

fn count(served: &[Served], counts: impl Fn(&Served) -> bool) -> f64 {
    served.iter().filter(|served| counts(served)).count() as f64
}

#[tokio::test(start_paused = true)]
async fn equal_instances_do_no_worse_than_under_round_robin() {
    let mut violations = Vec::new();
    for (mut scenario, mut rng) in scenarios() {
        scenario.errors = one_of(&mut rng, &[0.0, 0.0, 0.02, 0.3]);
        match rng.u8(..3) {
            0 => scenario.load = Some((one_of(&mut rng, &[0.7, 0.9, 1.5]), rng.bool())),
            1 => scenario.fault = Some((one_of(&mut rng, &FAULTS[1..]), scenario.weights.len())),
            _ => {}
        }
        let runs = [run(&scenario, false).await, run(&scenario, true).await];
        let [lost, plain] = runs.each_ref().map(|served| count(served, |it| it.is_lost));
        if lost > plain + 3.0 * plain.sqrt() + 0.01 * runs[0].len() as f64 {
            violations.push(format!("lost {lost}, round-robin {plain}: {scenario:?}"));
        }
        // With limited workers, one instance can really be full while another is not.
        for place in (0..scenario.weights.len()).filter(|_| scenario.load.is_none()) {
            let [got, due] = runs.each_ref().map(|served| count(served, |it| it.first_place == place));
            if got < 0.95 * due - 2.0 * due.sqrt() {
                violations.push(format!("instance {place} got {got} of {due}: {scenario:?}"));
            }
        }
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

#[tokio::test(start_paused = true)]
async fn very_different_weights_hold_while_all_instances_are_equally_bad() {
    let mut violations = Vec::new();
    for (mut scenario, mut rng) in scenarios() {
        scenario.weights = one_of::<&[u8]>(&mut rng, &[&[9, 1], &[80, 15, 5], &[8, 8, 1, 1]]).to_vec();
        scenario.rate = one_of(&mut rng, &[5.0, 10.0, 20.0]);
        let fault = one_of(&mut rng, &[Fault::Status(500), Fault::Truncates, Fault::Slow]);
        scenario.fault = Some((fault, scenario.weights.len()));
        let served = run(&scenario, false).await;
        let due = count(&served, |it| FAULTY.contains(&it.at)) * scenario.share(0);
        let got = count(&served, |it| FAULTY.contains(&it.at) && it.first_place == 0);
        if got < 0.95 * due - 2.0 * due.sqrt() {
            violations.push(format!("the largest instance got {got} of {due:.0}: {scenario:?}"));
        }
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}

#[tokio::test(start_paused = true)]
async fn a_small_instance_is_not_ejected_for_a_common_outage_that_has_ended() {
    for weights in [vec![2, 1, 4], vec![4, 1], vec![9, 1]] {
        let scenario = Scenario {
            seed: 244,
            fault: Some((Fault::Status(500), weights.len())),
            weights,
            rate: 20.0,
            latency: 0.1,
            slow: 0.0,
            posts: 1.0,
            streams: 0.0,
            errors: 0.3,
            slow_latency: 0.7,
            load: None,
        };
        let runs = [run(&scenario, false).await, run(&scenario, true).await];
        let [got, due] = runs.each_ref().map(|served| count(served, |it| it.first_place == 1));
        assert!(got >= due, "got {got} of {due}: {scenario:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn one_bad_instance_costs_few_requests_and_gets_its_share_back() {
    let mut violations = Vec::new();
    for (mut scenario, _) in scenarios() {
        let fault = FAULTS[scenario.seed as usize % FAULTS.len()];
        scenario.fault = Some((fault, 1));
        let served = run(&scenario, false).await;
        // Nothing can be known of a request before it is overdue.
        let unknowable = scenario.rate * scenario.share(0) * (2.0 * scenario.latency).max(0.1);
        // An instance that passes some probes is detected anew after each: 2 s later, and then every 4 s.
        let is_partial = fault == Fault::HangsOnHalf || fault == Fault::HangsAfterHeaders && scenario.streams > 0.0;
        let detections = if is_partial { 6.0 } else { 1.0 };
        // Among requests that are slow by nature, detection takes longer and there is a probe every second.
        // Half of a window can then be needed to tell a partial hang from them.
        let (evidence, probes) = match (scenario.slow > 0.0, fault) {
            (true, Fault::HangsOnHalf) => (32.0 + 3.0 * unknowable, 20.0),
            (true, _) => (10.0 + 2.0 * unknowable, 20.0),
            (false, _) => (5.0 + unknowable, 4.0),
        };
        let (lost, bound) = (count(&served, |it| it.is_lost), detections * (unknowable + evidence) + probes);
        if lost > bound {
            violations.push(format!("lost {lost}, more than {bound:.0}: {scenario:?}"));
        }
        let due = count(&served, |it| RECOVERED.contains(&it.at)) * scenario.share(0);
        let got = count(&served, |it| RECOVERED.contains(&it.at) && it.first_place == 0);
        if got < 0.8 * due - 2.0 {
            violations.push(format!("got {got} of {due:.0} after recovering: {scenario:?}"));
        }
    }
    assert!(violations.is_empty(), "{}", violations.join("\n"));
}
