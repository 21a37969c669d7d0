//! Spans as OTLP protobuf, with the attributes of <https://opentelemetry.io/docs/specs/semconv/http/http-spans/>.

use std::collections::BTreeMap;
use std::io::Read;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use flate2::Compression;
use flate2::read::GzEncoder;
use http::Version;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{AnyValue, InstrumentationScope, KeyValue};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use opentelemetry_proto::tonic::trace::v1::{self as otlp, ResourceSpans, ScopeSpans, SpanFlags, Status};
use prost::Message;
use roo_proxy::Span;
use roo_route::Scheme;

use crate::config::OtlpConfig;

const VERSION: &str = env!("CARGO_PKG_VERSION");
const KNOWN_METHODS: [&str; 10] =
    ["GET", "HEAD", "POST", "PUT", "DELETE", "PATCH", "OPTIONS", "CONNECT", "TRACE", "QUERY"];

/// Builds the bodies of export requests.
pub(super) struct Encoder {
    resource: Resource,
    gzip: bool,
}

impl Encoder {
    pub(super) fn new(config: &OtlpConfig, node_id: String) -> Encoder {
        let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let mut values = BTreeMap::from([
            ("service.name", "roo"),
            ("service.version", VERSION),
            ("service.instance.id", &node_id),
            ("host.name", &host),
        ]);
        values.extend(config.resource.iter().map(|(key, value)| (key.as_str(), value.as_str())));
        let mut attributes = Attributes::default();
        values.into_iter().for_each(|(key, value)| attributes.text(key, value));
        Encoder { resource: Resource { attributes: attributes.0, ..Resource::default() }, gzip: config.gzip }
    }

    pub(super) fn encode(&self, spans: Vec<Span>) -> Bytes {
        let scope = InstrumentationScope { name: "roo".to_owned(), version: VERSION.to_owned(), ..Default::default() };
        let spans = spans.into_iter().map(server_span).collect();
        let scope_spans = vec![ScopeSpans { scope: Some(scope), spans, ..Default::default() }];
        let resource_spans =
            vec![ResourceSpans { resource: Some(self.resource.clone()), scope_spans, ..Default::default() }];
        let encoded = ExportTraceServiceRequest { resource_spans }.encode_to_vec();
        if !self.gzip {
            return encoded.into();
        }
        let mut gzipped = Vec::new();
        GzEncoder::new(encoded.as_slice(), Compression::fast()).read_to_end(&mut gzipped).expect("reading from memory");
        gzipped.into()
    }
}

fn server_span(span: Span) -> otlp::Span {
    let is_known_method = KNOWN_METHODS.contains(&span.method.as_str());
    let method = if is_known_method { span.method.as_str() } else { "HTTP" };
    let error_type = error_type(&span);
    let mut attributes = Attributes::default();
    attributes.text("http.request.method", if is_known_method { method } else { "_OTHER" });
    if !is_known_method {
        attributes.text("http.request.method_original", &span.method);
    }
    attributes.request(&span);
    attributes.response(&span);
    attributes.text("error.type", error_type.as_deref().unwrap_or_default());
    let is_remote = if span.parent_id.is_some() { SpanFlags::ContextIsRemoteMask as u32 } else { 0 };
    let nanos = |time: SystemTime| time.duration_since(UNIX_EPOCH).map_or(0, |since| since.as_nanos() as u64);
    otlp::Span {
        trace_id: span.trace_id.into(),
        span_id: span.span_id.into(),
        parent_span_id: span.parent_id.map(Vec::from).unwrap_or_default(),
        flags: u32::from(span.flags) | SpanFlags::ContextHasIsRemoteMask as u32 | is_remote,
        name: span.route.as_ref().map_or_else(|| method.to_owned(), |(_, prefix)| format!("{method} {prefix}")),
        kind: SpanKind::Server.into(),
        start_time_unix_nano: nanos(span.start),
        end_time_unix_nano: nanos(span.start + span.duration),
        attributes: attributes.0,
        status: error_type.map(|_| Status { code: StatusCode::Error.into(), ..Status::default() }),
        trace_state: span.trace_state,
        ..otlp::Span::default()
    }
}

/// Set for a 5xx response and an aborted body. A 4xx response is no error of the server.
fn error_type(span: &Span) -> Option<String> {
    let status = span.status.filter(|status| *status >= 500);
    (status.is_some() || span.is_aborted).then(|| match (span.error, status) {
        (Some(reason), _) => reason.to_owned(),
        (None, Some(status)) => status.to_string(),
        (None, None) => "aborted".to_owned(),
    })
}

#[derive(Default)]
struct Attributes(Vec<KeyValue>);

impl Attributes {
    fn request(&mut self, span: &Span) {
        let (path, query) = span.target.split_once('?').unwrap_or((&span.target, ""));
        let (scheme, default_port) = if span.scheme == Scheme::Https { ("https", 443) } else { ("http", 80) };
        let with_port =
            span.authority.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse::<u16>().ok()?)));
        let (host, port) = with_port.unwrap_or((&span.authority, default_port));
        self.text("url.scheme", scheme);
        self.text("url.path", path);
        self.text("url.query", query);
        self.text("server.address", host.trim_matches(['[', ']']));
        self.number("server.port", (!host.is_empty()).then_some(port));
        self.text("client.address", &span.client.to_string());
        self.text("network.peer.address", &span.peer.ip().to_string());
        self.number("network.peer.port", Some(span.peer.port()));
        let version = match span.version {
            Version::HTTP_10 => "1.0",
            Version::HTTP_2 => "2",
            Version::HTTP_3 => "3",
            _ => "1.1",
        };
        self.text("network.protocol.version", version);
        self.text("user_agent.original", &span.user_agent);
        self.number("http.request.body.size", Some(span.received_bytes));
        self.text("roo.request_id", &span.request_id);
    }

    fn response(&mut self, span: &Span) {
        self.number("http.response.status_code", span.status);
        self.number("http.response.body.size", Some(span.sent_bytes));
        self.text("roo.error", span.error.unwrap_or_default());
        if let Some((key, prefix)) = &span.route {
            self.text("http.route", prefix);
            self.text("roo.route", key);
        }
        if let Some((url, address)) = &span.upstream {
            self.text("roo.upstream.url", url);
            self.text("roo.upstream.address", address);
        }
        self.number("roo.upstream.retries", (span.retries > 0).then_some(span.retries));
        let seconds = |duration: std::time::Duration| Value::DoubleValue(duration.as_secs_f64());
        self.add("roo.upstream.connect_seconds", span.connect.map(seconds));
        self.add("roo.upstream.first_byte_seconds", span.first_byte.map(seconds));
    }

    /// Adds `value` unless it is empty.
    fn text(&mut self, key: &str, value: &str) {
        self.add(key, (!value.is_empty()).then(|| Value::StringValue(value.to_owned())));
    }

    fn number(&mut self, key: &str, value: Option<impl Into<u64>>) {
        self.add(key, value.map(|value| Value::IntValue(value.into() as i64)));
    }

    fn add(&mut self, key: &str, value: Option<Value>) {
        if value.is_some() {
            self.0.push(KeyValue { key: key.to_owned(), value: Some(AnyValue { value }), ..KeyValue::default() });
        }
    }
}
