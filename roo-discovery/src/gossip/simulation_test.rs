//! Runs the protocol on a simulated network. Each seed gives one reproducible history.
#![allow(clippy::unwrap_used)]

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use fastrand::Rng;

use super::identity::{Identity, digest_of};
use super::members::{MemberCounts, Members, Millis};
use super::message::{Entry, MEMBERS_MAX, Message};
use super::view::{Update, View};
use crate::{Instance, InstanceId, Record, RecordId, Source};

const ROUND_MS: Millis = 1000;
const TTL_ROUNDS: usize = 30;
const FANOUT: usize = 2;

struct Process {
    members: Members,
    view: View,
    records: Vec<Record>,
    /// What the view has told the registry.
    heard: BTreeSet<RecordId>,
    expired: usize,
    /// The clock starts anywhere, and runs up to 10 % fast or slow.
    offset: Millis,
    percent: Millis,
    /// Only processes on the same side reach each other.
    side: u8,
}

struct Network {
    rng: Rng,
    processes: BTreeMap<usize, Process>,
    time: Millis,
    /// The share of messages that are lost.
    loss: f64,
    recorded: Vec<Message>,
}

fn address(index: usize) -> SocketAddr {
    ([127, 0, 0, 1], 10_000 + u16::try_from(index).unwrap()).into()
}

fn record(name: &str) -> Record {
    let id = InstanceId::at(&Source::gossip(), "127.0.0.1", 80);
    Instance::new(name.parse().unwrap(), id, "127.0.0.1:80".parse().unwrap(), Source::gossip()).into()
}

impl Process {
    fn now(&self, time: Millis) -> Millis {
        self.offset + time * self.percent / 100
    }

    fn beat(&mut self, time: Millis) {
        let now = self.now(time);
        self.view.set_local(self.records.iter().map(Record::id).collect(), now);
        self.members.beat(self.records.clone(), now);
        self.show(now);
    }

    fn merge(&mut self, message: &Message, time: Millis) {
        let now = self.now(time);
        if self.members.merge(message, now, now).has_new_records {
            self.show(now);
        }
    }

    fn show(&mut self, now: Millis) {
        for update in self.view.update(&self.members, false, now) {
            self.expired += usize::from(matches!(update, Update::Expire(_)));
            match update {
                Update::Put(record, _) => self.heard.insert(record.id()),
                Update::Delete(id) => self.heard.remove(&id),
                Update::Expire(record) => self.heard.remove(&record.id()),
            };
        }
    }
}

impl Network {
    /// `count` processes with one record each. The first is the seed.
    fn new(seed: u64, count: usize) -> Self {
        let mut network =
            Self { rng: Rng::with_seed(seed), processes: BTreeMap::new(), time: 0, loss: 0.0, recorded: Vec::new() };
        (0..count).for_each(|index| network.start(index, &format!("s{index}")));
        network
    }

    fn start(&mut self, index: usize, service: &str) {
        let ttl_ms = u32::try_from(TTL_ROUNDS * 1000).unwrap();
        let identity = Identity::new(&std::array::from_fn(|_| self.rng.u8(..)));
        let mut process = Process {
            members: Members::new(self.rng.fork(), identity, address(index), ttl_ms),
            view: View::new(|_| false),
            records: vec![record(service)],
            heard: BTreeSet::new(),
            expired: 0,
            offset: self.rng.i64(-1_000_000_000_000..1_000_000_000_000),
            percent: self.rng.i64(90..=110),
            side: 0,
        };
        process.beat(self.time);
        self.processes.insert(index, process);
    }

    fn at(&mut self, index: usize) -> &mut Process {
        self.processes.get_mut(&index).unwrap()
    }

    fn round(&mut self) {
        self.time += ROUND_MS;
        let (time, mut order): (_, Vec<usize>) = (self.time, self.processes.keys().copied().collect());
        self.rng.shuffle(&mut order);
        for caller in order {
            let process = self.at(caller);
            process.beat(time);
            let now = process.now(time);
            for peer in process.members.neighbours(FANOUT, &[address(0).to_string()], now) {
                self.exchange(caller, usize::from(peer.parse::<SocketAddr>().unwrap().port() - 10_000));
            }
        }
    }

