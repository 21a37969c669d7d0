//! A compressed variant is as protected as its file.

use super::*;

#[tokio::test]
async fn an_open_rule_does_not_serve_the_variant_of_a_protected_file() {
    let names = ["a.json", "a.json.gz", "a.json.br", "a.json.zst", "b.json.gz"];
    let server = Server::start(&names.map(|name| (name, &b"x"[..])));
    let by_prefix = ("/a.json", json!({"allow_clients": []}));
    let by_condition = ("/;private", json!({"allow_clients": [], "match": {"exact": "/a.json"}}));
    for source in server.sources() {
        for rules in [[("", json!({})), by_prefix.clone()], [("", json!({"auth": "none"})), by_condition.clone()]] {
            server.rules(&source, &rules);
            for path in ["/a.json.gz", "/a.json.br?v=1", "/a.json.zst", "/a.json%2eg%7a"] {
                assert_eq!(outcome(&server.get(path, &[]).await), (400, "ambiguous-path"), "{source} {path}");
            }
            assert_eq!(server.get("/b.json.gz", &[]).await.status, 200);
        }
        server.rules(&source, &[by_prefix.clone(), ("/a.json.gz", json!({}))]);
        assert_eq!(server.get("/a.json.gz", &[]).await.status, 200);
    }
}

#[tokio::test]
async fn a_range_is_a_part_of_the_file_itself() {
    let server = Server::start(&[("a.txt", "0123456789".repeat(500).as_bytes())]);
    for source in server.sources() {
        server.rules(&source, &[("", json!({"compress": true}))]);
        for coding in ["gzip", "br"] {
            let whole = server.get("/a.txt", &[("accept-encoding", coding)]).await;
            let headers =
                [("accept-encoding", coding), ("range", "bytes=12-14"), ("if-range", whole.header("etag").unwrap())];
            let part = server.get("/a.txt", &headers[..2]).await;
            assert_eq!((part.header("content-encoding"), outcome(&part)), (None, (206, "234")), "{source}");
            // A download of the variant must not go on with bytes of the file.
            assert_eq!(server.get("/a.txt", &headers).await.status, 200, "{source}");
        }
    }
}
