//! Requests stay in the root, and out of protected paths.

use std::os::unix::fs::symlink;
use std::sync::atomic::{AtomicBool, Ordering};

use rustix::fs::{CWD, FileType, Mode, OFlags, RenameFlags, ResolveFlags, mknodat, openat2, renameat_with};

use super::*;
use crate::client::{raw, status};
use crate::paths::lenient_upstreams::spelling;

const SECRET: &str = "the secret";

/// Sends the target as it is written.
async fn get(server: &Server, target: &str) -> String {
    raw(server.bench.http, &format!("GET {target} HTTP/1.0\r\nHost: {HOST}\r\n\r\n")).await
}

#[tokio::test]
async fn no_spelling_or_link_leaves_the_root_and_dot_files_are_hidden() {
    let server = Server::start(&[
        ("a/index.html", b"a"),
        (".env", SECRET.as_bytes()),
        ("a/.git/config", SECRET.as_bytes()),
        (".well-known/security.txt", b"contact"),
        (".well-known/.key", SECRET.as_bytes()),
        ("other.example/dir/index.html", b"dir"),
    ]);
    server.write("../secret", SECRET.as_bytes());
    server.write("../www-other/secret", SECRET.as_bytes());
    for (link, target) in [("up", "..".into()), ("out", "../secret".into()), ("absolute", server.path("../secret"))] {
        symlink::<PathBuf, _>(target, server.path(link)).unwrap();
    }
    symlink("loop", server.path("loop")).unwrap();
    symlink("a", server.path("current")).unwrap();
    mknodat(CWD, server.path("fifo"), FileType::Fifo, Mode::RUSR | Mode::WUSR, 0).unwrap();
    let (absolute, long) = (format!("/{}", server.directory.path().join("secret").display()), "/a".repeat(3000));
    let targets = "/../secret /a/../../secret /%2e%2e/secret /..%2fsecret /a%2f..%2f..%2fsecret /%252e%252e/secret \
                   /..\\secret /..%5csecret /%c0%ae%c0%ae/secret /a%2findex.html /a/index.html%00 /a/index.html/ /a/index.html/. //.env \
                   /.env /%2eenv /a/.git/config /.well-known/.key /.well-known/../.env \
                   /up/secret /out /absolute /loop /fifo";
    for source in server.sources() {
        server.route(&source);
        for target in targets.split(' ').chain([&*absolute, &*long]) {
            let response = get(&server, target).await;
            assert!(matches!(status(&response), 400 | 404), "{source} {target}: {response}");
        }
        assert!(get(&server, "/.well-known/security.txt").await.ends_with("contact"));
        for target in ["/a//index.html", "/a/./index.html", "//a/./"] {
            assert!(get(&server, target).await.ends_with("\r\n\r\na"), "{source} {target}");
        }
        assert_eq!(crate::client::field(&get(&server, "//other.example/dir").await, "location"), Some("./dir/"));
        // A rewrite can make a directory of a path that a browser reads as another host.
        server.rules(&source, &[("", json!({"rewrite": {"from": "^/+", "to": "/"}}))]);
        assert_eq!(crate::client::field(&get(&server, "//other.example/dir").await, "location"), Some("./dir/"));
    }
    let root = server.directory.path().display();
    // Without `openat2`, no link is followed. `sandboxes` runs this test that way.
    let through_link =
        if openat2(CWD, "/", OFlags::PATH, Mode::empty(), ResolveFlags::empty()).is_ok() { 200 } else { 503 };
    for (directory, expected) in
        [("www/current", through_link), ("", 503), ("www-other", 503), ("www/up", 503), ("www/none", 503)]
    {
        server.route(&format!("file:{root}/{directory}"));
        assert_eq!(status(&get(&server, if expected == 200 { "/" } else { "/secret" }).await), expected, "{directory}");
    }
    server.route(&format!("file:{root}"));
    assert_eq!(outcome(&server.get("/www/a/", &[]).await), (503, "files-unavailable"));
}

