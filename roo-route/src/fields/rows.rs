//! The rows. Released labels and flags never change; a new row takes the ones that its path gives.

use std::time::Duration;

use super::field::Kind::{
    Choice, Conditions, Destinations, Flag, FlagOrText, HeaderNames, Map, Matches, Methods, MultiMap, Networks, Object,
    Pem, Regex, Size, Statuses, Switch, Text, Users, Words,
};
use super::field::Merge::{Append, Children, Entries, Equal, Intersect, Min};
use super::field::PerOrigin::{Handshake, Host, Routing};
use super::field::{Field, Kind, Section};
use super::row::row;
use crate::policy::{
    affinity, auth, ban, basic_auth, cache, challenge, client_rules, compress, cors, domains, error_pages,
    forward_auth, health, jwt, matching, named, oidc, placeholders, rate_limit, redirect, respond, rewrite,
};
use crate::{ca, fastcgi, files, tls};

/// The rows by section and heading.
pub(super) fn groups() -> Vec<(Section, &'static str, Vec<Field>)> {
    vec![
        (Section::Forwarding, "Forwarding", forwarding()),
        (Section::Forwarding, "TLS", tls()),
        (Section::Stream, "TCP and UDP", stream()),
        (Section::Rule, "Matching", rule()),
        (Section::Policy, "Rewrites and redirects", paths()),
        (Section::Policy, "Static files and fixed responses", content()),
        (Section::Policy, "PHP and FastCGI", php()),
        (Section::Policy, "Customer domains", domains()),
        (Section::Policy, "Authentication", authentication()),
        (Section::Policy, "Client lists and limits", limits()),
        (Section::Policy, "Headers and compression", headers()),
        (Section::Policy, "Cache", response_cache()),
        (Section::Policy, "Load balancing and availability", availability()),
    ]
}

const ALL: &[&str] = &["http", "tcp", "udp"];
const HTTP_AND_TCP: &[&str] = &["http", "tcp"];

const MILLISECOND: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const HOUR: Duration = Duration::from_hours(1);
const TIMEOUT: Kind = duration(MILLISECOND, days(7));
const SHORT_TIMEOUT: Kind = duration(MILLISECOND, Duration::from_mins(5));
const PERCENT: Kind = number(0, 100);
const COUNT: Kind = number(1, u32::MAX as i64);

/// Revocations are kept for this long.
pub const OIDC_SESSION_MAX: Duration = days(30);

/// Rewrites, redirects, rate limits or named policies in one document.
const STEPS_MAX: usize = 16;

/// Nobody has its private key.
const EXAMPLE_CA: &str = include_str!("example-ca.pem");
const EXAMPLE_CRL: &str = include_str!("example-crl.pem");

const fn number(min: i64, max: i64) -> Kind {
    Kind::Number { min, max }
}

const fn duration(min: Duration, max: Duration) -> Kind {
    Kind::Duration { min, max }
}

const fn days(count: u64) -> Duration {
    Duration::from_hours(24 * count)
}

