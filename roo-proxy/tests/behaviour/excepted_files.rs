//! What an excepted path opens on a site with files and scripts, and the warnings about it.

use roo_proxy::ExceptionFindings;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::bench::Bench;
use crate::client::{raw, status};
use crate::host_policies::{ANN, table};
use crate::upstream::Upstream;

/// The FastCGI server closes every connection.
const SCRIPT_RUNS: u16 = 502;

struct Site {
    bench: Bench,
    root: TempDir,
    fastcgi: Upstream,
}

impl Site {
    async fn start() -> Site {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir(root.path().join("uploads")).unwrap();
        for name in ["index.php", "app.html", "robots.txt", "uploads/a.png", "uploads/resize.php"] {
            std::fs::write(root.path().join(name), name).unwrap();
        }

        let bench = Bench::with_file_root(root.path());
        Site { bench, root, fastcgi: Upstream::listen(async |_| ()).await }
    }

    fn php(&self) -> Value {
        json!({"to": format!("fastcgi://{}", self.fastcgi.address), "files": {"root": self.root.path()}})
    }

    /// The findings are those from before the table is served.
    async fn serve(&self, except: &[&str], routes: &[(&str, Value)]) -> ExceptionFindings {
        let headers = json!({"request": {"set": {"x-user": "{user}"}}});
        let login = json!({"hosts": "*", "except": except, "auth": {"basic": ANN}, "headers": headers});
        let table = table(&[("login", login)], routes);

        let findings = self.bench.control.exception_findings(&table, None).await;
        self.bench.control.set_routes(table);
        findings
    }

    async fn send(&self, line: &str, header: &str) -> String {
        raw(self.bench.http, &format!("{line} HTTP/1.1\r\nHost: a.test\r\n{header}\r\nConnection: close\r\n\r\n")).await
    }

    async fn status(&self, line: &str) -> u16 {
        status(&self.send(line, "Accept: */*").await)
    }
}

fn with(mut route: Value, field: &str, value: Value) -> Value {
    route[field] = value;
    route
}

#[tokio::test]
async fn an_excepted_file_or_directory_runs_no_script_outside_it() {
    let site = Site::start().await;
    let to_index = json!({"from": "^.*/(x|missing.png)$", "to": "/index.php"});

    for (mount, routes) in [
        ("", vec![("a.test:http", site.php())]),
        ("", vec![("a.test:http", with(site.php(), "rate_limit", json!("1000/s")))]),
        ("", vec![("a.test:http", with(site.php(), "rewrite", to_index))]),
        ("", vec![("a.test:http", site.php()), ("a.test:http/uploads", site.php())]),
        ("/blog", vec![("a.test:http/blog", with(site.php(), "strip_prefix", json!(true)))]),
    ] {
        let found =
            site.serve(&[&format!("a.test{mount}/robots.txt"), &format!("a.test{mount}/uploads")], &routes).await;
        assert!(found.ineffective.is_empty() && found.open_scripts.is_empty(), "{routes:?}: {found:?}");

        for (method, path, expected) in [
            ("GET", "/robots.txt", 200),
            ("GET", "/uploads/a.png", 200),
            ("GET", "/uploads/resize.php", SCRIPT_RUNS),
            ("GET", "/robots.txt/x?p=1", 401),
            ("GET", "/%72obots.txt/x?p=1", 401),
            ("GET", "/robots.txt/?p=1", 401),
            ("POST", "/robots.txt?p=1", 401),
            ("GET", "/uploads/?p=1", 401),
            ("GET", "/uploads//x?p=1", 401),
            ("GET", "/uploads/missing.png?p=1", 401),
        ] {
            let line = format!("{method} {mount}{path}");
            assert_eq!(site.status(&line).await, expected, "{line} {routes:?}");

            let with_password = status(&site.send(&line, "Authorization: Basic YW5uOnBhc3N3b3Jk").await);
            assert_eq!(with_password, if expected == 401 { SCRIPT_RUNS } else { expected }, "{line} {routes:?}");
        }
    }
}

#[tokio::test]
async fn an_excepted_link_that_is_not_followed_runs_no_script() {
    let site = Site::start().await;
    let outside = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink(outside.path(), site.root.path().join("storage")).unwrap();

    site.serve(&["a.test/storage"], &[("a.test:http", site.php())]).await;

    assert_eq!(site.status("GET /storage/missing.png?p=1").await, 401);
}

#[tokio::test]
async fn a_missing_file_is_generated_if_its_script_or_the_client_is_excepted_too() {
    let site = Site::start().await;

    for item in ["a.test/index.php", "127.0.0.0/8"] {
        site.serve(&["a.test/uploads", item], &[("a.test:http", site.php())]).await;
        assert_eq!(site.status("GET /uploads/missing.png").await, SCRIPT_RUNS, "{item}");
    }
}

#[tokio::test]
async fn a_path_of_the_application_runs_the_index_script_with_a_warning() {
    let site = Site::start().await;

    let found = site.serve(&["a.test/api"], &[("a.test:http", site.php())]).await;

    assert_eq!(site.status("GET /api/users").await, SCRIPT_RUNS);
    assert_eq!(found.ineffective, []);
    assert_eq!(found.open_scripts[0].problem, "a.test:http runs /index.php at /api without the policy login");
}

#[tokio::test]
async fn an_exception_without_effect_is_reported_with_a_fix_that_works() {
    let site = Site::start().await;
    let app = Upstream::echo("app").await;
    let rewriting = |from: &str, to: &str| json!({"to": app.url(), "rewrite": {"from": from, "to": to}});
    let single_page = json!({"to": format!("file:{}", site.root.path().display()), "files": {"fallback": "/app.html"}});

    for (route, path, advice, item) in [
        (rewriting("^/open$", "/actuator/health"), "/open", "/actuator/health to `except`", "/actuator/health"),
        (rewriting("^/open/(.+)", "/files/$1"), "/open/a", "change the rewrite", "/files"),
        (single_page, "/open", "/app.html to `except`", "/app.html"),
    ] {
        for host in ["a.test", "*.test", "*"] {
            let key = format!("{host}:http");
            let routes = [(key.as_str(), route.clone())];

            let found = site.serve(&["*/open", "*/uploads"], &routes).await.ineffective;
            assert!(matches!(&found[..], [one] if one.fix.contains(advice)), "{routes:?}: {found:?}");
            assert_eq!(site.status(&format!("GET {path}")).await, 401);

            assert_eq!(site.serve(&["*/open", &format!("{host}{item}")], &routes).await.ineffective, []);
            assert_eq!(site.status(&format!("GET {path}")).await, 200);
        }
    }
}

#[tokio::test]
async fn the_only_rule_of_a_host_removes_identity_headers_although_it_is_excepted() {
    let site = Site::start().await;
    let app = Upstream::echo("app").await;
    site.serve(&["*/api"], &[("a.test:http/api", json!({"to": app.url()}))]).await;

    assert!(site.send("GET /api", "X-Other: forged").await.contains("forged"));
    let response = site.send("GET /api", "X-User: forged").await;
    assert!(status(&response) == 200 && !response.contains("forged"), "{response}");
}
