//! TLS passthrough and termination.

use std::time::Duration;

use roo_proxy::{Certificates, Config};
use roo_route::Transport;
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{echo, greeter, is_open, line, opening, table, url};
use crate::bench::{Bench, until};
use crate::ports::{at, free};
use crate::upstream::Upstream;

async fn get(bench: &Bench, socket: TcpStream, name: &str) -> String {
    let mut tls = bench.tls_on(socket, name, &[]).await.unwrap();
    echo(&mut tls, &format!("GET / HTTP/1.1\r\nHost: {name}\r\n\r")).await
}

#[tokio::test]
async fn passthrough_shares_the_https_port_and_https_wins_a_tie() {
    let bench = opening(Config { https_port: Some(443), ..Config::default() });
    let (backend, web) = (Upstream::echo_tls(&bench.authority, &["*.db.test"]).await, Upstream::echo("web").await);
    let protected = json!({"to": web.url(), "allow_clients": []});
    let routes = table(&[
        ("*.db.test:443:tcp", json!({"to": url(&backend)})),
        ("both.db.test:443:tcp", json!({"to": url(&backend)})),
        ("both.db.test:https", protected.clone()),
        ("admin.db.test:https", protected),
    ]);
    let warnings = routes.all_warnings();
    assert!(matches!(&warnings[..], [one] if one.message.starts_with("both.db.test:443:tcp gets no")), "{warnings:?}");
    assert!(!routes.wants_certificate(&"*.db.test".parse().unwrap()));
    bench.control.set_routes(routes);
    bench.control.set_certificates(Certificates::new([bench.authority.issue(&["both.db.test", "admin.db.test"])]));
    for (name, status) in [("one.db.test", "200"), ("both.db.test", "403"), ("admin.db.test", "403")] {
        let response = get(&bench, TcpStream::connect(bench.https).await.unwrap(), name).await;
        assert!(response.contains(status), "{name}: {response}");
    }
    assert!(bench.tls("other.test", &[]).await.is_err());
    assert_eq!((backend.connections(), bench.control.stream_ports()), (1, Vec::new()));

    // A ClientHello that arrives in pieces.
    let https = bench.https;
    let relay = Upstream::listen(move |mut client| async move {
        let mut proxy = TcpStream::connect(https).await.unwrap();
        proxy.set_nodelay(true).unwrap();
        for _ in 0..8 {
            proxy.write_u8(client.read_u8().await.unwrap()).await.unwrap();
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        let _ = tokio::io::copy_bidirectional(&mut client, &mut proxy).await;
    })
    .await;
    assert!(get(&bench, TcpStream::connect(relay.address).await.unwrap(), "two.db.test").await.contains("200"));
}

#[tokio::test]
async fn names_share_a_port_of_their_own_and_tls_is_terminated() {
    let (bench, port) = (opening(Config::default()), free());
    let (named, other) = (greeter("named").await, greeter("other").await);
    let mutual = json!({"to": url(&named), "terminate_tls": true, "client_tls": {"ca": bench.authority.pem()}});
    let routes = table(&[
        (&format!("db.test:{port}:tcp"), json!({"to": url(&named), "terminate_tls": true})),
        (&format!("mutual.test:{port}:tcp"), mutual),
        (&format!("closed.test:{port}:tcp"), json!({"closed": "invalid"})),
        (&format!("*:{port}:tcp"), json!({"to": url(&other)})),
    ]);
    assert!(routes.wants_certificate(&"db.test".parse().unwrap()));
    bench.control.set_routes(routes);
    bench.control.set_certificates(Certificates::new([bench.authority.issue(&["db.test", "mutual.test"])]));
    until("the port is open", || is_open(&bench, Transport::Tcp, port)).await;
    let connect = async || TcpStream::connect(at(port)).await.unwrap();

    let mut tls = bench.tls_on(connect().await, "db.test", &[b"mqtt"]).await.unwrap();
    assert_eq!((line(&mut tls).await.as_str(), echo(&mut tls, "ping").await.as_str()), ("named", "ping"));
    tls.shutdown().await.unwrap();
    assert_eq!(line(&mut tls).await, "bye");
    let postgres = bench.tls_on(connect().await, "db.test", &[b"postgresql"]).await.unwrap();
    assert_eq!(postgres.get_ref().1.alpn_protocol(), Some(&b"postgresql"[..]));

    let mut without_certificate = bench.tls_on(connect().await, "mutual.test", &[]).await.unwrap();
    assert_eq!(line(&mut without_certificate).await, "");
    assert!(bench.tls_on(connect().await, "closed.test", &[]).await.is_err());
    assert_eq!(other.connections(), 0);
    let mut plain = connect().await;
    assert_eq!((echo(&mut plain, "x").await.as_str(), line(&mut plain).await.as_str()), ("other", "x"));
}

#[tokio::test]
async fn postgres_clients_are_told_to_use_tls_unless_the_port_has_a_default_route() {
    const SSL_REQUEST: u64 = 8 << 32 | 80_877_103;
    const GSSENC_REQUEST: u64 = SSL_REQUEST + 1;
    let (bench, port) = (opening(Config::default()), free());
    let (named, other) = (greeter("named").await, greeter("other").await);
    let (key, default) = (format!("db.test:{port}:tcp"), format!("*:{port}:tcp"));
    let route = json!({"to": url(&named), "terminate_tls": true});
    bench.control.set_routes(table(&[(&key, route.clone())]));
    bench.control.set_certificates(Certificates::new([bench.authority.issue(&["db.test"])]));
    until("the port is open", || is_open(&bench, Transport::Tcp, port)).await;
    let mut socket = TcpStream::connect(at(port)).await.unwrap();
    for (request, response) in [(GSSENC_REQUEST, b'N'), (SSL_REQUEST, b'S')] {
        socket.write_u64(request).await.unwrap();
        assert_eq!(socket.read_u8().await.unwrap(), response);
    }
    assert_eq!(line(&mut bench.tls_on(socket, "db.test", &[]).await.unwrap()).await, "named");

    bench.control.set_routes(table(&[(&key, route), (&default, json!({"to": url(&other)}))]));
    let mut socket = TcpStream::connect(at(port)).await.unwrap();
    socket.write_u64(SSL_REQUEST).await.unwrap();
    assert_eq!((line(&mut socket).await.as_str(), socket.read_u64().await.unwrap()), ("other", SSL_REQUEST));
}

#[tokio::test]
async fn a_route_for_all_names_terminates_tls_with_the_certificates_that_exist() {
    let (bench, port, upstream) = (opening(Config::default()), free(), greeter("any").await);
    let routes = table(&[(&format!("*:{port}:tcp"), json!({"to": url(&upstream), "terminate_tls": true}))]);
    assert!(!routes.wants_certificate(&"*:1:tcp".parse::<roo_route::RuleKey>().unwrap().origin.host));
    bench.control.set_routes(routes);
    let names = ["one.test", "two.test"];
    bench.control.set_certificates(Certificates::new(names.map(|name| bench.authority.issue(&[name]))));
    until("the port is open", || is_open(&bench, Transport::Tcp, port)).await;
    let connect = async || TcpStream::connect(at(port)).await.unwrap();
    for name in names {
        assert_eq!(line(&mut bench.tls_on(connect().await, name, &[]).await.unwrap()).await, "any");
    }
    assert!(bench.tls_on(connect().await, "unknown.test", &[]).await.is_err());

    let mut postgres = connect().await;
    postgres.write_all(&[0, 0, 0, 8, 4, 210, 22, 47]).await.unwrap();
    assert_eq!(postgres.read_u8().await.unwrap(), b'S');
    assert_eq!(line(&mut bench.tls_on(postgres, "one.test", &[]).await.unwrap()).await, "any");
}
