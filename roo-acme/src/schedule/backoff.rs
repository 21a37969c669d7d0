//! How long the issuer waits after a failure.

use std::time::Duration;

use roo_util::Backoff;

/// After the CA has refused: 30 s, 150 s, 12.5 min, 62 min, 5.2 h, then once a day.
///
/// At most four tries in any hour: Let's Encrypt blocks a name after five failed validations an hour.
pub(crate) const REFUSED: Backoff =
    Backoff { first: Duration::from_secs(30), factor: 5, longest: Duration::from_hours(24) };

/// When the CA or the store was unreachable: 5 s, 10 s, … then every quarter of an hour.
pub(crate) const UNREACHABLE: Backoff =
    Backoff { first: Duration::from_secs(5), factor: 2, longest: Duration::from_mins(15) };

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grows_to_its_cap() {
        let seconds: Vec<u64> = (0..8).map(|failures| REFUSED.delay(failures, 0.0).as_secs()).collect();
        assert_eq!(seconds, [30, 30, 150, 750, 3750, 18_750, 86_400, 86_400]);
    }

    #[test]
    fn refusals_stay_below_five_an_hour() {
        let mut times = vec![0];
        for failures in 1..20 {
            let last = times[times.len() - 1];
            times.push(last + REFUSED.delay(failures, 0.0).as_secs());
        }
        for (index, start) in times.iter().enumerate() {
            let within = times[index..].iter().filter(|time| **time < start + 3600);
            assert!(within.count() <= 4, "{times:?}");
        }
    }
}
