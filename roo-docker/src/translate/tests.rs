//! Translations, down to the routes that they give.

#![allow(clippy::unwrap_used)]

use proptest::prelude::*;

use super::*;
use crate::labels::description::environment;
use crate::read_labels;

/// A service with `traefik.enable=true` and port 80. `r.`, `m.` and `s.` abbreviate routers, middlewares and services.
pub(super) fn service(name: &str, lines: &[&str]) -> Description {
    let port = format!("s.{name}.loadbalancer.server.port=80");
    let label = |line: &str| {
        let (label, value) = line.split_once('=').unwrap();
        let label = match label.split_once('.') {
            Some(("r", rest)) => format!("traefik.http.routers.{rest}"),
            Some(("m", rest)) => format!("traefik.http.middlewares.{rest}"),
            Some(("s", rest)) => format!("traefik.http.services.{rest}"),
            _ => label.to_owned(),
        };
        (label, value.to_owned())
    };
    let service_labels = ["traefik.enable=true", &port].into_iter().chain(lines.iter().copied()).map(label).collect();
    Description { name: name.to_owned(), service_labels, ..Description::default() }
}

/// The routes as `rule field=value…`, and all problems. It leaves out `no_inherit` and the absent response timeout, which have
/// tests of their own.
pub(super) fn routes(mut services: Vec<Description>) -> (Vec<String>, Vec<String>) {
    // A router that names no entry point is served on `admin` too, so it exists only where it is used.
    let mut labels = services.iter().flat_map(|service| &service.service_labels);
    let has_admin =
        labels.any(|(label, value)| label.to_lowercase().ends_with("entrypoints") && value.contains("admin"));
    let admin = if has_admin { "admin=https:8443" } else { "" };
    let entry_points = format!("{admin}, db=tcp:5432, dns=udp:53").parse().unwrap();
    let mut problems = translate(
        &mut services,
        &LabelSources { traefik: true, nginx_proxy: true, has_dns_01: true, entry_points, ..LabelSources::default() },
    )
    .problems;
    let (services, more) = read_labels(services);
    problems.extend(more);
    let line = |route: &crate::LabelRoute| {
        let settings = route.settings.iter().filter(|one| one.field != "no_inherit");
        let settings = settings.filter(|one| one.field != "response_timeout" || one.value.reveal() != "7d");
        let settings = settings.map(|one| format!(" {}={}", one.field, one.value.reveal()).replace('"', ""));
        route.rule() + &settings.collect::<String>()
    };
    let routes = services.iter().flat_map(|service| &service.routes).map(line).collect();
    (routes, problems.into_iter().map(|problem| problem.message).collect())
}

const SITE: [&str; 2] = ["r.web.rule=Host(`a.example`)", "r.web.tls=true"];

fn site(lines: &[&str]) -> (Vec<String>, Vec<String>) {
    routes(vec![service("web", &[&SITE, lines].concat())])
}

#[test]
fn a_route_has_no_response_timeout_unless_a_label_gives_one() {
    for (own, expected) in [(&[][..], "7d"), (&["roo.timeout.response=5s"], "5s")] {
        let mut services = vec![service("web", &[&SITE, own].concat())];
        let problems = translate(&mut services, &LabelSources { traefik: true, ..LabelSources::default() }).problems;
        let (services, more) = read_labels(services);
        assert!(problems.is_empty() && more.is_empty(), "{problems:?} {more:?}");

        let timeout = services[0].routes[0].settings.iter().find(|one| one.field == "response_timeout").unwrap();
        assert_eq!(timeout.value.reveal(), expected);
    }
}

#[test]
fn rules_become_hosts_paths_and_conditions() {
    for (rule, expected) in [
        ("Host(`A.example`, \"b.example\") || host(`c.example`)", &["a.example", "b.example", "c.example"][..]),
        ("Host(`a.example`) && (PathPrefix(`/x`) || PathPrefix(`/y/`))", &["a.example/x/", "a.example/y/"]),
        ("HostRegexp(`{sub:[a-z0-9-]+}.a.example`)", &["*.a.example"]),
        (r"HostRegexp(`^(a|bc?)\.example$`)", &["a.example", "b.example", "bc.example"]),
        (r"HostRegexp(`^[^.]+\.a\.example$`)", &["*.a.example"]),
        ("Host(`a.example`) && Path(`/x`)", &["a.example/x/;web match={exact:/x} priority=31"]),
        ("Host(`a.example`) && !Method(`PUT`)", &["a.example/;web match={not:[{methods:[PUT]}]} priority=35"]),
        ("Host(`a.example`) && Path(`/{id:[0-9]{2}}`)", &["a.example/;web match={regex:^/(?:[0-9]{2})$} priority=43"]),
    ] {
        let expected = expected.iter().map(|rule| format!("https://{rule}")).collect();
        assert_eq!(site(&[&format!("r.web.rule={rule}")]), (expected, vec![]), "{rule}");
    }
}

