//! `--otlp-endpoint`, against a collector that decodes with PyPI's `opentelemetry-proto`.

use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::Context as _;
use http::Method;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::process::Command;

use crate::support::api::{Answer, request, send};
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::pki::Pki;
use crate::support::ports::free_address;
use crate::support::process::{Process, python};
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure};

const HOST: &str = "shop.localhost";
const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
const PARENT: &str = "00f067aa0ba902b7";

const EXPORTED: &str = "roo_otlp_spans_exported_total";
const QUEUE_FULL: &str = r#"roo_otlp_spans_dropped_total{reason="queue-full"}"#;
const REJECTED: &str = r#"roo_otlp_spans_dropped_total{reason="rejected"}"#;

/// `collector.py`.
struct Collector {
    process: Process,
    port: u16,
}

impl Collector {
    async fn start(context: &Context, arguments: &[&str]) -> Result<Self> {
        let mut command = Command::new(python());
        command.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/e2e/telemetry/collector.py")).args(arguments);
        let mut process = Process::spawn(command, &context.path("collector.log"))?;
        let first = until("the collector starts", async || {
            let line = process.output().split_once('\n').map(|(first, _)| first.to_owned());
            line.or((!process.is_running()).then(String::new)).context("no output")
        });
        let port = first.await?.parse().with_context(|| process.output())?;
        Ok(Self { process, port })
    }

    fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    fn exports(&self) -> Vec<Value> {
        self.process.output().lines().skip(1).filter_map(|line| serde_json::from_str(line).ok()).collect()
    }

    /// The spans of requests to `path`.
    fn spans(&self, path: &str) -> Vec<Value> {
        let all = self.exports().into_iter().flat_map(|export| export["spans"].as_array().cloned().unwrap_or_default());
        all.filter(|span| span["attributes"]["url.path"] == path).collect()
    }

    async fn span(&self, path: &str) -> Result<Value> {
        let arrived = until(path, async || self.spans(path).pop().context("no span"));
        arrived.await.with_context(|| self.process.output())
    }
}

/// Starts a node whose route for [`HOST`] echoes requests. Waiting for the route adds no sampled request.
async fn serving(start: Start) -> Result<(Node, Upstream)> {
    let (node, upstream) = (start.spawn().await?, Upstream::echo().await?);
    node.ready().await?;
    node.route(&format!("{HOST}:http"), &upstream.url()).await?;
    until("the route is served", async || get(&node, "/probe", Some((TRACE, "00"))).await).await?;
    Ok((node, upstream))
}

/// A successful request, with a trace ID and flags if given.
async fn get(node: &Node, path: &str, trace: Option<(&str, &str)>) -> Result<Answer> {
    let mut request = request(Method::GET, HOST, path, "");
    if let Some((id, flags)) = trace {
        request.headers_mut().insert("traceparent", format!("00-{id}-{PARENT}-{flags}").parse()?);
    }
    let answer = send(node.http, request).await?;
    ensure!(answer.status == 200, "{answer:?}");
    Ok(answer)
}

/// The `traceparent` that the upstream has received.
fn traceparent(echo: &Answer) -> String {
    echo.text().lines().find_map(|line| line.strip_prefix("traceparent: ")).unwrap_or_default().to_owned()
}

async fn metric(node: &Node, series: &str) -> Result<u64> {
    let text = node.api.get("/metrics").await?.text();
    Ok(text.lines().find_map(|line| line.strip_prefix(series)).context(series.to_owned())?.trim().parse()?)
}

async fn wait_for_metric(node: &Node, series: &str, expected: u64) -> Result<()> {
    until(series, async || {
        let value = metric(node, series).await?;
        ensure!(value == expected, "{value} instead of {expected}");
        Ok(())
    })
    .await
}

/// Checks the keys of `expected`. `null` stands for a key that is absent.
#[track_caller]
fn assert_has(found: &Value, expected: Value) {
    for (key, value) in expected.as_object().expect("an object") {
        assert_eq!(&found[key], value, "{key} in {found}");
    }
}

fn now_nanos() -> Result<u64> {
    Ok(SystemTime::now().duration_since(UNIX_EPOCH)?.as_nanos().try_into()?)
}

