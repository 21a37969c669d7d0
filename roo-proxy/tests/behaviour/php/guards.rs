//! The guards of a resource's other paths: every cell of the manual's table, and generated sites. `ROO_SEED` chooses those.

use roo_proxy::ExplainRequest;
use roo_route::Scheme;
use serde_json::{Value, json};

use super::{HOST, Php, body};
use crate::client::{field, status};
use crate::paths::lenient_upstreams::spelling;

const AMBIGUOUS: &str = "400 ambiguous-path";

fn with(mut document: Value, more: &Value) -> Value {
    document.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    document
}

fn hidden() -> Value {
    json!({"to": null, "files": null, "respond": {"status": 404}})
}

impl Php {
    /// The response, after checking that `explain` predicts its status and its file.
    async fn explained(&self, path: &str) -> String {
        let response = self.send(&format!("GET {path}"), "").await;
        let mut asked = ExplainRequest::new(Scheme::Http, HOST.parse().unwrap(), None);
        (asked.path, asked.client) = (path.to_owned(), Some([127, 0, 0, 1].into()));
        let explained = self.bench.control.explain(&asked).await;
        let reply = explained.reply.as_ref();
        let predicted = explained.refusal.as_ref().map(|it| it.status).or(reply.map(|it| it.status)).unwrap_or(200);
        assert_eq!(predicted, status(&response), "{path}: {explained:?}\n{response}");
        if let Some(file) = body(&response).strip_prefix("content of ") {
            assert!(explained.policies.last().unwrap().effect.ends_with(file), "{path}: {explained:?}\n{response}");
        }
        response
    }
}

#[tokio::test]
async fn every_cell_of_the_table_of_guards_holds() {
    let php = Php::start(&["index.php", "b.php", "admin/index.php", "a.html", "a.html.gz", "docs/index.html"]);
    let open = json!({"files": {"root": php.root.path(), "index": "index.html", "try": "{path}.html"}});
    let page = include_str!("../../../src/router/guard/scope.md");
    let rows: Vec<_> = page.lines().filter(|line| line.contains(" | `/")).collect();
    assert!(rows.len() > 10);
    for row in rows {
        let cells: Vec<_> = row.split('|').skip(2).map(|cell| cell.trim_matches([' ', '`'])).collect();
        let guards = [json!({"allow_clients": []}), hidden(), json!({"rate_limit": "1/h"}), json!({"respond": "-"})];
        for (guard, cell) in guards.iter().zip(&cells[2..]) {
            php.rules(&[
                ("", open.clone()),
                ("/mount", json!({"strip_prefix": true})),
                ("/old", json!({"rewrite": {"from": "^/old/(.*)", "to": "/$1"}})),
                ("/spa", json!({"files": {"root": php.root.path(), "try": "/a.html"}})),
                ("/;guard", with(with(json!({"match": {"exact": cells[1]}}), &open), guard)),
            ]);
            assert_eq!(status(&php.explained(cells[0]).await), if *cell == "no" { 200 } else { 400 }, "{row} {guard}");
        }
    }
}

#[tokio::test]
async fn a_guard_on_the_clean_url_of_an_index_script_covers_the_script() {
    let php = Php::start(&["index.php", "d/index.php", "e/index.php"]);
    let open = json!({"files": {"root": php.root.path(), "try": "{path}.php"}});
    php.rules(&[("", open.clone()), ("/d/index", with(json!({"allow_clients": []}), &open))]);
    for (path, expected) in [("/d/index.php", 400), ("/d/index.php/x", 400), ("/d/", 400), ("/e/index.php", 200)] {
        assert_eq!(status(&php.explained(path).await), expected, "{path}");
    }
}

#[tokio::test]
async fn no_slash_is_added_to_the_name_of_a_file_or_a_script() {
    let php = Php::start(&["index.php", "login.php", "users/a.png"]);
    let open = json!({"files": {"root": php.root.path()}});
    let hidden = with(hidden(), &json!({"match": {"regex": r"^/login\.php/|^/users/[^/]+/$"}}));
    php.rules(&[("", open), ("/;hidden", hidden)]);

    for (path, expected) in [("/login.php", 200), ("/login.php/x", 404), ("/users/a.png", 200), ("/users/j.doe", 400)] {
        assert_eq!(status(&php.explained(path).await), expected, "{path}");
    }
}

