//! Traefik routers that Roo cannot serve, and the cost limit of a translation.

use super::tests::{routes, service};
use super::*;

const SITE: [&str; 2] = ["r.web.rule=Host(`a.example`)", "r.web.tls=true"];
const GIT: &str = "r.x.rule=Host(`a.example`) && PathPrefix(`/.git/`)";

/// The rules of the site and of a service with these labels, each with whether it is closed.
fn beside_site(lines: &[&str]) -> (Vec<String>, Vec<String>) {
    let (routes, problems) = routes(vec![service("web", &SITE), service("x", lines)]);
    let short = |route: &String| {
        let rule = route.split(' ').next().unwrap_or_default();
        if route.contains(" closed=") { format!("{rule} closed") } else { rule.to_owned() }
    };
    (routes.iter().map(short).collect(), problems)
}

fn joined(count: usize, operator: &str, item: impl Fn(usize) -> String) -> String {
    (0..count).map(item).collect::<Vec<_>>().join(operator)
}

#[test]
fn a_router_that_cannot_be_served_keeps_its_place() {
    let alternatives = joined(9, " && ", |n| format!("(Query(`a{n}`) || Query(`b{n}`))"));
    let complex = format!("{GIT} && {alternatives}");
    for lines in [
        &[GIT, "r.x.service=api@internal", "r.x.middlewares=auth@file"][..],
        &[GIT, "r.x.service=Ping@Internal"],
        &[GIT, "r.x.service=other@file"],
        &["r.x.rule=PathPrefix(`/.git/`)", "r.x.priority=99", "r.x.service=ping@internal"],
        &[&complex],
    ] {
        let (rules, problems) = beside_site(&[lines, &["r.x.tls=true"]].concat());
        assert_eq!(rules, ["https://a.example", "https://a.example/.git/ closed"], "{lines:?}");
        assert!(problems.concat().contains("closed"), "{lines:?}: {problems:?}");
    }
}

#[test]
fn an_expression_that_cannot_be_translated_exactly_closes_the_paths_that_it_may_match() {
    for matcher in [
        "PathRegexp(`^/files/[a-zé]+$`)",
        "PathRegexp(`^/files/(?i)é`)",
        r"PathRegexp(`^/files/\pL`)",
        r"PathRegexp(`^/files/.*\bx`)",
        "Path(`/files/{name:[é]+}`)",
        "PathPrefix(`/files/`) && !PathRegexp(`[é]`)",
    ] {
        let (rules, problems) = beside_site(&[&format!("r.x.rule=Host(`a.example`) && {matcher}"), "r.x.tls=true"]);
        assert_eq!(rules, ["https://a.example", "https://a.example/files/ closed"], "{matcher}");
        assert!(problems.concat().contains("cannot match exactly"), "{matcher}: {problems:?}");
    }
}

#[test]
fn a_prefix_with_a_final_slash_leaves_the_path_without_it_to_a_protected_router() {
    let lan = ["r.web.middlewares=lan", "m.lan.ipallowlist.sourcerange=10.0.0.0/8"];
    let office = ["r.x.middlewares=office", "m.office.ipallowlist.sourcerange=192.0.2.0/24"];
    for (site, inner, is_left) in [(&lan[..], &office[..], true), (&lan, &[], true), (&[], &office, false)] {
        let inner = [&[GIT, "r.x.tls=true"], inner].concat();
        let (routes, _) = routes(vec![service("web", &[&SITE, site].concat()), service("x", &inner)]);
        assert_eq!(routes.concat().contains("{not:[{exact:/.git}]}"), is_left, "{routes:?}");
    }
}

