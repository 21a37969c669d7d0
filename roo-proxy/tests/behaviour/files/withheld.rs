//! A file is judged by its real path and its first bytes too.

use std::os::unix::fs::symlink;

use super::*;

const SOURCE: &[u8] = b"<?php $password = 'secret';";

fn link(server: &Server, links: &[(&str, &str)]) {
    for (link, target) in links {
        symlink(target, server.path(link)).unwrap();
    }
}

async fn expect(server: &Server, paths: &[&str], status: u16) {
    // The second request may find the file in the worker's cache.
    for path in paths.iter().chain(paths) {
        assert_eq!(server.get(path, &[("accept-encoding", "gzip")]).await.status, status, "{path}");
    }
}

#[tokio::test]
async fn a_link_sends_neither_a_hidden_file_nor_php_source() {
    let server = Server::start(&[
        ("a.txt", b"public"),
        (".env", b"secret"),
        (".git/config", b"secret"),
        ("config.php", b"secret"),
        ("db.inc", SOURCE),
        ("..2027/volume.txt", b"public"),
    ]);
    link(&server, &[("b.txt", "a.txt"), ("..data", "..2027"), ("volume.txt", "..data/volume.txt"), ("same", ".")]);
    link(&server, &[("env.txt", ".env"), ("repo", ".git"), ("notes.txt", "config.php"), ("logo.png", "db.inc")]);
    link(&server, &[("chain.txt", "env.txt"), ("b.txt.gz", ".env")]);

    for follows in [false, true] {
        server.rules(&server.on_disk(), &[("", json!({"files": {"follow_links": follows, "list": true}}))]);
        expect(&server, &["/b.txt", "/volume.txt", "/same/a.txt"], 200).await;
        expect(&server, &["/env.txt", "/chain.txt", "/repo/config", "/repo/", "/notes.txt", "/logo.png"], 404).await;
        assert_eq!(outcome(&server.get("/b.txt", &[("accept-encoding", "gzip")]).await), (200, "public"));

        assert!(server.explained("/env.txt").await.contains("replace the link with a copy"));
        assert!(server.explained("/notes.txt").await.contains("extension of the link's target"));
        let listing = server.get("/", &[]).await;
        assert!(["env.txt", "repo", "notes.txt"].iter().all(|name| !outcome(&listing).1.contains(name)));
    }
}

#[tokio::test]
async fn the_path_to_the_routes_own_directory_may_have_hidden_names_and_links() {
    let server = Server::start(&[(".local/releases/7/a.txt", b"a")]);
    link(&server, &[("current", ".local/releases/7"), (".local/releases/7/b.txt", "a.txt")]);
    for directory in ["current", ".local/releases/7"] {
        server.route(&format!("file:{}", server.path(directory).display()));
        expect(&server, &["/a.txt", "/b.txt"], 200).await;
    }
}

#[tokio::test]
async fn a_file_that_starts_as_php_is_source_unless_its_type_is_binary_or_named() {
    let large = [SOURCE, &[b' '; 300_000]].concat();
    let server = Server::start(&[
        ("db.inc", SOURCE),
        ("large.module", &large),
        ("artisan", b"\xef\xbb\xbf\n<?PHP"),
        ("page.html", SOURCE),
        ("a.png", SOURCE),
        ("a.zip", SOURCE),
        ("guide.txt", b"Start with <?php"),
        ("feed.xml", b"<?xml version"),
        ("empty", b""),
    ]);
    for source in server.sources() {
        server.route(&source);
        expect(&server, &["/db.inc", "/large.module", "/artisan", "/page.html"], 404).await;
        expect(&server, &["/a.png", "/a.zip", "/guide.txt", "/feed.xml", "/empty"], 200).await;
        assert!(server.explained("/db.inc").await.contains("name its extension in files.types"));

        server.rules(&source, &[("", json!({"files": {"types": {"inc": "text/plain"}}}))]);
        expect(&server, &["/db.inc"], 200).await;
    }
}

#[tokio::test]
async fn a_link_has_the_guards_of_its_target() {
    let server = Server::start(&[
        ("v2/index.html", b"v2"),
        ("v2/internal/index.html", b"secret"),
        ("v2/internal/plan.txt", b"secret"),
        ("v2/hidden/a.txt", b"secret"),
        ("v2/limited/a.txt", b"public"),
    ]);
    link(&server, &[("latest", "v2"), ("plan.txt", "v2/internal/plan.txt")]);
    let rules = [
        ("", json!({"auth": "none"})),
        ("/docs/", json!({"strip_prefix": true, "files": {"list": true}})),
        ("/v2/internal/", json!({"deny_clients": "127.0.0.0/8"})),
        ("/v2/hidden/", json!({"respond": {"status": 404}})),
        ("/v2/limited/", json!({"rate_limit": {"rate": "1000/s"}})),
    ];
    server.rules(&server.on_disk(), &rules);

    expect(&server, &["/latest/", "/latest/limited/a.txt", "/docs/latest/index.html"], 200).await;
    let guarded =
        ["/latest/internal/plan.txt", "/latest/internal/", "/plan.txt", "/latest/hidden/a.txt", "/docs/plan.txt"];
    expect(&server, &guarded, 400).await;
    assert!(server.explained("/plan.txt").await.contains("give the link's path the same protection"));
    assert!(!outcome(&server.get("/docs/", &[]).await).1.contains("plan.txt"));

    let login = json!({"auth": {"basic": "ann:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ="}});
    server.rules(&server.on_disk(), &[("", json!({})), ("/v2/", login.clone()), ("/latest/", login)]);
    assert_eq!(outcome(&server.get("/latest/", &[("authorization", "Basic YW5uOnNlY3JldA==")]).await), (200, "v2"));
}
