//! Calls to outside services: `HTTPS_PROXY` with a real tinyproxy, `NO_PROXY`, `--outgoing-ca-file` and `Retry-After`.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{Method, Request, Response};
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use rustls_pki_types::PrivateKeyDer;
use serde_json::json;
use tokio::net::{TcpListener, TcpStream};
use tokio::process::Command;

use crate::docker::daemon::isolated;
use crate::pebble::LOCAL_ONLY;
use crate::support::api::{request, send};
use crate::support::cli::{ok, roo, text};
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::pebble::Pebble;
use crate::support::process::Process;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure};

/// Addresses of the test's own network namespace.
const OUTSIDE: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 10);
const EXEMPT: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 11);
const PROXY: Ipv4Addr = Ipv4Addr::new(192, 0, 2, 12);

/// The first segment of each requested path, and whether the request came from the proxy.
type Calls = Arc<Mutex<Vec<(String, bool)>>>;

/// The `User-Agent` of each request that the certificate issuer sends to the acme-dns server.
static AGENTS: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// Serves all outside services on port 443, and returns their certificate.
async fn serve_outside(calls: Calls) -> Result<String> {
    let made = rcgen::generate_simple_self_signed([OUTSIDE, EXEMPT, Ipv4Addr::LOCALHOST].map(|ip| ip.to_string()))?;
    let key = PrivateKeyDer::Pkcs8(made.signing_key.serialize_der().into());
    let config = rustls::ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
    let config = config.with_safe_default_protocol_versions()?.with_no_client_auth();
    let tls = tokio_rustls::TlsAcceptor::from(Arc::new(config.with_single_cert(vec![made.cert.der().clone()], key)?));
    let listener = TcpListener::bind("0.0.0.0:443").await?;
    tokio::spawn(async move {
        while let Ok((stream, peer)) = listener.accept().await {
            let (calls, handshake) = (calls.clone(), tls.accept(stream));
            let service = service_fn(move |request: Request<Incoming>| {
                calls.lock().expect("a lock").push((service_of(&request), peer.ip() == PROXY));
                let agent = request.headers().get("user-agent").and_then(|agent| agent.to_str().ok());
                AGENTS
                    .lock()
                    .expect("a lock")
                    .extend(agent.filter(|_| service_of(&request) == "acme-dns").map(str::to_owned));
                let url = format!("https://{OUTSIDE}/issuer");
                let body = json!({
                    "new": [], "keys": [], "networks": ["198.51.100.0/24"],
                    "issuer": url, "authorization_endpoint": url, "token_endpoint": url, "jwks_uri": url,
                });
                std::future::ready(Response::builder().body(Full::<Bytes>::from(body.to_string())))
            });
            tokio::spawn(async move {
                anyhow::Ok(http1::Builder::new().serve_connection(TokioIo::new(handshake.await?), service).await?)
            });
        }
    });
    Ok(made.cert.pem())
}

fn service_of(request: &Request<Incoming>) -> String {
    request.uri().path().split('/').nth(1).unwrap_or_default().to_owned()
}

async fn tinyproxy(context: &Context) -> Result<Process> {
    let script = "PATH=$PATH:/usr/sbin:/sbin; ip address add 192.0.2.1/24 dev lo";
    ensure!(Command::new("sh").args(["-c", script]).status().await?.success());
    let config = context.path("tinyproxy.conf");
    std::fs::write(
        &config,
        format!("Listen 127.0.0.1\nPort 3128\nBind {PROXY}\nBasicAuth ann hunter2\nLogLevel Connect\n"),
    )?;
    let mut command = Command::new("tinyproxy");
    command.args(["-d", "-c"]).arg(config);
    let process = Process::spawn(command, &context.path("tinyproxy.log"))?;
    until("tinyproxy listens", async || Ok(TcpStream::connect("127.0.0.1:3128").await?)).await?;
    Ok(process)
}

