//! The order of a route's redirects and its login.

use roo_proxy::ExplainRequest;
use roo_route::Scheme;
use serde_json::json;

use super::{ask, protect};
use crate::bench::Bench;
use crate::client::{field, status};
use crate::host_policies::ANN;
use crate::upstream::Upstream;

#[tokio::test]
async fn only_a_redirect_that_keeps_the_path_precedes_the_login() {
    let bench = Bench::start();
    let upstream = Upstream::echo("shop").await;
    for (redirect, location, is_public) in [
        (json!("https://files.test/s/secret"), "https://files.test/s/secret", false),
        (json!("https://secret.test/"), "https://secret.test/", false),
        (json!({"from": "^/$", "to": "/admin/"}), "/admin/", false),
        (json!({"from": "^/(.*)", "to": "https://files.test/secret/$1"}), "https://files.test/secret/", false),
        (json!("https://new.test{path}"), "https://new.test/", true),
        (json!({"from": "^http://shop.test/(.*)", "to": "https://new.test/$1"}), "https://new.test/", true),
    ] {
        protect(&bench, &upstream, json!({"redirect": redirect, "auth": {"basic": ANN}}));
        let stranger = ask(&bench, &[]).await;
        let expected = if is_public { (302, Some(location)) } else { (401, None) };
        assert_eq!((status(&stranger), field(&stranger, "location")), expected, "{redirect}");

        let member = ask(&bench, &["Authorization: Basic YW5uOnBhc3N3b3Jk"]).await;
        assert_eq!((status(&member), field(&member, "location")), (302, Some(location)), "{redirect}");

        let asked = ExplainRequest::new(Scheme::Http, "shop.test".parse().unwrap(), None);
        let effects = bench.control.explain(&asked).await.policies;
        assert_eq!(effects.iter().any(|it| it.effect.contains("follows the login")), !is_public, "{effects:?}");
    }
}
