//! Finds a working node among the addresses of a name, for the agent and the CLI.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::timeout;

/// Tries the addresses in order, and returns the first success or the last error. `None` if there is no address.
///
/// The next attempt starts when one fails, or after `delay`. Earlier attempts go on, so a slow node can still succeed.
/// Failed addresses are retried until each has failed once, so the caller needs a timeout.
pub(crate) async fn first_success<T, E, F: Future<Output = Result<T, E>>>(
    addresses: Vec<SocketAddr>,
    delay: Duration,
    attempt: impl Fn(SocketAddr) -> F,
) -> Option<Result<T, E>> {
    let start = |index: usize| {
        let outcome = attempt(addresses[index]);
        async move { (index, outcome.await) }
    };
    let mut untried = 0..addresses.len();
    let mut has_failed = vec![false; addresses.len()];
    let mut failed = VecDeque::new();
    let mut pending = FuturesUnordered::new();
    pending.push(start(untried.next()?));

    loop {
        let Ok(finished) = timeout(delay, pending.next()).await else {
            pending.extend(untried.next().or_else(|| failed.pop_front()).map(&start));
            continue;
        };

        let (index, outcome) = finished?;
        if outcome.is_ok() {
            return Some(outcome);
        }

        has_failed[index] = true;
        if !has_failed.contains(&false) {
            return Some(outcome);
        }
        failed.push_back(index);
        pending.extend(untried.next().map(&start));
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const SILENT: u16 = 1;
    const SLOW: u16 = 2;
    const REFUSING: u16 = 3;
    const RECOVERING: u16 = 4;
    const HEALTHY: u16 = 5;
    const LEADERLESS: u16 = 6;

    async fn respond(port: u16, started: Instant) -> Result<u16, u16> {
        match port {
            SILENT => std::future::pending().await,
            SLOW => sleep(5 * SECOND).await,
            REFUSING => return Err(port),
            RECOVERING if started.elapsed() < 3 * SECOND => return Err(port),
            LEADERLESS => {
                sleep(5 * SECOND).await;
                return Err(port);
            }
            _ => {}
        }
        Ok(port)
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_node_that_works_is_used() {
        for (ports, expected, seconds) in [
            ([REFUSING, HEALTHY], Ok(HEALTHY), 0),
            ([SILENT, HEALTHY], Ok(HEALTHY), 1),
            ([SLOW, REFUSING], Ok(SLOW), 5),
            ([SILENT, RECOVERING], Ok(RECOVERING), 3),
            ([REFUSING, REFUSING], Err(REFUSING), 0),
            ([LEADERLESS, LEADERLESS], Err(LEADERLESS), 6),
        ] {
            let started = Instant::now();
            let addresses = ports.map(|port| SocketAddr::from(([127, 0, 0, 1], port))).to_vec();

            let outcome = first_success(addresses, SECOND, |address| respond(address.port(), started)).await;
            assert_eq!(outcome, Some(expected));
            assert_eq!(started.elapsed().as_secs(), seconds, "{ports:?}");
        }
    }
}