#[rustfmt::skip]
fn forwarding() -> Vec<Field> {
    vec![
        row("to", Destinations, r#"1 to 64 URLs, as an array or comma-separated; each may be `{"url": …, "weight": 0 to 100}`. Or one `site:NAME` or `file:/PATH` for [static files](../how-to/static-sites.md)"#)
            .if_unset("required, unless Roo answers by itself").without_flag().on(ALL).example(r#"["http://app:8080"]"#),
        row("standby", Destinations, "URLs as in `to`, which get requests only while `to` has [no available instance](../how-to/load-balancing.md#standby)")
            .on(HTTP_AND_TCP).example(r#"["standby:8080"]"#),
        row("balance", Choice(&["round-robin", "least-requests", "latency", "hash"]), "[load balancing](../how-to/load-balancing.md#algorithms): `round-robin`, `least-requests`, `latency` or `hash`")
            .falls_back_to("round-robin").value("METHOD").on(ALL),
        row("ejection", Object, "[passive health checks](../how-to/load-balancing.md#passive-health-checks)").on(ALL),
        row("ejection.failures", number(0, u32::MAX as i64), "failures that eject an instance whose peers succeed; 0 disables this")
            .falls_back_to("5").example("3"),
        row("ejection.backoff", TIMEOUT, "duration of the first ejection").falls_back_to("2s").example("1s"),
        row("ejection.backoff_max", TIMEOUT, "longest ejection").falls_back_to("8s").example("30s"),
        row("ejection.percent_max", PERCENT, "percentage of instances that may be ejected for failed requests")
            .falls_back_to("50").example("100"),
        row("response_timeout", TIMEOUT, "longest wait from the end of the request to the response headers")
            .falls_back_to("60s").with_label("roo.timeout.response").example("5m"),
        row("connect_timeout", TIMEOUT, "longest wait for DNS, TCP and TLS, shared by all attempts")
            .falls_back_to("5s").with_label("roo.timeout.connect").with_stream_label("connect-timeout").on(ALL).example("3s"),
        row("replacement_timeout", TIMEOUT, "longest wait for a [restart](../how-to/load-balancing.md#restarts) or a [replacement task](../how-to/deploy-from-ci.md)")
            .falls_back_to("15s").with_label("roo.timeout.replacement").with_stream_label("replacement-timeout").on(HTTP_AND_TCP).example("1m"),
        row("body_timeout", TIMEOUT, "idle timeout of request and response bodies")
            .falls_back_to("60s").with_label("roo.timeout.body").example("10m"),
        row("tunnel_timeout", TIMEOUT, "idle timeout of WebSockets, and of gRPC and event streams unless `body_timeout` is set")
            .falls_back_to("1h").with_label("roo.timeout.tunnel").example("12h"),
        row("idle_timeout", TIMEOUT, "idle timeout of pooled upstream connections, TCP connections or UDP sessions; for HTTP keep it below the upstream's keep-alive timeout")
            .falls_back_to("55s").if_unset("`55s`; TCP `1h`; UDP `30s`, on port 53 `2s` after a response").with_label("roo.timeout.idle").with_stream_label("idle-timeout").on(ALL).example("4s"),
        row("request_id", Choice(&["keep", "replace"]), "`keep` forwards the client's `X-Request-Id`, as signed webhooks need, if it is 1 to 128 letters, digits and `-_.:+/=`")
            .falls_back_to("replace").value("POLICY").example("keep"),
        row("allow_addresses", Networks, "upstream networks exempt from the [address filter](../how-to/routing.md#blocked-addresses-ssrf-protection); to limit visitors, use `allow_clients`; administrators only")
            .on(ALL).example(r#"["192.0.2.0/24"]"#).admin_only(),
        row("send_proxy", Choice(&["v1", "v2"]), "PROXY protocol `v1` or `v2` to the upstream, before TLS; each such connection serves one client connection")
            .value("VERSION").with_stream_label("proxy-protocol").on(HTTP_AND_TCP),
        row("protocol", Choice(&["http/1.1", "h2"]), "`h2` uses [HTTP/2](../how-to/grpc-websockets.md) to all destinations")
            .falls_back_to("http/1.1").value("PROTOCOL"),
        // No named policy can have it: a policy that makes all sites cacheable must not publish the protected ones.
        row("cdn_cache", Flag, "let [caches in front of Roo](headers.md#caches-in-front-of-roo) keep responses that needed a login or a listed address"),
        row("no_inherit", Flag, "do not [inherit](protected-paths.md#inherited-protection) logins, client lists and refusals from other routes"),
        // No named policy can have it either: any token could name that policy, and read the files through its own upstream.
        row("accel_redirect", Map, "path prefixes of [`X-Accel-Redirect`](../how-to/static-sites.md#downloads-that-the-application-authorises), each with a directory below `--file-roots`; administrators only")
            .entry("prefix").value("PREFIX=DIR").admin_only()
            .example(r#"{"/protected/": "/srv/app/private"}"#).read_by(files::source::root).checked_by(files::accel_redirect::check),
        row("accel_deny", Regex, "regular expression for the decoded paths in `X-Accel-Redirect` that get 403")
            .example(r"/\.").limiting(),
    ]
}

#[rustfmt::skip]
fn tls() -> Vec<Field> {
    vec![
        row("tls", Object, "TLS to the upstream"),
        row("tls.insecure", Flag, "skip verification of the upstream's certificate"),
        row("tls.ca", Pem, "PEM certificates to trust for the upstream, besides the system roots").example(EXAMPLE_CA),
        row("tls.server_name", Text, "SNI to send and name to verify")
            .if_unset("the URL's host").value("NAME").example("backend.example").read_by(tls::server_name),
        row("tls.client_certificate", Text, "certificate name for [upstream mTLS](../how-to/mtls.md#upstream-mtls)")
            .value("NAME").example("billing"),
        row("client_tls", Object, "TLS from clients").of_origin(Handshake).protecting().on(HTTP_AND_TCP).checked_by(tls::check_client_tls),
        row("client_tls.min_version", Choice(&["1.2", "1.3"]), "minimum TLS version of clients: `1.2` or `1.3`")
            .falls_back_to("1.2").with_flag("min-tls").value("VERSION").read_by(tls::min_version),
        row("client_tls.ca", Pem, "PEM CA certificates for [client authentication (mTLS)](../how-to/mtls.md#client-authentication)")
            .with_flag("client-ca").example(EXAMPLE_CA),
        row("client_tls.crl", Pem, "PEM [revocation lists](../how-to/mtls.md#revoke-a-certificate) of those CAs; they may also be appended to the CA certificates")
            .with_flag("client-crl").with_one_of(&["client_tls.ca"]).confirm_loss("CRL", "the revocation list")
            .example(EXAMPLE_CRL).read_by(ca::revocation_lists),
        row("client_tls.optional", Flag, "also accept clients without a certificate").with_one_of(&["client_tls.ca"]),
        row("certificate_key", Text, "[key type](certificates.md#key-types): `p256`, `p384`, `rsa2048`, `rsa3072`, or two, as in `p256+rsa2048`")
            .if_unset("`--acme-key`").value("TYPES").of_origin(Handshake).on(HTTP_AND_TCP).example("p384"),
        row("certificate_issuer", Choice(&["internal", "acme"]), "[who signs](certificates.md#issuer) the host's certificate: `internal` or `acme`")
            .if_unset("by the name").value("ISSUER").of_origin(Handshake).on(HTTP_AND_TCP),
        row("source", Text, "who wrote the route; `docker:…` is reserved for labels")
            .if_unset("`manual`").without_label().without_flag().on(ALL).example("ci"),
        row("scoped", Flag, "set by Roo if a token without admin rights wrote the route: its bans hold for this route only, `domains.ask` cannot claim names below other hosts, and it serves no directory of `accel_redirect`")
            .without_label().without_flag(),
        row("translated", Flag, "set by Roo on a route from the labels or files of another proxy, which [inherits less](protected-paths.md#inherited-protection)")
            .without_label().without_flag(),
    ]
}

#[rustfmt::skip]
fn stream() -> Vec<Field> {
    vec![
        row("terminate_tls", Flag, "end TLS with Roo's certificate instead of passing it through; TCP only")
            .with_stream_label("tls").on(&["tcp"]),
        row("max_connections", COUNT, "the most TCP connections or UDP sessions on each node")
            .if_unset("none; UDP `4096`").on(&["tcp", "udp"]).example("100"),
    ]
}

#[rustfmt::skip]
fn rule() -> Vec<Field> {
    vec![
        row("match", Object, "conditions that must all hold").with_label("roo.match").limiting().checked_by(matching::check),
        row("match.exact", Text, "the whole path, without the query").value("PATH").example("/login").read_by(matching::exact),
        row("match.prefix", Text, "the path is this one or below it").value("PATH").example("/api/").read_by(matching::prefix),
        row("match.regex", Regex, "regular expression for the whole path; characters outside ASCII are percent-encoded in it")
            .example(r"\.php$"),
        row("match.methods", Methods, "methods; `GET` includes `HEAD`")
            .if_unset("all").with_flag("match-method").example(r#"["GET", "POST"]"#),
        row("match.headers", Conditions, r#"header names, each with an exact value, `{"regex": …}`, `true` (present) or `false` (absent)"#)
            .with_flag("match-header").example(r#"{"x-beta": "1"}"#),
        row("match.query", Conditions, "the same for decoded query parameters")
            .entry("name").value("NAME=VALUE").example(r#"{"beta": "1"}"#),
        row("match.clients", Networks, "client networks; other clients go on to the next rule")
            .if_unset("all").example(r#"["192.0.2.0/24"]"#),
        row("match.not", Matches, "a `match` object or a list of them, none of which may hold; up to 8 levels")
            .example(r#"[{"methods": ["POST"]}]"#),
        row("match.any", Matches, "a list of `match` objects, one of which must hold")
            .example(r#"[{"exact": "/a"}, {"exact": "/b"}]"#),
        row("match.all", Matches, "a list of `match` objects that must all hold")
            .example(r#"[{"regex": "^/a"}, {"regex": "b$"}]"#),
        row("clean_paths", Flag, "on the rule without a path or a name: each `match` of its origin tests the decoded and [cleaned](protected-paths.md#spellings) path, and redirects and rewrites also try it")
            .of_origin(Routing),
        row("priority", number(i64::MIN, i64::MAX), "order of the named rules of one prefix, highest first")
            .falls_back_to("0").limiting().example("10").example("-1"),
        row("weight", PERCENT, "0 to 100: the rule's [share](../how-to/path-routing.md#canary-releases) of the requests")
            .example("10"),
        row("closed", Text, "a reason, which clients do not see; the rule answers 503 `route-not-understood`")
            .value("REASON").restricting().instead_of_to().on(ALL).example("not released yet"),
        row("policies", Words, "names of policies to merge in; a missing one closes the rule")
            .with_flag("policy").up_to(STEPS_MAX).restricting().merged(Append).instead_of_to().on(ALL).example(r#"["staff"]"#).read_by(named::name),
    ]
}

#[rustfmt::skip]
fn paths() -> Vec<Field> {
    vec![
        row("strip_prefix", Switch, "remove the rule's prefix from the path, and send it as `X-Forwarded-Prefix`")
            .with_label("roo.path.strip").limiting(),
        row("strip_prefix.path", Text, "remove only this start of the rule's prefix, such as `/app` on the rule for `/app/admin`")
            .if_unset("the rule's prefix").with_label("roo.path.strip.path").value("PATH").example("/app/").read_by(rewrite::stripped_path),
        row("strip_prefix.location", Flag, "put the prefix back into `Location`").with_label("roo.path.strip.location"),
        row("strip_prefix.cookie_path", Flag, "put the prefix back into the `Path` of cookies").with_label("roo.path.strip.cookie-path"),
        row("rewrite", Object, "changes the path, after stripping").with_label("roo.rewrite").up_to(STEPS_MAX).merged(Append).limiting()
            .checked_by(rewrite::check),
        row("rewrite.from", Regex, "regular expression for the path").required().example("^/old/(.*)"),
        row("rewrite.to", Text, "replaces the first match, with `$1` or `${name}` for a group; may add a query").required().example("/new/$1")
            .read_by(rewrite::replacement).template(&[]),
        row("redirect", Object, "answers with a redirect; the first that applies wins")
            .short_for("to").up_to(STEPS_MAX).merged(Append).limiting().instead_of_to().checked_by(redirect::check),
        row("redirect.to", Text, "the URL to redirect to, with `{host}`, `{path}` (path and query) and `$1`")
            .required().with_label("roo.redirect").with_label_alias("roo.redirect.to").with_flag("redirect").value("URL").example("https://shop.example{path}")
            .read_by(redirect::location).template(&["{host}", "{path}"]),
        row("redirect.status", number(301, 308), "status of the redirect: 301, 302, 303, 307 or 308")
            .defaults_to("302").value("STATUS").example("308").read_by(redirect::status),
        row("redirect.from", Regex, "regular expression for path and query if it starts with `/` or `^/`, otherwise for the whole URL")
            .if_unset("all requests").example("^/old"),
        row("rewrite_location", Flag, "turn the upstream's own URLs in `Location` and `Refresh` into public ones, without the destination's path"),
    ]
}

#[rustfmt::skip]
fn content() -> Vec<Field> {
    vec![
        row("files", Object, "how `site:`, `file:` and `files.root` serve [static files](../how-to/static-sites.md)").merged(Children)
            .checked_by(files::path::check),
        row("files.root", Text, "a directory below `--file-roots` whose files are served; all other requests go to the upstream")
            .value("DIR").example("/srv/shop/public").read_by(files::source::root),
        row("files.index", Words, "files that answer for their directory; the first that exists is served")
            .falls_back_to("index.html").example(r#"["index.htm"]"#).read_by(files::path::index_name),
        row("files.try", Words, "other paths to try for a missing file, such as `{path}.html`").if_unset("`{path}.html` for a site")
            .value("PATH").up_to(8).example(r#"["{path}.html"]"#).read_by(files::path::try_item),
        row("files.lookup", Words, "the whole [order](file-lookup.md) of files and scripts to try, in place of `files.try`; it may end in `=404`")
            .value("PATH").up_to(12).example(r#"["{path}", "{path}/", "=404"]"#).read_by(files::path::lookup_item),
        row("files.follow_links", Flag, "follow symbolic links to anywhere in `--file-roots`; administrators only").admin_only(),
        row("files.list", Flag, "list a directory that has no index file"),
        row("files.htaccess", Flag, "obey the access rules of [`.htaccess`](htaccess.md) files; `false` ignores these files")
            .falls_back_to("true").since_level(11),
        row("files.immutable", Words, "directories whose files never change, so that caches keep them for a year")
            .value("PATH").example(r#"["/assets"]"#).read_by(files::path::prefix),
        row("files.types", Map, "extensions or paths, each with its media type").entry("extension").merged(Entries)
            .value("EXTENSION=TYPE").example(r#"{"gpx": "application/gpx+xml"}"#).read_by(respond::media_type),
        row("files.headers", Map, "response headers to set on a requested file or a download, but not on a fixed page or the upstream's response; an empty value removes one")
            .with_flag("files-header").merged(Entries).example(r#"{"x-robots-tag": "none"}"#).template(placeholders::NAMES),
        row("files.fallback", Text, "the page that browsers get for a missing file, for single-page applications").value("PATH").example("/index.html")
            .read_by(files::path::page),
        row("files.not_found", Text, "the page that is sent with a 404, if it exists").falls_back_to("/404.html").value("PATH").example("/missing.html")
            .read_by(files::path::page),
        row("respond", Object, "answers with a [fixed response](../how-to/static-sites.md#fixed-responses)").short_for("body").limiting().instead_of_to()
            .checked_by(respond::check),
        row("respond.body", Text, "answer every request with this text, of up to 8 KiB")
            .with_label("roo.respond").with_flag("respond").example("Hello").template(&[]),
        row("respond.status", number(200, 599), "status of the fixed response").defaults_to("200").value("STATUS").example("410"),
        row("respond.type", Text, "its `Content-Type`").falls_back_to("text/plain; charset=utf-8").value("TYPE").example("application/json")
            .read_by(respond::media_type),
    ]
}

#[rustfmt::skip]
fn php() -> Vec<Field> {
    vec![
        row("fastcgi", Object, "how `fastcgi://` and `fastcgi+unix:` destinations run [PHP](../how-to/php.md)")
            .merged(Children).checked_by(fastcgi::check),
        row("fastcgi.root", Text, "the directory of the scripts on the FastCGI server; administrators only")
            .if_unset("`files.root`").value("PATH").example("/var/www/html").read_by(fastcgi::root).admin_only(),
        row("fastcgi.index", Text, "the script of a directory; the one in the root gets all paths that are no file")
            .falls_back_to("index.php").value("NAME").example("app.php").read_by(fastcgi::index),
        row("fastcgi.scripts", Regex, "regular expression for the scripts that may run, by their path from the root")
            .if_unset("all").example(r"^/index\.php$").limiting(),
        row("fastcgi.params", Map, "parameters to add or replace; administrators only")
            .entry("name").value("NAME=VALUE").merged(Entries).example(r#"{"APP_ENV": "prod"}"#).read_by(fastcgi::param).admin_only(),
    ]
}

#[rustfmt::skip]
fn domains() -> Vec<Field> {
    vec![
        row("domains", Object, "[customers' names](../how-to/customer-domains.md) that all rules of the host serve").of_origin(Host).merged(Children),
        row("domains.ask", Text, "a path of the service, or a URL, that approves an unknown name with any 2xx").value("PATH|URL").example("/check").example("http://app:8080/check")
            .read_by(domains::ask),
        row("domains.max", COUNT, "the most domains of the host").falls_back_to("10000").example("500"),
    ]
}

#[rustfmt::skip]
fn authentication() -> Vec<Field> {
    vec![
        row("auth", Object, "all methods that are set must pass; `none` marks a rule as open on purpose")
            .or_word("none").with_label("roo.auth").merged(Children).protecting().checked_by(auth::check),
        row("auth.basic", Users, "basic auth: `user:hash` entries from `htpasswd`")
            .with_flag("basic-auth").up_to(1000).secret().restricting().merged(Equal).confirm_loss("basic-auth", "basic authentication")
            .example(r#"["alice:{SHA}qUqP5cyxm6YcTAhz05Hph5gvu9M="]"#),
        row("auth.realm", Text, "realm of the basic auth challenge")
            .falls_back_to("Restricted").with_flag("basic-auth-realm").with_one_of(&["auth.basic"]).merged(Equal).example("Shop")
            .read_by(basic_auth::realm),
        row("auth.forward", Object, "an authentication service decides on each request")
            .short_for("url").merged(Equal).confirm_loss("forward-auth", "forward authentication"),
        row("auth.forward.url", Text, "forward auth: the URL of the authentication service")
            .required().with_label("roo.auth.forward").with_flag("forward-auth").value("URL").restricting().example("http://auth:4180/oauth2/auth")
            .read_by(forward_auth::url),
        row("auth.forward.copy_headers", HeaderNames, "headers to copy from its response to the request")
            .with_flag("forward-auth-copy-header").example(r#"["x-user"]"#),
        row("auth.forward.timeout", SHORT_TIMEOUT, "longest wait for its response")
            .falls_back_to("10s").with_flag("forward-auth-timeout").example("3s"),
        row("auth.forward_first", Object, "further authentication services, which are asked in order before `auth.forward`")
            .short_for("url").up_to(STEPS_MAX).restricting().merged(Append).confirm_loss("forward-auth-first", "its further forward authentication"),
        row("auth.forward_first.url", Text, "the URL of a service that is asked before that of forward auth")
            .required().with_label("roo.auth.forward-first").with_flag("forward-auth-first").value("URL").example("http://bouncer:8080/check")
            .read_by(forward_auth::url),
        row("auth.forward_first.copy_headers", HeaderNames, "headers to copy from its response to the request")
            .with_flag("forward-auth-first-copy-header").example(r#"["x-score"]"#),
        row("auth.forward_first.timeout", SHORT_TIMEOUT, "longest wait for its response")
            .if_unset("as `auth.forward.timeout`").with_flag("forward-auth-first-timeout").example("3s"),
        row("auth.jwt", Object, "a signed bearer token")
            .with_one_of(&["auth.jwt.jwks_url", "auth.jwt.key"]).merged(Equal).confirm_loss("JWT", "JWT authentication").checked_by(jwt::check),
        row("auth.jwt.jwks_url", Text, "JWT: the URL of the key set")
            .with_flag("jwt-jwks-url").value("URL").restricting().example("https://id.example/jwks").read_by(forward_auth::url),
        row("auth.jwt.key", Text, "JWT: a public key in PEM or an HMAC secret, instead of a key set")
            .with_flag("jwt-key-file").value("FILE").secret().restricting().example(include_str!("example-key.pem")),
        row("auth.jwt.issuer", Text, "required `iss`")
            .if_unset("any").with_flag("jwt-issuer").value("ISSUER").restricting().example("https://id.example"),
        row("auth.jwt.audience", Words, "`aud` must have one of these; `*` accepts every audience")
            .if_unset("only tokens without `aud`").with_flag("jwt-audience").value("AUDIENCE").restricting().example(r#"["shop"]"#).with_spaces(),
        row("auth.jwt.algorithms", Words, "accepted algorithms, such as `RS256`")
            .required().with_flag("jwt-algorithm").restricting().example(r#"["ES256"]"#),
        row("auth.jwt.claims_to_headers", Map, "claims, each with the request header that gets its value")
            .entry("claim").with_flag("jwt-claim").value("CLAIM=HEADER").example(r#"{"sub": "x-user"}"#).read_by(jwt::claim_header),
        // It restricts as a whole: its lists admit more users together, so they cannot be compared one by one.
        row("auth.oidc", Object, "[single sign-on](../how-to/single-sign-on.md) with OpenID Connect")
            .with_one_of(&["auth.oidc.allow"]).restricting().merged(Equal).confirm_loss("OIDC", "single sign-on")
            .checked_by(oidc::check),
        row("auth.oidc.issuer", Text, "OpenID Connect: the provider's issuer URL")
            .required().with_flag("oidc-issuer").value("URL").example("https://id.example").read_by(oidc::issuer),
        row("auth.oidc.client_id", Text, "the client's ID at the provider").required().with_flag("oidc-client-id").value("ID").example("shop")
            .read_by(oidc::not_empty),
        row("auth.oidc.client_secret", Text, "the client's secret")
            .required().with_flag("oidc-client-secret").value("SECRET").secret().example("an example of a secret").read_by(oidc::not_empty)
            .sent_to(&["auth.oidc.issuer", "auth.oidc.provider", "auth.oidc.endpoints.token", "tls.ca"]),
        row("auth.oidc.provider", Choice(&["oidc", "github"]), "`github` logs in at [GitHub](../how-to/identity-providers.md#github), whose URL is then the issuer")
            .falls_back_to("oidc").with_flag("oidc-provider").value("KIND"),
        row("auth.oidc.scopes", Words, "scopes to ask for besides `openid`")
            .falls_back_to("email, profile").with_flag("oidc-scopes").value("SCOPE").example(r#"["email", "groups"]"#),
        row("auth.oidc.allow", Object, "who is admitted; `any` admits everybody who has an account at the provider")
            .or_word("any").with_label("roo.auth.oidc.allow").with_flag("oidc-allow").value("any").with_one_of(&["auth.oidc.issuer"]),
        row("auth.oidc.allow.emails", Words, "admit these e-mail addresses")
            .with_flag("oidc-allow-emails").value("ADDRESS").up_to(1000).example(r#"["ann@shop.example"]"#).read_by(oidc::email),
        row("auth.oidc.allow.domains", Words, "admit the e-mail addresses of these domains")
            .with_flag("oidc-allow-domains").value("DOMAIN").example(r#"["shop.example"]"#).read_by(oidc::domain),
        row("auth.oidc.allow.groups", Words, "admit the members of these groups")
            .with_flag("oidc-allow-groups").value("GROUP").example(r#"["staff"]"#).read_by(oidc::not_empty).with_spaces(),
        row("auth.oidc.allow.users", Words, "admit these GitHub users")
            .with_flag("oidc-allow-users").value("USER").up_to(1000).example(r#"["ann"]"#).read_by(oidc::not_empty)
            .with_one_of(&["auth.oidc.provider"]),
        row("auth.oidc.allow.claims", MultiMap, "claims that every user must have, each with its accepted values")
            .entry("claim").with_flag("oidc-allow-claims").value("CLAIM=VALUE").example(r#"{"hd": "shop.example"}"#).read_by(oidc::claim_values),
        row("auth.oidc.groups_claim", Text, "the claim that lists the user's groups; dots lead to a nested one")
            .defaults_to("groups").with_flag("oidc-groups-claim").value("CLAIM").example("roles"),
        row("auth.oidc.claims_to_headers", Map, "further claims, each with the request header that gets its value")
            .entry("claim").with_flag("oidc-claims-to-headers").value("CLAIM=HEADER").example(r#"{"name": "x-name"}"#).read_by(jwt::claim_header),
        row("auth.oidc.session", duration(SECOND, OIDC_SESSION_MAX), "how long a session lasts, up to `30d`")
            .defaults_to("8h").with_flag("oidc-session").example("1h"),
        row("auth.oidc.refresh", duration(SECOND, OIDC_SESSION_MAX), "how often a session is [renewed](../how-to/single-sign-on.md#renew-sessions) at the provider")
            .with_flag("oidc-refresh").example("5m"),
        row("auth.oidc.login_parameters", Map, "further parameters of the authorization request, such as `prompt`")
            .entry("parameter").with_flag("oidc-login-parameters").value("NAME=VALUE").example(r#"{"prompt": "consent"}"#).read_by(oidc::parameter_value),
        row("auth.oidc.logout_url", Text, "where a logout redirects to; may have `{id_token}`, `{client_id}` and `{origin}`")
            .with_flag("oidc-logout-url").value("URL").example("https://id.example/logout").read_by(oidc::logout_url),
        row("auth.oidc.bearer_audience", Words, "also accept the issuer's bearer tokens whose `aud` has one of these")
            .with_flag("oidc-bearer-audience").value("AUDIENCE").example(r#"["shop"]"#).with_spaces(),
        // Whoever names the keys of an issuer can sign logout tokens, which end its sessions on all hosts.
        row("auth.oidc.endpoints", Object, "[URLs that replace those of discovery](../how-to/identity-providers.md#internal-addresses); administrators only")
            .with_one_of(&["auth.oidc.issuer"]).admin_only(),
        row("auth.oidc.endpoints.authorization", Text, "the provider's login page, as browsers reach it")
            .with_flag("oidc-endpoints-authorization").value("URL").example("https://id.example/authorize").read_by(oidc::endpoint),
        row("auth.oidc.endpoints.token", Text, "the token endpoint, as nodes reach it")
            .with_flag("oidc-endpoints-token").value("URL").example("http://id:8080/token").read_by(oidc::endpoint),
        row("auth.oidc.endpoints.userinfo", Text, "the UserInfo endpoint, as nodes reach it")
            .with_flag("oidc-endpoints-userinfo").value("URL").example("http://id:8080/userinfo").read_by(oidc::endpoint),
        row("auth.oidc.endpoints.jwks", Text, "the provider's JWKS, as nodes reach it")
            .with_flag("oidc-endpoints-jwks").value("URL").example("http://id:8080/keys").read_by(oidc::endpoint),
    ]
}

#[rustfmt::skip]
fn limits() -> Vec<Field> {
    vec![
        row("allow_clients", Networks, "admit only these networks; an empty list admits nobody")
            .if_unset("all").with_label("roo.clients.allow").with_flag("allow-client").restricting().merged(Intersect).on(ALL)
            .confirm_loss("allow-list", "its list of allowed clients").example(r#"["192.0.2.0/24"]"#).example(r#"["127.0.0.0/8", "::1/128"]"#),
        row("deny_clients", Networks, "refuse these networks, even if they are allowed")
            .with_label("roo.clients.deny").with_flag("deny-client").restricting().merged(Append).on(ALL)
            .confirm_loss("deny-list", "its list of denied clients").example(r#"["198.51.100.0/24"]"#).example(r#"["127.0.0.0/8"]"#),
        row("allow_lists", Words, "admit only clients in one of these [address lists](../how-to/bans.md#address-lists)")
            .if_unset("all").with_label("roo.clients.allow-lists").with_flag("allow-list").value("NAME").restricting().merged(Equal).on(ALL)
            .confirm_loss("allow-lists", "its allowed address lists").example(r#"["office"]"#).read_by(client_rules::list_name),
        row("deny_lists", Words, "refuse clients in these address lists")
            .with_label("roo.clients.deny-lists").with_flag("deny-list").value("NAME").restricting().merged(Append).on(ALL)
            .confirm_loss("deny-lists", "its denied address lists").example(r#"["tor"]"#).read_by(client_rules::list_name),
        row("allow_countries", Words, "admit only these [countries](../how-to/bans.md#countries); `XX` is an address without one")
            .if_unset("all").with_label("roo.clients.allow-countries").with_flag("allow-country").value("CODE").restricting().merged(Intersect).on(ALL)
            .confirm_loss("allow-countries", "its allowed countries").example(r#"["DE", "AT"]"#).read_by(client_rules::country),
        row("deny_countries", Words, "refuse these countries")
            .with_label("roo.clients.deny-countries").with_flag("deny-country").value("CODE").restricting().merged(Append).on(ALL)
            .confirm_loss("deny-countries", "its denied countries").example(r#"["AQ"]"#).read_by(client_rules::country),
        row("ban", Object, "[automatic bans](../how-to/bans.md#automatic-bans), from all routes; administrators only")
            .with_one_of(&["ban.after", "ban.on", "ban.paths"]).admin_only().checked_by(ban::check),
        row("ban.after", Text, "ban a client after this many failures, such as `10/m`")
            .falls_back_to("10/m").if_unset("`10/m` if `on` is set").value("RATE").example("20/m").read_by(rate_limit::rate),
        row("ban.on", Words, "the failures that lead to a ban: `auth` for wrong credentials, and statuses such as `404`")
            .falls_back_to("auth").if_unset("`auth` if `after` is set").value("FAILURE").example(r#"["auth", "404"]"#).read_by(ban::trigger),
        row("ban.paths", Words, "trap paths: one request for such a path, or below it, leads to a ban")
            .with_flag("ban-path").value("PATH").example(r#"["/.env"]"#).read_by(ban::path),
        row("ban.for", duration(SECOND, days(365)), "how long an automatic ban lasts").defaults_to("1h").example("4h"),
        row("ban.dry_run", Flag, "only log and count automatic bans"),
        row("rate_limit", Object, "a request must be within all limits")
            .short_for("rate").up_to(STEPS_MAX).merged(Append).limit().confirm_loss("rate-limit", "its rate limit"),
        row("rate_limit.rate", Text, "rate limit, such as `100/m` or `5/10s`")
            .required().with_label("roo.limit").with_label_alias("roo.limit.rate").with_flag("rate-limit").value("RATE").example("100/m")
            .read_by(rate_limit::rate),
        row("rate_limit.burst", COUNT, "requests that may come at once")
            .if_unset("the rate's count").with_label("roo.limit.burst").with_flag("rate-burst").example("200"),
        row("rate_limit.by", Text, "what is counted separately: `client`, `header:NAME`, `user` or `route`")
            .falls_back_to("client").with_label("roo.limit.by").with_flag("rate-by").value("KEY").example("route").example("header:x-key")
            .read_by(rate_limit::by),
        row("rate_limit.scope", Choice(&["node", "cluster"]), "count on each `node`, or across the `cluster`")
            .falls_back_to("node").with_label("roo.limit.scope").with_flag("rate-scope").value("SCOPE"),
        row("max_in_flight", COUNT, "requests in flight per node; more are queued or get 503")
            .with_label("roo.limit.in-flight").merged(Min).limit().confirm_loss("in-flight-limit", "its limit on requests in flight").example("100"),
        row("max_in_flight_per_instance", COUNT, "requests in flight per instance and node; more go to another instance, are queued or get 503")
            .merged(Min).example("8"),
        row("max_in_flight_per_client", number(1, 1_000_000), "requests in flight per client and node; more get 429")
            .merged(Min).limit().confirm_loss("client-in-flight-limit", "its limit on each client's requests in flight").example("20"),
        row("queue", Object, "a [queue](../how-to/load-balancing.md#queue) for requests over `max_in_flight` or `max_in_flight_per_instance`")
            .short_for("timeout"),
        row("queue.timeout", duration(MILLISECOND, HOUR), "queue requests over an in-flight limit for up to this time").required().example("10s"),
        row("queue.size", number(1, 1_000_000), "queued requests per node; more get 503").falls_back_to("1024").example("100"),
        row("challenge", Switch, "at an in-flight limit, [serve people before crawlers](../how-to/crawlers.md)")
            .with_one_of(&["max_in_flight_per_instance", "max_in_flight"]).since_level(11),
        row("challenge.except", Words, "networks and [address lists](../how-to/bans.md#address-lists) that are served first without the cookie")
            .value("CIDR|LIST").example(r#"["192.0.2.0/24", "monitors"]"#).read_by(challenge::excepted_clients),
        row("max_body_bytes", Size, "largest request body, such as `10MB`; larger ones get 413")
            .with_label("roo.limit.body").with_flag("max-body").merged(Min).limit().confirm_loss("body-limit", "its limit on the body size").example("10MB"),
    ]
}

#[rustfmt::skip]
fn headers() -> Vec<Field> {
    vec![
        row("headers", Object, "header edits; values may have [placeholders](../how-to/headers-cors-compression.md#placeholders)").merged(Children).limiting(),
        row("headers.request", Object, "towards the upstream").merged(Children),
        row("headers.request.set", Map, "request headers to set, replacing the client's; `Host` is allowed")
            .with_flag("request-header").merged(Entries).example(r#"{"x-env": "prod"}"#).template(placeholders::NAMES),
        row("headers.request.add", MultiMap, "values to add to request headers")
            .with_flag("request-header-add").merged(Append).example(r#"{"x-tag": "a"}"#).template(placeholders::NAMES),
        row("headers.request.remove", HeaderNames, "request headers to remove")
            .with_flag("request-header-remove").merged(Append).example(r#"["x-debug"]"#),
        row("headers.response", Object, "towards the client").merged(Children),
        row("headers.response.set", Map, "response headers to set")
            .with_flag("response-header").merged(Entries).example(r#"{"x-frame-options": "DENY"}"#).template(placeholders::NAMES),
        row("headers.response.add", MultiMap, "values to add to response headers")
            .with_flag("response-header-add").merged(Append).example(r#"{"x-tag": "b"}"#).template(placeholders::NAMES),
        row("headers.response.default", Map, "response headers to set unless the upstream sends them; without placeholders")
            .with_flag("response-header-default").merged(Entries).example(r#"{"cache-control": "no-store"}"#),
        row("headers.response.remove", HeaderNames, "response headers to remove")
            .with_flag("response-header-remove").merged(Append).example(r#"["x-powered-by"]"#),
        row("hsts", Switch, "send `Strict-Transport-Security`").confirm_loss("HSTS", "HSTS"),
        row("hsts.max_age", duration(Duration::ZERO, days(36_500)), "how long browsers remember HSTS").defaults_to("365d").example("30d"),
        row("hsts.include_subdomains", Flag, "add `includeSubDomains`"),
        row("hsts.preload", Flag, "add `preload`"),
        row("cors", Object, "cross-origin requests").limiting().checked_by(cors::check),
        row("cors.origins", Words, "origins that CORS allows, such as `https://app.example`, `https://*.app.example`, `http://localhost:*`, `null` or `*`")
            .required().with_flag("cors-origin").value("ORIGIN").example(r#"["https://app.example"]"#).read_by(cors::origin),
        row("cors.methods", Methods, "allowed methods").if_unset("all").with_flag("cors-method").example(r#"["GET", "PUT"]"#),
        row("cors.headers", HeaderNames, "allowed request headers").if_unset("all").with_flag("cors-header").example(r#"["content-type"]"#)
            .read_by(cors::header),
        row("cors.expose_headers", HeaderNames, "response headers that scripts may read").example(r#"["etag"]"#).read_by(cors::header),
        row("cors.credentials", Flag, "allow cookies and other credentials; not with the origin `*`"),
        row("cors.max_age", duration(Duration::ZERO, days(365)), "how long browsers cache a preflight").example("1h"),
        row("interim_responses", Flag, "pass 102 and 103 responses to HTTP/1.1 clients too"),
        row("compress", Flag, "compress responses with zstd, Brotli or gzip"),
        row("compress_types", Words, "media types to compress, such as `application/json` or `text/*`; switches compression on")
            .if_unset("text formats").with_label("roo.compress.types").with_flag("compress-type").value("TYPE").example(r#"["text/*"]"#)
            .read_by(compress::media_type),
    ]
}

#[rustfmt::skip]
fn availability() -> Vec<Field> {
    const HEALTH_TIME: Kind = duration(Duration::from_millis(10), HOUR);
    vec![
        row("buffer", Switch, "[buffer](../how-to/slow-clients.md) bodies of any size; `false` streams all")
            .if_unset("small bodies"),
        row("buffer.request", Flag, "read each request body before an instance is picked; `false` streams all").if_unset("up to 64 KiB, forms and chunked bodies up to 32 MiB"),
        row("buffer.response", Flag, "read each response ahead of a slow client; `false` streams all").if_unset("up to 32 MiB"),
        row("buffer.max", Size, "the most that is buffered of one body; larger requests get 413")
            .if_unset("`1GiB`, or `max_body_bytes`").example("100MB"),
        row("await_continue", Flag, "wait for the upstream's `100 Continue`, instead of [sending one](../how-to/slow-clients.md) after 1 s"),
        row("keep_websockets", Flag, "keep idle [WebSockets](../how-to/grpc-websockets.md) open until the drain timeout when Roo stops"),
        row("sticky", Switch, "sticky sessions: keep each client on one instance, by cookie"),
        row("sticky.cookie", Text, "name of the cookie").if_unset("chosen by Roo").value("NAME").example("instance").read_by(affinity::cookie),
        row("sticky.max_age", duration(SECOND, days(400)), "lifetime of the cookie").if_unset("the browser session").example("1d"),
        row("sticky.same_site", Choice(&["lax", "strict", "none"]), "the cookie's `SameSite` over HTTPS: `lax`, `strict`, or `none` for a page inside another site's frame")
            .if_unset("`lax`; `none` with `cors.credentials`").value("MODE").example("none").since_level(11),
        row("hash_by", Text, "consistent hashing by `client`, `path`, `header:NAME`, `cookie:NAME` or `query:NAME`")
            .if_unset("none; `client` if the balance is `hash`").value("KEY").example("path").example("header:x-key").read_by(affinity::hash_by),
        row("slow_start", duration(MILLISECOND, HOUR), "time until a new or recovered instance has its full share").on(ALL).example("30s"),
        row("ignore_stalls", Flag, "keep sending requests to a [stalled instance](../how-to/load-balancing.md#stalled-instances)"),
        row("no_status_retry", Flag, "do not [retry](../how-to/load-balancing.md#retries) a `GET` or `HEAD` after 502 or 503"),
        row("fail_fast", Flag, "do not wait for a [restart](../how-to/load-balancing.md#restarts) when all instances refuse connections"),
        row("health", Object, "active health checks").short_for("path").with_one_of(&["health.path", "health.tcp", "health.grpc"]).on(ALL)
            .checked_by(health::check),
        row("health.path", Text, "check health by HTTP requests to this path").value("PATH").example("/healthz").read_by(health::path),
        row("health.tcp", Flag, "check health by opening a connection instead"),
        row("health.grpc", FlagOrText, "check health by gRPC instead: `true` or a service name").value("SERVICE"),
        row("health.interval", HEALTH_TIME, "time between health checks").defaults_to("10s").example("5s"),
        row("health.timeout", HEALTH_TIME, "longest wait for one check").defaults_to("5s").example("2s"),
        row("health.rise", number(1, 100), "passed checks in a row that make an instance healthy").defaults_to("2").example("1"),
        row("health.fall", number(1, 100), "failed checks in a row that make it unhealthy").defaults_to("3").example("5"),
        row("health.status", Statuses, "statuses that pass").defaults_to("200-399").with_one_of(&["health.path"]).example(r#"["200-299"]"#),
        row("health.port", number(1, 65_535), "port to check").if_unset("the instance's").value("PORT").example("8081"),
        row("health.host", Text, "`Host` header of a check").if_unset("as for requests").value("HOST").example("shop.example").read_by(health::host),
        row("health.skip_standby", Flag, "do not check the `standby`, such as a holding page that lacks the path"),
        row("health.headers", Map, "headers of an HTTP or gRPC check")
            .with_flag("health-header").example(r#"{"x-probe": "1"}"#).template(&[]),
        row("maintenance", Switch, "maintenance mode: answer with 503").limit().instead_of_to(),
        row("maintenance.message", Text, "text of that response").example("Back soon"),
        row("maintenance.retry_after", duration(SECOND, days(7)), "its `Retry-After`").falls_back_to("30s").example("10m"),
        row("maintenance.hold", SHORT_TIMEOUT, "how long a request waits for the maintenance to end, up to `5m`").example("100ms"),
        row("maintenance.allow_clients", Networks, "networks that are still served").example(r#"["192.0.2.0/24"]"#),
        row("error_pages", Object, "custom bodies for error responses").instead_of_to()
            .short_for("url").with_one_of(&["error_pages.url", "error_pages.html"]).checked_by(error_pages::check),
        row("error_pages.url", Text, "the URL to fetch error pages from, with `{status}`")
            .with_label("roo.error-pages").with_flag("error-pages").value("URL").example("http://pages:80/{status}.html").read_by(error_pages::url)
            .template(&["{status}"]),
        row("error_pages.html", Text, "an inline page instead, with `{status}` and `{request_id}`").value("HTML").example("<h1>{status}</h1>")
            .template(&["{status}", "{request_id}"]),
        row("error_pages.status", Statuses, "statuses and ranges whose body is replaced").defaults_to("500-599").example(r#"["404", "502-504"]"#),
        row("error_pages.browsers_only", Flag, "replace the body only if the request's `Accept` prefers HTML"),
        row("error_pages.own_only", Flag, "replace only Roo's own errors, and not the service's"),
        row("error_pages.login_url", Text, "the URL of the [page for a visitor whom `auth.forward` asks to log in](routing.md#login-page), with `{url}`")
            .value("URL").example("http://login:4180/oauth2/sign_in?rd={url}").read_by(error_pages::login_url).template(&["{url}"]).since_level(11),
        row("error_pages.login_status", number(200, 599), "the status with which that page is sent, such as 302 if it is a redirect")
            .if_unset("401").value("STATUS").example("302").since_level(11),
    ]
}

#[rustfmt::skip]
fn response_cache() -> Vec<Field> {
    vec![
        row("cache", Switch, "[cache](../how-to/cache.md) responses in memory, for as long as their headers allow"),
        row("cache.ttl", duration(SECOND, days(365)), "lifetime of a 200, 301 or 308 that states none; a 404 gets at most 10 s").if_unset("not cached").example("5m"),
        row("cache.stale", duration(Duration::ZERO, days(365)), "how long an expired response may replace a failure of the upstream")
            .falls_back_to("0s").example("1h"),
        row("cache.ignore_cookies", Words, "cookies that the application does not need, with `*`, and `!` before an exception; a request that has only these is sent without them")
            .value("NAME").example(r#"["_ga*"]"#).read_by(cache::cookie_pattern),
        row("cache.ignore_query", Words, "query parameters that the application does not need, with `*`, and `!` before an exception; a page is fetched and stored without them")
            .value("NAME").example(r#"["utm_*", "fbclid"]"#).read_by(cache::parameter_pattern),
        row("cache.max_body", Size, "the largest body that is stored").falls_back_to("8MiB").example("1MB"),
    ]
}