#[tokio::test]
async fn spans_follow_the_conventions_and_link_client_and_upstream() -> Result<()> {
    let context = Context::new();
    let collector = Collector::start(&context, &[]).await?;
    let start = Start::new(&context, "node").args(["--otlp-endpoint", &collector.url()]);
    let (mut node, upstream) = serving(start).await?;
    node.route(&format!("{HOST}:http/down/"), &format!("http://{}", free_address()?)).await?;
    node.route(&format!("{HOST}:https"), &upstream.url()).await?;
    let https = node.https_client().await?;
    let over_http2 = || request(Method::GET, HOST, &format!("https://{HOST}/http2"), "");
    until("HTTPS is served", async || https.send_h2(node.https, HOST, over_http2()).await).await?;

    let mut post = request(Method::POST, &format!("{HOST}:80"), "/cart?page=2&access_token=hunter2", "12345");
    post.headers_mut().insert("traceparent", format!("00-{TRACE}-{PARENT}-01").parse()?);
    post.headers_mut().insert("tracestate", "vendor=1".parse()?);
    post.headers_mut().insert("user-agent", "test/1".parse()?);
    let before = now_nanos()?;
    let echo = send(node.http, post).await?;
    let span = collector.span("/cart").await?;
    let (start, end) = (span["start"].as_u64(), span["end"].as_u64());
    assert!(Some(before) <= start && start < end && end <= Some(now_nanos()?), "{span}");
    assert_eq!(traceparent(&echo), format!("00-{TRACE}-{}-01", span["span_id"].as_str().unwrap_or_default()));
    assert_has(&span, json!({"name": "POST /", "kind": "SPAN_KIND_SERVER", "status": "STATUS_CODE_UNSET"}));
    assert_has(&span, json!({"trace_id": TRACE, "parent_id": PARENT, "trace_state": "vendor=1"}));
    let id = node.api.status().await?["node"].clone();
    assert_has(&span["resource"], json!({"service.name": "roo", "service.instance.id": id}));
    let attributes = json!({
        "http.request.method": "POST", "http.response.status_code": 200, "http.route": "/", "error.type": null,
        "url.scheme": "http", "url.query": "page=2&access_token=***", "server.address": HOST, "server.port": 80,
        "client.address": "127.0.0.1", "network.protocol.version": "1.1", "user_agent.original": "test/1",
        "http.request.body.size": 5, "http.response.body.size": echo.body.len(),
        "roo.request_id": echo.header("x-request-id"), "roo.route": format!("{HOST}:http"),
        "roo.upstream.address": upstream.address.to_string(),
    });
    assert_has(&span["attributes"], attributes);
    assert!(span["attributes"]["roo.upstream.first_byte_seconds"].is_f64(), "{span}");

    let span = collector.span("/http2").await?;
    assert_has(&span, json!({"parent_id": ""}));
    assert_has(
        &span["attributes"],
        json!({"network.protocol.version": "2", "url.scheme": "https", "server.port": 443}),
    );

    let refused = send(node.http, request(Method::GET, HOST, "/down/7", "")).await?;
    send(node.http, request(Method::from_bytes(b"PURGE")?, "nobody.localhost", "/unrouted", "")).await?;
    // A node that stops exports what it still holds.
    node.stop().await?;
    let span = collector.spans("/down/7").pop().context("the last spans are lost")?;
    assert_has(&span, json!({"name": "GET /down/", "status": "STATUS_CODE_ERROR"}));
    assert_has(
        &span["attributes"],
        json!({"http.response.status_code": 502, "error.type": refused.header("roo-error")}),
    );
    let span = collector.spans("/unrouted").pop().context("the last spans are lost")?;
    assert_has(&span, json!({"name": "HTTP", "status": "STATUS_CODE_UNSET"}));
    let method = json!({"http.request.method": "_OTHER", "http.request.method_original": "PURGE", "http.route": null});
    assert_has(&span["attributes"], method);

    assert!(collector.spans("/probe").is_empty(), "a trace that is not sampled was exported");
    assert!(!collector.process.output().contains("hunter2"));
    assert_has(&collector.exports()[0], json!({"path": "/v1/traces"}));
    assert_has(&collector.exports()[0]["headers"], json!({"content-type": "application/x-protobuf"}));
    Ok(())
}

#[tokio::test]
async fn an_http3_request_has_a_masked_span_that_matches_its_access_log_line() -> Result<()> {
    let context = Context::new();
    let (collector, log, ca) =
        (Collector::start(&context, &[]).await?, context.path("access.log"), context.path("ca.pem"));
    let start = Start::new(&context, "node").https(free_address()?.port());
    let start = start.args(["--access-log-mask", "24,48"]);
    let start = start.args(["--http3", "--otlp-endpoint", &collector.url(), "--access-log", &log.to_string_lossy()]);
    let (mut node, upstream) = serving(start).await?;
    node.route(&format!("{HOST}:https"), &upstream.url()).await?;
    let https = node.https_client().await?;
    until("HTTPS is served", async || https.get(node.https, HOST, "/").await).await?;
    std::fs::write(&ca, node.api.get("/roo/v1/ca").await?.body)?;
    let mut client = Command::new(python());
    client.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/e2e/http3/aioquic_client.py"));
    let output = client.args([HOST, &node.https.port().to_string()]).arg(ca).kill_on_drop(true).output().await?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    let span = collector.span("/header").await?;
    let attributes = json!({"network.protocol.version": "3", "roo.upstream.address": upstream.address.to_string()});
    assert_has(&span["attributes"], attributes);
    assert_has(&span["attributes"], json!({"client.address": "127.0.0.0", "network.peer.address": "127.0.0.0"}));
    node.stop().await?;
    let log = std::fs::read_to_string(log)?;
    let line = serde_json::from_str(log.lines().find(|line| line.contains("/header")).context("no line")?)?;
    assert_has(
        &line,
        json!({"trace_id": span["trace_id"], "span_id": span["span_id"], "address": upstream.address.to_string()}),
    );
    Ok(())
}

