//! An operator who makes mistakes: rolls disks back, clones nodes, empties disks, sets clocks, stops nodes, and rescues
//! any node at any moment.
//!
//! Three hosts run a cluster, and a fourth is free for a clone. Clients write keys that are never overwritten. After the
//! network has healed, [`checks`] looks for every acknowledged key.
#![allow(clippy::unwrap_used)]

mod checks;
mod drills;
mod inspect;
mod old_snapshots;
mod rescues;
mod sabotage;
mod stops;

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;

use super::host::Crash;
use super::invariants::Observer;
use super::world::World;
use crate::disk::SimulatedDisk;
use crate::{ClusterId, Key, Peers, PutOptions};

pub(super) const HOSTS: usize = 4;
const MEMBERS: [usize; 3] = [0, 1, 2];
const CLONE: usize = 3;

const HOUR_MS: i64 = 3_600_000;

/// Between two writes.
const WRITE_MS: u64 = 200;

/// What has not happened after so much simulated time never will.
const PATIENCE_MS: u64 = 60_000;

/// The time that Roo gives the handover of a vote and the shutdown of the store.
const STOP_MS_MAX: u64 = 9000;

/// An acknowledged write.
#[derive(Clone, Debug)]
struct Write {
    key: String,
    cluster: ClusterId,
    /// When the client began it.
    began_ms: u64,
}

struct Operator<'a> {
    world: &'a mut World,
    observer: &'a mut Observer,
    is_writing: bool,
    acknowledged: Arc<Mutex<Vec<Write>>>,
    /// The keys whose last copy the operator has destroyed.
    destroyed: BTreeSet<String>,
    /// Snapshots of whole disks, each with its host.
    snapshots: Vec<(usize, SimulatedDisk)>,
    /// The clone has a cluster of its own, so it is no duplicate of a member.
    is_clone_rescued: bool,
}

/// Makes random mistakes, heals the network, and checks the result.
pub(super) fn play(world: &mut World, observer: &mut Observer) -> Result<(), String> {
    for host in &mut world.hosts {
        host.clock_offset_ms = fastrand::i64(-1..=1) * HOUR_MS;
    }
    let mut operator = Operator::new(world, observer);
    if fastrand::bool() {
        operator.bootstrap()?;
    } else {
        operator.grow(&MEMBERS)?;
    }

    for host in MEMBERS {
        operator.take_snapshot(host);
        operator.pass(fastrand::u64(..600))?;
    }
    for _ in 0..fastrand::u8(1..=5) {
        operator.make_mistake()?;
        operator.pass(fastrand::u64(..3000))?;
    }
    operator.finish()
}

impl<'a> Operator<'a> {
    fn new(world: &'a mut World, observer: &'a mut Observer) -> Self {
        world.pause_clients(true);
        Self {
            world,
            observer,
            is_writing: true,
            acknowledged: Arc::default(),
            destroyed: BTreeSet::new(),
            snapshots: Vec::new(),
            is_clone_rescued: false,
        }
    }

    /// Starts a cluster of three, and writes to it.
    fn bootstrap(&mut self) -> Result<(), String> {
        self.start(&MEMBERS);
        self.until(|operator| operator.are_one_cluster(&MEMBERS))?;
        self.pass(1000)
    }

    /// Starts the first host alone, takes a snapshot of it, and then adds the other hosts.
    fn grow(&mut self, hosts: &[usize]) -> Result<(), String> {
        let first = hosts[0];
        self.world.start_with_peers(first, Peers::Alone);
        self.until(|operator| !operator.keys_of(first).is_empty())?;
        self.take_snapshot(first);

        self.start(&hosts[1..]);
        self.until(|operator| operator.are_one_cluster(hosts))?;
        self.write(first);
        self.pass(1000)
    }

