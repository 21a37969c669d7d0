//! Translates the labels of other proxies into `roo.*` labels, which are then read like any others. Pure.

mod consent;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod inheritance;
mod nginx_proxy;
#[cfg(test)]
mod options_tests;
mod overlay;
mod traefik;

use std::collections::BTreeMap;

pub use consent::Consent;
pub use traefik::default_rule::DefaultRule;
pub use traefik::entry_points::EntryPoints;
pub use traefik::file::{TraefikConversion, convert_traefik_files};
pub use traefik::transports::Transports;

use crate::labels::conflicts::{self, Readings};
use crate::labels::description::Description;
use crate::labels::limits;
use crate::snapshot::{LabelRoute, Problem, ProblemKind, Service, Severity};

/// Which other proxies' settings are read besides Roo's own labels.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LabelSources {
    /// Traefik's v2 and v3 labels.
    pub traefik: bool,
    /// What the names of Traefik's entry points mean.
    pub entry_points: EntryPoints,
    /// Whether DNS-01 is set up, so that the wildcards in Traefik's `tls.domains` can be ordered.
    pub has_dns_01: bool,
    /// nginx-proxy's `VIRTUAL_*` variables.
    pub nginx_proxy: bool,
    /// Whether the user has said that a `VIRTUAL_HOST` without a label about authentication is public.
    pub is_nginx_proxy_public: bool,
    /// Whose labels publish nothing yet. Only the watchers apply it.
    pub consent: Consent,
}

impl std::str::FromStr for LabelSources {
    type Err = String;

    /// Reads a comma-separated list of `traefik`, `nginx-proxy`, `nginx-proxy:public` and `none`.
    fn from_str(list: &str) -> Result<Self, String> {
        let mut sources = Self::default();
        for name in items(list) {
            match name.to_ascii_lowercase().as_str() {
                "traefik" => sources.traefik = true,
                "nginx-proxy" => sources.nginx_proxy = true,
                "nginx-proxy:public" => {
                    sources.nginx_proxy = true;
                    sources.is_nginx_proxy_public = true;
                }
                "none" | "roo" => {}
                _ => {
                    return Err(format!(
                        "unknown label source {name:?}: expected traefik, nginx-proxy, nginx-proxy:public or none"
                    ));
                }
            }
        }
        Ok(sources)
    }
}

/// The result of [`translate`].
#[derive(Debug, Default)]
pub struct Translation {
    /// The `roo.*` labels that were added, by service. They may hold password hashes.
    pub labels: BTreeMap<String, BTreeMap<String, String>>,
    /// What cannot be translated, by service and label.
    pub problems: Vec<Problem>,
}

impl Translation {
    /// Whether a route of this service comes from the added labels.
    fn has_added(&self, service: &str, route: &LabelRoute) -> bool {
        let label = route.replaced_label.as_ref().unwrap_or(&route.label);
        self.labels.get(service).is_some_and(|added| added.contains_key(label))
    }
}

/// What the `roo.*` labels of each service said in the last pass.
#[derive(Default)]
pub(crate) struct LabelCache {
    /// Without the translated labels.
    own: Readings,
    complete: Readings,
}

/// Adds to each service the `roo.*` labels that its other labels amount to. Its own `roo.*` labels win.
pub fn translate(descriptions: &mut [Description], sources: &LabelSources) -> Translation {
    translate_reusing(descriptions, sources, &mut Readings::default())
}

fn translate_reusing(descriptions: &mut [Description], sources: &LabelSources, own: &mut Readings) -> Translation {
    let mut translation = Translation::default();
    let mut drafts = Drafts::new();
    if sources.traefik {
        drafts = traefik::translate(descriptions, sources, &mut translation.problems);
    }
    for description in descriptions.iter().filter(|it| sources.nginx_proxy && limits::exceeded(it).is_none()) {
        let route = nginx_proxy::translate(description, &mut translation.problems);
        drafts.entry(description.name.clone()).or_default().routes.extend(route);
    }
    inheritance::opt_out(drafts.values_mut().flat_map(|draft| &mut draft.routes));

    for description in descriptions.iter_mut().filter(|description| limits::exceeded(description).is_none()) {
        let draft = drafts.remove(&description.name).unwrap_or_default();
        if !draft.routes.is_empty() {
            let added = overlay::apply(description, draft, own, &mut translation.problems);
            translation.labels.insert(description.name.clone(), added);
        }
    }
    own.end_pass();

    translation.problems.sort();
    translation.problems.dedup();
    translation
}