/// The file's own path, and the others by which an open site serves it.
fn urls(file: &str) -> Vec<String> {
    let mut urls = vec![file.to_owned()];
    if let Some(stem) = file.strip_suffix(".html").or(file.strip_suffix(".php")) {
        urls.extend([stem].into_iter().chain(stem.strip_suffix("index")).map(String::from));
    }
    urls
}

#[tokio::test]
async fn generated_sites_serve_all_open_content_and_no_guarded_content() {
    let seed = std::env::var("ROO_SEED").map_or(1, |seed| seed.parse().unwrap());
    let (php, mut random) = (Php::start(&[]), fastrand::Rng::with_seed(seed));
    let (mut served, mut refused) = (0, 0);
    for round in 0..if std::env::var_os("ROO_SOAK_MINUTES").is_some() { 300 } else { 12 } {
        let is_php = round % 3 > 0;
        let mut files = vec!["/a.html".to_owned()];
        for directory in ["", "/d", "/d/e", "/f"] {
            let extension = if is_php && random.bool() { "php" } else { "html" };
            let names = [&format!("index.{extension}"), &format!("p.{extension}"), "q.html", "q.html.gz", "s.css"];
            let names = names.into_iter().skip(usize::from(directory.is_empty()));
            files.extend(names.filter(|_| random.bool()).map(|name| format!("{directory}/{name}")));
        }
        files.iter().for_each(|file| php.write(&format!("{round}{file}"), &format!("content of {file}")));
        let root = php.root.path().join(round.to_string());
        let open = if is_php {
            php.write(&format!("{round}/index.php"), "content of /index.php");
            json!({"files": {"root": root, "index": "index.php index.html", "try": "{path}.html {path}.php"}})
        } else {
            json!({"to": format!("file:{}", root.display()), "files": {"try": "{path}.html"}})
        };
        let mut rules = vec![
            (String::new(), with(json!({"rewrite": {"from": "^/blog(/.*)", "to": "$1"}}), &open)),
            (
                "/old".to_owned(),
                with(json!({"rewrite": {"from": "^/old/(.*)", "to": "/$1"}, "no_inherit": true}), &open),
            ),
            ("/mount".to_owned(), with(json!({"strip_prefix": true, "no_inherit": true}), &open)),
        ];
        // Each has a path, whether it covers all below that, and whether it is a fixed error.
        let mut guards: Vec<(String, bool, bool)> = Vec::new();
        for number in 0..random.usize(1..4) {
            let file = random.choice(&files).unwrap();
            let (path, form, is_error) = (random.choice(urls(file)).unwrap(), random.u8(..3), random.bool());
            if guards.iter().any(|(other, ..)| other.starts_with(&path) || path.starts_with(other)) {
                continue;
            }
            let guard = if is_error { hidden() } else { with(json!({"allow_clients": []}), &open) };
            rules.push(match form {
                0 => (path.clone(), guard),
                1 => (format!("/;{number}"), with(guard, &json!({"match": {"exact": path}}))),
                _ => (format!("/;{number}"), with(guard, &json!({"match": {"regex": format!("^{path}$")}}))),
            });
            guards.push((path, form == 0, is_error));
        }
        php.rules(&rules.iter().map(|(path, rule)| (path.as_str(), rule.clone())).collect::<Vec<_>>());
        let is_guarded = |file: &str| {
            let all = [urls(file), urls(file.trim_end_matches(".gz"))].concat();
            guards.iter().any(|(path, is_prefix, _)| {
                all.iter().any(|url| url == path || *is_prefix && path.ends_with('/') && url.starts_with(path))
            })
        };
        let context = format!("ROO_SEED={seed}, round {round}: {guards:?} {files:?}");
        for file in &files {
            for url in urls(file).into_iter().chain(file.ends_with(".php").then(|| format!("{file}/x"))) {
                let prefix = random.choice(["", "", "/blog", "/old", "/mount"]).unwrap();
                let (from, to) = random.choice([("/", "//"), ("/", "/./"), (".", "%2E"), ("d", "%64")]).unwrap();
                let words: Vec<_> = url.split('/').chain([".", ".."]).collect();
                let other = [prefix.to_owned() + &url.replace(from, to), spelling(&mut random, &[prefix], &words)];
                let plain = prefix.to_owned() + &url;
                // A fragment is no part of a request.
                for request in other.iter().chain([&plain]).filter(|request| !request.contains('#')) {
                    let response = php.explained(request).await;
                    let content = body(&response).strip_prefix("content of ");
                    assert!(!content.is_some_and(is_guarded), "{request} gives {content:?}, {context}");
                    if *request == plain && !is_guarded(file) {
                        assert_eq!(content, Some(file.as_str()), "{request}: {response}, {context}");
                        served += 1;
                    }
                    refused +=
                        usize::from(*request == plain && field(&response, "roo-error") == Some("ambiguous-path"));
                }
            }
        }
    }
    assert!(served > 50 && refused > 5, "{served} served, {refused} refused");
}