    fn make_mistake(&mut self) -> Result<(), String> {
        let host = fastrand::usize(..MEMBERS.len());
        let others: Vec<usize> = MEMBERS.into_iter().filter(|other| *other != host).collect();
        match fastrand::u8(..12) {
            0 => self.take_snapshot(host),
            1 => self.roll_back(&[host]),
            2 | 3 => {
                self.cut_off(host);
                self.roll_back(&others[..fastrand::usize(1..=2)]);
            }
            4 => self.replace_disk(host, SimulatedDisk::new()),
            5 => self.clone_node(host),
            6 => {
                self.cut_off(CLONE);
                self.clone_node(host);
                self.rescue(CLONE)?;
            }
            7 => {
                self.cut_off(host);
                self.rescue(host)?;
            }
            8 => self.rescue(fastrand::usize(..HOSTS))?,
            9 => {
                self.stop(&[host], 0)?;
                self.start(&[host]);
            }
            10 => {
                self.note(format_args!("reboots host {host} with its clock set back"));
                self.kill(&[host]);
                self.world.hosts[host].clock_offset_ms -= HOUR_MS;
                self.start(&[host]);
            }
            _ => self.heal(),
        }
        Ok(())
    }

    fn note(&self, what: std::fmt::Arguments<'_>) {
        self.world.network.note(format_args!("the operator {what}"), &[]);
        if std::env::var_os("ROO_SIM_SEED").is_some() {
            println!("{} ms: the operator {what}", self.world.now);
        }
    }

    fn start(&mut self, hosts: &[usize]) {
        for host in hosts {
            self.world.start(*host);
        }
    }

    fn kill(&mut self, hosts: &[usize]) {
        for host in hosts {
            self.world.crash(*host, Crash::Kill);
        }
    }

    /// Stops hosts gracefully, with `gap_ms` between the signals. Each process exits as soon as its store has stopped.
    fn stop(&mut self, hosts: &[usize], gap_ms: u64) -> Result<(), String> {
        self.note(format_args!("stops the hosts {hosts:?}"));
        let mut waiting = hosts.iter().copied().peekable();
        let mut stopping = Vec::new();
        let mut next_signal = self.world.now;

        while waiting.peek().is_some() || !stopping.is_empty() {
            while let Some(host) = waiting.next_if(|_| self.world.now >= next_signal) {
                stopping.push((host, self.world.hosts[host].stop(&self.world.network)));
                next_signal += gap_ms;
            }
            self.pass(1)?;
            for (host, _) in stopping.extract_if(.., |(_, task)| task.as_ref().is_none_or(|it| it.is_finished())) {
                self.kill(&[host]);
            }
            if self.world.now > next_signal + STOP_MS_MAX {
                return Err(format!("a stop takes too long{}", self.world.describe()));
            }
        }
        Ok(())
    }

    fn cut_off(&self, host: usize) {
        self.note(format_args!("cuts host {host} off"));
        for other in 0..HOSTS {
            self.world.network.cut(host, other);
            self.world.network.cut(other, host);
        }
    }

    fn heal(&self) {
        self.note(format_args!("heals the network"));
        self.world.network.heal();
    }

    fn take_snapshot(&mut self, host: usize) {
        self.note(format_args!("takes a snapshot of host {host}"));
        self.snapshots.push((host, self.world.hosts[host].disk.settled()));
    }

    /// Restarts each host from one of its snapshots.
    fn roll_back(&mut self, hosts: &[usize]) {
        self.kill(hosts);
        for host in hosts {
            self.note(format_args!("rolls host {host} back"));
            let own: Vec<_> = self.snapshots.iter().filter(|(of, _)| of == host).collect();
            let disk = own[fastrand::usize(..own.len())].1.settled();
            self.replace_disk(*host, disk);
        }
    }

    fn clone_node(&mut self, original: usize) {
        self.note(format_args!("clones host {original}"));
        self.is_clone_rescued = false;
        self.replace_disk(CLONE, self.world.hosts[original].disk.settled());
    }

    /// Restarts a host with another disk.
    fn replace_disk(&mut self, host: usize, disk: SimulatedDisk) {
        self.destroy_disk(host, disk);
        self.world.start(host);
    }

    /// Stops a host and gives it another disk.
    fn destroy_disk(&mut self, host: usize, disk: SimulatedDisk) {
        self.note(format_args!("destroys the disk of host {host}"));
        self.kill(&[host]);
        self.world.hosts[host].replace_disk(disk);

        let left: BTreeSet<String> = self.world.hosts.iter().flat_map(|host| inspect::all_keys(&host.disk)).collect();
        let acknowledged = self.acknowledged.lock();
        self.destroyed.extend(acknowledged.iter().map(|write| write.key.clone()).filter(|key| !left.contains(key)));
    }

