//! What other proxies and their users call each field, for suggestions and the dashboard's search.

use super::field::Field;

#[rustfmt::skip]
const COMMON_NAMES: &[(&str, &[&str])] = &[
    ("to", &["upstream", "upstreams", "backend", "target", "destination", "url", "port", "proxy pass", "reverse proxy"]),
    ("response_timeout", &["timeout", "read timeout", "proxy read timeout", "gateway timeout"]),
    ("protocol", &["grpc", "h2c", "http2"]),
    ("send_proxy", &["proxy protocol"]),
    ("tls.insecure", &["insecure", "self-signed", "verify", "skip verify", "insecureSkipVerify", "ssl verify"]),
    ("tls.ca", &["self-signed", "ssl ca", "root ca"]),
    ("client_tls.min_version", &["ssl protocols", "tls version"]),
    ("client_tls.ca", &["mtls", "client auth", "ssl client certificate"]),
    ("certificate_issuer", &["ssl certificate"]),
    ("strip_prefix", &["subfolder", "subpath", "handle path"]),
    ("files.root", &["root", "document root", "file server"]),
    ("files.fallback", &["spa"]),
    ("auth.basic", &["password", "htpasswd", "auth"]),
    ("auth.forward.url", &["auth request", "authelia", "authentik"]),
    ("auth.oidc.issuer", &["sso", "oauth", "openid"]),
    ("allow_clients", &[
        "allow", "allowed", "whitelist", "allowlist", "ipWhiteList", "ipAllowList", "access list", "acl", "lan only",
        "source range", "allow addresses", "private", "internal",
    ]),
    ("deny_clients", &["deny", "denied", "block", "blacklist", "blocklist", "denylist"]),
    ("allow_countries", &["geoip", "geoblock"]),
    ("ban.after", &["fail2ban"]),
    ("rate_limit.rate", &["throttle", "limit req"]),
    ("max_body_bytes", &["upload", "body size", "max size", "client max body size"]),
    ("headers.request.set", &["header", "proxy set header", "header up"]),
    ("headers.response.set", &["header", "add header", "header down"]),
    ("cors.origins", &["allow origin", "allowed origins", "Access-Control-Allow-Origin"]),
    ("compress", &["gzip", "brotli", "zstd", "encode", "compression"]),
    ("buffer", &["proxy buffering"]),
    ("sticky", &["affinity"]),
    ("health.path", &["healthcheck"]),
];

impl Field {
    /// What other proxies and their users call this field, such as `whitelist` for `allow_clients`.
    pub fn common_names(&self) -> &'static [&'static str] {
        COMMON_NAMES.iter().find(|(path, _)| *path == self.path()).map_or(&[], |(_, names)| names)
    }

    /// Whether a hint may name this field. `allow_addresses` sounds like `allow_clients`, but leaves a site open.
    pub fn may_be_suggested(&self) -> bool {
        self.path() != "allow_addresses"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_names_a_field() {
        for (path, _) in COMMON_NAMES {
            assert!(crate::fields::get(path).is_some(), "{path}");
        }
    }
}
