//! What would become of a request right now, and why. Asking changes nothing for requests.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use roo_route::{Balance, DestinationHost, Ejection, HostName, HostPattern, Origin};
use serde::Serialize;
use tokio::time::Instant;

use super::Control;
use crate::forward::pick::await_first_lookup;
use crate::router::Entry;
use crate::services::ServiceTable;
use crate::upstream::group::{Group, Member, Sources};
use crate::upstream::health::{HealthStates, Readiness, STEPS};
use crate::upstream::instance::Chosen;
use crate::upstream::limits::LatencyLimit;
use crate::upstream::resolver::{Name, Names};
use crate::upstream::{Upstream, Upstreams};
use crate::worker::shared::Shared;

/// Where a request for an origin goes.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(tag = "outcome", rename_all = "kebab-case")]
pub enum Explanation {
    /// To an instance of a route.
    Forward(Box<Forwarding>),
    /// To https, where the host has a route: 308.
    Redirect {
        /// The port that the redirect names.
        port: u16,
    },
    /// Nowhere: 404, or on https no handshake.
    UnknownHost,
}

/// A route as it is now.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Forwarding {
    /// The rule's key, in its text form.
    pub origin: String,
    /// Which of its parts made it match.
    pub rule: Rule,
    /// How an instance is chosen.
    pub balance: Balance,
    /// Longest wait for name and connection.
    #[serde(serialize_with = "seconds")]
    pub connect_timeout: Duration,
    /// Longest wait for the response head.
    #[serde(serialize_with = "seconds")]
    pub response_timeout: Duration,
    /// When instances are passed over.
    #[serde(skip)]
    pub ejection: Ejection,
    /// All instances of all destinations, and destinations that have none.
    pub instances: Vec<InstanceView>,
}

/// How a route was found, the closest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Rule {
    /// The route has this very name, and this port.
    ExactNameAndPort,
    /// The route has this very name, for any port.
    ExactName,
    /// A wildcard stands for the name, and has this port.
    WildcardAndPort,
    /// A wildcard stands for the name, for any port.
    Wildcard,
}

/// One instance, as the proxy sees it.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct InstanceView {
    /// The URL in the route.
    pub destination: String,
    /// Where it listens; none where a destination leads to nothing.
    pub address: Option<String>,
    /// Its part of the requests in percent, if nobody is out.
    pub percent: f64,
    /// Whether it gets requests.
    pub state: InstanceState,
    /// Why it is in this state, in words.
    pub why: String,
    /// Requests under way on this node.
    pub requests: usize,
    /// How long it takes to answer of late, where the route goes by that.
    pub latency_seconds: Option<f64>,
}

/// Whether an instance gets requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum InstanceState {
    /// The next request goes to it.
    Picked,
    /// It has its turns.
    Ready,
    /// It is passed over for its failures.
    Ejected,
    /// It has said that it stops.
    Stopping,
    /// Its destination has the weight 0.
    NoWeight,
    /// The destination's name has no address.
    Unresolved,
    /// The destination is a service without an instance.
    NoInstance,
    /// It fails its active health checks, or waits for the first one.
    Unhealthy,
}

fn seconds<S: serde::Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_f64(duration.as_secs_f64())
}

impl Control {
    /// The name of the certificate that clients of the host `*` get.
    pub fn catch_all_certificate(&self) -> HostName {
        self.0.settings.load().default_certificate()
    }
}

pub(super) async fn forwarding(shared: &Shared, entry: &Entry) -> Forwarding {
    let route = &entry.route;
    let timeouts = &shared.settings.load().timeouts;
    let connect_timeout = route.connect_timeout.unwrap_or(timeouts.connect);
    let deadline = Instant::now() + connect_timeout;
    let group = group(shared, entry, deadline).await;

    let instances = match &entry.standby {
        None => views(&entry.upstreams, &group, true, Instant::now()),
        Some(standby) => {
            let standby_group = self::group(shared, standby, deadline).await;
            let is_in_use = !group.has_available() && standby_group.has_available() && !is_asleep(shared, entry);
            let own = views(&entry.upstreams, &group, !is_in_use, Instant::now());
            let others = views(&standby.upstreams, &standby_group, is_in_use, Instant::now());
            own.into_iter().chain(others.into_iter().map(of_standby)).collect()
        }
    };

    Forwarding {
        origin: entry.origin.to_string(),
        rule: rule(entry.key.as_ref().map(|key| &key.origin)),
        balance: group.balance(route.balance),
        connect_timeout,
        response_timeout: route.response_timeout.unwrap_or(timeouts.response),
        ejection: route.ejection.clone(),
        instances,
    }
}

