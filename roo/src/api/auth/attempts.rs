//! The limit on wrong tokens per client address.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Different guesses of the root token. After these no further one is checked.
const GUESSES_MAX: usize = 10;
/// Wrong tokens of any kind. After these a valid token still passes, and a wrong one is told to wait.
const FAILURES_MAX: u32 = 100;
const WINDOW: Duration = Duration::from_secs(5 * 60);
/// Addresses that are tracked. A new one replaces the oldest, so a full table locks nobody out.
const ADDRESSES_MAX: usize = 4096;

/// Failures by address.
#[derive(Default)]
pub(crate) struct Attempts(Mutex<HashMap<IpAddr, Failures>>);

struct Failures {
    since: Instant,
    count: u32,
    guesses: Vec<u64>,
}

impl Failures {
    fn remaining(&self, now: Instant) -> Duration {
        WINDOW.saturating_sub(now.saturating_duration_since(self.since))
    }
}

impl Attempts {
    /// Whether the address may try the root token.
    ///
    /// # Errors
    /// How long it must wait.
    pub(crate) fn check(&self, address: IpAddr, now: Instant) -> Result<(), Duration> {
        let table = self.0.lock();
        let exhausted = table.get(&network(address)).filter(|failures| failures.guesses.len() >= GUESSES_MAX);
        exhausted.map(|failures| failures.remaining(now)).filter(|remaining| !remaining.is_zero()).map_or(Ok(()), Err)
    }

    /// Counts a wrong token. `guess` identifies it if it could have been the root token. A repeated guess counts once, so
    /// that a client with an outdated token does not lock out the others at its address.
    ///
    /// # Errors
    /// How long the address should wait.
    pub(crate) fn fail(&self, address: IpAddr, now: Instant, guess: Option<u64>) -> Result<(), Duration> {
        let (address, mut table) = (network(address), self.0.lock());
        if table.get(&address).is_some_and(|failures| failures.remaining(now).is_zero()) {
            table.remove(&address);
        }
        if table.len() >= ADDRESSES_MAX
            && !table.contains_key(&address)
            && let Some((&oldest, _)) = table.iter().min_by_key(|(_, failures)| failures.since)
        {
            table.remove(&oldest);
        }
        let failures = table.entry(address).or_insert(Failures { since: now, count: 0, guesses: Vec::new() });
        let new_guess = guess.filter(|guess| !failures.guesses.contains(guess));
        failures.guesses.extend(new_guess);
        failures.count = failures.count.saturating_add(1);
        if failures.count > FAILURES_MAX { Err(failures.remaining(now)) } else { Ok(()) }
    }
}

/// An IPv6 client usually has a whole /64.
fn network(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() & (u128::MAX << 64)).into(),
        address => address,
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[test]
    fn a_network_is_limited_until_its_window_ends() {
        let (attempts, now) = (Attempts::default(), Instant::now());
        let address = |network, host| IpAddr::from([0x2001, 0xdb8, 0, network, 0, 0, 0, host]);
        for host in 0..10 {
            assert_eq!(attempts.check(address(1, host), now), Ok(()));
            assert_eq!(attempts.fail(address(1, host), now, Some(host.into())), Ok(()));
        }
        assert_eq!(attempts.check(address(1, 99), now), Err(WINDOW));
        assert_eq!(attempts.check(address(2, 99), now), Ok(()));
        assert_eq!(attempts.check(address(1, 99), now + WINDOW), Ok(()));
        assert_eq!(attempts.fail(address(1, 99), now + WINDOW, Some(99)), Ok(()));
        assert_eq!(attempts.check(address(1, 99), now + WINDOW), Ok(()));
    }

    #[test]
    fn a_full_table_stays_bounded_and_admits_new_addresses() {
        let (attempts, now) = (Attempts::default(), Instant::now());
        for address in (0..4200).map(Ipv4Addr::from_bits) {
            assert_eq!(attempts.fail(address.into(), now, None), Ok(()));
        }
        assert_eq!(attempts.0.lock().len(), ADDRESSES_MAX);
    }
}
