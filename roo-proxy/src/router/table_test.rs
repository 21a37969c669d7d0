#![allow(clippy::unwrap_used)]
use proptest::prelude::*;

use super::*;

fn table(routes: &[(&str, &str)]) -> RouteTable {
    RouteTable::new(routes.iter().map(|(o, r)| (o.parse().unwrap(), r.parse().unwrap())))
}

fn found(table: &RouteTable, host: &str, port: Option<u16>, scheme: Scheme) -> Option<String> {
    let entry = table.find(&host.parse().unwrap(), port, scheme)?;
    Some(entry.origin.to_string())
}

#[test]
fn the_most_specific_origin_wins() {
    let table = table(&[
        ("shop.example:https", "http://a"),
        ("shop.example:8443:https", "http://b"),
        ("*.example:https", "http://c"),
        ("*.example:9443:https", "http://d"),
        ("plain.example:http", "http://e"),
    ]);
    let https = |host, port| found(&table, host, port, Scheme::Https);
    assert_eq!(https("shop.example", None).as_deref(), Some("shop.example:https"));
    assert_eq!(https("shop.example", Some(443)).as_deref(), Some("shop.example:https"));
    assert_eq!(https("shop.example", Some(8443)).as_deref(), Some("shop.example:8443:https"));
    assert_eq!(https("shop.example", Some(1)).as_deref(), Some("shop.example:https"));
    assert_eq!(https("api.example", None).as_deref(), Some("*.example:https"));
    assert_eq!(https("api.example", Some(9443)).as_deref(), Some("*.example:9443:https"));
    assert_eq!(https("a.api.example", None), None);
    assert_eq!(https("example", None), None);
    // An exact name that has no https route falls through to the wildcard above it.
    assert_eq!(https("plain.example", None).as_deref(), Some("*.example:https"));
    assert_eq!(found(&table, "shop.example", None, Scheme::Http), None);
}

#[test]
fn a_wildcard_leads_nobody_around_a_certificate() {
    let mut guarded: Route = "http://a".parse().unwrap();
    guarded.client_tls.ca = Some("a CA".to_owned());
    let mut table = table(&[("*.example:https", "http://b"), ("*.example:http", "http://b")]);
    table.set(&"admin.example:https".parse().unwrap(), guarded);
    assert_eq!(found(&table, "shop.example", None, Scheme::Http).as_deref(), Some("*.example:http"));
    assert_eq!(found(&table, "admin.example", None, Scheme::Http), None);
    table.set(&"admin.example:http".parse().unwrap(), "http://c".parse().unwrap());
    assert_eq!(found(&table, "admin.example", None, Scheme::Http).as_deref(), Some("admin.example:http"));
}

#[test]
fn an_origin_given_twice_counts_once() {
    let table = table(&[
        ("a.example:https", "http://a"),
        ("a.example:443:https", "http://b"),
        ("a.example:1:https", "http://a"),
        ("a.example:1:https", "http://b"),
    ]);
    assert_eq!(table.len(), 2);
}

#[test]
fn equal_routes_keep_their_entries() {
    let before = table(&[
        ("a.example:https", "http://a"),
        ("a.example:http", "http://a"),
        ("a.example:8443:https", "http://a"),
        ("*.example:https", "http://a"),
        ("gone.example:https", "http://a"),
    ]);
    let after = table(&[
        ("a.example:https", "http://a"),
        ("a.example:http", "http://b"),
        ("a.example:8443:https", "http://a"),
        ("*.example:https", "http://a"),
        ("new.example:https", "http://a"),
    ])
    .renew(&before);
    let id = |table: &RouteTable, host: &str, port, scheme| {
        table.find(&host.parse().unwrap(), port, scheme).map(|entry| entry.id).unwrap()
    };
    for (host, port, scheme, is_kept) in [
        ("a.example", None, Scheme::Https, true),
        ("a.example", None, Scheme::Http, false),
        ("a.example", Some(8443), Scheme::Https, true),
        ("b.example", None, Scheme::Https, true),
        ("new.example", None, Scheme::Https, false),
    ] {
        assert_eq!(id(&before, host, port, scheme) == id(&after, host, port, scheme), is_kept, "{host}");
    }
    assert_eq!(
        after.find(&"a.example".parse().unwrap(), None, Scheme::Http).unwrap().route,
        "http://b".parse().unwrap()
    );
    assert_eq!(after.len(), 5);
}