#[tokio::test]
async fn hidden_files_leave_the_pages_of_an_application_alone() {
    let php = Php::start(&["index.php", "maintenance/run.php"]);
    let scripts = |regex| ("/;scripts", with(hidden(), &json!({"match": {"regex": regex}})));
    let wiki = ("", json!({"rewrite": {"from": "^/wiki/(.*)", "to": "/index.php?title=$1"}}));
    php.rules(&[wiki.clone(), ("/maintenance", hidden()), scripts(r"\.php$")]);
    let pages = ["GET /", "GET /cart", "GET /wiki/Maintenance"].map(|request| (request, "/index.php -"));
    php.expect(&pages).await;
    php.expect(&[("GET /index.php/Maintenance", "/index.php /Maintenance")]).await;
    php.rules(&[wiki.clone(), scripts(r"\.php(/|$)")]);
    php.expect(&pages).await;
    php.rules(&[wiki, ("/maintenance", json!({"allow_clients": []}))]);
    php.expect(&[("GET /index.php/Maintenance", AMBIGUOUS)]).await;
}

#[tokio::test]
async fn a_rewrite_reaches_a_hidden_path_only_on_purpose() {
    let php = Php::start(&["install.php", "about.php", "internal/a.php", "other/install.php"]);
    let clean = json!({"rewrite": {"from": "^/([a-z]+)$", "to": "/$1.php"}});
    let other = json!({"files": {"root": php.root.path().join("other")}, "rewrite": {"from": "^/other", "to": "/"}});
    php.rules(&[
        ("", clean.clone()),
        ("/app", with(json!({"strip_prefix": true}), &clean)),
        ("/get", json!({"rewrite": {"from": "^/get/(.+)", "to": "/internal/$1"}})),
        ("/other", other),
        ("/install.php", hidden()),
        ("/app/about.php", hidden()),
        ("/internal", hidden()),
    ]);
    php.expect(&[
        ("GET /install", AMBIGUOUS),
        ("GET /app/about", AMBIGUOUS),
        ("GET /about", "/about.php -"),
        ("GET /get/a.php", "/internal/a.php -"),
        ("GET /other/install.php", "/install.php -"),
    ])
    .await;
    let web = crate::upstream::Upstream::echo("web").await;
    php.rules(&[("", with(json!({"to": web.url(), "files": null}), &clean)), ("/install.php", hidden())]);
    assert_eq!([status(&php.explained("/install").await), status(&php.explained("/about").await)], [400, 200]);
}

#[tokio::test]
async fn an_exception_to_a_fixed_error_serves_its_files() {
    let php = Php::start(&["docs/index.html"]);
    let only = |condition| ("/;only", json!({"match": condition}));
    for (rules, path) in [
        ([("", hidden()), only(json!({"regex": "/$"}))], "/docs/"),
        ([("/docs/index.html", hidden()), only(json!({"exact": "/docs/"}))], "/docs/"),
        ([("", hidden()), only(json!({"regex": "html$"}))], "/docs/index.html"),
    ] {
        php.rules(&rules);
        assert_eq!(status(&php.explained(path).await), 200, "{rules:?}");
    }
}

#[tokio::test]
async fn a_refusal_of_dot_files_leaves_the_well_known_pages_of_an_application_alone() {
    let php = Php::start(&["index.php"]);
    let refusal = |condition| ("/;dots", with(hidden(), &json!({"match": condition})));
    for condition in [json!({"regex": r"/\.", "not": {"prefix": "/.well-known"}}), json!({"regex": r"./\."})] {
        php.rules(&[("", json!({})), refusal(condition)]);
        php.expect(&[("GET /.well-known/webfinger", "/index.php -")]).await;
        assert_eq!(status(&php.explained("/a/.env").await), 404);
    }
}