    fn exchange(&mut self, caller: usize, listener: usize) -> Option<()> {
        (self.processes.get(&listener)?.side == self.processes[&caller].side).then_some(())?;
        let (time, first) = (self.time, self.send(caller, None)?);
        let second = self.send(listener, Some(&first))?;
        self.at(caller).merge(&second, time);
        let third = self.send(caller, Some(&second))?;
        self.at(listener).merge(&third, time);
        if self.recorded.len() < 200 {
            self.recorded.extend([second, third]);
        }
        Some(())
    }

    fn send(&mut self, from: usize, answered: Option<&Message>) -> Option<Message> {
        let now = self.processes[&from].now(self.time);
        let message = self.at(from).members.message(answered, address(from).ip(), now);
        (self.rng.f64() >= self.loss).then_some(message)
    }

    /// Whether each process shows exactly the records of the others on its side.
    fn is_converged(&self) -> bool {
        self.processes.iter().all(|(index, process)| {
            let others = self.processes.iter().filter(|(other, peer)| *other != index && peer.side == process.side);
            others.flat_map(|(_, peer)| &peer.records).map(Record::id).collect::<BTreeSet<_>>() == process.heard
        })
    }

    #[track_caller]
    fn converge(&mut self, rounds_max: usize, seed: u64) {
        let has_converged = (0..rounds_max).any(|_| {
            self.round();
            self.is_converged()
        });
        assert!(has_converged, "seed {seed}: {} processes need over {rounds_max} rounds", self.processes.len());
    }

    fn showing(&self, service: &str) -> BTreeSet<usize> {
        let id = record(service).id();
        self.processes.iter().filter(|(_, process)| process.heard.contains(&id)).map(|(index, _)| *index).collect()
    }
}

#[test]
fn a_change_reaches_everybody_in_a_logarithmic_number_of_rounds() {
    for (count, seeds) in [(4_usize, 10), (32, 5), (64, 1)] {
        for seed in 0..seeds {
            let (mut network, rounds_max) = (Network::new(seed, count), count.ilog2() as usize + 1);
            network.converge(rounds_max, seed);
            network.processes.remove(&0);
            network.at(1).records = vec![record("new"), record("s0")];
            let has_spread = (0..rounds_max).any(|_| {
                network.round();
                network.showing("new").len() == count - 2 && network.showing("s1").is_empty()
            });
            assert!(has_spread, "seed {seed}: {count} processes without their seed");
        }
    }
}

#[test]
fn lost_messages_and_skewed_clocks_expire_nobody() {
    for seed in 0..3 {
        let mut network = Network { loss: 0.25, ..Network::new(seed, 12) };
        network.converge(20, seed);
        (0..3 * TTL_ROUNDS).for_each(|_| network.round());
        assert!(network.is_converged() && network.processes.values().all(|process| process.expired == 0), "{seed}");
    }
}

#[test]
fn a_mesh_is_restarted_member_by_member_and_nothing_is_lost() {
    for seed in 0..3 {
        let mut network = Network::new(seed, 12);
        network.converge(5, seed);
        for index in 0..12 {
            network.start(index, &format!("s{index}"));
            network.converge(TTL_ROUNDS / 2, seed);
            for _ in 0..TTL_ROUNDS / 3 {
                network.round();
                assert!(network.is_converged(), "seed {seed}: after {index}");
            }
        }
        (0..TTL_ROUNDS).for_each(|_| network.round());
        let counts = |process: &Process| process.members.counts(process.now(network.time));
        assert!(network.processes.values().map(counts).all(|counts| counts.alive == 12), "{seed}");
    }
}

#[test]
fn a_partition_heals_even_without_the_seed() {
    for seed in 0..5 {
        let mut network = Network::new(seed, 12);
        network.converge(5, seed);
        network.processes.remove(&0);
        (6..12).for_each(|index| network.at(index).side = 1);
        network.at(7).records = vec![record("new")];
        network.converge(TTL_ROUNDS + 8, seed);
        assert_eq!(network.showing("s7").len() + network.showing("s0").len(), 0);
        (6..12).for_each(|index| network.at(index).side = 0);
        network.converge(10, seed);
    }
}