    /// Asks a host for a rescue, which it may refuse, and waits for its restart.
    fn rescue(&mut self, host: usize) -> Result<(), String> {
        self.pass(200)?;
        let Some(store) = self.world.hosts[host].store() else { return Ok(()) };
        let before = self.cluster_of(host);
        let Some(task) = self.world.hosts[host].spawn(|_| async move { drop(store.rescue().await) }) else {
            return Ok(());
        };
        self.until(|_| task.is_finished())?;
        self.pass(600)?;

        let former = self.world.hosts[host].node().map(|node| node.identity.former()).unwrap_or_default();
        let is_rescued = before.is_some_and(|cluster| former.contains(&cluster));
        self.note(format_args!("runs a rescue on host {host}, which succeeds: {is_rescued}"));
        self.is_clone_rescued |= host == CLONE && is_rescued;
        Ok(())
    }

    fn cluster_of(&self, host: usize) -> Option<ClusterId> {
        self.world.hosts[host].node()?.identity.cluster()
    }

    fn is_ready(&self, host: usize) -> bool {
        self.world.hosts[host].node().is_some_and(|node| node.lifecycle.status.borrow().is_ready())
    }

    /// Whether these hosts are ready, and are the voters of one cluster.
    fn are_one_cluster(&self, hosts: &[usize]) -> bool {
        let voters =
            |host: usize| self.world.hosts[host].node().map(|node| node.lifecycle.status.borrow().reachable_voters().1);
        let cluster = self.cluster_of(hosts[0]);
        hosts
            .iter()
            .all(|host| self.is_ready(*host) && self.cluster_of(*host) == cluster && voters(*host) == Some(hosts.len()))
    }

    fn pass(&mut self, ms: u64) -> Result<(), String> {
        for _ in 0..ms {
            if self.is_writing && self.world.now.is_multiple_of(WRITE_MS) {
                self.write(fastrand::usize(..HOSTS));
            }
            self.world.step(self.observer)?;
        }
        Ok(())
    }

    fn until(&mut self, holds: impl Fn(&Self) -> bool) -> Result<(), String> {
        self.until_ok(|operator| holds(operator).then_some(()).ok_or_else(|| "waited in vain".to_owned()))
    }

    fn until_ok(&mut self, check: impl Fn(&Self) -> Result<(), String>) -> Result<(), String> {
        let deadline = self.world.now + PATIENCE_MS;
        loop {
            match check(self) {
                Ok(()) => return Ok(()),
                Err(violated) if self.world.now >= deadline => {
                    return Err(format!("{violated}{}", self.world.describe()));
                }
                Err(_) => self.pass(100)?,
            }
        }
    }

    /// Begins to write a new key through a host.
    fn write(&self, host: usize) {
        let (Some(store), Some(cluster)) = (self.world.hosts[host].store(), self.cluster_of(host)) else { return };
        let write = Write { key: format!("written-{}-{host}", self.world.now), cluster, began_ms: self.world.now };
        let acknowledged = Arc::clone(&self.acknowledged);
        self.world.hosts[host].spawn(|_| async move {
            let key = Key::try_new(write.key.as_str()).unwrap();
            if store.put(key, "value".into(), PutOptions::default()).await.is_ok() {
                acknowledged.lock().push(write);
            }
        });
    }

    /// Stops a clone that is a duplicate of a member, as `roo doctor` says. Then heals the network and runs the checks.
    fn finish(&mut self) -> Result<(), String> {
        if self.world.hosts[CLONE].is_up() && !self.is_clone_rescued {
            self.destroy_disk(CLONE, SimulatedDisk::new());
        }
        let working = self.find_working_clusters()?;

        self.heal();
        self.pass(checks::SETTLE_MS)?;
        self.is_writing = false;
        self.until_ok(Self::check_same_state)?;
        self.until_ok(Self::check_no_write_is_lost)?;
        self.until_ok(|operator| operator.check_data_is_kept(&working))
    }
}