#[test]
fn entry_points_and_tls_choose_the_origins() {
    for (lines, expected) in [
        (&[][..], &["http://a.example", "https://a.example"][..]),
        (&["r.web.tls.certresolver=le"], &["https://a.example"]),
        (&["r.web.entryPoints=web"], &["http://a.example"]),
        (&["r.web.entrypoints=web,websecure", "r.web.tls="], &["https://a.example"]),
        (&["r.web.entrypoints=admin"], &["https://a.example:8443"]),
        (&["r.web.entrypoints=vpn"], &[]),
        (&["traefik.enable=false"], &[]),
    ] {
        assert_eq!(routes(vec![service("web", &[&SITE[..1], lines].concat())]).0, expected, "{lines:?}");
    }
    assert_eq!("web=redirect".parse::<EntryPoints>().unwrap().defaults().len(), 1);
    assert!("web=ftp".parse::<EntryPoints>().unwrap_err().contains("NAME=https"));
}

#[test]
fn a_router_that_may_depend_on_what_is_not_translated_is_closed() {
    for (lines, label) in [
        (&["r.web.middlewares=gone"][..], "web.middlewares"),
        (&["r.web.middlewares=x", "m.x.plugin.oidc.url=y"], "x.plugin.oidc.url"),
        (&["r.web.middlewares=x", "m.x.basicauth.usersFile=/users"], "x.basicauth.usersFile"),
        (&["r.web.middlewares=x", "m.x.basicauth.users="], "x.basicauth.users"),
        (&["r.web.middlewares=x", "m.x.chain.middlewares=x"], "web.middlewares"),
        (
            &["r.web.middlewares=x,y", "m.x.ipallowlist.sourcerange=::1", "m.y.ipwhitelist.sourcerange=::2"],
            "y.ipwhitelist",
        ),
        (&["r.web.middlewares=x", "m.x.ipallowlist.sourcerange=::1", "m.x.ipallowlist.ipstrategy.depth=1"], "depth"),
        (&["r.web.midlewares=auth@file"], "web.midlewares"),
        (&["traefik.http.router.web.middlewares=auth@file"], "router.web.middlewares"),
        (&["r.web.middlewares=auth@file", "r.web.entrypoints=vpn"], "web.entrypoints"),
        (&["r.admin.rule=Host(`a.example`) && Nope(`x`)", "r.admin.middlewares=auth@file"], "admin.rule"),
    ] {
        let (routes, problems) = site(lines);
        assert!(
            matches!(&routes[..], [only] if only.starts_with("https://a.example closed=")),
            "{lines:?}: {routes:?}"
        );
        assert!(problems.iter().any(|problem| problem.contains(label)), "{lines:?}: {problems:?}");
    }
}

#[test]
fn middlewares_come_from_any_service_or_from_named_policies() {
    let web =
        || service("web", &[SITE[0], SITE[1], "r.web.middlewares=lan@docker, Auth@file", "r.web.tls.options=x@file"]);
    let holder = |name: &str, range: &str| service(name, &[&format!("m.lan.ipAllowList.sourceRange={range}")]);
    let (served, _) = routes(vec![web(), holder("a", "::1"), holder("b", "::1")]);
    assert_eq!(served, ["https://a.example policies=[tls-options.x,auth] allow_clients=[::1]"]);
    let (served, problems) = routes(vec![web(), holder("a", "::1"), holder("b", "::2")]);
    assert!(served[0].contains("closed=") && problems.concat().contains("a and b define differently"), "{problems:?}");
}

#[test]
fn service_options_and_limits_are_translated() {
    let (routes, problems) = site(&[
        "s.web.loadbalancer.sticky.cookie.name=id",
        "s.web.loadbalancer.healthcheck.path=/up",
        "r.web.middlewares=rate,flight,body,zip,pages",
        "m.rate.ratelimit.average=5",
        "m.flight.inflightreq.amount=7",
        "m.body.buffering.maxRequestBodyBytes=1000",
        "m.zip.compress=true",
        "m.pages.errors.service=web",
        "m.pages.errors.status=500-599",
        "m.pages.errors.query=/{status}.html",
    ]);
    assert_eq!(problems, [""; 0]);
    let expected = "rate_limit.rate=5/1s rate_limit.burst=1 max_in_flight=7 max_body_bytes=1000 compress=true sticky.cookie=id \
                    health.path=/up error_pages.url=http://tasks.web:80/{status}.html";
    assert!(expected.split(' ').all(|setting| routes[0].contains(setting)), "{routes:?}");
}