#[tokio::test]
async fn the_standard_variables_set_tls_headers_resource_and_sampler() -> Result<()> {
    let (context, pki) = (Context::new(), Pki::new()?);
    let (issued, pem, ca) = (pki.issue(&["localhost"], 1, 1)?, context.path("collector.pem"), context.path("ca.pem"));
    std::fs::write(&pem, issued.chain() + &issued.key)?;
    std::fs::write(&ca, pki.root())?;
    let collector = Collector::start(&context, &["--tls", &pem.to_string_lossy()]).await?;
    let start = Start::new(&context, "node")
        .args(["--otlp-endpoint", "env"])
        .environment("OTEL_EXPORTER_OTLP_ENDPOINT", format!("https://localhost:{}/otlp/", collector.port));

    let (mut untrusting, _upstream) = serving(start.clone()).await?;
    get(&untrusting, "/untrusted", None).await?;
    until("the certificate is refused", async || {
        ensure!(untrusting.process.output().contains("invalid peer certificate"), "{}", untrusting.process.output());
        Ok(())
    })
    .await?;
    untrusting.stop().await?;
    assert!(collector.exports().is_empty());

    let start = start
        .environment("OTEL_EXPORTER_OTLP_CERTIFICATE", ca)
        .environment("OTEL_EXPORTER_OTLP_HEADERS", "overridden=1")
        .environment("OTEL_EXPORTER_OTLP_TRACES_HEADERS", "Authorization=Basic%20YQ==, x-tenant=7")
        .environment("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip")
        .environment("OTEL_SERVICE_NAME", "edge")
        .environment("OTEL_RESOURCE_ATTRIBUTES", "service.name=overridden,deployment.environment.name=a%2Cb")
        .environment("OTEL_TRACES_SAMPLER", "traceidratio")
        .environment("OTEL_TRACES_SAMPLER_ARG", "0.5");
    let (node, _upstream) = serving(start).await?;
    // This sampler goes by the end of the trace ID, whatever the client's flag says.
    let (low, high) =
        (format!("{}7f{}", "1".repeat(18), "f".repeat(12)), format!("{}80{}", "1".repeat(18), "0".repeat(12)));
    assert!(traceparent(&get(&node, "/high", Some((&high, "01"))).await?).ends_with("-00"));
    assert!(traceparent(&get(&node, "/low", Some((&low, "00"))).await?).ends_with("-01"));
    let span = collector.span("/low").await?;
    assert!(collector.spans("/high").is_empty());
    assert_has(&span["resource"], json!({"service.name": "edge", "deployment.environment.name": "a,b"}));
    let export = &collector.exports()[0];
    assert_has(export, json!({"path": "/otlp/v1/traces"}));
    let headers =
        json!({"authorization": "Basic YQ==", "x-tenant": "7", "overridden": null, "content-encoding": "gzip"});
    assert_has(&export["headers"], headers);
    Ok(())
}

#[tokio::test]
async fn by_default_trace_headers_are_unchanged_and_the_access_log_has_the_ids() -> Result<()> {
    let context = Context::new();
    let (node, _upstream) = serving(Start::new(&context, "node").args(["--access-log", "stdout"])).await?;
    let logged = async |path: &str| -> Result<Value> {
        let find =
            async || node.process.output().lines().find(|it| it.contains(path)).map(str::to_owned).context("no line");
        Ok(serde_json::from_str(&until("the request is logged", find).await?)?)
    };
    assert_eq!(traceparent(&get(&node, "/untraced", None).await?), "");
    let line = logged("/untraced").await?;
    assert!(line["trace_id"] == line["request_id"] && line["span_id"].is_string(), "{line}");
    assert_eq!(traceparent(&get(&node, "/traced", Some((TRACE, "01"))).await?), format!("00-{TRACE}-{PARENT}-01"));
    assert_has(&logged("/traced").await?, json!({"trace_id": TRACE, "parent_id": PARENT}));

    let (node, _upstream) = serving(Start::new(&context, "tracing").args(["--trace", "100%"])).await?;
    assert!(traceparent(&get(&node, "/", None).await?).ends_with("-01"));
    Ok(())
}

