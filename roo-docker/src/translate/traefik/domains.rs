//! `tls.domains`. Roo orders certificates for the hosts of routes, so a wildcard needs a route, and no other name needs anything.

use std::collections::BTreeSet;

use super::super::{DraftRoute, Drafts, Fields, items, problem};
use super::budget::OBJECT;
use super::declared::{All, Declared};
use super::{route_name, unused_name};
use crate::labels::origin::HostPort;
use crate::snapshot::{Problem, Severity};

/// A rule that matches no request, so unknown names get 404 as in Traefik. A rule without a destination needs a redirect.
const NO_REQUESTS: [(&str, &str); 3] = [("match", r#"{"not":[{"regex":"^/"}]}"#), ("redirect", "/"), ("to", "none")];

/// Adds a route for each wildcard that has none. Without DNS-01 such a route would only turn on on-demand TLS, so it is reported.
pub(super) fn add_routes(all: &All<'_>, has_dns_01: bool, drafts: &mut Drafts, problems: &mut Vec<Problem>) {
    let origins = drafts.values().flat_map(|draft| &draft.routes).flat_map(|route| &route.origins);
    let hosts = origins.filter_map(|origin| origin.strip_prefix("https://").or_else(|| origin.strip_prefix("tcp://")));
    let mut routed: BTreeSet<String> = hosts.filter_map(|host| host.split(':').next()).map(str::to_owned).collect();

    for declared in all.declared.iter().filter(|declared| declared.is_enabled() == Some(true)) {
        for (router, label, written) in wildcards(declared) {
            if declared.budget.spend(OBJECT + label.len() + written.len()).is_none() {
                break;
            }

            let mut warn = |message: &str| problems.push(problem(declared.name(), label, Severity::Warning, message));
            let Ok(HostPort { host, port: None, .. }) = HostPort::parse(written) else {
                warn(&format!("names '{written}', which is ignored: write a wildcard such as *.shop.example"));
                continue;
            };

            if !has_dns_01 && declared.is_file {
                warn(&format!(
                    "names {host}, which is ignored: each host gets its own certificate, unless {host} has a route"
                ));
            } else if !has_dns_01 {
                warn(&format!(
                    "names {host}, which is ordered only if Roo runs with --acme-dns. Otherwise each host gets its own certificate"
                ));
            } else if routed.insert(host.clone()) {
                let routes = &mut drafts.entry(declared.name().to_owned()).or_default().routes;
                let Some(name) = unused_name(routes, &format!("{}--domains", route_name(router)), &declared.budget)
                else {
                    break;
                };
                routes.push(DraftRoute {
                    router: name.clone(),
                    name,
                    protocol: None,
                    source: label.to_owned(),
                    origins: vec![format!("https://{host}")],
                    path: None,
                    fields: Fields::from(NO_REQUESTS.map(|(name, value)| (name.to_owned(), value.to_owned()))),
                });
            }
        }
    }
}

/// The router, the label and the wildcard. Routers that are not served count too: the dashboard's often has the domains.
fn wildcards<'s, 'a>(declared: &'s Declared<'a>) -> Vec<(&'s str, &'a str, &'a str)> {
    let streams = declared.stream_routers.iter().map(|((_, name), options)| (name, options));
    let mut found = Vec::new();
    for (router, options) in declared.routers.iter().chain(streams) {
        for (_, label) in options.0.iter().filter(|(option, _)| option.starts_with("tls.domains")) {
            let names = items(label.value).filter(|name| name.contains('*'));
            found.extend(names.map(|name| (router.as_str(), label.name, name)));
        }
    }
    found
}