/// Whether a request would wake a scaled service of the route.
fn is_asleep(shared: &Shared, entry: &Entry) -> bool {
    let scaled = shared.scaled.by_name.load();
    let mut services = entry.upstreams.list.iter().filter_map(|upstream| scaled.get(upstream.service()?));
    services.any(|service| service.is_held.load(Relaxed) && !service.settings.load().has_failed)
}

fn of_standby(view: InstanceView) -> InstanceView {
    InstanceView {
        why: if view.why.is_empty() { "standby".to_owned() } else { format!("standby; {}", view.why) },
        ..view
    }
}

fn rule(origin: Option<&Origin>) -> Rule {
    match origin {
        Some(Origin { host: HostPattern::Exact(_), port: Some(_), .. }) => Rule::ExactNameAndPort,
        Some(Origin { host: HostPattern::Wildcard(_), port: Some(_), .. }) => Rule::WildcardAndPort,
        Some(Origin { host: HostPattern::Wildcard(_), port: None, .. }) => Rule::Wildcard,
        Some(Origin { host: HostPattern::Exact(_), port: None, .. }) | None => Rule::ExactName,
    }
}

/// The instances as a request would find them.
async fn group(shared: &Shared, entry: &Entry, deadline: Instant) -> Arc<Group> {
    let group = renewed(shared, entry);
    let unanswered = group.unanswered();
    if unanswered.is_empty() {
        return group;
    }
    await_first_lookup(unanswered, deadline).await;
    renewed(shared, entry)
}

/// The instances by what is known now. Starts to resolve names, and does not wait for them.
pub(super) fn renewed(shared: &Shared, entry: &Entry) -> Arc<Group> {
    let services = shared.services.load();
    if let Some(up) = entry.upstreams.renew(&Known { shared, services: &services }) {
        entry.measures().up(up);
    }
    entry.upstreams.group().clone().unwrap_or_default()
}

/// What the proxy knows of names and services.
struct Known<'a> {
    shared: &'a Shared,
    services: &'a ServiceTable,
}

impl Sources for Known<'_> {
    fn name(&self, text: &Arc<str>) -> Arc<Name> {
        match self.shared.names.get() {
            Some(names) => names.name(text),
            None => Names::unknown(text),
        }
    }

    fn services(&self) -> &ServiceTable {
        self.services
    }

    fn health_states(&self) -> &HealthStates {
        &self.shared.health_states
    }

    fn is_scaled(&self, service: &str) -> bool {
        self.shared.scaled.contains(service)
    }
}

/// `is_serving`: whether the next request goes to this group.
fn views(upstreams: &Upstreams, group: &Group, is_serving: bool, now: Instant) -> Vec<InstanceView> {
    let picked = group.expected(upstreams.balance, upstreams.turn(), |member| !member.instance.progress.is_stalled());
    let picked =
        picked.or_else(|| group.expected(upstreams.balance, upstreams.turn(), |_| true)).filter(|_| is_serving);
    let total: f64 = group.members.iter().map(|member| f64::from(member.share)).sum();
    let mut views = Vec::new();
    for upstream in &upstreams.list {
        let before = views.len();
        for member in group.members.iter().filter(|member| Arc::ptr_eq(&member.instance.upstream, upstream)) {
            let chosen = picked.filter(|(picked, _)| std::ptr::eq(*picked, member)).map(|(_, chosen)| chosen);
            let (state, why) = state(group.balance(upstreams.balance), member, chosen, is_serving, now);
            views.push(InstanceView {
                destination: upstream.url.to_string(),
                address: Some(member.instance.address.to_string()),
                percent: if is_serving && total > 0.0 { f64::from(member.share) * 100.0 / total } else { 0.0 },
                state,
                why: with_health(why, group, member),
                requests: member.instance.in_flight(),
                latency_seconds: member.instance.latency.seconds(member.instance.age(now)),
            });
        }
        if views.len() == before {
            views.push(nothing(upstream, group.awaits));
        }
    }
    views
}