/// [`translate`], then [`crate::read_labels`]. Routes that wait for the user's [`Consent`] are closed.
pub(crate) fn read_labels(descriptions: Vec<Description>, sources: &LabelSources) -> (Vec<Service>, Vec<Problem>) {
    read_changed_labels(descriptions, sources, &mut LabelCache::default())
}

/// As [`read_labels`], but it parses only the `roo.*` labels that differ from those in `cache`. Traefik's labels are all
/// translated again, since a router may use the middlewares of any service.
pub(crate) fn read_changed_labels(
    mut descriptions: Vec<Description>,
    sources: &LabelSources,
    cache: &mut LabelCache,
) -> (Vec<Service>, Vec<Problem>) {
    let translation = translate_reusing(&mut descriptions, sources, &mut cache.own);
    let (mut services, mut problems) = conflicts::read_changed_labels(descriptions, &mut cache.complete);
    inheritance::mark_translated(&mut services, &translation);
    sources.consent.enforce(&mut services, &translation, &mut problems);

    problems.extend(translation.problems);
    problems.sort();
    problems.dedup();
    (services, problems)
}

/// The warning that a translated client list may admit more than it did under Traefik.
pub const TRAEFIK_CLIENT_ADDRESS: &str = "Traefik's ipAllowList and ClientIP test the peer's address, but Roo tests \
    X-Forwarded-For if the peer is in --trusted-proxies: list only proxies there, and no network that has clients";

/// The labels of one route, without `roo.routes.<name>.`.
type Fields = BTreeMap<String, String>;

/// By service.
type Drafts = BTreeMap<String, Draft>;

/// What is translated for one service.
#[derive(Debug, Default)]
struct Draft {
    routes: Vec<DraftRoute>,
    network: Option<String>,
}

/// A route for some origins at one path prefix. One router may need several.
#[derive(Debug)]
struct DraftRoute {
    /// Unique in its service.
    name: String,
    /// The name under which `roo.routes.<name>.…` labels override its settings.
    router: String,
    /// `None` for a route that serves no traffic, and so takes none of the service's settings.
    protocol: Option<Protocol>,
    /// The label or variable that it comes from.
    source: String,
    /// Such as `https://shop.example` or `tcp://*:5432`.
    origins: Vec<String>,
    /// As in [`crate::LabelRoute::path`].
    path: Option<String>,
    fields: Fields,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Protocol {
    Http,
    Tcp,
    Udp,
}

impl Protocol {
    fn as_str(self) -> &'static str {
        match self {
            Self::Http => "http",
            Self::Tcp => "tcp",
            Self::Udp => "udp",
        }
    }

    /// The protocol whose name starts `text`, up to a dot, if that is TCP or UDP. Everything else is for HTTP.
    fn of(text: &str) -> Self {
        [Self::Tcp, Self::Udp]
            .into_iter()
            .find(|one| text.split('.').next() == Some(one.as_str()))
            .unwrap_or(Self::Http)
    }
}

/// `message` continues a sentence that starts with the label.
fn problem(service: &str, label: &str, severity: Severity, message: &str) -> Problem {
    Problem {
        service: service.to_owned(),
        label: label.to_owned(),
        message: format!("{label} {message}"),
        severity,
        kind: ProblemKind::Plain,
    }
}

/// The items of a comma-separated list.
fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|item| !item.is_empty())
}

#[cfg(test)]
mod closed_tests;
#[cfg(test)]
mod file_tests;
#[cfg(test)]
mod static_tests;
#[cfg(test)]
mod stream_tests;
#[cfg(test)]
mod tests;
