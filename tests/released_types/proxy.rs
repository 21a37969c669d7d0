//! The released types of `roo-proxy`.

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::num::NonZeroU32;
use std::ops::RangeInclusive;
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use http::{HeaderName, HeaderValue, Method, StatusCode, Version};
use roo_proxy::fields::{Kind, Merge, Section};
use roo_proxy::parse::*;
use roo_proxy::policy::*;
use roo_proxy::trust::*;
use roo_proxy::*;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

released! {
    enum AccessFormat { Json, Combined }
    struct AccessLog { to: AccessTo, format: AccessFormat, only: AccessOnly, node: Arc<str> }
    enum AccessOnly { All, Errors, Sample(u32) }
    enum AccessTo { Stdout, File(PathBuf) }
    struct Auth { basic: Option<BasicAuth>, forward: Option<ForwardAuth>, jwt: Option<Jwt> }
    enum Balance { RoundRobin, LeastRequests, Latency }
    struct BasicAuth { users: Vec<BasicUser>, realm: Option<String> }
    struct BasicUser { name: String, hash: Secret }
    struct BindError { scheme: Scheme, address: SocketAddr, source: io::Error }
    enum CertificateError { Chain { fault: String }, NoCertificate, Key, Mismatch }
    struct Config {
        limits: Limits, timeouts: Timeouts, certificate_wait: Duration, default_sni: Option<HostName>,
        resolver: Option<SocketAddr>, trusted_proxies: Vec<IpNet>, proxy_protocol_from: Vec<IpNet>, opens_later: bool,
        opens_ports: bool, other_listeners: Vec<SocketAddr>, unix_upstreams: Vec<PathBuf>, https_port: Option<u16>,
        access_log: Option<AccessLog>, trace_context: TraceContext, default_cors: Option<Cors>,
        daily_limit: Option<NonZeroU32>,
    }
    struct ConnectionView {
        peer: SocketAddr, listener: &'static str, protocol: Option<&'static str>, tls: Option<&'static str>,
        state: &'static str, age_seconds: u64, requests: u64, active: u32, received_bytes: u64, sent_bytes: u64,
        route: Option<Arc<str>>, worker: usize,
    }
    struct Cors {
        origins: Vec<String>, methods: Vec<Method>, headers: Vec<HeaderName>, expose_headers: Vec<HeaderName>,
        credentials: bool, max_age: Option<Duration>,
    }
    struct Destination { scheme: Scheme, is_h2c: bool, host: DestinationHost, port: Option<u16>, path: String }
    enum DestinationError {
        SchemeMissing, Scheme { scheme: String }, HostMissing, Host { source: NameError }, Service { name: String },
        Socket { path: String }, Ipv6 { host: String }, Port { port: String }, UserInfo, QueryOrFragment,
        Path { character: char }, Several, TooLong,
    }
    enum DestinationHost { Address(IpAddr), Name(Arc<str>), Service(Arc<str>), Unix(Arc<str>) }
    enum DurationError { Invalid { text: String }, TooLarge { text: String } }
    struct Ejection { failures: u32, backoff: Duration, backoff_max: Duration, percent_max: u8 }
    struct Endpoint { host: DestinationHost, port: u16, weight: u16, stopping: bool }
    enum ErrorPage { Url(String), Html(String) }
    struct ErrorPages { page: ErrorPage, status: Vec<RangeInclusive<u16>> }
    enum Event {
        CertificateWanted { name: HostName }, ProxyHeaderMissing { peer: IpAddr, why: String },
        UpstreamForbidden { origin: Arc<str>, destination: Arc<str>, address: String, why: &'static str },
        UpstreamFailed { origin: Arc<str>, destination: Arc<str>, reason: &'static str },
    }
    struct ExplainRequest {
        scheme: Scheme, host: HostName, port: Option<u16>, method: String, path: String, headers: Vec<(String, String)>,
        client: Option<IpAddr>,
    }
    enum Explanation { Forward(Box<Forwarding>), Redirect { port: u16 }, UnknownHost }
    struct ForwardAuth { url: ServiceUrl, copy_headers: Vec<HeaderName>, timeout: Option<Duration> }
    struct Forwarding {
        origin: String, rule: Rule, balance: Balance, connect_timeout: Duration, response_timeout: Duration,
        ejection: Ejection, instances: Vec<InstanceView>,
    }
    enum HashBy { Client, Path, Header(HeaderName), Cookie(String), Query(String) }
    struct HeaderRules {
        set: Vec<(HeaderName, HeaderValue)>, add: Vec<(HeaderName, HeaderValue)>, remove: Vec<HeaderName>,
    }
    struct Headers { request: HeaderRules, response: HeaderRules }
    struct Health {
        probe: HealthProbe, interval: Duration, timeout: Duration, rise: u32, fall: u32, port: Option<u16>,
        host: Option<String>,
    }
    enum HealthProbe { Http { path: String, status: Vec<RangeInclusive<u16>> }, Tcp, Grpc { service: String } }
    enum HostPattern { Exact(HostName), Wildcard(HostName) }
    struct Hsts { max_age: Duration, include_subdomains: bool, preload: bool }
    struct InstanceLatency { exceeded: Option<LatencyLimit>, average: Duration }
    enum InstanceState { Picked, Ready, Ejected, Stopping, NoWeight, Unresolved, NoInstance, Unhealthy }
    struct InstanceView {
        destination: String, address: Option<String>, percent: f64, state: InstanceState, why: String, requests: usize,
        latency_seconds: Option<f64>,
    }
    struct Jwt {
        keys: JwtKeys, issuer: Option<String>, audience: Vec<String>, algorithms: Vec<String>,
        claims_to_headers: Vec<(String, HeaderName)>,
    }
    enum JwtKeys { JwksUrl(ServiceUrl), Key(Secret) }
    enum LatencyLimit { Soft, Hard }
    struct LatencyLimits { soft: Option<Duration>, hard: Option<Duration> }
    enum LimitBy { Client, Header(HeaderName), User, Route }
    enum LimitScope { Node, Cluster }
    struct Limits {
        connections: usize, header_bytes: usize, streams: u32, certificate_waiters: usize,
        idle_upstream_connections: usize,
    }
    struct ListeningSocket { scheme: Scheme, is_routes: bool, listener: TcpListener }
    struct Maintenance {
        message: Option<String>, retry_after: Option<Duration>, hold: Option<Duration>, allow_clients: Vec<IpNet>,
    }
    struct Match {
        exact: Option<String>, prefix: Option<PathPrefix>, regex: Option<Pattern>, methods: Vec<Method>,
        headers: Vec<(HeaderName, ValueMatch)>, query: Vec<(String, ValueMatch)>, clients: Vec<IpNet>, not: Vec<Match>,
        any: Vec<Match>, all: Vec<Match>,
    }
    enum MergeError { Missing { name: PolicyName }, Conflict { name: PolicyName, field: &'static str } }
    enum NameError {
        Empty, TooLong, LabelLength { label: String }, Hyphen { label: String }, Character { character: char },
        Idna { name: String },
    }
    struct Origin { host: HostPattern, port: Option<u16>, scheme: Scheme }
    enum OriginError {
        SchemeMissing, Scheme { scheme: String }, Port { port: String }, Path { path: String },
        Host { source: NameError },
    }
    struct OwnTasks { name: String, by_origin: HashMap<String, Vec<Endpoint>>, others: Vec<Endpoint>, are_all: bool }
    struct PemBundle {
        certificates: Vec<CertificateDer<'static>>, keys: Vec<PrivateKeyDer<'static>>, other: Vec<String>,
    }
    enum PemError {
        TooLarge { bytes: usize }, NoEnd { number: usize, label: String }, NoBegin { number: usize, label: String },
        Damaged { number: usize, label: String },
    }
    struct PolicyEffect { policy: String, effect: String }
    struct PortFault { scheme: Scheme, address: SocketAddr, reason: String }
    enum Protocol { Http1, Http2 }
    enum ProxyProtocol { V1, V2 }
    struct RateLimit { requests: u32, period: Duration, burst: u32, by: LimitBy, scope: LimitScope }
    struct Redirect { to: String, status: StatusCode, from: Option<Pattern> }
    struct RefusalView { status: u16, reason: String }
    struct Reply { content_type: String, body: Bytes }
    struct RequestExplanation {
        explanation: Explanation, matched: Option<String>, rules: Vec<RuleView>, policies: Vec<PolicyEffect>,
        refusal: Option<RefusalView>, upstream_path: Option<String>, warnings: Vec<String>,
    }
    enum RequestIdPolicy { Replace, Keep }
    struct Rewrite { from: Pattern, to: String }
    enum Roots { Listed, ListedAndSystem }
    struct Route {
        to: Vec<Weighted>, balance: Balance, ejection: Ejection, response_timeout: Option<Duration>,
        connect_timeout: Option<Duration>, replacement_timeout: Option<Duration>, body_timeout: Option<Duration>,
        tunnel_timeout: Option<Duration>, idle_timeout: Option<Duration>, request_id: RequestIdPolicy,
        allow_addresses: Vec<IpNet>, send_proxy: Option<ProxyProtocol>, protocol: Protocol, tls: UpstreamTls,
        client_tls: TlsPolicy, certificate_key: Option<String>, source: Option<String>,
        settings: Option<Box<policy::Settings>>,
    }
    enum RouteError {
        Empty, TooLong { bytes: usize }, NotText, Document { fault: String }, Setting { field: String, fault: String },
        NoDestination, TooManyDestinations { count: usize }, NoWeight, Percentage { field: &'static str, number: u64 },
        Destination { url: String, source: DestinationError }, Duration { field: &'static str, text: String },
        Address { text: String }, Ca { fault: String }, PrivateKey { field: &'static str }, ClientTls { fault: String },
        ServerName { name: String },
    }
    enum Rule { ExactNameAndPort, ExactName, WildcardAndPort, Wildcard }
    struct RuleKey { origin: Origin, path: PathPrefix, name: Option<RuleName>, transport: Option<Transport> }
    enum RuleKeyError {
        Origin(OriginError), Path { path: String, fix: &'static str },
        Stream { transport: Transport, why: &'static str }, Name { name: String, punctuation: &'static str },
    }
    struct RuleView { key: String, matched: bool, why: String }
    struct RuleWarning { key: RuleKey, message: String }
    struct ScaledService {
        name: String, is_held: bool, timeout: Duration, monitors: Vec<String>, reason: Option<String>, has_failed: bool,
    }
    enum Scheme { Http, Https }
    struct Secret(String)
    struct ServiceUrl { destination: Destination, path_and_query: String }
    struct ServiceUsage { in_flight: u64, held: u64, monitors: u64, total: u64, slow_total: u64 }
    struct Settings {
        matching: Option<Match>, priority: i64, weight: Option<u8>, closed: Option<String>, policies: Vec<PolicyName>,
        strip_prefix: Option<StripPrefix>, rewrites: Vec<Rewrite>, redirects: Vec<Redirect>, headers: Option<Headers>,
        hsts: Option<Hsts>, cors: Option<Cors>, allow_clients: Option<Vec<IpNet>>, deny_clients: Vec<IpNet>,
        auth: Option<Auth>, rate_limits: Vec<RateLimit>, max_in_flight: Option<u32>, max_body_bytes: Option<u64>,
        compress: Option<bool>, sticky: Option<Sticky>, hash_by: Option<HashBy>, slow_start: Option<Duration>,
        health: Option<Health>, maintenance: Option<Maintenance>, error_pages: Option<ErrorPages>,
        stream: Option<StreamSettings>,
    }
    enum SizeError { Invalid { text: String }, TooLarge { text: String } }
    enum StartError {
        Thread { source: io::Error }, Runtime { source: io::Error }, Socket { source: io::Error },
        Tls { source: rustls::Error },
    }
    struct Stats {
        connections: usize, requests: usize, tunnels: usize, certificate_waiters: usize, tls_answer_waiters: usize,
        routes: usize, certificates: usize,
    }
    struct Sticky { cookie: Option<String>, max_age: Option<Duration> }
    struct StreamExplanation { forwarding: Forwarding, refusal: Option<&'static str>, terminates_tls: bool }
    struct StreamPortView { transport: Transport, address: SocketAddr, error: Option<String> }
    struct StreamSettings { transport: Transport, terminate_tls: bool, max_connections: Option<u32> }
    struct StreamSocket { transport: Transport, socket: OwnedFd }
    struct StripPrefix { location: bool, cookie_path: bool }
    struct Timeouts {
        handshake: Duration, header: Duration, idle: Duration, body: Duration, tunnel: Duration, connect: Duration,
        response: Duration, replacement: Duration, idle_upstream: Duration, half_closed: Duration,
    }
    struct TlsPolicy { min_version: TlsVersion, ca: Option<String>, optional: bool }
    enum TlsVersion { Tls12, Tls13 }
    enum TraceContext { AsIs, TakePart { sampled: u32 } }
    enum Transport { Tcp, Udp }
    enum TrustError { Empty, Invalid { number: usize } }
    struct UpstreamTls {
        insecure: bool, ca: Option<String>, server_name: Option<String>, client_certificate: Option<String>,
    }
    struct UpstreamView {
        route: Arc<str>, upstream: Arc<str>, address: String, state: &'static str, active: usize, idle: usize,
        cause: Option<String>, ejections: Option<u32>, out_seconds: Option<u64>,
    }
    enum ValueMatch { Exact(String), Regex(Pattern), Present, Absent }
    struct Weighted { destination: Destination, weight: Option<u8> }
}

extensible! {
    enum RenewalStoreError { Conflict, Full, Unavailable }
    struct UpstreamDetails { view: UpstreamView, retried: u64, waiting: usize }
    enum BanCause { Manual, Automatic, CrowdSec }
    struct BanRequest {
        is_route_only: bool, network: IpNet, rule: Arc<str>, trigger: &'static str, reason: String, duration: Duration, is_dry_run: bool,
    }
    enum DomainVerdict { Approved, Refused, Unclear(u16), Asleep, Unavailable(&'static str) }
    enum Kind {
        Flag, FlagOrText, Text, Choice(&'static [&'static str]), Number { min: i64, max: i64 },
        Duration { min: Duration, max: Duration }, Size, Regex, Pem, Words, Methods, HeaderNames, Networks, Statuses,
        Users, Map, MultiMap, Conditions, Matches, Destinations, Object, Switch,
    }
    enum Merge { First, Append, Intersect, Min, Equal, Entries, Children }
    struct PolicyReply { policy: String, status: u16 }
    struct Ports { open: Vec<SocketAddr>, failed: Vec<PortFault> }
    struct RequestSample { start: Instant, total: u64, requests: Vec<SampledRequest> }
    struct RequestView {
        retries: u32, wait: Option<(&'static str, Duration)>,
        time: SystemTime, client: IpAddr, method: String, host: String, path: String, query: Option<String>,
        status: u16, cause: Option<&'static str>, duration: Duration, sent_bytes: u64, rule: Option<Arc<str>>,
        upstream: Option<Arc<str>>, request_id: String,
    }
    struct RouteHealth { instances: Vec<UpstreamView>, is_known: bool, is_scaled: bool }
    struct SampledRequest { client: IpAddr, rule: Option<Arc<str>>, status: u16 }
    enum Sampler { ParentBased, TraceIdRatio }
    enum Section { Forwarding, Stream, Rule, Policy }
    struct Span {
        trace_id: [u8; 16], span_id: [u8; 8], parent_id: Option<[u8; 8]>, flags: u8, trace_state: String,
        request_id: String, start: SystemTime, duration: Duration, method: String, version: Version, scheme: Scheme,
        authority: String, target: String, user_agent: String, client: IpAddr, peer: SocketAddr,
        route: Option<(Arc<str>, String)>, status: Option<u16>, error: Option<&'static str>, is_aborted: bool,
        received_bytes: u64, sent_bytes: u64, upstream: Option<(Arc<str>, String)>, retries: u32,
        connect: Option<Duration>, first_byte: Option<Duration>,
    }
    enum Strictness { Equal, Stricter, Weaker, Different }
    struct TailBatch { requests: Vec<RequestView>, dropped: u64, is_start: bool }
}
