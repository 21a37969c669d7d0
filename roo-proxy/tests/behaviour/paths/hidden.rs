//! A fixed error also hides its path from the rules that remove a prefix for the same application.

use roo_proxy::ExplainRequest;
use roo_route::Scheme;
use serde_json::json;

use super::{expect, open, to};
use crate::bench::Bench;
use crate::host_policies::table;
use crate::upstream::Upstream;

#[tokio::test]
async fn a_removed_prefix_leads_to_no_hidden_path() {
    let bench = Bench::start();
    let web = Upstream::echo("web").await;
    let other = Upstream::echo("other").await;
    let hidden = json!({"respond": {"status": 404}});
    let routes = [
        ("shop.test:http", to(&web, json!({"rewrite": {"from": "^/fr(/.*)", "to": "$1"}}))),
        ("shop.test:http/data", hidden.clone()),
        ("shop.test:http/en/drafts", hidden),
        ("shop.test:http/;dots", json!({"match": {"regex": "/\\.env$"}, "respond": {"status": 404}})),
        ("shop.test:http/;bots", json!({"match": {"headers": {"X-Bot": true}}, "respond": {"status": 403}})),
        ("shop.test:http/en", to(&web, json!({"strip_prefix": true}))),
        ("shop.test:http/de", to(&web, json!({"rewrite": {"from": "^/de(/.*)", "to": "$1"}}))),
        ("shop.test:http/it", to(&web, json!({"strip_prefix": true}))),
        ("shop.test:http/it/data", to(&web, json!({"strip_prefix": {"path": "/it"}}))),
        ("shop.test:http/get", to(&web, json!({"rewrite": {"from": "^/get/(.*)", "to": "/data/$1"}}))),
        ("shop.test:http/kept", open(&web)),
        ("shop.test:http/api", to(&other, json!({"strip_prefix": true}))),
    ];
    bench.control.set_routes(table(&[], &routes));

    let refused = ["/en/data", "/en/data/a", "/en//data", "/en/%64ata", "/en/DATA", "/de/data/a", "/fr/data/a"];
    for path in refused {
        expect(&bench, &[(&format!("GET {path}"), "400 ambiguous-path")]).await;
    }
    let served = [
        ("GET /en/a", "web /a"),
        ("GET /en/database", "web /database"),
        ("GET /en/.env", "404"),
        ("GET /en/a\nX-Bot: 1", "403"),
        ("GET /en/en/drafts", "web /en/drafts"),
        ("GET /it/data/a", "web /data/a"),
        ("GET /get/a", "web /data/a"),
        ("GET /kept/data", "web /kept/data"),
        ("GET /api/data", "other /data"),
    ];
    expect(&bench, &served).await;

    let mut asked = ExplainRequest::new(Scheme::Http, "shop.test".parse().unwrap(), None);
    asked.path = "/en/data".to_owned();
    let effect = bench.control.explain(&asked).await.policies.remove(0).effect;
    assert!(effect.contains("shop.test:http/data/") && effect.contains("a route of its own"), "{effect}");
}
