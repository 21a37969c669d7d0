//! Faults that stay, at a minority of the voters. The others must go on while they last.

use tokio::time::Instant;

use super::invariants::{Availability, Currency, Observer};
use super::sabotage::Sabotage;
use super::world::World;
use crate::Role;

/// Long enough to see an outage that begins only after the first timeouts.
const DURATION_MS: u64 = 17_000;
const FORMATION_MS: u64 = 20_000;
const CHECK_MS: u64 = 100;

/// Which faults a run has.
#[derive(Clone, Copy, Debug)]
pub(super) enum Lasting {
    /// The seed chooses the hosts, and a fault for each of their links.
    Random,
    /// The same fault on all links of one host with this role.
    At(Role, Fault),
}

/// A fault of a host's link to another one, or of its disk. Times are in milliseconds.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    ReceivesLate(u64),
    SendsLate(u64),
    ReceivesNothing,
    SendsNothing,
    InboundFrozen,
    OutboundFrozen,
    FullDisk,
    SlowDisk(u64),
}

impl Fault {
    fn random() -> Self {
        let delay = fastrand::u64(100..200) << fastrand::u8(..6);
        match fastrand::u8(..10) {
            0 | 1 => Self::ReceivesLate(delay),
            2 => Self::SendsLate(delay),
            3 => Self::ReceivesNothing,
            4 => Self::SendsNothing,
            5 => Self::InboundFrozen,
            6 => Self::OutboundFrozen,
            7 => Self::FullDisk,
            8 => Self::SlowDisk(delay),
            _ => Self::SlowDisk(2 * DURATION_MS),
        }
    }

    fn inject(self, world: &mut World, host: usize, other: usize) {
        match self {
            Self::ReceivesLate(ms) => world.network.slow_down(other, host, ms),
            Self::SendsLate(ms) => world.network.slow_down(host, other, ms),
            Self::ReceivesNothing => world.network.cut(other, host),
            Self::SendsNothing => world.network.cut(host, other),
            Self::InboundFrozen => world.network.freeze(other, host),
            Self::OutboundFrozen => world.network.freeze(host, other),
            Self::FullDisk => world.hosts[host].disk.set_capacity(Some(0)),
            Self::SlowDisk(ms) => world.hosts[host].disk_ms = ms,
        }
    }
}

/// Forms the cluster, injects the faults, and checks the cluster while they last.
pub(super) fn play(world: &mut World, observer: &mut Observer, lasting: Lasting) -> Result<(), String> {
    while !world.is_whole() || host_with(world, Role::Learner).is_some() {
        (0..1000).try_for_each(|_| world.step(observer))?;
        if world.now > FORMATION_MS {
            return Err(format!("no cluster has formed: {}", world.describe()));
        }
    }
    let faults = choose(world, lasting).ok_or("there is no leader")?;
    for (host, other, fault) in &faults {
        fault.inject(world, *host, *other);
    }
    let healthy = (0..world.hosts.len()).filter(|host| faults.iter().all(|(broken, ..)| broken != host));
    let (availability, mut currency) = (Availability::new(healthy.collect(), world.now), Currency::default());
    for _ in 0..DURATION_MS / CHECK_MS {
        for host in &world.hosts {
            host.ask(|node| match world.setup.sabotage {
                Some(Sabotage::NoLinkReports) => node.topics.clear(),
                Some(Sabotage::AlwaysCurrent) => node.freshness.record_applied(Instant::now()),
                _ => {}
            });
        }
        (0..CHECK_MS).try_for_each(|_| world.step(observer))?;
        let checked = availability.check(world).and_then(|()| currency.check(world));
        checked.map_err(|violated| format!("{violated}, with {faults:?}{}", world.describe()))?;
    }
    Ok(())
}

/// The faults, each after the broken host and the other end of the link.
fn choose(world: &World, lasting: Lasting) -> Option<Vec<(usize, usize, Fault)>> {
    let count = world.hosts.len();
    let (role, fault) = match lasting {
        Lasting::At(role, fault) => (role, fault),
        Lasting::Random => (if fastrand::u8(..4) == 0 { Role::Follower } else { Role::Leader }, Fault::random()),
    };
    let host = host_with(world, role)?;
    let links = |host, fault| (0..count).filter(move |other| *other != host).map(move |other| (host, other, fault));
    let mut faults: Vec<_> = links(host, fault).collect();
    if matches!(lasting, Lasting::Random) {
        fastrand::shuffle(&mut faults);
        match fastrand::u8(..4) {
            0 => faults.truncate(fastrand::usize(1..count - 1)),
            1 => faults.iter_mut().for_each(|(.., fault)| *fault = Fault::random()),
            2 if count == 5 => faults.extend(links((host + 1) % count, Fault::random())),
            _ => {}
        }
    }
    Some(faults)
}

fn host_with(world: &World, role: Role) -> Option<usize> {
    world.hosts.iter().position(|host| host.ask(|node| node.lifecycle.status.borrow().role) == Some(role))
}
