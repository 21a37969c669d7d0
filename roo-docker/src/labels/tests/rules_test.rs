//! Paths, conditions, weights, policies and secrets.

use super::*;

const HASH: &str = "alice:$apr1$SALT$SECRETSECRETSECRETSECR";

fn reading(lines: &[&str]) -> Reading {
    read("shop_web", &labels(lines), &BTreeMap::new(), &Ports::default())
}

/// The rules that are served, and those that are closed.
fn served_and_closed(lines: &[&str]) -> (Vec<String>, Vec<String>) {
    let read = reading(lines);
    let closed = read.faulty.iter().filter(|route| route.is_closed);
    (read.routes.iter().map(LabelRoute::rule).collect(), closed.map(LabelRoute::rule).collect())
}

#[test]
fn paths_conditions_and_weights_decide_the_rule() {
    for (extra, rules) in [
        (&["roo.path=/"][..], &[""][..]),
        (&["roo.path=api, /caf\u{e9}/%76%31/"], &["/api/", "/caf%C3%A9/v1/"]),
        (&["roo.match.headers.X-Beta=1"], &["/;shop_web"]),
        (&["roo.path=/api", "roo.weight=10"], &["/api/;shop_web"]),
        (
            &["roo.routes.Beta.host=a.example", "roo.routes.Beta.port=1", "roo.routes.Beta.match.methods=GET"],
            &["", "/;beta"],
        ),
        (&["roo.routes.b.host=a.example", "roo.routes.b.port=1", "roo.routes.b.weight=1"], &["", "/;shop_web.b"]),
        (&["com.roo.host:a.example:https/api=http://x"], &["", "/api/"]),
    ] {
        let read = reading(&[&["roo.host=a.example", "roo.port=80"], extra].concat());
        assert_eq!(read.problems, [], "{extra:?}");
        assert_eq!(read.routes.iter().map(LabelRoute::below_origin).collect::<Vec<_>>(), rules);
    }
}

#[test]
fn an_invalid_path_is_named_with_the_fix() {
    for (path, words) in [
        ("/api/*", "remove the *"),
        ("/a//b", "empty"),
        ("/a/%2e%2e", ".. segments"),
        ("/a%2Fb", "read in different ways"),
        ("/a b", "space"),
    ] {
        let label = format!("roo.path={path}");
        assert!(expect_problem(&["roo.host=a.example", "roo.port=80", &label], "roo.path", &[path, words]).is_empty());
    }
}

#[test]
fn a_redirect_needs_no_port() {
    expect(&["roo.host=a.example", "roo.redirect=https://b.example{path}"], &["https://a.example -> none"]);
    expect_problem(&["roo.host=a.example", "roo.redirect=/b", "roo.redirect.from=^/a"], "roo.port", &["missing"]);
}

#[test]
fn a_protected_path_with_an_invalid_label_is_closed_and_the_rest_of_the_host_is_served() {
    let site = ["roo.host=a.example", "roo.port=80", "roo.routes.x.host=a.example", "roo.routes.x.path=/admin"];
    let (port, allow) = ("roo.routes.x.port=80", "roo.routes.x.clients.allow=10.0.0.0/8");
    for wrong in [
        &[port, "roo.routes.x.auth.basic=alice:"][..],
        &[port, "roo.routes.x.auth.basik=x"],
        &[port, "roo.routes.x.password=x"],
        &[port, "roo.routes.x.clients.deny=,"],
        &[port, "roo.routes.x.auth=basic"],
        &[port, allow, "roo.routes.x.compress=perhaps"],
        &[allow, "roo.routes.x.port=eighty"],
    ] {
        let expected = (vec!["https://a.example".to_owned()], vec!["https://a.example/admin/".to_owned()]);
        assert_eq!(served_and_closed(&[&site[..], wrong].concat()), expected, "{wrong:?}");
    }
    assert!(served_and_closed(&[&site[..], &[port, "roo.routes.x.compress=perhaps"]].concat()).1.is_empty());
}

#[test]
fn a_protected_route_with_an_unknown_path_closes_the_other_routes() {
    let site = ["roo.host=a.example", "roo.port=80", "roo.path=/api"];
    let admin = ["roo.routes.x.host=a.example", "roo.routes.x.port=80", "roo.routes.x.policies=staff"];
    for wrong in ["roo.routes.x.path=/api/admin/*", "roo.routes.x.paht=/api/admin", "roo.routes.x.path="] {
        let lines = [&site[..], &admin, &[wrong]].concat();
        let (served, closed) = served_and_closed(&lines);
        assert_eq!((served.len(), closed.len(), reading(&lines).closes_unnamed), (0, 2, true), "{wrong}");
    }
}

#[test]
fn an_open_route_does_not_replace_a_closed_one_of_the_same_rule() {
    let route = |name: &str| ["host=a.example", "port=80", "path=/x"].map(|rest| format!("roo.routes.{name}.{rest}"));
    for wrong in ["roo.routes.a.auth.basic=x", "roo.routes.b.auth.basic=x"] {
        let owned = [route("a"), route("b")].concat();
        let lines: Vec<&str> = owned.iter().map(String::as_str).chain([wrong]).collect();
        assert_eq!(served_and_closed(&lines), (vec![], vec!["https://a.example/x/".to_owned()]), "{wrong}");
    }
}

#[test]
fn a_hash_that_interpolation_has_damaged_is_explained() {
    for (users, words) in [
        ("alice:", "as $$"),
        ("alice:/SECRET.", "as $$"),
        ("alice:$2y$05/SECRET", "as $$"),
        ("alice:$$apr1$$SALT$$SECRET", "only once"),
        (&format!("{HASH},SECRET"), "entry 2"),
    ] {
        let lines = ["roo.host=a.example", "roo.port=80", &format!("roo.auth.basic={users}")];
        assert!(expect_problem(&lines, "roo.auth.basic", &[words]).is_empty());
        assert!(!format!("{:?}", reading(&lines)).contains("SECRET"));
    }
}

#[test]
fn secrets_reach_the_document_and_nothing_else() {
    let basic = format!("roo.auth.basic={HASH}");
    let service = labels(&[
        "roo.host=a.example",
        "roo.port=80",
        &basic,
        "roo.auth.jwt.key=SECRET",
        "roo.routes.b.auth.key=SECRET",
    ]);
    let container =
        service.keys().filter(|label| label.contains("auth")).map(|label| (label.clone(), "SECRET2".to_owned()));
    let read = read("shop_web", &service, &container.collect(), &Ports::default());
    let shown = format!("{read:?} {}", serde_json::json!(read.faulty));
    assert!(!shown.contains("SECRET") && shown.contains("<redacted>"), "{shown}");
    assert_eq!(read.faulty[0].settings[0].value.reveal(), serde_json::json!([HASH]));
}

#[test]
fn metrics_labels_need_no_route_and_hold_none() {
    let read = reading(&["roo.metrics.port=9100", "roo.metrics.path=/m", "roo.metrics.scheme=HTTPS"]);
    let expected = labels(&["metrics.port=9100", "metrics.path=/m", "metrics.scheme=https"]);
    assert_eq!((read.metadata, read.problems, read.unclear), (expected, vec![], false));
    let site = ["roo.host=a.example", "roo.port=80", "roo.metrics.port=x"];
    assert_eq!(expect_problem(&site, "roo.metrics.port", &["ignored", "'x'"]).len(), 1);
}
