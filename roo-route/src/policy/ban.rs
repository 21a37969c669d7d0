//! `ban`: when a route has its clients banned.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::rate_limit::parse_rate;
use crate::input::{Input, Result};
use crate::parsed::Parsed;
use crate::view::{View, view};
use crate::{Defaulted, parser};

const AUTH: &str = "auth";

/// Automatic bans.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ban {
    after: Defaulted<Rate>,
    on: Defaulted<Vec<Trigger>>,
    /// The trap paths, without a final slash.
    pub paths: Defaulted<Vec<String>>,
    /// How long a ban lasts.
    pub duration: Duration,
    /// Whether bans are only logged and counted.
    pub dry_run: Defaulted<bool>,
}

view!(Ban { after or "ban.after", on or "ban.on", paths, duration = "for", dry_run });

impl Ban {
    /// A client is banned after this many failures in this time.
    pub fn failures_per_period(&self) -> (u32, Duration) {
        self.after.per_period
    }

    /// Whether wrong credentials are a failure.
    pub fn counts_auth(&self) -> bool {
        self.triggers().contains(&Trigger::Auth)
    }

    /// The statuses that are a failure.
    pub fn statuses(&self) -> impl Iterator<Item = &RangeInclusive<u16>> {
        self.triggers().iter().filter_map(|trigger| match trigger {
            Trigger::Statuses(range) => Some(range),
            Trigger::Auth => None,
        })
    }

    /// Trap paths alone count no failures.
    fn triggers(&self) -> &[Trigger] {
        if self.after.is_set() || self.on.is_set() { &self.on } else { &[] }
    }
}

/// The value of `ban.after`.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Rate {
    text: String,
    per_period: (u32, Duration),
}

impl View for Rate {
    fn read(parsed: &Parsed) -> Option<Rate> {
        let text = String::read(parsed)?;
        Some(Rate { per_period: parse_rate(&text)?, text })
    }

    fn write(&self) -> Parsed {
        self.text.write()
    }
}

/// An item of `ban.on`.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Trigger {
    Auth,
    Statuses(RangeInclusive<u16>),
}

impl View for Trigger {
    fn read(parsed: &Parsed) -> Option<Trigger> {
        if parsed.as_str() == Some(AUTH) { Some(Trigger::Auth) } else { View::read(parsed).map(Trigger::Statuses) }
    }

    fn write(&self) -> Parsed {
        match self {
            Trigger::Auth => AUTH.into(),
            Trigger::Statuses(range) => range.write(),
        }
    }
}

pub(crate) fn check(input: &Input<'_>, parsed: &Parsed) -> Result<()> {
    if ["after", "on", "paths"].iter().any(|name| parsed[*name].is_on()) {
        return Ok(());
    }
    Err(input.fault(r#"has no trigger: add "after": "10/m", "on": "404" or "paths": "/.env""#))
}

pub(crate) fn trigger(input: &Input<'_>) -> Result<Parsed> {
    if input.value.as_str().is_some_and(|text| text.trim().eq_ignore_ascii_case(AUTH)) {
        return Ok(AUTH.into());
    }
    parser::statuses(input).map_err(|_| input.error("write auth, a status such as 404, or a range such as \"400-499\""))
}

pub(crate) fn path(input: &Input<'_>) -> Result<Parsed> {
    let path = input.text()?.trim().trim_end_matches('/');
    if path.starts_with('/') && path.chars().all(|c| c.is_ascii_graphic() && !"?#*".contains(c)) {
        return Ok(path.into());
    }
    Err(input.error("write a percent-encoded path such as /.env, other than / and without ?, # or *"))
}
