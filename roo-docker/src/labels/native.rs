//! The native family, `roo.*`: hosts, and everything a route can hold. Requests go to the service's own tasks
//! unless `roo.to` says otherwise.
//!
//! `roo.<setting>` speaks of the service's first route, `roo.routes.<name>.<setting>` of further ones. Routes share
//! nothing but the service.

use std::sync::LazyLock;

use super::row_index::RowIndex;
use super::table::{Row, row};
use super::{metrics, scale, settings, stream};

pub(super) const HOST: &str = "roo.host";
pub(super) const PATH: &str = "roo.path";
pub(super) const PORT: &str = "roo.port";
pub(super) const SCHEME: &str = "roo.scheme";
pub(super) const ORIGIN_SCHEME: &str = "roo.origin.scheme";
pub(super) const TO: &str = "roo.to";
pub(super) const ENABLE: &str = "roo.enable";
/// Those that say which rules are asked for.
pub(super) const ORIGIN: [&str; 6] = [HOST, PATH, ORIGIN_SCHEME, "roo.tcp.port", "roo.tcp.host", "roo.udp.port"];
pub(crate) const NETWORK: &str = "roo.network";

/// The labels of a route that are no fields of its document.
const BASIC: [Row; 6] = [
    row(
        HOST,
        "required",
        "comma-separated hosts: `shop.example, *.shop.example, shop.example:8443`, or `*` for unknown hosts",
    ),
    row(PATH, "`/`", "comma-separated [path prefixes](#paths-and-canaries), matched by whole segments"),
    row(PORT, "[detected](#port-detection)", "the port the service listens on inside its container"),
    row(SCHEME, "`http`", "upstream scheme: `http`, `https`, `h2c` or `fastcgi`"),
    row(ORIGIN_SCHEME, "`https`", "client-facing scheme: `https`, `http`, or `https, http` for both"),
    row(
        TO,
        "the service's tasks",
        "up to 64 comma-separated URLs, each optionally followed by a space and a weight from 0 to 100; `site:NAME` or `file:/PATH` for static files; `none` if Roo answers by itself",
    ),
];

/// Those that speak of the service, whatever its routes are.
const OF_A_SERVICE: [Row; 2] = [
    row(NETWORK, "any shared network", "the [network](#network-selection) on which Roo reaches the tasks"),
    row(ENABLE, "`true`", "`false` disables all routes of the service"),
];

/// What all labels of further routes start with; the route's name follows.
pub(crate) const ROUTES: &str = "roo.routes.";

/// What is told to who forgot that name.
pub(super) const HOST_OF_NO_NAME: &str = "roo.routes.<name>.host";

/// Every native label that is understood, as the first route has it.
pub(super) fn names() -> impl Iterator<Item = &'static str> {
    rows().map(|row| row.label)
}

/// What people are told of each.
pub(super) fn rows() -> impl Iterator<Item = &'static Row> {
    BASIC
        .iter()
        .chain(settings::of("http").map(|setting| &setting.row))
        .chain(stream::rows())
        .chain(&OF_A_SERVICE)
        .chain(&scale::ROWS)
        .chain(&metrics::ROWS)
        .chain(&super::dispatch::ROWS)
}

/// Whether this is a native label.
pub(super) fn is_known(label: &str) -> bool {
    static ALL: LazyLock<RowIndex> = LazyLock::new(|| RowIndex::of(rows()));
    match split(label) {
        Some((_, rest)) => is_of_a_route(&rest),
        None => ALL.find(label).is_some(),
    }
}

/// Whether each route may have this label, as the first one has it.
pub(crate) fn is_of_a_route(name: &str) -> bool {
    static OF_A_ROUTE: LazyLock<RowIndex> = LazyLock::new(|| {
        let of_http = BASIC.iter().chain(settings::of("http").map(|setting| &setting.row));
        RowIndex::of(of_http.chain(stream::rows()))
    });
    OF_A_ROUTE.find(name).is_some()
}

/// The label as the first route has it: `roo.port` for `roo.routes.admin.port`.
pub(super) fn general(label: &str) -> Option<String> {
    match split(label) {
        Some((_, rest)) => Some(rest),
        None => label.starts_with("roo.").then(|| label.to_owned()),
    }
}

/// The route that a label of a further route belongs to, and the label as the first route has it.
pub(super) fn split(label: &str) -> Option<(Group, String)> {
    let (name, rest) = label.strip_prefix(ROUTES)?.split_once('.')?;
    let fine = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    let whole = !name.is_empty() && name.chars().all(fine) && !rest.is_empty();
    whole.then(|| (Group { prefix: format!("{ROUTES}{name}.") }, format!("roo.{rest}")))
}

/// The labels of one route, by what their names start with.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Group {
    prefix: String,
}

impl Group {
    pub(super) fn first() -> Self {
        Self { prefix: "roo.".to_owned() }
    }

    /// The route that a label speaks of; `None`: of no single one, or its name does not tell.
    pub(super) fn of(label: &str) -> Option<Self> {
        match split(label) {
            Some((group, _)) => Some(group),
            None => is_of_a_route(label).then(Self::first),
        }
    }

    /// The name in `roo.routes.<name>.`; `None` for the first route.
    pub(super) fn name(&self) -> Option<&str> {
        self.prefix.strip_prefix(ROUTES)?.strip_suffix('.')
    }

    /// The name that a label of the first route has in this one.
    pub(super) fn label(&self, name: &str) -> String {
        format!("{}{}", self.prefix, name.strip_prefix("roo.").unwrap_or(name))
    }
}

/// The labels that each route may have, as the first one has them.
pub(super) fn of_a_route() -> impl Iterator<Item = &'static str> {
    BASIC.iter().map(|row| row.label).chain(settings::of("http").map(|setting| setting.row.label))
}