/// Adds the routes `oidc.test` and `jwt.test`, whose provider is at `url`.
async fn add_logins(node: &Node, url: &str) -> Result<()> {
    let oidc = json!({"issuer": format!("{url}/issuer"), "client_id": "a", "client_secret": "b", "allow": "any"});
    let jwt = json!({"jwks_url": format!("{url}/jwks"), "issuer": "a", "audience": "b", "algorithms": "RS256"});
    for (name, auth) in [("oidc", oidc), ("jwt", jwt)] {
        node.route(&format!("{name}.test:http"), &json!({"respond": "in", "auth": {name: auth}}).to_string()).await?;
    }
    Ok(())
}

async fn visit(node: &Node, host: &str) -> Result<u16> {
    let mut request = request(Method::GET, host, "/", "");
    request.headers_mut().insert("accept", "text/html".parse()?);
    // `auth.oidc` needs HTTPS.
    request.headers_mut().insert("x-forwarded-proto", "https".parse()?);
    if host == "jwt.test" {
        request.headers_mut().insert("authorization", "Bearer eyJhbGciOiJSUzI1NiJ9.e30.AAAA".parse()?);
    }
    Ok(send(node.http, request).await?.status.as_u16())
}

#[tokio::test]
async fn outside_services_are_called_through_the_proxy_and_others_directly() -> Result<()> {
    isolated(async {
        let (context, calls, url) = (Context::new(), Calls::default(), format!("https://{OUTSIDE}"));
        let (proxy, ca) = (tinyproxy(&context).await?, serve_outside(calls.clone()).await?);
        let pebble = Pebble::start_on(&context, OUTSIDE, Ipv4Addr::LOCALHOST).await?;
        std::fs::write(context.path("ca.pem"), std::fs::read_to_string(&pebble.ca_file)? + &ca)?;
        let flags = format!(
            "--acme-directory {} --acme-resolver {} --acme-challenge http-01,dns-01 --acme-dns acme-dns:{url}/acme-dns \
             --address-lists a={url}/list,b=https://{EXEMPT}/exempt,c=https://127.0.0.1/loopback \
             --crowdsec {url}/crowdsec --crowdsec-key key --notify {url}/hook --trusted-proxies 127.0.0.1",
            pebble.directory(),
            pebble.dns.address
        );
        let start = Start::new(&context, "node").http(80).without_authority().args(flags.split(' ')).args(LOCAL_ONLY);
        let start = start
            .environment("ROO_OUTGOING_CA_FILE", context.path("ca.pem"))
            .environment("HTTPS_PROXY", "http://ann:hunter2@127.0.0.1:3128")
            .environment("NO_PROXY", format!("other.test,{EXEMPT}"));
        let node = start.spawn().await?;
        node.ready().await?;
        ok(&node, &["notify", "test"]).await?;
        add_logins(&node, &url).await?;
        let route = json!({"to": format!("{url}/upstream"), "tls": {"ca": ca}, "auth": {"forward": format!("{url}/forward-auth")}});
        for rule in ["app.test:http", "shop.example:https", "*.wild.example:https"] {
            node.route(rule, &route.to_string()).await?;
        }
        for (host, status) in [("oidc.test", 302), ("jwt.test", 401), ("app.test", 200)] {
            assert_eq!(visit(&node, host).await?, status, "{host}: {}", node.process.output());
        }
        let proxied = ["acme-dns", "list", "crowdsec", "hook", "issuer", "jwks"];
        let direct = ["exempt", "loopback", "upstream", "forward-auth"];
        until("all services are called", async || {
            let calls = calls.lock().expect("a lock");
            assert!(calls.iter().all(|(name, by_proxy)| *by_proxy == proxied.contains(&name.as_str())), "{calls:?}");
            ensure!(proxied.iter().chain(&direct).all(|name| calls.iter().any(|call| call.0 == *name)), "{calls:?}");
            let connect = pebble.directory().replace("https://", "CONNECT ").replace("/dir", " ");
            ensure!(pebble.issued() == 1 && proxy.output().contains(&connect), "{}", proxy.output());
            Ok(())
        })
        .await?;
        let version = node.api.get("/roo/v1/status").await?.json()?["version"].clone();
        let agent = AGENTS.lock().expect("a lock").pop();
        assert_eq!(agent, version.as_str().map(|version| format!("roo/{version}")));

        for (password, error, logged) in [
            ("hunter3", "check its user and password", ["check its user and password", "(called through HTTPS_PROXY)"]),
            ("hunter2", "invalid peer certificate", ["TLS handshake", "--outgoing-ca-file"]),
        ] {
            let flags = ["--notify", &url, "--trusted-proxies", "127.0.0.1"];
            let start = Start::new(&context, password).args(flags).environment("HTTPS_PROXY", "");
            let node = start.environment("https_proxy", format!("ann:{password}@127.0.0.1:3128")).spawn().await?;
            node.ready().await?;
            add_logins(&node, &url).await?;
            for (host, message) in [("oidc.test", "discovery failed"), ("jwt.test", "cannot fetch the JWKS")] {
                until("the log has the cause", async || {
                    let (status, log) = (visit(&node, host).await?, node.process.output());
                    let has_cause = log.lines().any(|line| line.contains(message) && line.contains(logged[1]));
                    ensure!(status == 503 && has_cause && log.contains(logged[0]), "{status}: {log}");
                    Ok(())
                })
                .await?;
            }
            let output = text(&roo(Some(&node), &["notify", "test"]).await?);
            ensure!(output.contains(error) && !output.contains(password), "{output}");
        }
        Ok(())
    })
    .await
}

