//! `rate_limit`: how many requests a client may send.

use std::time::Duration;

use http::HeaderName;

use crate::input::{Input, Result};
use crate::parse;
use crate::parsed::{Parsed, duration_text};
use crate::view::{View, choice_view};

/// A rate limit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RateLimit {
    /// Requests in each `period`.
    pub requests: u32,
    /// From 1 ms to 1 day.
    pub period: Duration,
    /// Requests that may come at once. Defaults to `requests`.
    pub burst: u32,
    /// What is counted separately.
    pub by: LimitBy,
    /// Where the limit holds.
    pub scope: LimitScope,
}

/// The key of a rate limit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum LimitBy {
    /// The client's address.
    #[default]
    Client,
    /// The value of a request header.
    Header(HeaderName),
    /// The authenticated user.
    User,
    /// All requests of the rule together.
    Route,
}

/// Where a rate limit holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LimitScope {
    /// On each node separately.
    #[default]
    Node,
    /// Across all nodes.
    Cluster,
}

choice_view!(LimitScope { "node" => Node, "cluster" => Cluster } or Node);

impl View for RateLimit {
    fn read(parsed: &Parsed) -> Option<RateLimit> {
        let (requests, period) = parse_rate(parsed["rate"].as_str()?)?;
        let burst = parsed.get("burst").unwrap_or(requests);
        Some(RateLimit { requests, period, burst, by: parsed.get("by")?, scope: parsed.get("scope")? })
    }

    fn write(&self) -> Parsed {
        Parsed::object([
            ("rate", format!("{}/{}", self.requests, duration_text(self.period)).into()),
            ("burst", (self.burst != self.requests).then_some(self.burst).write()),
            ("by", self.by.write()),
            ("scope", self.scope.member()),
        ])
    }
}

impl View for LimitBy {
    fn read(parsed: &Parsed) -> Option<LimitBy> {
        match parsed.as_str() {
            None | Some("client") => Some(LimitBy::Client),
            Some("user") => Some(LimitBy::User),
            Some("route") => Some(LimitBy::Route),
            Some(other) => other.strip_prefix("header:")?.trim().parse().ok().map(LimitBy::Header),
        }
    }

    fn write(&self) -> Parsed {
        match self {
            LimitBy::Client => Parsed::Unset,
            LimitBy::Header(name) => format!("header:{name}").into(),
            LimitBy::User => "user".into(),
            LimitBy::Route => "route".into(),
        }
    }
}

/// `100/m`, `5/10s`.
pub(super) fn parse_rate(text: &str) -> Option<(u32, Duration)> {
    let (requests, period) = text.split_once('/')?;
    let period = parse::duration(period).or_else(|_| parse::duration(&format!("1{}", period.trim()))).ok()?;
    let millis = u64::try_from(period.as_millis()).ok().filter(|millis| (1..=86_400_000).contains(millis))?;
    Some((requests.trim().parse().ok().filter(|requests| *requests > 0)?, Duration::from_millis(millis)))
}

pub(crate) fn rate(input: &Input<'_>) -> Result<Parsed> {
    let text = input.value.as_str().filter(|text| parse_rate(text).is_some()).map(Parsed::from);
    text.ok_or_else(|| input.error("write requests per period of at most a day, such as \"100/m\" or \"5/10s\""))
}

pub(crate) fn by(input: &Input<'_>) -> Result<Parsed> {
    let text = input.text()?.trim();
    text.strip_prefix("header:").map(|name| input.header_name(name)).transpose()?;
    let key = LimitBy::read(&text.into()).map(|key| key.write());
    key.ok_or_else(|| input.error("write client, header:NAME, user or route"))
}