#[tokio::test]
async fn variables_alone_change_nothing() -> Result<()> {
    let context = Context::new();
    let collector = Collector::start(&context, &[]).await?;
    let start = Start::new(&context, "node")
        .environment("OTEL_EXPORTER_OTLP_ENDPOINT", collector.url())
        .environment("OTEL_TRACES_SAMPLER", "always_off")
        .environment("OTEL_EXPORTER_OTLP_TIMEOUT", "never");
    let (mut node, _upstream) = serving(start).await?;
    assert_eq!(traceparent(&get(&node, "/", None).await?), "");
    assert!(!node.api.get("/metrics").await?.text().contains("roo_otlp"));
    node.stop().await?;
    assert!(collector.exports().is_empty());
    Ok(())
}

#[tokio::test]
async fn a_hanging_collector_holds_up_neither_requests_nor_a_stop() -> Result<()> {
    let context = Context::new();
    let silent = TcpListener::bind("127.0.0.1:0").await?;
    let start = Start::new(&context, "node")
        .args(["--otlp-endpoint", &format!("http://{}", silent.local_addr()?)])
        .environment("OTEL_EXPORTER_OTLP_TIMEOUT", "600000")
        .environment("OTEL_BSP_MAX_QUEUE_SIZE", "5");
    let (mut node, _upstream) = serving(start).await?;
    get(&node, "/", None).await?;
    let _export_in_flight = silent.accept().await?;
    // The first round overflows the queue, and the second finds it full.
    for dropped in [15, 35] {
        for _ in 0..20 {
            get(&node, "/", None).await?;
        }
        wait_for_metric(&node, QUEUE_FULL, dropped).await?;
    }
    assert_eq!(metric(&node, EXPORTED).await?, 0);
    node.stop().await
}

#[tokio::test]
async fn only_temporary_failures_are_retried() -> Result<()> {
    let context = Context::new();
    let collector = Collector::start(&context, &["503", "200", "400", "partial"]).await?;
    let start = Start::new(&context, "node").args(["--otlp-endpoint", &collector.url(), "--otlp-headers", "x-key=k"]);
    let (node, _upstream) = serving(start).await?;
    let steps = [
        ("/retried", EXPORTED, 1, 2),
        ("/invalid", REJECTED, 1, 1),
        ("/partial", REJECTED, 2, 1),
        ("/", EXPORTED, 2, 1),
    ];
    for (path, series, count, _) in steps {
        get(&node, path, None).await?;
        wait_for_metric(&node, series, count).await?;
    }
    for (path, _, _, attempts) in steps {
        assert_eq!(collector.spans(path).len(), attempts, "{path}");
    }
    assert_has(&collector.exports()[0]["headers"], json!({"x-key": "k"}));
    node.process.output_with("the collector responded with 503").await?;
    Ok(())
}

#[tokio::test]
async fn invalid_settings_are_refused_without_repeating_secrets() -> Result<()> {
    let context = Context::new();
    let url = format!("http://{}", free_address()?);
    let start = |endpoint: &str| Start::new(&context, "node").args(["--otlp-endpoint", endpoint]);
    for (start, expected) in [
        (start("localhost:4318"), "invalid URL `localhost:4318`"),
        (start(&url.replace("//", "//me:hunter2@")), "put them in --otlp-headers"),
        (start("env"), "OTEL_EXPORTER_OTLP_ENDPOINT is not set"),
        (start(&url).args(["--trace", "off"]), "--trace is off"),
        (start(&url).args(["--otlp-headers", "Authorization: hunter2"]), "item 1 is not NAME=VALUE"),
        (start(&url.replace("http", "https")).environment("OTEL_EXPORTER_OTLP_CERTIFICATE", "none.pem"), "none.pem"),
    ] {
        let message = start.refused().await?;
        assert!(message.contains(expected) && !message.contains("hunter2"), "{message}");
    }
    Ok(())
}

#[tokio::test]
async fn invalid_standard_variables_are_logged_and_ignored() -> Result<()> {
    let context = Context::new();
    let collector = Collector::start(&context, &[]).await?;
    let names = ["OTEL_TRACES_SAMPLER", "OTEL_BSP_MAX_QUEUE_SIZE", "OTEL_EXPORTER_OTLP_COMPRESSION"];
    let start = Start::new(&context, "node").args(["--otlp-endpoint", &collector.url()]);
    let (node, _upstream) =
        serving(names.into_iter().fold(start, |start, name| start.environment(name, "xray"))).await?;
    get(&node, "/sampled", None).await?;
    collector.span("/sampled").await?;
    let log = node.process.output();
    for name in names {
        ensure!(log.lines().any(|line| line.contains(name) && line.contains("the variable is ignored")), "{log}");
    }
    Ok(())
}
