//! `roo.tcp.*` and `roo.udp.*`: routes that forward connections and datagrams.

use std::collections::BTreeSet;

use super::label_set::Sheet;
use super::native::{self, Group};
use super::origin::{HostPort, parse_port};
use super::table::{Row, row};
use super::{Fault, destination, settings};
use crate::snapshot::{LabelRoute, Setting, SettingValue, Target};

const TCP_PORT: &str = "roo.tcp.port";
const TCP_TARGET_PORT: &str = "roo.tcp.target-port";
const TCP_HOST: &str = "roo.tcp.host";
const TCP_TLS: &str = "roo.tcp.tls";
const UDP_PORT: &str = "roo.udp.port";
const UDP_TARGET_PORT: &str = "roo.udp.target-port";

/// The host of a route that takes every client of its port.
const ANY_HOST: &str = "*";
const TRANSPORTS: [&str; 2] = ["tcp", "udp"];

/// The HTTP allow list, whose name suggests that it covers the whole service.
pub(crate) const HTTP_ALLOW_LIST: &str = "roo.clients.allow";

const BASIC: [Row; 6] = [
    row(TCP_PORT, "", "the port on which Roo accepts [TCP connections](../how-to/tcp-udp.md) for the service"),
    row(TCP_TARGET_PORT, "`roo.tcp.port`", "the TCP port the service listens on inside its container"),
    row(TCP_HOST, "every connection", "comma-separated SNI names; routes with names can share a port, also with HTTPS"),
    row(TCP_TLS, "`passthrough`", "`terminate` terminates TLS with Roo's certificate; both values need `roo.tcp.host`"),
    row(UDP_PORT, "", "the port on which Roo accepts UDP datagrams for the service"),
    row(UDP_TARGET_PORT, "`roo.udp.port`", "the UDP port the service listens on inside its container"),
];

pub(super) fn rows() -> impl Iterator<Item = &'static Row> {
    BASIC.iter().chain(TRANSPORTS.into_iter().flat_map(settings::of).map(|setting| &setting.row))
}

/// The TCP and the UDP route of each group of labels.
pub(super) fn read(sheet: &mut Sheet, service: &str) -> Vec<LabelRoute> {
    let is_stream = |label: &&String| native::general(label).is_some_and(|name| rows().any(|row| row.label == name));
    let groups: BTreeSet<Group> =
        sheet.names("roo.").iter().filter(is_stream).filter_map(|label| Group::of(label)).collect();
    let pairs = groups.iter().flat_map(|group| TRANSPORTS.map(|transport| (group, transport)));
    pairs.flat_map(|(group, transport)| read_one(sheet, group, transport, service).unwrap_or_default()).collect()
}

/// A warning for each TCP or UDP route that admits all clients, on a service that has [`HTTP_ALLOW_LIST`].
pub(crate) fn open_ports(routes: &[LabelRoute]) -> impl Iterator<Item = Fault> {
    let open = routes.iter().filter(|route| TRANSPORTS.contains(&route.scheme.as_str()) && !route.is_guarded());
    open.map(|route| {
        let group = Group::of(&route.label).unwrap_or_else(Group::first);
        let label = group.label(&format!("roo.{}.clients.allow", route.scheme));
        Fault::PortStaysOpen { origin: route.rule(), label }
    })
}