#[test]
fn a_limit_on_requests_in_flight_is_shared_only_if_traefik_shares_it() {
    for (criterion, field, warning) in [
        ("requestHost=true", "max_in_flight=2", None),
        ("ipStrategy.depth=0", "max_in_flight_per_client=2", None),
        ("ipStrategy.depth=1", "max_in_flight_per_client=2", Some("--trusted-proxies")),
        ("requestHeaderName=X-Key", "", Some("the limit is left out")),
    ] {
        let criterion = format!("m.few.inflightreq.sourceCriterion.{criterion}");
        let (routes, problems) = site(&["r.web.middlewares=few", "m.few.inflightreq.amount=2", &criterion]);
        assert_eq!(routes, [format!("https://a.example {field}").trim()], "{criterion}");
        assert_eq!(problems.len(), usize::from(warning.is_some()), "{problems:?}");
        assert!(problems.concat().contains(warning.unwrap_or_default()), "{problems:?}");
    }
}

#[test]
fn the_lowest_limit_of_two_middlewares_applies_in_either_order() {
    let by_client = ["low", "high"].map(|name| format!("m.{name}.inflightreq.sourceCriterion.ipStrategy.depth=0"));
    for (option, criteria, field) in [
        ("inflightreq.amount", &[][..], "max_in_flight"),
        ("inflightreq.amount", &by_client[..], "max_in_flight_per_client"),
        ("buffering.maxRequestBodyBytes", &[][..], "max_body_bytes"),
    ] {
        for order in ["r.web.middlewares=low,high", "r.web.middlewares=high,low"] {
            let limits = [format!("m.low.{option}=2"), format!("m.high.{option}=10")];
            let lines: Vec<&str> = limits.iter().chain(criteria).map(String::as_str).chain([order]).collect();
            assert_eq!(site(&lines).0, [format!("https://a.example {field}=2")], "{lines:?}");
        }
    }
}

#[test]
fn a_rule_that_loses_requests_is_reported() {
    let guard = ["r.web.middlewares=lan", "m.lan.ipallowlist.sourcerange=::1"];
    let directories = "r.web.rule=Host(`a.example`) && PathRegexp(`^/uploads/(.*/)?$`)";
    let tcp = [
        r"traefik.tcp.routers.db.rule=HostSNIRegexp(`^.+\.a\.example$`)",
        "traefik.tcp.routers.db.entrypoints=db",
        "traefik.tcp.routers.db.tls.passthrough=true",
        "traefik.tcp.services.db.loadbalancer.server.port=5432",
    ];
    for (lines, warning) in [
        (&[r"r.web.rule=HostRegexp(`^.+\.a\.example$`)"][..], "'*.a.example', which covers one label"),
        (&["r.web.rule=HostRegexp(`{sub:.+}.a.example`)"], "covers one label"),
        (&tcp, "covers one label"),
        (&[directories, guard[0], guard[1]], "does not serve paths such as `/uploads/a.png`"),
    ] {
        let (_, problems) = site(lines);
        assert!(matches!(&problems[..], [only] if only.contains(warning)), "{lines:?}: {problems:?}");
    }
    assert_eq!(site(&[directories]).1, [""; 0]);
}

#[test]
fn the_port_scheme_and_network_of_a_service_are_translated() {
    let sources = LabelSources { traefik: true, ..LabelSources::default() };
    for network in ["traefik.docker.network=proxy", "traefik.swarm.network=proxy"] {
        let lines = [SITE[0], "s.web.loadbalancer.server.port=8443", "s.web.loadbalancer.server.scheme=https", network];
        let (services, problems) = super::read_labels(vec![service("web", &lines)], &sources);
        assert_eq!(problems, []);
        assert_eq!(services[0].routes[0].to[0].url, "https://tasks.web:8443");
        assert_eq!(services[0].network.as_deref(), Some("proxy"));
    }
}

