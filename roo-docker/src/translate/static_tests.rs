//! Traefik's static configuration: entry points, transports and the default rule.

#![allow(clippy::unwrap_used)]

use super::tests::service;
use super::*;

const RULE: &str = "r.web.rule=Host(`a.example`)";

/// The labels that are added, as lines, and the problems.
fn translated(service: Description, entry_points: EntryPoints) -> (String, String) {
    let translation =
        translate(&mut [service], &LabelSources { traefik: true, entry_points, ..LabelSources::default() });
    let lines: Vec<String> =
        translation.labels.values().flatten().map(|(name, value)| format!("{name}={value}")).collect();
    (lines.join("\n"), translation.problems.into_iter().map(|problem| problem.message).collect())
}

#[test]
fn routers_without_a_rule_get_the_default_one() {
    let compose = ["com.docker.compose.service=web", "com.docker.compose.project=my_shop"];
    for (action, host) in [
        ("{{ normalize .Name }}", "web-my-shop"),
        ("{{.ContainerName}}", "front"),
        (r#"{{ index .Labels "com.docker.compose.service" }}"#, "web"),
        (r#"{{ .Name | trimSuffix "-shop" | replace "-" "." }}"#, "web.my"),
        (r#"{{ or (index .Labels "sub") (trimPrefix `/` .ContainerName) }}"#, "front"),
    ] {
        let rule: DefaultRule = format!("Host(`{action}.example`)").parse().unwrap();
        for (lines, expected) in [
            (&[][..], Some(host)),
            (&["r.x.tls=true"], Some(host)),
            (&[RULE], Some("a")),
            (&["traefik.enable=false"], None),
        ] {
            let mut web = service("web", &[&compose, lines].concat());
            web.container_name = Some("front".to_owned());
            let (labels, problems) = translated(web, EntryPoints::default().with_default_rule(Some(rule.clone())));
            let found = labels.split_once(".host=").and_then(|(_, hosts)| hosts.split(".example").next());
            assert_eq!((found, problems.as_str()), (expected, ""), "{action} {lines:?}");
        }
    }
    for action in ["if .Name", ".Image", "(.Name", "splitList \"-\" .Name", ""] {
        let error = format!("Host(`{{{{ {action} }}}}`)").parse::<DefaultRule>().unwrap_err();
        assert!(error.contains("supports only"), "{error}");
    }
}

#[test]
fn a_service_has_its_own_transport_or_else_the_default_one() {
    let transports: Transports = "default=insecure, Own@file=server-name:b.example+response:5m".parse().unwrap();
    let with = |name: &str| {
        let named = format!("s.web.loadbalancer.serversTransport={name}");
        translated(service("web", &[RULE, &named]), EntryPoints::default().with_transports(transports.clone()))
    };
    assert!(with("").0.contains("tls.insecure=true"));
    let (own, problems) = with("own@file");
    assert!(own.contains("tls.server-name=b.example") && own.contains("timeout.response=5m"), "{own}");
    assert!(!own.contains("insecure") && problems.is_empty(), "{own} {problems}");
    let (unknown, problems) = with("other@file");
    assert!(!unknown.contains("insecure") && problems.contains("--traefik-transports"), "{unknown} {problems}");
    for list in ["insecure", "a=insecure:false", "a=response:long", "a=verify"] {
        assert!(list.parse::<Transports>().unwrap_err().contains(list));
    }
}

#[test]
fn forward_auth_of_the_entry_point_comes_before_that_of_the_router() {
    let lines = [
        RULE,
        "r.web.tls=true",
        "r.web.middlewares=login",
        "m.login.forwardauth.address=http://login",
        "m.bouncer.forwardauth.address=http://bouncer",
        "m.bouncer.forwardauth.authResponseHeaders=X-Score",
    ];
    let (labels, problems) = translated(service("web", &lines), "websecure=https+bouncer@docker".parse().unwrap());
    assert_eq!(problems, "");
    let first = labels.lines().find(|line| line.contains("auth.forward-first=")).unwrap();
    assert!(first.contains("http://bouncer") && first.contains("X-Score"), "{labels}");
    assert!(labels.contains("auth.forward=http://login") && !labels.contains("copy-headers"), "{labels}");
}

#[test]
fn a_tls_router_on_a_plain_entry_point_is_told_the_mapping_that_it_needs() {
    let web = service("web", &[RULE, "r.web.tls=true", "r.web.entrypoints=extra"]);
    let (labels, problems) = translated(web, "extra=http:8181".parse().unwrap());
    assert!(labels.is_empty() && problems.contains("extra=https:8181"), "{labels} {problems}");
}

#[test]
fn a_path_regexp_matches_the_escapes_of_its_characters() {
    for (written, path) in [
        ("^/a.b$", "/a%20b"),
        (r"^/a\sb", "/a%20b"),
        ("^/[^x]$", "/%C3%A9"),
        (r"\.png$", "/a.png"),
        ("(?i)^/日 b", "/%E6%97%A5%20B"),
        ("^/[[:digit:]]+$", "/12"),
        (r"\bab\b", "/%20ab"),
    ] {
        let rule = format!("{RULE} && PathRegexp(`{written}`)");
        let (labels, _) = translated(service("web", &[&rule]), EntryPoints::default());
        let (_, condition) = labels.lines().find_map(|line| line.split_once(".match=")).unwrap();
        let condition: serde_json::Value = condition.parse().unwrap();
        let regex = regex::Regex::new(condition["regex"].as_str().unwrap()).unwrap();
        assert!(regex.is_match(path) && !regex.is_match("/axxb"), "{regex}");
    }
}
