//! `ban`: when a route has its clients banned.

use std::ops::RangeInclusive;
use std::time::Duration;

use super::NamedPolicy;
use super::rate_limit::parse_rate;
use crate::fields::keys;
use crate::route::input::{Input, Result};
use crate::route::parsed::Parsed;
use crate::route::view::View;
use crate::route::{RouteDocument, parser};

const AUTH: &str = "auth";

pub(crate) struct BanSettings {
    /// Failures per period.
    pub(crate) after: (u32, Duration),
    pub(crate) on_auth: bool,
    pub(crate) statuses: Vec<RangeInclusive<u16>>,
    /// Without a final slash.
    pub(crate) paths: Vec<String>,
    pub(crate) duration: Duration,
    pub(crate) is_dry_run: bool,
}

impl BanSettings {
    pub(crate) fn of(route: &RouteDocument) -> Option<BanSettings> {
        if !route.bans_clients() {
            return None;
        }
        // Trap paths alone count no failures.
        let counts_failures = route.has(keys::BAN_AFTER) || route.has(keys::BAN_ON);
        let on = if counts_failures { route.get(keys::BAN_ON) } else { Vec::new() };
        let statuses = |trigger| if let Trigger::Statuses(range) = trigger { Some(range) } else { None };
        Some(BanSettings {
            after: route.get(keys::BAN_AFTER).per_period,
            on_auth: on.contains(&Trigger::Auth),
            statuses: on.into_iter().filter_map(statuses).collect(),
            paths: route.get(keys::BAN_PATHS),
            duration: route.get(keys::BAN_FOR),
            is_dry_run: route.get(keys::BAN_DRY_RUN),
        })
    }
}

/// The value of `ban.after`.
pub(crate) struct Rate {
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
#[derive(PartialEq)]
pub(crate) enum Trigger {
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

impl RouteDocument {
    /// Whether it has `ban` settings, which affect the clients of all other routes too.
    pub fn bans_clients(&self) -> bool {
        self.has(keys::BAN_FOR)
    }
}

impl NamedPolicy {
    /// As [`RouteDocument::bans_clients`].
    pub fn bans_clients(&self) -> bool {
        !self.tree()["ban"].is_unset()
    }
}

pub(in crate::route) fn check(input: &Input<'_>, parsed: &Parsed) -> Result<()> {
    if ["after", "on", "paths"].iter().any(|name| parsed[*name].is_on()) {
        return Ok(());
    }
    Err(input.fault(r#"has no trigger: add "after": "10/m", "on": "404" or "paths": "/.env""#))
}

pub(in crate::route) fn trigger(input: &Input<'_>) -> Result<Parsed> {
    if input.value.as_str().is_some_and(|text| text.trim().eq_ignore_ascii_case(AUTH)) {
        return Ok(AUTH.into());
    }
    parser::statuses(input).map_err(|_| input.error("write auth, a status such as 404, or a range such as \"400-499\""))
}

pub(in crate::route) fn path(input: &Input<'_>) -> Result<Parsed> {
    let path = input.text()?.trim().trim_end_matches('/');
    if path.starts_with('/') && path.chars().all(|c| c.is_ascii_graphic() && !"?#*".contains(c)) {
        return Ok(path.into());
    }
    Err(input.error("write a percent-encoded path such as /.env, other than / and without ?, # or *"))
}