#[test]
fn a_shadowed_router_is_reported() {
    let api =
        service("api", &["r.api.rule=Host(`a.example`) && PathPrefix(`/api`)", "r.api.tls=true", "r.api.priority=1"]);
    let (routes, problems) = routes(vec![service("web", &SITE), api]);
    assert_eq!(routes, ["https://a.example"]);
    assert!(problems[0].contains("router 'web' has priority"), "{problems:?}");
}

#[test]
fn a_prefix_with_a_final_slash_does_not_shadow_the_guard_of_the_path_without_that_slash() {
    let common = [
        "r.open.rule=Host(`a.example`) && PathPrefix(`/api/`)",
        "r.open.tls=true",
        "r.open.priority=100",
        "r.guard.tls=true",
        "r.guard.priority=50",
        "r.guard.middlewares=lan",
        "m.lan.ipallowlist.sourcerange=::1",
    ];
    for (path, condition) in [
        ("Path(`/api`)", "{exact:/api}"),
        ("PathPrefix(`/api`)", "{exact:/api}"),
        ("PathPrefix(`/api`) && Method(`PUT`)", "{all:[{methods:[PUT]},{exact:/api}]}"),
    ] {
        let rule = format!("r.guard.rule=Host(`a.example`) && {path}");
        let (routes, problems) = site(&[&common[..], &[&rule]].concat());
        let guard = format!("https://a.example/api/;guard match={condition} priority=50 allow_clients=[::1]");
        assert!(routes.contains(&guard), "{path}: {routes:?}");
        assert!(routes.concat().contains("/api/;open match={not:[{exact:/api}]}"), "{path}: {routes:?}");
        assert_eq!(problems, [""; 0], "{path}");
    }

    // These routers match no path that `open` leaves to them.
    for path in ["PathPrefix(`/api/`)", "PathPrefix(`/api/v1/`)", "Path(`/api/x`)"] {
        let rule = format!("r.guard.rule=Host(`a.example`) && {path}");
        let (routes, problems) = site(&[&common[..], &[&rule]].concat());
        assert!(!routes.concat().contains("allow_clients"), "{path}: {routes:?}");
        assert!(problems.concat().contains("as in Traefik, router 'open' has priority"), "{path}: {problems:?}");
    }
}

#[test]
fn a_guard_that_excludes_a_prefix_with_a_final_slash_covers_the_path_without_that_slash() {
    let guard = ["r.web.middlewares=lan", "m.lan.ipallowlist.sourcerange=::1"];
    for (path, condition) in [
        ("!PathPrefix(`/api/`)", "{not:[{regex:^/api/}]}"),
        ("!(PathPrefix(`/api/`) || PathPrefix(`/v1.0/`))", r"{not:[{regex:^/api/},{regex:^/v1\\.0/}]}"),
        ("!(PathPrefix(`/api/`) && Method(`GET`))", "{not:[{all:[{regex:^/api/},{methods:[GET]}]}]}"),
    ] {
        let rule = format!("r.web.rule=Host(`a.example`) && {path}");
        let (routes, problems) = site(&[&guard[..], &[&rule, "r.web.priority=9"]].concat());
        assert_eq!(routes, [format!("https://a.example/;web match={condition} priority=9 allow_clients=[::1]")]);
        assert_eq!(problems, [""; 0], "{path}");
    }

    // With `regex`, a second guard would claim `/api` as a spelling of `/api/`, and Roo would redirect that path.
    let both = [
        "r.web.rule=Host(`a.example`) && !PathPrefix(`/api/`)",
        "r.api.rule=Host(`a.example`) && PathPrefix(`/api/`)",
        "r.api.tls=true",
        "r.api.middlewares=lan",
    ];
    let (routes, _) = site(&[&guard[..], &both].concat());
    assert!(
        routes.concat().contains("/api/;api match={not:[{not:[{not:[{exact:/api}],prefix:/api/}]}]}"),
        "{routes:?}"
    );

    // Without a guard, `/api` stays with the router for `PathPrefix(/api/)`.
    let (routes, _) = site(&["r.web.rule=Host(`a.example`) && !PathPrefix(`/api/`)", "r.web.priority=9"]);
    assert_eq!(routes, ["https://a.example/;web match={not:[{prefix:/api/}]} priority=9"]);
}

