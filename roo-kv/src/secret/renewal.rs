//! When a node renews the certificate of its API, which it signs with its secret.

use std::pin::pin;
use std::time::{Duration, SystemTime};

use futures_util::{Stream, StreamExt as _};

use crate::secret::keyring::Keyring;

/// The age at which a certificate is renewed.
const RENEW_AFTER: Duration = Duration::from_secs(24 * 3600);
/// How often the clock is read, since it may be set at any time.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

impl Keyring {
    /// Calls `renew` at once, after each change of the secrets, and whenever the certificate is due: when it is a day old,
    /// when the clock was set back, or when `signed_at` returns `None`. That is checked every five seconds, and at each item
    /// of `recheck`. Never completes; the future may be dropped.
    pub async fn keep_renewed(
        &self,
        recheck: impl Stream<Item = ()>,
        signed_at: impl Fn() -> Option<SystemTime>,
        renew: impl Fn(),
    ) {
        let (mut secrets, mut recheck) = (self.follow(), pin!(recheck.fuse()));
        // The secret may have changed since the caller signed its first certificate.
        secrets.mark_changed();
        loop {
            let has_new_secrets = tokio::select! {
                // The sender lives as long as the keyring.
                _ = secrets.changed() => true,
                Some(()) = recheck.next() => false,
                () = tokio::time::sleep(CHECK_INTERVAL) => false,
            };
            if has_new_secrets || signed_at().is_none_or(|at| is_due(at, SystemTime::now())) {
                renew();
            }
        }
    }
}

fn is_due(signed_at: SystemTime, now: SystemTime) -> bool {
    // An error means that the clock was set back.
    now.duration_since(signed_at).map_or(true, |age| age >= RENEW_AFTER)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_certificate_is_due_every_day_and_when_the_clock_was_set() {
        let (made, hour) = (SystemTime::now(), Duration::from_secs(3600));
        for (now, due) in [
            (made, false),
            (made + 23 * hour, false),
            (made + 24 * hour, true),
            (made + 10_000 * hour, true),
            (made - hour, true),
        ] {
            assert_eq!(is_due(made, now), due);
        }
    }
}
