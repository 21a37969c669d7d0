//! Traefik's TCP and UDP routers and `tls.domains`, down to the routes that they give.

use super::tests::{routes, service};
use super::*;

const CLOSED: &str = "deny_clients=[0.0.0.0/0,::/0]";

/// The labels of a service `db`, separated by `;`. `r.`, `m.` and `s.` abbreviate its TCP routers, middlewares and services.
fn db(labels: &str) -> Description {
    let full = |line: &str| match line.split_once('.') {
        Some(("r", rest)) => format!("traefik.tcp.routers.{rest}"),
        Some(("m", rest)) => format!("traefik.tcp.middlewares.{rest}"),
        Some(("s", rest)) => format!("traefik.tcp.services.{rest}"),
        _ => line.to_owned(),
    };
    let labels = format!("r.db.rule=HostSNI(`*`); r.db.entrypoints=db; {labels}");
    let lines: Vec<String> = labels.split(';').map(str::trim).filter(|line| !line.is_empty()).map(full).collect();
    service("db", &lines.iter().map(String::as_str).collect::<Vec<_>>())
}

#[test]
fn tcp_and_udp_routers_become_routes() {
    for (labels, expected) in [
        ("", "tcp://*:5432"),
        ("r.db.tls=true", "tcp://*:5432 terminate_tls=true"),
        ("r.db.entrypoints=; r.db.tls.passthrough=true", "tcp://*:5432"),
        (
            "r.db.rule=HostSNI(`A.example`) || HostSNI(`b.example`); r.db.tls.passthrough=true; r.db.entrypoints=websecure",
            "tcp://a.example:443 | tcp://b.example:443",
        ),
        (
            r"r.db.rule=HostSNIRegexp(`^[^.]+\.a\.example$`); r.db.tls=true; r.db.entrypoints=db,admin",
            "tcp://*.a.example:5432 terminate_tls=true | tcp://*.a.example:8443 terminate_tls=true",
        ),
        ("r.db.rule=HostSNI(`*`) && (ClientIP(`::1`) || ClientIP(`::2`))", "tcp://*:5432 allow_clients=[::1,::2]"),
        ("r.db.middlewares=lan@swarm; m.lan.ipAllowList.sourceRange=::1", "tcp://*:5432 allow_clients=[::1]"),
        ("s.pg.loadbalancer.proxyProtocol.version=1; r.db.service=pg", "tcp://*:5432 send_proxy=v1"),
        ("traefik.udp.routers.db.entrypoints=dns", "udp://*:53 | tcp://*:5432"),
        ("roo.tcp.idle-timeout=5m", "tcp://*:5432 idle_timeout=5m"),
        ("roo.routes.tcp-db.tcp.port=6432", "tcp://*:6432"),
        (
            "traefik.http.routers.db.rule=Host(`a.example`); traefik.http.routers.db.tls=true; roo.compress=true; roo.udp.port=7",
            "udp://*:7 | tcp://*:5432 | https://a.example compress=true",
        ),
    ] {
        let (routes, problems) = routes(vec![db(labels)]);
        assert_eq!((routes.join(" | ").as_str(), problems), (expected, vec![]), "{labels}");
    }
    let sources =
        LabelSources { traefik: true, entry_points: "db=tcp:5432".parse().expect("valid"), ..Default::default() };
    let (services, _) = read_labels(vec![db("s.pg.loadbalancer.server.port=6000")], &sources);
    assert_eq!(services[0].routes[0].to[0].url, "tcp://tasks.db:6000");
}

#[test]
fn a_tcp_router_that_may_depend_on_what_is_not_translated_refuses_all_clients() {
    for (labels, label) in [
        ("r.db.middlewares=lan@file; m.lan.ipallowlist.sourcerange=::1", "db.middlewares"),
        ("r.db.middlewares=gone", "db.middlewares"),
        ("r.db.midlewares=lan", "db.midlewares"),
        ("traefik.tcp.router.db.middlewares=lan", "router.db.middlewares"),
        ("r.db.middlewares=lan; m.lan.ipallowlist.sourcerange=", "lan.ipallowlist"),
        ("r.db.middlewares=x; m.x.plugin.geo.allow=de", "x.plugin"),
        ("r.db.rule=ClientIP(`::1`); r.db.middlewares=lan; m.lan.ipwhitelist.sourcerange=::2", "lan.ipwhitelist"),
        ("r.db.rule=HostSNI(`a.example`); r.db.tls.options=mtls@file", "db.tls.options"),
        ("r.db.service=other@file", "db.service"),
        ("s.db.loadbalancer.server.tls=true", "server.tls"),
        ("r.x.rule=ALPN(`h2`); r.x.entrypoints=db; r.x.middlewares=lan@file", "x.rule"),
    ] {
        let (routes, problems) = routes(vec![db(labels)]);
        assert!(matches!(&routes[..], [only] if only.ends_with(CLOSED)), "{labels}: {routes:?}");
        assert!(problems.iter().any(|one| one.contains(label) && one.contains("closed")), "{labels}: {problems:?}");
    }
}

#[test]
fn a_tcp_router_that_cannot_be_expressed_is_reported() {
    for (labels, reason) in [
        ("r.db.entrypoints=postgres", "NAME=tcp:PORT"),
        ("r.db.entrypoints=dns", "NAME=tcp:PORT"),
        ("r.db.entrypoints=websecure", "only with HTTPS"),
        ("r.db.rule=", "without a rule"),
        ("r.db.rule=HostSNI(`a.example`)", "needs `tls`"),
        ("r.db.rule=HostSNI(`*`) && !ClientIP(`::1`)", "a list of ClientIP"),
        ("r.db.rule=HostSNI(`a.example`) || ClientIP(`::1`)", "a list of ClientIP"),
        ("r.db.rule=ClientIP(`::1`) && ClientIP(`::2`)", "a list of ClientIP"),
    ] {
        let (routes, problems) = routes(vec![db(labels)]);
        assert!(routes.is_empty() && problems.concat().contains(reason), "{labels}: {routes:?} {problems:?}");
    }
}

#[test]
fn a_wildcard_in_tls_domains_gets_one_route_if_dns_01_is_set_up() {
    let site = |name: &str, host: &str| {
        let rule = format!("r.web.rule=Host(`{host}`)");
        let domains = ["r.web.tls.domains[0].main=a.example", "r.web.tls.domains[0].sans=*.a.example,*.b.example"];
        service(name, &[&rule, domains[0], domains[1], "roo.compress=true"])
    };
    let (served, problems) = routes(vec![site("one", "a.example"), site("two", "*.b.example")]);
    assert_eq!((served.len(), problems), (3, vec![]), "{served:?}");
    assert!(
        served[0].starts_with("https://*.a.example/;web--domains") && !served[0].contains("compress"),
        "{served:?}"
    );

    let sources = LabelSources { traefik: true, ..LabelSources::default() };
    let (services, problems) = read_labels(vec![site("one", "a.example")], &sources);
    assert_eq!((services[0].routes.len(), problems.len()), (1, 2));
    assert!(problems[0].message.contains("*.a.example, which is ordered only if Roo runs with --acme-dns"));
}
