//! Logs the addresses of callers without a token, so that an operator can find the scripts that need one.

use std::collections::HashSet;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use roo_util::LogThrottle;

use crate::api::ApiError;

/// An address is logged once in this time.
const WINDOW: Duration = Duration::from_secs(10 * 60);
/// Addresses that are logged in one window.
const ADDRESSES_MAX: usize = 32;

/// The addresses that were logged in the current window.
#[derive(Default)]
pub(crate) struct Refusals(Mutex<Window>);

#[derive(Default)]
struct Window {
    start: Option<Instant>,
    addresses: HashSet<IpAddr>,
}

impl Refusals {
    pub(super) fn log(&self, address: IpAddr, path: &str, how_to_unlock: &str) {
        // The CLI and the dashboard call this path to find out whether they need a token.
        if path == "/roo/v1/session" {
            return;
        }

        let address = address.to_canonical();
        if self.is_due(address, Instant::now()) {
            tracing::warn!(
                client = %address,
                path,
                "refused an API call without a token; give the caller a token from `roo token add`. To admit private \
                 addresses, {how_to_unlock}"
            );
        }
    }

    fn is_due(&self, address: IpAddr, now: Instant) -> bool {
        let mut window = self.0.lock();
        if window.start.is_none_or(|start| now.saturating_duration_since(start) >= WINDOW) {
            *window = Window { start: Some(now), addresses: HashSet::new() };
        }
        window.addresses.len() < ADDRESSES_MAX && window.addresses.insert(address)
    }
}

/// The refusal of an unlocked API for a caller without a token that comes through Docker's relay. It is logged too.
pub(crate) fn relayed(address: IpAddr, fix: &str) -> ApiError {
    static THROTTLE: LogThrottle = LogThrottle::new(WINDOW);

    let address = address.to_canonical();
    let rule = format!("{address} may be Docker's relay, which hides the addresses of strangers, so it needs a token");
    if THROTTLE.allows() {
        tracing::warn!("the API is unlocked, but {rule}; {fix}");
    }
    ApiError::token_needed().hint(format!("{rule}; {fix}"))
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    #[test]
    fn a_window_logs_each_address_once_and_has_a_limit() {
        let refusals = Refusals::default();
        let now = Instant::now();
        let is_due = |number: u32, time| refusals.is_due(Ipv4Addr::from_bits(number).into(), time);

        assert!(is_due(0, now) && !is_due(0, now));
        assert_eq!((1..100).filter(|number| is_due(*number, now)).count(), ADDRESSES_MAX - 1);
        assert!(is_due(0, now + WINDOW) && is_due(99, now + WINDOW));
    }
}