fn read_one(sheet: &mut Sheet, group: &Group, transport: &str, service: &str) -> Option<Vec<LabelRoute>> {
    let is_tcp = transport == "tcp";
    let prefix = group.label(&format!("roo.{transport}."));
    let because = sheet.names(&prefix).into_iter().find(|label| native::is_known(label))?;

    let [label, target_label] =
        if is_tcp { [TCP_PORT, TCP_TARGET_PORT] } else { [UDP_PORT, UDP_TARGET_PORT] }.map(|name| group.label(name));
    let port = sheet.required(&label, &because, format!("{label}: 5432"));
    let port = port.and_then(|value| sheet.parsed(&label, &value, parse_port));
    let target = match is_set(sheet, &target_label) {
        true => sheet.value(&target_label).and_then(|value| sheet.parsed(&target_label, &value, parse_port)),
        false => port,
    };

    let (mut settings, mut is_valid) = settings::read(sheet, group, transport);
    let host_label = group.label(TCP_HOST);
    let tls_label = group.label(TCP_TLS);
    if is_tcp && is_set(sheet, &tls_label) {
        let terminates = sheet.value(&tls_label).and_then(|value| sheet.parsed(&tls_label, &value, parse_tls));
        is_valid &= terminates.is_some();
        if terminates == Some(true) {
            let field = "terminate_tls".to_owned();
            settings.insert(0, Setting { label: tls_label.clone(), field, value: SettingValue::Flag(true) });
        }
    }

    let hosts = if is_tcp && (is_set(sheet, &host_label) || is_set(sheet, &tls_label)) {
        let list = sheet.required(&host_label, &tls_label, format!("{host_label}: db.example"))?;
        if list == ANY_HOST { vec![any_host(None)] } else { sheet.hosts(&host_label, &list) }
    } else {
        vec![any_host(None)]
    };
    if !sheet.admit_rules(hosts.len(), settings.iter().map(|setting| setting.label.as_str())) {
        return None;
    }

    let url =
        target.filter(|_| is_valid).map(|port| destination::from_parts(transport, &format!("tasks.{service}"), port));
    let route = LabelRoute {
        port: Some(port?),
        is_closed: url.is_none() && settings.iter().any(Setting::is_guard),
        settings,
        to_label: if is_set(sheet, &target_label) { target_label } else { label.clone() },
        ..route(transport, &label, url)
    };
    Some(
        hosts
            .into_iter()
            .map(|own| LabelRoute { host: own.host, port: own.port.or(route.port), ..route.clone() })
            .collect(),
    )
}

/// The authority and the transport of a key such as `*:5432:tcp`; `None` for the key of an HTTP route.
pub(super) fn split_key(key: &str) -> Option<(&str, &'static str)> {
    let (authority, scheme) = key.rsplit_once(':')?;
    Some((authority, TRANSPORTS.into_iter().find(|transport| scheme.eq_ignore_ascii_case(transport))?))
}

/// The route of a label in the key form. The receiver checks its destination.
pub(super) fn read_key(sheet: &mut Sheet, label: &str, (authority, transport): (&str, &str)) -> Option<LabelRoute> {
    let url = sheet.value(label).map(|to| if to.contains("://") { to } else { format!("{transport}://{to}") });
    let HostPort { host, port, .. } = sheet.parsed(label, authority, |text| {
        let parsed = match text.strip_prefix("*:") {
            Some(port) => parse_port(port).map(|port| any_host(Some(port))),
            None => HostPort::parse(text),
        };
        match parsed {
            Ok(HostPort { port: None, .. }) => Err(Fault::KeyForm { reason: "the port is missing".to_owned() }),
            parsed => parsed.map_err(|fault| Fault::KeyForm { reason: fault.to_string() }),
        }
    })?;
    Some(LabelRoute { host, port, ..route(transport, label, url) })
}

fn route(transport: &str, label: &str, url: Option<String>) -> LabelRoute {
    LabelRoute {
        scheme: transport.to_owned(),
        to: url.into_iter().map(|url| Target { url, weight: None }).collect(),
        label: label.to_owned(),
        to_label: label.to_owned(),
        ..LabelRoute::default()
    }
}

fn any_host(port: Option<u16>) -> HostPort {
    HostPort { host: ANY_HOST.to_owned(), port, scheme: None }
}

fn is_set(sheet: &Sheet, label: &str) -> bool {
    sheet.first_set(&[label]).is_some()
}

/// Whether Roo terminates TLS.
fn parse_tls(value: &str) -> Result<bool, Fault> {
    match value.to_ascii_lowercase().as_str() {
        "terminate" => Ok(true),
        "passthrough" => Ok(false),
        _ => Err(Fault::TlsMode { value: value.to_owned() }),
    }
}
