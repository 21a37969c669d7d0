//! Balancing, ejection, timeouts, and Roo's own requests.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use roo_proxy::{DomainVerdict, Explanation, InstanceState, InstanceView};
use roo_route::Scheme;
use serde_json::json;

use super::{Fpm, HOST, Php, body, own_address};
use crate::bench::SOON;

async fn instances(php: &Php) -> Vec<InstanceView> {
    let explanation = php.bench.explain(Scheme::Http, HOST, None).await;
    let Explanation::Forward(route) = explanation else { panic!("{explanation:?}") };
    route.instances
}

#[tokio::test]
async fn requests_are_balanced_and_a_stopped_server_is_ejected() {
    let (php, other) = (Php::start(&[]), Fpm::start(own_address()).unwrap());
    php.write("index.php", "<?php echo posix_getppid();");
    php.route(
        json!({"to": [php.fpm.url(), other.url()], "ejection": {"failures": 1, "backoff": "1m", "backoff_max": "1m"}}),
    );
    let servers = async || {
        let mut ids = BTreeSet::new();
        for _ in 0..6 {
            let response = php.send("POST /", "").await;
            ids.insert(body(&response).parse::<u32>().expect(&response));
        }
        ids
    };
    assert_eq!(servers().await, [php.fpm.process.id(), other.process.id()].into());
    drop(other);
    assert_eq!(servers().await, [php.fpm.process.id()].into());
    assert_eq!(instances(&php).await[1].state, InstanceState::Ejected);
}

#[tokio::test]
async fn timeouts_and_the_list_of_socket_directories_apply() {
    let (php, other) = (Php::start(&[]), Fpm::start(own_address()).unwrap());
    php.write("index.php", "<?php sleep(60);");
    php.route(json!({"response_timeout": "100ms"}));
    php.expect(&[("GET /", "504 upstream-timeout")]).await;
    php.route(json!({"to": format!("fastcgi+unix:{}", other.socket.display())}));
    php.expect(&[("GET /", "502 upstream-forbidden")]).await;
}

#[tokio::test]
async fn health_checks_and_domain_checks_use_fastcgi() {
    let php = Php::start(&["health.php"]);
    php.write("index.php", "<?php http_response_code(($_GET['domain'] ?? '') == 'good.test' ? 200 : 404);");
    for (path, cause) in
        [("/down", Some("status 404")), ("/ping", None), ("/health.php/x.php", Some("missing")), ("/health.php", None)]
    {
        php.route(json!({"health": {"path": path, "interval": "20ms", "timeout": "20s"}}));
        let is_expected =
            |it: &InstanceView| cause.map_or(it.state == InstanceState::Picked, |cause| it.why.contains(cause));
        let deadline = Instant::now() + SOON;
        while !instances(&php).await.iter().any(is_expected) {
            assert!(Instant::now() < deadline, "{path}: {:?}", instances(&php).await);
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }
    let route = json!({"to": php.fpm.url(), "files": {"root": php.root.path()}, "domains": {"ask": "/check"}});
    php.bench.routes(&[("shop.test:https", route.to_string())]);
    let ask = async |name: &str| php.bench.control.ask_domain(&HOST.parse().unwrap(), &name.parse().unwrap()).await;
    assert!(matches!(ask("good.test").await, DomainVerdict::Approved));
    assert!(matches!(ask("bad.test").await, DomainVerdict::Refused));
    let outside_roots =
        json!({"to": php.fpm.url(), "files": {"root": php.root.path().parent()}, "domains": {"ask": "/check"}});
    php.bench.routes(&[("shop.test:https", outside_roots.to_string())]);
    assert!(matches!(ask("good.test").await, DomainVerdict::Unavailable(_)));
}

#[tokio::test]
async fn the_check_of_a_suspect_route_runs_the_index_script() {
    let php = Php::start(&[]);
    php.bench.control.enable_route_checks();
    let script =
        "<?php http_response_code($_SERVER['REQUEST_URI'] . $_SERVER['SCRIPT_NAME'] == '//index.php' ? 503 : 500);";
    php.write("index.php", script);

    php.expect(&[("GET /page", "500")]).await;
    let failure = crate::route_checks::failed_checks(&php.bench, super::HOST).await;
    assert_eq!(failure, roo_proxy::evidence::RequestFailure::Status(503));
}