#[test]
fn a_combined_rule_takes_the_path_without_a_final_slash_from_a_guard_only_as_in_traefik() {
    let common = ["r.web.middlewares=lan", "m.lan.ipallowlist.sourcerange=::1", "r.api.tls=true", "r.api.priority=99"];
    for (path, expected) in [
        ("PathPrefix(`/api/`) && PathPrefix(`/api`)", ";api match={not:[{exact:/api}]} priority=99"),
        (
            "PathPrefix(`/api/`) || Path(`/api`) && Method(`PUT`)",
            ";api match={not:[{exact:/api,not:[{all:[{exact:/api},{methods:[PUT]}]}]}]} priority=99",
        ),
        ("PathPrefix(`/api/`) || Path(`/api`)", ""),
        ("PathPrefix(`/api/`) || PathPrefix(`/api`)", ""),
    ] {
        let rule = format!("r.api.rule=Host(`a.example`) && ({path})");
        let (routes, problems) = site(&[&common[..], &[&rule]].concat());
        assert!(routes.contains(&format!("https://a.example/api/{expected}")), "{path}: {routes:?}");
        assert_eq!(problems, [""; 0], "{path}");

        // Without a guard, the router keeps every request for `/api`.
        let (routes, _) = site(&[&rule, "r.api.tls=true"]);
        assert!(routes.contains(&"https://a.example/api/".to_owned()), "{path}: {routes:?}");
    }
}

#[test]
fn a_router_that_loses_only_the_path_without_a_final_slash_is_told_the_cause_and_the_fix() {
    let lines = [
        "r.api.rule=Host(`a.example`) && PathPrefix(`/api/`)",
        "r.api.tls=true",
        "r.page.rule=Host(`a.example`) && Path(`/api`)",
        "r.page.tls=true",
    ];
    let (_, problems) = site(&lines);
    assert!(matches!(&problems[..], [only] if only.contains("in Roo, router 'api' also matches /api")), "{problems:?}");
    // A higher priority for `PathPrefix(/api)` would also take `/api/x`, and its login, from the other router.
    assert!(problems[0].contains("give a router with Path(`/api`) a higher priority"), "{problems:?}");

    let (routes, problems) = site(&[&lines[..], &["r.page.priority=100"]].concat());
    assert!(routes.concat().contains("/api/;page match={exact:/api}"), "{routes:?}");
    assert_eq!(problems, [""; 0]);
}

#[test]
fn roo_labels_win_and_printed_labels_replace_their_router() {
    assert_eq!(site(&["roo.compress=true"]), (vec!["https://a.example compress=true".to_owned()], vec![]));
    assert_eq!(site(&["roo.routes.web.policies=p"]).0, ["https://a.example policies=[p]"]);
    assert_eq!(site(&["roo.host=a.example", "roo.port=1", "roo.sticky=true"]).0, ["https://a.example sticky=true"]);
    let lines = [SITE[0], "r.web.middlewares=auth@file", "r.x.rule=Host(`a.example`) && Path(`/x`)"];
    let mut pasted = service("web", &lines);
    let sources = LabelSources { traefik: true, ..LabelSources::default() };
    let printed = translate(&mut [pasted.clone()], &sources).labels.remove("web").unwrap();
    pasted.service_labels.extend(printed.clone());
    let alone = Description { service_labels: printed, ..pasted.clone() };
    let expected = routes(vec![service("web", &lines)]);
    assert_eq!((routes(vec![pasted]), routes(vec![alone])), (expected.clone(), expected));
}

#[test]
fn nginx_proxy_variables_become_a_route() {
    for (more, expected) in [
        (&[][..], &["http://a.example", "https://a.example"][..]),
        (
            &["LETSENCRYPT_HOST=a.example", "VIRTUAL_PATH=/api/", "VIRTUAL_DEST=/"],
            &["https://a.example/api/ strip_prefix=true"],
        ),
        (&["HTTPS_METHOD=nohttps", "VIRTUAL_PROTO=https"], &["http://a.example tls.insecure=true"]),
        (&["HTTPS_METHOD=nohttp", "VIRTUAL_PATH=~^/a"], &["https://a.example/;nginx-proxy match.regex=^/a"]),
        (&["HTTPS_METHOD=nohttp", "VIRTUAL_PROTO=uwsgi"], &["https://a.example closed=VIRTUAL_PROTO is not supported"]),
    ] {
        let environment =
            environment(["VIRTUAL_HOST=a.example", "VIRTUAL_PORT=81", "PASSWORD=x"].iter().chain(more).copied());
        assert!(!environment.contains_key("PASSWORD"));
        assert_eq!(
            routes(vec![Description { name: "web".to_owned(), environment, ..Description::default() }]).0,
            expected
        );
    }
}