#[test]
fn the_dead_are_suspected_then_expire_and_replays_do_not_bring_them_back() {
    for seed in 0..5 {
        let mut network = Network::new(seed, 8);
        network.converge(4, seed);
        network.processes.remove(&5);
        let mut showing = network.showing("s5");
        for round in 1..2 * TTL_ROUNDS {
            network.round();
            let before = std::mem::replace(&mut showing, network.showing("s5"));
            assert!(showing.is_subset(&before), "seed {seed}: resurrected in round {round}");
            let process = &network.processes[&1];
            let counts = process.members.counts(process.now(network.time));
            assert!(round != 20 || (counts == MemberCounts { alive: 7, suspect: 1, dead: 0 } && showing.len() == 7));
            assert!(round < TTL_ROUNDS + 6 || showing.is_empty(), "seed {seed}: still shown in round {round}");
        }
        network.at(2).records.clear();
        network.converge(4, seed);
        for message in network.recorded.clone() {
            let time = network.time;
            network.processes.values_mut().for_each(|process| process.merge(&message, time));
        }
        assert!(network.is_converged(), "seed {seed}");
        assert!(network.processes.values().all(|process| process.expired == 1), "seed {seed}");
    }
}

#[test]
fn a_restart_is_seen_at_once_and_a_goodbye_deletes() {
    for seed in 0..5 {
        let mut network = Network::new(seed, 8);
        network.converge(4, seed);
        let now = network.processes[&3].now(network.time);
        network.at(3).members.leave(now);
        network.exchange(3, 4);
        network.processes.remove(&3);
        network.converge(4, seed);
        assert!(network.processes.values().all(|process| process.expired == 0), "seed {seed}");

        network.start(0, "restarted");
        (0..8).for_each(|_| network.round());
        assert_eq!(network.showing("restarted").len(), 6, "seed {seed}");
        network.converge(TTL_ROUNDS, seed);
    }
}

#[test]
fn a_record_removed_here_does_not_return_from_an_older_copy() {
    let mut network = Network::new(0, 2);
    network.at(1).records = vec![record("s0")];
    (0..3).for_each(|_| network.round());
    let time = network.time + 500;
    network.at(0).records.clear();
    network.at(0).beat(time);
    assert!(network.showing("s0").is_empty());
    (0..2).for_each(|_| network.round());
    assert_eq!(network.showing("s0"), [0].into(), "the other member still has it");
}

/// The first entry of a member without records. Each number gives another member.
fn signed_entry(number: u64) -> Entry {
    let mut seed = [0; 32];
    seed[..8].copy_from_slice(&number.to_be_bytes());
    let identity = Identity::new(&seed);

    let entry = Entry {
        id: identity.id(),
        address: Some(address(1)),
        heartbeat: 1,
        version: 1,
        age_ms: 0,
        ttl_ms: 1000,
        records: Some(Arc::default()),
        proof: None,
    };
    let proof = identity.sign(entry.claim(), digest_of(&[]), vec![address(1).ip()]);
    Entry { proof: Some(proof.into()), ..entry }
}

#[test]
fn the_table_is_bounded_and_the_dead_make_room() {
    let message = |numbers: std::ops::Range<u64>| Message { from: 1, entries: numbers.map(signed_entry).collect() };
    let mut members = Members::new(Rng::with_seed(0), Identity::new(&[0xff; 32]), address(0), 1000);
    assert!(members.merge(&message(0..3000), 0, 0).is_full);
    assert_eq!(members.message(None, address(1).ip(), 0).entries.len(), MEMBERS_MAX);
    members.beat(Vec::new(), 1000);
    assert!(!members.merge(&message(5000..5010), 1000, 1000).is_full);
    assert_eq!((members.counts(1000).alive, members.others().len()), (11, MEMBERS_MAX - 1));
    assert!(!members.merge(&message(6000..6001), 0, 1000).has_new_records, "it was delayed for its whole TTL");
}