#[test]
fn a_host_with_an_https_origin_is_known() {
    let table = table(&[
        ("a.example:8443:https", "http://a"),
        ("b.example:http", "http://a"),
        ("*.c.example:https", "http://a"),
    ]);
    let has = |host: &str| table.has_https(&host.parse().unwrap());
    assert_eq!(
        ["a.example", "b.example", "*.c.example", "c.example", "d.example"].map(has),
        [true, false, true, false, false]
    );
}

#[test]
fn the_ports_that_origins_name_are_known() {
    let mut table = table(&[
        ("a.example:https", "http://a"),
        ("a.example:443:https", "http://a"),
        ("a.example:8443:https", "http://a"),
        ("a.example:8443:https", "http://b"),
        ("*.example:8443:https", "http://a"),
        ("a.example:443:http", "http://a"),
    ]);
    assert_eq!(**table.ports(), [((Scheme::Http, 443), 1), ((Scheme::Https, 8443), 2)].into());
    for origin in ["a.example:443:http", "a.example:8443:https", "b.example:8443:https", "a.example:https"] {
        table.remove(&origin.parse().unwrap());
    }
    assert_eq!(**table.ports(), [((Scheme::Https, 8443), 1)].into());
}

#[test]
fn a_copy_does_not_see_a_change() {
    let before = table(&[("a.example:https", "http://a"), ("b.example:https", "http://b")]);
    let mut after = before.clone();
    after.set(&"a.example:https".parse().unwrap(), "http://c".parse().unwrap());
    after.remove(&"b.example:https".parse().unwrap());
    let destination = |table: &RouteTable, host: &str| {
        let entry = table.find(&host.parse().unwrap(), None, Scheme::Https)?;
        Some(entry.route.to.upstreams()[0].destination.to_string())
    };
    assert_eq!(destination(&before, "a.example").as_deref(), Some("http://a"));
    assert_eq!(destination(&after, "a.example").as_deref(), Some("http://c"));
    assert!(destination(&before, "b.example").is_some() && destination(&after, "b.example").is_none());
    assert_eq!((before.len(), after.len()), (2, 1));
}

proptest! {
    /// Against a plain map: whatever is set and removed in a row, the table finds what the map has.
    #[test]
    fn changes_end_where_a_new_table_begins(
        changes in proptest::collection::vec((0usize..6, 0usize..3), 0..40),
    ) {
        let origins = [
            "a.example:https", "a.example:http", "a.example:8443:https", "a.example:9443:https", "*.example:https",
            "b.example:443:https",
        ];
        let (mut table, mut model) = (RouteTable::default(), std::collections::BTreeMap::new());
        for (origin, to) in changes {
            let parsed: Origin = origins[origin].parse().unwrap();
            if to == 0 {
                table.remove(&parsed);
                model.remove(&origin);
            } else {
                table.set(&parsed, format!("http://to{to}").parse().unwrap());
                model.insert(origin, to);
            }
        }
        prop_assert_eq!(table.len(), model.len());
        for (index, origin) in origins.iter().enumerate() {
            let origin: Origin = origin.parse().unwrap();
            let routes = table.host(&origin.host);
            let entry = routes.and_then(|routes| routes.scheme(origin.scheme).own(port_of(&origin)));
            let to = entry.map(|rules| rules.first().route.to.upstreams()[0].destination.to_string());
            prop_assert_eq!(to, model.get(&index).map(|to| format!("http://to{to}")));
        }
    }
}