proptest! {
    #[test]
    fn no_rule_or_redirect_causes_a_panic(
        rule in r#"(Host|HostRegexp|Path|PathPrefix|Query|!|\(|\)|`|"|&&|\|\||,|a\.b|/|\{a|\}|é|\(`/a`\)){0,16}"#,
        replacement in r"(\$|\{|\}|1|a|é){1,8}",
    ) {
        let (rule, to) = (format!("r.web.rule={rule}"), format!("m.x.redirectregex.replacement={replacement}"));
        site(&[&rule, "r.web.middlewares=x", "m.x.redirectregex.regex=a", &to]);
    }
}

#[test]
fn a_route_that_is_open_in_the_other_proxy_does_not_inherit() {
    let lines = [
        "m.password.basicauth.users=ann:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=",
        "r.web.middlewares=password",
        "r.same.rule=Host(`a.example`) && PathPrefix(`/same/`)",
        "r.same.middlewares=password",
        "r.same.tls=true",
        "r.plain.rule=Host(`a.example`)",
        "r.plain.entrypoints=web",
        "r.other.rule=Host(`b.example`) && PathPrefix(`/api/`)",
    ];
    let api = service("api", &["r.api.rule=Host(`a.example`) && PathPrefix(`/api/`)", "r.api.tls=true"]);
    let with_variables = |name: &str, variables: &[&str]| {
        let own = ["VIRTUAL_HOST=c.example", "VIRTUAL_PORT=80", "HTTPS_METHOD=nohttp"].iter().chain(variables);
        let pairs = own.map(|line| line.split_once('=').unwrap());
        let environment = pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        Description { name: name.to_owned(), environment, ..Description::default() }
    };
    let lan = with_variables("lan", &["NETWORK_ACCESS=internal"]);
    let hook = with_variables("hook", &["VIRTUAL_PATH=/hook"]);

    let sources = LabelSources { traefik: true, nginx_proxy: true, ..LabelSources::default() };
    let web = service("web", &[&SITE[..], &lines].concat());
    let (services, _) = super::read_labels(vec![web, api, lan, hook], &sources);
    let routes = services.iter().flat_map(|service| &service.routes);
    let opted_out = routes.filter(|route| route.settings.iter().any(|setting| setting.field == "no_inherit"));
    let mut opted_out = Vec::from_iter(opted_out.map(crate::LabelRoute::rule));
    opted_out.sort_unstable();
    assert_eq!(opted_out, ["http://a.example", "https://a.example/api/;api", "https://c.example/hook/"]);
}

#[test]
fn a_router_without_entry_points_is_on_every_port_with_that_ports_middlewares() {
    let entry_points = "outer=https:8443+sso@file, plain=http:8080, traefik=https:9000, lan=off".parse().unwrap();
    let sources = LabelSources { traefik: true, entry_points, ..LabelSources::default() };
    let (services, _) = super::read_labels(vec![service("web", &SITE)], &sources);
    let has_policy = |route: &crate::LabelRoute| route.settings.iter().any(|setting| setting.field == "policies");
    let found: Vec<_> = services[0].routes.iter().map(|route| (route.port, has_policy(route))).collect();
    assert_eq!(found, [(None, false), (Some(8443), true)]);
}

#[test]
fn only_the_services_whose_translation_has_changed_are_parsed_again() {
    let site = |number: usize| {
        let rule = format!("r.site{number}.rule=Host(`site{number}.example`)");
        let middlewares = format!("r.site{number}.middlewares={}", if number < 5 { "office" } else { "" });
        service(&format!("site{number}"), &[&rule, &middlewares])
    };
    let office = |clients: &str| service("office", &[&format!("m.office.ipallowlist.sourcerange={clients}")]);
    let sources: LabelSources = "traefik".parse().unwrap();
    let mut cache = LabelCache::default();
    let mut parsed_so_far = |all: &[Description]| {
        let fresh = super::read_labels(all.to_vec(), &sources);
        assert_eq!(read_changed_labels(all.to_vec(), &sources, &mut cache), fresh);
        [cache.own.misses(), cache.complete.misses()]
    };

    let mut all = Vec::from_iter((0..50).map(site).chain([office("10.0.0.0/8")]));
    assert_eq!(parsed_so_far(&all), [50, 51]);
    assert_eq!(parsed_so_far(&all), [50, 51]);

    all[7].service_labels.insert("roo.host".to_owned(), "site7.example".to_owned());
    assert_eq!(parsed_so_far(&all), [51, 52]);

    all[50] = office("10.1.0.0/16");
    assert_eq!(parsed_so_far(&all), [51, 58], "the middleware's service, and the five that use it");
}
