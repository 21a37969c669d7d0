//! `/roo/v1/explain` for a TCP or UDP origin.

use std::net::IpAddr;

use roo_proxy::Control;
use roo_route::{HostName, HostPattern, RuleKey};

use super::MonitorApi;
use super::explain::{begin, matched_route};
use crate::api::{ApiError, Rights};
use crate::features::monitor::model::explain::{Candidate, Explanation, ForwardingSettings};
use crate::model::name_of;
use crate::store::keys;

/// The TCP origin of an HTTPS URL, if a TCP route takes its connection. Without a port, that is one of the HTTPS listeners'.
pub(crate) async fn tcp_origin(control: &Control, host: &HostName, port: Option<u16>) -> Option<RuleKey> {
    for port in if port.is_some() { port.as_slice() } else { control.https_ports() } {
        let origin = format!("{host}:{port}:tcp").parse().ok()?;
        if control.explain_stream(&origin, None).await.is_some() {
            return Some(origin);
        }
    }
    None
}

/// What this node would do with a connection to the port of `asked`, with its host as the SNI.
pub(crate) async fn explain(
    api: &MonitorApi,
    rights: &Rights,
    asked: &RuleKey,
    client: Option<IpAddr>,
) -> Result<Explanation, ApiError> {
    let state = api.routes.state();
    let warnings = |rule: &RuleKey| state.stream_warnings(rule, |key| rights.may_read(key.as_str()));
    let mut body = begin(api, asked.to_string());

    let explained = api.control.explain_stream(asked, client).await;
    let Some((rule, explained)) = explained.and_then(|it| Some((it.forwarding.origin.parse::<RuleKey>().ok()?, it)))
    else {
        body.outcome = "unknown-host".to_owned();
        body.why = Some(Some("no TCP or UDP route takes this port and name".to_owned()));
        if rights.may_read(keys::rule(asked).as_str()) {
            body.warnings = Some(warnings(asked));
        }
        return Ok(body);
    };
    let key = keys::rule(&rule);
    rights.check_read(key.as_str())?;

    let forwarding = &explained.forwarding;
    body.outcome = if explained.refusal.is_some() { "refuse" } else { "forward" }.to_owned();
    let why = explained.refusal.or(match explained.terminates_tls {
        true => Some("TLS is terminated"),
        false => (!rule.origin.host.is_any()).then_some("TLS is passed through"),
    });
    body.why = Some(why.map(str::to_owned));

    body.route = Some(matched_route(&state, &rule, forwarding));
    if let (true, HostPattern::Exact(name)) = (explained.terminates_tls, &asked.origin.host) {
        body.certificate = Some(Some(api.certificates.explain(name, &api.vault).await));
    }
    body.settings = Some(ForwardingSettings { balance: name_of(forwarding.balance), ..Default::default() });
    body.instances = Some(forwarding.instances.iter().map(Candidate::from).collect());
    body.paused = Some(state.pauses.of(&rule).map(|(target, pause)| pause.describe(target)));

    let ports = api.control.stream_ports().into_iter();
    let own = ports.filter(|port| Some((port.transport, port.address.port())) == rule.stream_port());
    let faults = own.filter_map(|port| Some(format!("cannot listen on {}: {}", port.address, port.error?)));
    let relay = explained.refusal.and(client).and_then(|client| api.control.explain_relay(client));
    body.warnings = Some(warnings(&rule).into_iter().chain(faults).chain(relay).collect());
    Ok(body)
}