#[tokio::test]
async fn follow_links_leads_to_no_hidden_file_and_not_out_of_the_root() {
    let server = Server::start(&[("a/file", b"inside"), (".env", SECRET.as_bytes())]);
    server.write("../secret", SECRET.as_bytes());
    for (link, target) in [("up", ".."), ("out", "../secret"), ("env", ".env")] {
        symlink(target, server.path(link)).unwrap();
    }
    server.rules(&server.on_disk(), &[("", json!({"files": {"follow_links": true}}))]);

    assert_eq!(outcome(&server.get("/a/file", &[]).await), (200, "inside"));
    for target in ["/up/secret", "/out", "/env"] {
        assert_eq!(server.get(target, &[]).await.status, 404, "{target}");
    }
}

#[tokio::test]
async fn a_directory_that_is_swapped_for_a_link_during_requests_leaks_nothing() {
    static IS_DONE: AtomicBool = AtomicBool::new(false);
    let server = Server::start(&[("a/file", b"inside")]);
    server.write("../outside/file", SECRET.as_bytes());
    symlink("../outside", server.path("b")).unwrap();
    server.route(&server.on_disk());
    let (a, b) = (server.path("a"), server.path("b"));
    let swapping = std::thread::spawn(move || {
        // It also ends when a failed test removes the directory.
        while !IS_DONE.load(Ordering::Relaxed) && renameat_with(CWD, &a, CWD, &b, RenameFlags::EXCHANGE).is_ok() {
            std::thread::yield_now();
        }
    });
    let (mut served, mut refused) = (0, 0);
    let requests = async {
        while served < 50 || refused < 50 {
            match outcome(&server.get("/a/file", &[]).await) {
                (200, "inside") => served += 1,
                (404, _) => refused += 1,
                other => panic!("{other:?}"),
            }
        }
    };
    tokio::time::timeout(SOON * 3, requests).await.unwrap();
    IS_DONE.store(true, Ordering::Relaxed);
    swapping.join().unwrap();
}

#[tokio::test]
async fn no_spelling_of_a_protected_path_reaches_its_file_through_an_open_rule() {
    let secret = SECRET.as_bytes();
    let server =
        Server::start(&[("private/x", secret), ("a:b/x", secret), ("team/index.html", secret), ("team/x", b"open")]);
    let denied = |mut rule: Value| {
        rule["deny_clients"] = "127.0.0.0/8".into();
        rule
    };
    let rules = [
        ("", json!({})),
        ("/private/", denied(json!({}))),
        ("/a:b/", denied(json!({}))),
        ("/;team", denied(json!({"match": {"exact": "/team/index.html"}}))),
        ("/pub/", json!({"strip_prefix": true})),
    ];
    let known = "/private/x /%70rivate/x /private%2fx //private/x /./private/x /team/../private/x /private\\x /private;/x \
                 /PRIVATE/x /a%3Ab/x /a%3ab/x /pub/private/x /pub/%70rivate/x /pub//private/x /team/index.html /team/ \
                 /te%61m/ /team/%69ndex.html /pub/team/ /pub/team/index.html";
    let mut random = fastrand::Rng::with_seed(1);
    let words = ["private", "private", "x", "x", "team", "index.html", "..", ".", ""];
    let mut targets: Vec<String> = (0..150).map(|_| spelling(&mut random, &["", "/pub"], &words)).collect();
    targets.extend(known.split(' ').map(str::to_owned));
    for source in server.sources() {
        server.rules(&source, &rules);
        for target in &targets {
            assert!(!get(&server, target).await.contains(SECRET), "{source} {target}");
        }
        assert_eq!(status(&get(&server, "/private/x").await), 403);
        assert!(get(&server, "/pub/team/x").await.ends_with("open"));
    }
    // The protected directory is below the open one, and has another path.
    let inner = denied(json!({"to": format!("file:{}", server.path("private").display()), "strip_prefix": true}));
    server.rules(&server.on_disk(), &[("", json!({})), ("/admin/", inner)]);
    assert_eq!(outcome(&server.get("/private/x", &[]).await), (400, "ambiguous-path"));
    assert_eq!(outcome(&server.get("/team/", &[]).await), (200, SECRET));
}