/// A destination that leads to nothing.
fn nothing(upstream: &Upstream, awaits: bool) -> InstanceView {
    let (state, why) = match upstream.destination.host {
        DestinationHost::Service(_) => (InstanceState::NoInstance, "the service has no instance"),
        _ if awaits => (InstanceState::Unresolved, "the last task is being replaced; requests wait for the new one"),
        _ => (InstanceState::Unresolved, "the name has no address"),
    };
    InstanceView {
        destination: upstream.url.to_string(),
        address: None,
        percent: 0.0,
        state,
        why: why.to_owned(),
        requests: 0,
        latency_seconds: None,
    }
}

/// Adds the state of active health checks, slow start and latency limits.
fn with_health(why: String, group: &Group, member: &Member) -> String {
    let readiness = match member.readiness {
        Readiness::Pending if member.instance.health.is_none() => Some("has not accepted a connection yet".to_owned()),
        Readiness::Pending | Readiness::Overdue => Some("waits for its first health check".to_owned()),
        Readiness::Ready(steps @ ..STEPS) => Some(format!("slow start, at {} % of its weight", steps * 100 / STEPS)),
        Readiness::Ready(_) | Readiness::Unhealthy => None,
    };
    let problem = member.instance.probe_error().or_else(|| member.instance.health.as_ref()?.problem());
    let limits = group.limits_of(&member.instance);
    let slow = member.instance.slowness.exceeded().and_then(|limit| {
        let time = if limit == LatencyLimit::Hard { limits.hard } else { limits.soft }?;
        Some(format!("over the {} latency limit of {time:?}", limit.as_str()))
    });
    [Some(why).filter(|why| !why.is_empty()), readiness, problem, slow]
        .into_iter()
        .flatten()
        .collect::<Vec<_>>()
        .join("; ")
}

fn state(
    balance: Balance,
    member: &Member,
    chosen: Option<Chosen>,
    is_serving: bool,
    now: Instant,
) -> (InstanceState, String) {
    let instance = &member.instance;
    if member.stopping && chosen.is_none() {
        return (InstanceState::Stopping, "draining: it finishes its requests in flight".to_owned());
    }
    if member.is_unhealthy() {
        return (InstanceState::Unhealthy, String::new());
    }
    if !member.takes() && chosen.is_none() {
        return (InstanceState::NoWeight, "its destination has the weight 0".to_owned());
    }
    let out = instance.out(now).map(|out| {
        let cause = out.cause.map(|cause| format!(" for {}", cause.reason())).unwrap_or_default();
        let times = if out.ejections > 1 { format!(", {} times in a row", out.ejections) } else { String::new() };
        match out.left.as_secs_f64() {
            0.0 if is_serving => format!("ejected{cause}{times}; the next request probes it"),
            0.0 => format!("ejected{cause}{times}"),
            left => format!("ejected{cause}{times}, for another {left:.1} s"),
        }
    });
    match (chosen, out) {
        (Some(_), _) if member.stopping => (InstanceState::Picked, "all are stopping or ejected".to_owned()),
        (Some(_), None) => {
            let why = match balance {
                Balance::RoundRobin => "next in round-robin order",
                Balance::LeastRequests => "it has the fewest requests for its weight",
                Balance::Latency => "the faster of two random choices",
            };
            (InstanceState::Picked, why.to_owned())
        }
        (Some(_), Some(out)) => (InstanceState::Picked, format!("no instance is healthy; {out}")),
        (None, Some(out)) => (InstanceState::Ejected, out),
        (None, None) if instance.progress.is_stalled() => {
            (InstanceState::Ejected, "stalled: it leaves requests unanswered while other instances respond".to_owned())
        }
        (None, None) => match instance.failures() {
            0 => (InstanceState::Ready, String::new()),
            failures => (InstanceState::Ready, format!("has failed {failures} times in a row")),
        },
    }
}
