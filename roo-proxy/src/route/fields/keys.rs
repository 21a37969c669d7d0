//! The keys by which code reads fields and their defaults, in the order of the rows.

use std::time::Duration;

use http::{HeaderName, HeaderValue, StatusCode};

use super::key::{Key, keys};
use crate::route::key::PathPrefix;
use crate::route::policy::ban::{Rate, Trigger};
use crate::route::policy::{ForwardAuth, OidcSettings, Pattern};

keys! {
    EJECTION_FAILURES: u32 = "ejection.failures";
    EJECTION_BACKOFF: Duration = "ejection.backoff";
    EJECTION_BACKOFF_MAX: Duration = "ejection.backoff_max";
    EJECTION_PERCENT_MAX: u8 = "ejection.percent_max";
    RESPONSE_TIMEOUT: Duration = "response_timeout";
    CONNECT_TIMEOUT: Duration = "connect_timeout";
    REPLACEMENT_TIMEOUT: Duration = "replacement_timeout";
    BODY_TIMEOUT: Duration = "body_timeout";
    TUNNEL_TIMEOUT: Duration = "tunnel_timeout";
    IDLE_TIMEOUT: Duration = "idle_timeout";
    CDN_CACHE: bool = "cdn_cache";
    NO_INHERIT: bool = "no_inherit";

    CLIENT_CRL: Option<String> = "client_tls.crl";
    CERTIFICATE_ISSUER: Option<String> = "certificate_issuer";
    SCOPED: bool = "scoped";

    CLEAN_PATHS: bool = "clean_paths";

    STRIP_PREFIX_PATH: Option<PathPrefix> = "strip_prefix.path";
    REWRITE_LOCATION: bool = "rewrite_location";

    FILES_ROOT: Option<String> = "files.root";
    FILES_INDEX: Vec<String> = "files.index";
    FILES_TRY: Option<Vec<String>> = "files.try";
    FILES_LOOKUP: Option<Vec<String>> = "files.lookup";
    FILES_FOLLOW_LINKS: bool = "files.follow_links";
    FILES_LIST: bool = "files.list";
    FILES_IMMUTABLE: Vec<String> = "files.immutable";
    FILES_TYPES: Vec<(String, HeaderValue)> = "files.types";
    FILES_HEADERS: Vec<(HeaderName, HeaderValue)> = "files.headers";
    FILES_FALLBACK: Option<String> = "files.fallback";
    FILES_NOT_FOUND: String = "files.not_found";
    ACCEL_REDIRECT: Vec<(String, String)> = "accel_redirect";
    ACCEL_DENY: Option<Pattern> = "accel_deny";
    RESPOND_BODY: Option<String> = "respond.body";
    RESPOND_STATUS: StatusCode = "respond.status";
    RESPOND_TYPE: HeaderValue = "respond.type";

    FASTCGI_ROOT: Option<String> = "fastcgi.root";
    FASTCGI_INDEX: String = "fastcgi.index";
    FASTCGI_SCRIPTS: Option<Pattern> = "fastcgi.scripts";
    FASTCGI_PARAMS: Vec<(String, String)> = "fastcgi.params";

    DOMAINS_ASK: Option<String> = "domains.ask";
    DOMAINS_MAX: u32 = "domains.max";

    AUTH_REALM: String = "auth.realm";
    FORWARD_AUTH_FIRST: Vec<ForwardAuth> = "auth.forward_first";
    FORWARD_AUTH_TIMEOUT: Duration = "auth.forward.timeout";
    OIDC: Option<OidcSettings> = "auth.oidc";
    OIDC_CLIENT_ID: Option<String> = "auth.oidc.client_id";
    OIDC_SCOPES: Vec<String> = "auth.oidc.scopes";

    ALLOW_LISTS: Option<Vec<String>> = "allow_lists";
    DENY_LISTS: Option<Vec<String>> = "deny_lists";
    ALLOW_COUNTRIES: Option<Vec<String>> = "allow_countries";
    DENY_COUNTRIES: Option<Vec<String>> = "deny_countries";
    BAN_AFTER: Rate = "ban.after";
    BAN_ON: Vec<Trigger> = "ban.on";
    BAN_PATHS: Vec<String> = "ban.paths";
    BAN_FOR: Duration = "ban.for";
    BAN_DRY_RUN: bool = "ban.dry_run";
    MAX_IN_FLIGHT_PER_INSTANCE: Option<u32> = "max_in_flight_per_instance";
    MAX_IN_FLIGHT_PER_CLIENT: Option<u32> = "max_in_flight_per_client";
    QUEUE_TIMEOUT: Option<Duration> = "queue.timeout";
    QUEUE_SIZE: u32 = "queue.size";

    RESPONSE_HEADER_DEFAULTS: Vec<(HeaderName, HeaderValue)> = "headers.response.default";

    COMPRESS_TYPES: Option<Vec<String>> = "compress_types";

    IGNORE_STALLS: bool = "ignore_stalls";
    NO_STATUS_RETRY: bool = "no_status_retry";
    FAIL_FAST: bool = "fail_fast";
    AWAIT_CONTINUE: bool = "await_continue";
    KEEP_WEBSOCKETS: bool = "keep_websockets";
    HEALTH_SKIP_STANDBY: bool = "health.skip_standby";
    HEALTH_HEADERS: Vec<(HeaderName, HeaderValue)> = "health.headers";
    MAINTENANCE_RETRY_AFTER: Duration = "maintenance.retry_after";
    ERROR_PAGES_BROWSERS_ONLY: bool = "error_pages.browsers_only";
    ERROR_PAGES_OWN_ONLY: bool = "error_pages.own_only";

    CACHE_TTL: Option<Duration> = "cache.ttl";
    CACHE_STALE: Duration = "cache.stale";
    CACHE_IGNORE_COOKIES: Vec<String> = "cache.ignore_cookies";
    CACHE_IGNORE_QUERY: Vec<String> = "cache.ignore_query";
    CACHE_MAX_BODY: u64 = "cache.max_body";
}
