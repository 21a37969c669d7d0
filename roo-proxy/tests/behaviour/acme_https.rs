//! http-01 challenges that arrive by HTTPS, and the temporary certificate for them.

use std::time::Duration;

use roo_proxy::{Config, Replies, Reply, TemporaryCertificate};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::bench::{Bench, SOON};
use crate::upstream::Upstream;

const CHALLENGE: &str = "/.well-known/acme-challenge/token";
const BROWSER: &[&[u8]] = &[b"h2", b"http/1.1"];

#[tokio::test]
async fn the_temporary_certificate_serves_only_pending_challenges_of_routed_names() {
    let config = Config { certificate_wait: Duration::from_millis(50), ..Config::default() };
    let (bench, upstream) = (Bench::with(config), Upstream::echo("a").await);
    bench.only_routes(&["new.test:https", "failed.test:https", "idle.test:https"].map(|rule| (rule, upstream.url())));
    let (_, key) = bench.authority.issue(&["new.test", "failed.test", "idle.test", "unrouted.test"]);
    bench.control.set_temporary_certificate(TemporaryCertificate::new(
        key,
        ["new.test", "unrouted.test"],
        ["failed.test"],
    ));
    assert!(bench.tls("new.test", &[]).await.is_err(), "no challenge is pending");

    bench.control.set_replies(Replies::new([CHALLENGE, "/fixed"].map(|path| (path.to_owned(), Reply::text("key")))));
    for (name, alpn) in [("unrouted.test", &[][..]), ("idle.test", &[]), ("new.test", BROWSER)] {
        assert!(bench.tls(name, alpn).await.is_err(), "{name}");
    }
    for (name, alpn) in [("new.test", &[][..]), ("failed.test", BROWSER)] {
        for (path, status) in [(CHALLENGE, 200), ("/", 421), ("/fixed", 421), (&format!("{CHALLENGE}-other"), 421)] {
            let (mut stream, mut response) = (bench.tls(name, alpn).await.unwrap(), String::new());
            stream.write_all(format!("GET {path} HTTP/1.1\r\nHost: {name}\r\n\r\n").as_bytes()).await.unwrap();
            tokio::time::timeout(SOON, stream.read_to_string(&mut response)).await.expect("it is closed").unwrap();
            assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{name}{path}: {response}");
        }
    }
}
