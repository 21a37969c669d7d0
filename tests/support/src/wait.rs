//! Waiting for conditions, with a deadline and never for fixed times.

use std::time::Duration;

use anyhow::{Result, bail};
use tokio::time::Instant;

/// How long anything in a test may take that is not measured.
pub const PATIENCE: Duration = Duration::from_secs(120);

/// Asks `attempt` again and again until it succeeds; its last error is told when the patience ends.
pub async fn until<T>(what: &str, mut attempt: impl AsyncFnMut() -> Result<T>) -> Result<T> {
    let began = Instant::now();
    loop {
        let error = match attempt().await {
            Ok(value) => return Ok(value),
            Err(error) => error,
        };
        let waited = began.elapsed();
        if waited > PATIENCE {
            bail!("waited {} s in vain: {what}: {error:#}", PATIENCE.as_secs());
        }
        // The longer it takes, the busier the machine: asking must not keep it so.
        tokio::time::sleep((waited / 20).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}

/// Between two attempts.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(250);
