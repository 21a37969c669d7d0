//! The fuzz targets of labels. Each takes any bytes, and panics if a parser breaks one of its rules.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;

use super::{LabelSources, read_labels};
use crate::labels::description::{Description, environment};

/// The input is `NAME=value` lines, with an empty line between services. They serve as labels and as variables.
///
/// No rule comes out twice, and a service has routes only with a destination.
pub fn labels(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else { return };
    let service = |(number, text): (usize, &str)| {
        let labels = text.lines().filter_map(|line| line.split_once('='));
        Description { environment: environment(text.lines()), ..description(&format!("web{number}"), labels) }
    };
    check(text.split("\n\n").enumerate().map(service).collect());
}

/// As [`labels`], with the input as the rule of an HTTP router and of a TCP router.
pub fn traefik_rule(input: &[u8]) {
    let Ok(rule) = std::str::from_utf8(input) else { return };
    let labels = [
        ("traefik.enable", "true"),
        ("traefik.http.routers.web.rule", rule),
        ("traefik.http.services.web.loadbalancer.server.port", "80"),
        ("traefik.tcp.routers.db.rule", rule),
        ("traefik.tcp.routers.db.entrypoints", "db"),
        ("traefik.tcp.routers.db.tls", "true"),
        ("traefik.tcp.services.db.loadbalancer.server.port", "5432"),
    ];
    check(vec![description("web", labels)]);
}

fn description<'a>(name: &str, labels: impl IntoIterator<Item = (&'a str, &'a str)>) -> Description {
    let service_labels = labels.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    Description { name: name.to_owned(), service_labels, ..Description::default() }
}

fn check(descriptions: Vec<Description>) {
    let entry_points = "admin=https:8443, db=tcp:5432, dns=udp:53".parse().unwrap();
    let sources =
        LabelSources { traefik: true, nginx_proxy: true, has_dns_01: true, entry_points, ..LabelSources::default() };
    for service in read_labels(descriptions, &sources).0 {
        let mut rules = BTreeSet::new();
        for route in &service.routes {
            assert!(rules.insert(route.rule()) && !route.to.is_empty(), "{route:?}");
            let mut document = serde_json::json!({});
            if route.settings.iter().all(|setting| setting.write_to(&mut document).is_ok()) {
                document["to"] = route.to.iter().map(|target| target.url.as_str()).collect();
                let _ = roo_route::Route::parse_new(document.to_string().as_bytes());
            }
        }
    }
}

#[cfg(test)]
roo_test_support::replay_tests!(labels, traefik_rule);
