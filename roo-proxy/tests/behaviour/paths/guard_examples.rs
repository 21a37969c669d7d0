//! The examples in the comments of `router::guard` that no other test sends.

use serde_json::{Value, json};

use super::{open, protected, send, to};
use crate::bench::Bench;
use crate::client::status;
use crate::host_policies::{ANN, table};
use crate::upstream::Upstream;

#[tokio::test]
async fn the_examples_of_the_access_check_hold() {
    let web = Upstream::echo("web").await;
    let other = Upstream::echo("other").await;
    let root = tempfile::tempdir().unwrap();
    std::fs::write(root.path().join("a.html"), "a").unwrap();
    let bench = Bench::with_file_root(root.path());

    let files = |tried: &str, mut fields: Value| {
        fields["to"] = format!("file:{}", root.path().display()).into();
        fields["files"] = json!({"try": tried});
        fields
    };
    let rewrite = |from: &str, target: &str| to(&web, json!({"rewrite": {"from": from, "to": target}}));
    let hidden = || json!({"respond": {"status": 404}});
    let listed = || files("{path}.html", json!({"allow_clients": "127.0.0.0/8"}));
    let limited = to(&web, json!({"rate_limit": "1/h"}));
    let login = [("login", json!({"hosts": "*", "except": "*/pub", "auth": {"basic": ANN}}))];

    // The function, the rules by their paths, the request and its status.
    #[rustfmt::skip]
    let examples = [
        ("rewrites_to", vec![("/app", rewrite("^/app/a.*", "/a.html")), ("/app/a.html", hidden())], "/app/a", 400),
        ("rewrites_to", vec![("/app", rewrite("^/app/a$", "/a.html")), ("/app/a.html", hidden())], "/app/a", 200),
        ("avoids_restriction", vec![("", listed()), ("/a.html", listed())], "/a", 200),
        ("runs_scripts", vec![("", rewrite("^/b$", "/b.php")), ("/b.php", limited)], "/b", 200),
        ("is_open_on_purpose", vec![("/spa", files("/a.html", json!({"auth": "none"}))), ("/a.html", listed())], "/spa/cart", 200),
        ("choice_serving", vec![("", open(&web)), ("/pub", rewrite("^/pub/(.*)", "/$1"))], "/pub/a", 401),
        ("choice_serving", vec![("", open(&other)), ("/pub", rewrite("^/pub/(.*)", "/$1"))], "/pub/a", 200),
        ("differs_only_in_case", vec![("/Secret", protected(&web)), ("/secret", open(&web)), ("/secret/public", open(&web))], "/secret/public", 200),
    ];
    for (function, rules, path, expected) in examples {
        let policies = if function == "choice_serving" { &login[..] } else { &[] };
        let keys = Vec::from_iter(rules.iter().map(|(prefix, _)| format!("shop.test:http{prefix}")));
        let routes = Vec::from_iter(keys.iter().zip(rules).map(|(key, (_, route))| (key.as_str(), route)));
        bench.control.set_routes(table(policies, &routes));

        let response = send(&bench, &format!("GET {path}")).await;
        assert_eq!(status(&response), expected, "{function}: {path}: {response}");
    }
}
