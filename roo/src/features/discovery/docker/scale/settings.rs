//! The durations among the scaling labels.

use std::time::Duration;

use roo_docker::{Scale, Service};

use super::super::Conflict;

const DEFAULT_IDLE: Duration = Duration::from_secs(600);
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(60);
const SHORTEST: Duration = Duration::from_secs(1);
const IDLE_MAX: Duration = Duration::from_secs(365 * 24 * 3600);
const TIMEOUT_MAX: Duration = Duration::from_secs(600);

pub(super) fn idle(scale: &Scale) -> Duration {
    scale.idle.as_deref().and_then(|text| parse(text, IDLE_MAX).ok()).unwrap_or(DEFAULT_IDLE)
}

pub(super) fn timeout(scale: &Scale) -> Duration {
    scale.timeout.as_deref().and_then(|text| parse(text, TIMEOUT_MAX).ok()).unwrap_or(DEFAULT_TIMEOUT)
}

/// A warning for each duration that is invalid.
pub(in crate::features::discovery::docker) fn warnings(service: &Service) -> Vec<Conflict> {
    let Some(scale) = &service.scale else { return Vec::new() };
    let warning = |(label, text, longest): (&str, &Option<String>, Duration)| {
        let message = format!("{label} is ignored: {}", parse(text.as_deref()?, longest).err()?);
        Some(Conflict { service: service.name.clone(), label: label.to_owned(), message, ..Conflict::default() })
    };
    let labels = [("roo.scale.idle", &scale.idle, IDLE_MAX), ("roo.scale.timeout", &scale.timeout, TIMEOUT_MAX)];
    labels.into_iter().filter_map(warning).collect()
}

fn parse(text: &str, longest: Duration) -> Result<Duration, String> {
    let duration = roo_route::parse::duration(text).map_err(|error| error.to_string())?;
    if (SHORTEST..=longest).contains(&duration) {
        return Ok(duration);
    }
    Err(format!("it is '{text}': write a duration from {SHORTEST:?} to {longest:?}"))
}