#[test]
fn a_noop_router_answers_418_in_its_place() {
    let noop = |lines: &[&'static str]| [lines, &["r.x.service=noop@internal", "r.x.tls=true"]].concat();
    for lines in [&[GIT][..], &["r.x.rule=PathPrefix(`/.git/`)", "r.x.priority=99"]] {
        let (routes, _) = routes(vec![service("web", &SITE), service("x", &noop(lines))]);
        let responds =
            |route: &str| route.starts_with("https://a.example/.git/ ") && route.contains("respond.status=418");
        assert!(matches!(&routes[..], [_, git] if responds(git)), "{routes:?}");
    }
    let (rules, _) = beside_site(&noop(&[GIT, "r.x.entrypoints=unknown"]));
    assert_eq!(rules, ["https://a.example", "https://a.example/.git/ closed"]);
}

#[test]
fn a_protected_rule_that_is_not_understood_closes_the_hosts_that_it_names() {
    let rule = "r.x.rule=Host(`a.example:443`) && PathPrefix(`/.git`)";
    assert_eq!(beside_site(&[rule, "r.x.service=noop@internal"]).0, ["https://a.example closed"]);
    assert_eq!(beside_site(&[rule, "r.x.service=noop@internal", "r.x.priority=1"]).0, ["https://a.example"]);
    assert_eq!(beside_site(&[rule]).0, ["https://a.example"]);
}

#[test]
fn traefiks_own_routers_close_no_site() {
    for lines in [
        &[
            "r.x.rule=Host(`a.example`)",
            "r.x.entrypoints=web",
            "r.x.middlewares=https@file",
            "r.x.service=noop@internal",
        ][..],
        &[
            "r.x.rule=PathPrefix(`/api`) || PathPrefix(`/dashboard`)",
            "r.x.entrypoints=traefik",
            "r.x.service=api@internal",
        ],
    ] {
        assert_eq!(beside_site(lines).0, ["https://a.example"], "{lines:?}");
    }
}

#[test]
fn a_prefix_that_ends_inside_a_word_matches_by_text() {
    let (routes, _) = routes(vec![service("web", &["r.web.rule=Host(`a.example`) && PathPrefix(`/wp-`)", SITE[1]])]);
    assert!(
        matches!(&routes[..], [only] if only.starts_with("https://a.example/;web match={regex:^/wp")),
        "{routes:?}"
    );
}

#[test]
fn a_service_that_expands_to_too_much_is_refused_alone() {
    let host = "Host(`b.example`)";
    // Each level copies the one below it 128 times.
    let wide = joined(7, " && ", |n| format!("(Query(`a{n}`) || Query(`b{n}`))"));
    let nested = (0..7).fold("Query(`x`)".to_owned(), |inner, _| format!("!({wide} && {inner})"));
    let hosts = joined(300, " || ", |n| format!("Host(`h{n}.example`)"));
    let paths = joined(250, " || ", |n| format!("Path(`/{n}`)"));
    let patterns = joined(600, ",", |n| format!("`a{n}.+`"));
    let routers = |count: usize, rest: &str| (0..count).map(|n| format!("r.r{n}.{rest}")).collect::<Vec<_>>();
    let headers = (0..2000).map(|n| format!("m.big.headers.customrequestheaders.X-{n}=1"));
    for (name, lines) in [
        ("negations", routers(1, &format!("rule={host} && {nested}"))),
        ("hosts by paths", routers(1, &format!("rule=({hosts}) && ({paths})"))),
        ("routers by paths", routers(100, &format!("rule={host} && ({paths})"))),
        ("expressions", routers(1, &format!("rule=HostRegexp({patterns})"))),
        (
            "middlewares",
            [routers(50, &format!("rule={host}")), routers(50, "middlewares=big"), headers.collect()].concat(),
        ),
    ] {
        let lines: Vec<&str> = lines.iter().map(String::as_str).collect();
        let sources = LabelSources { traefik: true, ..LabelSources::default() };
        let (services, problems) = read_labels(vec![service("web", &SITE), service("x", &lines)], &sources);
        assert!(services[0].routes.len() == 1 && services[1].routes.is_empty() && services[1].closes_unnamed, "{name}");
        assert!(
            matches!(&problems[..], [only] if only.message.contains("exceed a limit")),
            "{name}: {:?}",
            problems.first()
        );
    }
}

#[test]
fn large_but_usual_services_are_translated() {
    let hosts = format!("r.web.rule={}", joined(400, " || ", |n| format!("Host(`h{n}.example`)")));
    assert_eq!(routes(vec![service("web", &[&hosts])]).0.len(), 800);
    let router = |n| [format!("r.r{n}.rule=Host(`a.example`) && PathPrefix(`/{n}/`)"), format!("r.r{n}.middlewares=h")];
    let headers = (0..20).map(|n| format!("m.h.headers.customresponseheaders.X-{n}=1"));
    let lines: Vec<String> = (0..200).flat_map(router).chain(headers).collect();
    assert_eq!(routes(vec![service("web", &lines.iter().map(String::as_str).collect::<Vec<_>>())]).0.len(), 400);
}

#[test]
fn an_oidc_plugin_is_closed_with_the_command_for_its_policy() {
    for (options, issuer) in [
        (&["Provider.Url=https://id.example", "Provider.ClientId=shop"][..], "https://id.example"),
        (&["providerURL=https://id.example/$(x)", "clientID=shop"], "'https://id.example/$(x)'"),
        (&["KeycloakURL=https://id.example/", "KeycloakRealm=a", "ClientID=shop"], "https://id.example/realms/a"),
    ] {
        let options = options.iter().chain(&["clientSecret=hunter2"]);
        let options: Vec<String> = options.map(|option| format!("m.login.plugin.sso.{option}")).collect();
        let mut lines = vec!["r.web.rule=Host(`a.example`)", "r.web.middlewares=login"];
        lines.extend(options.iter().map(String::as_str));
        let (routes, problems) = routes(vec![service("web", &lines)]);
        let command = format!("roo policy add login --oidc-issuer {issuer} --oidc-client-id shop");
        assert!(routes[0].contains("closed=") && problems[0].contains(&command), "{problems:?}");
        assert!(!problems.concat().contains("hunter2"));
    }
}
