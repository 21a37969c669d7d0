//! The limit on failed logins per client address.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

const FAILURES_MAX: u32 = 10;
const WINDOW: Duration = Duration::from_secs(5 * 60);
/// Addresses that are tracked. A new one replaces the oldest, so a full table locks nobody out.
const ADDRESSES_MAX: usize = 4096;

/// Failed logins by address.
#[derive(Default)]
pub(super) struct Attempts(Mutex<HashMap<IpAddr, Failures>>);

struct Failures {
    since: Instant,
    count: u32,
}

impl Attempts {
    /// Runs `check`, and counts a failure if it returns `None`.
    ///
    /// # Errors
    /// How long the address must wait. `check` was not run.
    pub(super) fn attempt<T>(
        &self,
        address: IpAddr,
        now: Instant,
        check: impl FnOnce() -> Option<T>,
    ) -> Result<Option<T>, Duration> {
        let (address, mut table) = (network(address), self.0.lock());
        let left = |failures: &Failures| WINDOW.saturating_sub(now.saturating_duration_since(failures.since));
        match table.get(&address) {
            Some(failures) if left(failures).is_zero() => drop(table.remove(&address)),
            Some(failures) if failures.count >= FAILURES_MAX => return Err(left(failures)),
            _ => {}
        }
        if let Some(passed) = check() {
            return Ok(Some(passed));
        }
        if table.len() >= ADDRESSES_MAX
            && !table.contains_key(&address)
            && let Some((&oldest, _)) = table.iter().min_by_key(|(_, failures)| failures.since)
        {
            table.remove(&oldest);
        }
        table.entry(address).or_insert(Failures { since: now, count: 0 }).count += 1;
        Ok(None)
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

    fn fail(attempts: &Attempts, address: IpAddr, now: Instant) -> Result<Option<()>, Duration> {
        attempts.attempt(address, now, || None)
    }

    #[test]
    fn a_network_is_limited_until_its_window_ends() {
        let (attempts, now) = (Attempts::default(), Instant::now());
        let address = |network, host| IpAddr::from([0x2001, 0xdb8, 0, network, 0, 0, 0, host]);
        for host in 0..10 {
            assert_eq!(fail(&attempts, address(1, host), now), Ok(None));
        }
        assert_eq!(attempts.attempt(address(1, 99), now, || Some(())), Err(WINDOW));
        assert_eq!(fail(&attempts, address(2, 99), now), Ok(None));
        assert_eq!(attempts.attempt(address(1, 99), now + WINDOW, || Some(())), Ok(Some(())));
    }

    #[test]
    fn a_full_table_stays_bounded_and_admits_new_addresses() {
        let (attempts, now) = (Attempts::default(), Instant::now());
        for address in (0..4200).map(Ipv4Addr::from_bits) {
            assert_eq!(fail(&attempts, address.into(), now), Ok(None));
        }
        assert_eq!(attempts.0.lock().len(), ADDRESSES_MAX);
    }
}