#[tokio::test]
async fn no_service_is_called_again_before_its_retry_after() -> Result<()> {
    // Above the 5 s between two calls to an identity provider.
    const PAUSE: Duration = Duration::from_secs(7);
    let (context, calls) = (Context::new(), Arc::new(Mutex::new(BTreeMap::<String, Vec<Instant>>::new())));
    let seen = calls.clone();
    let server = Upstream::serve(move |request| {
        seen.lock().expect("a lock").entry(service_of(&request)).or_default().push(Instant::now());
        let response = Response::builder().status(429).header("retry-after", PAUSE.as_secs());
        std::future::ready(response.body(Full::default()).expect("a response"))
    })
    .await?;
    let url = server.url();
    let flags = format!(
        "--address-lists a={url}/list --address-list-interval 1s --notify {url}/hook --notify-after 1s \
         --crowdsec {url}/crowdsec --crowdsec-key key --crowdsec-interval 1s --trusted-proxies 127.0.0.1"
    );
    let node = Start::new(&context, "node").args(flags.split(' ')).spawn().await?;
    node.ready().await?;
    add_logins(&node, &url).await?;
    let calls = until("each service is called twice", async || {
        visit(&node, "oidc.test").await?;
        visit(&node, "jwt.test").await?;
        let calls = calls.lock().expect("a lock").clone();
        ensure!(calls.values().filter(|times| times.len() > 1).count() == 5, "{calls:?}");
        Ok(calls)
    })
    .await?;
    ensure!(calls.values().all(|times| times[1] - times[0] >= PAUSE), "{calls:?}");
    Ok(())
}

#[tokio::test]
async fn bad_settings_are_refused_without_the_password() -> Result<()> {
    let context = Context::new();
    let start = Start::new(&context, "node").args(["--address-lists", "a=http://127.0.0.1:9/#CLOUDFRONT"]);
    let start = start.environment("ROO_OUTGOING_CA_FILE", context.path("missing.pem"));
    let refusal = start.environment("HTTPS_PROXY", "socks5://ann:hunter2@127.0.0.1:9").refused().await?;
    let expected = ["missing.pem", "invalid filter `CLOUDFRONT`"];
    ensure!(expected.iter().all(|part| refusal.contains(part)) && !refusal.contains("hunter2"), "{refusal}");
    Ok(())
}
