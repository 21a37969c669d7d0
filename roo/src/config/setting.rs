//! The settings of the daemon: one table from which flags, environment names, file keys, defaults and the reference page
//! are derived.

use super::{Mode, access_log, challenge};

/// One setting of `roo run`.
#[derive(Debug)]
pub(crate) struct Setting {
    /// The flag without its dashes: `data-dir`. The environment name is derived from it: `ROO_DATA_DIR`.
    pub(crate) name: &'static str,
    /// What stands for the value in the help.
    pub(crate) value: &'static str,
    /// One line for the help and the reference page.
    pub(super) help: &'static str,
    pub(super) default: Fallback,
    /// Replaces the default value in `roo dev`.
    pub(super) dev_default: Option<&'static str>,
    /// The manual's page about it, relative to the reference page.
    pub(super) page: Option<&'static str>,
    /// The section of the help.
    pub(crate) heading: &'static str,
    /// A secret is also read from the file that `ROO_<NAME>_FILE` names and from `/run/secrets/roo_<name>`.
    pub(crate) secret: bool,
    /// A switch: its flag needs no value.
    pub(crate) switch: bool,
    /// The key of the original's JSON file that means the same, as a path of object keys.
    pub(crate) original: &'static [&'static str],
    /// Other names that are understood as file keys and environment variables. An unknown name only gives a warning, so a
    /// setting has them where ignoring one would open or lose something: without `ROO_DATA_DIRECTORY`, a node starts empty.
    pub(super) aliases: &'static [&'static str],
    /// Other names of the flag alone.
    pub(crate) flag_aliases: &'static [&'static str],
    /// Whether a file may give an array of several values.
    pub(super) list: bool,
    /// Which JSON values a file may give besides strings.
    pub(super) literals: Literals,
    pub(super) storage: Storage,
}

/// Whether the cluster can store a setting.
#[derive(Debug, Clone, Copy)]
pub(super) enum Storage {
    /// The node needs it before it has a store, or it differs between nodes, or it gives access to the machine.
    Local,
    Stored,
    /// Except for the values for which the function holds, which name a file or a program.
    StoredUnless(fn(&str) -> bool),
    /// About other proxies' labels. A node also stores its own value, and follows the stored one without a handover.
    Labels,
}

/// What applies if a setting is not given.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Fallback {
    None,
    /// This text, which is parsed as a given one is.
    Value(&'static str),
    /// A description of what the code derives.
    Derived(&'static str),
}

/// The JSON literals that a setting takes in place of a string.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Literals {
    None,
    Numbers,
    /// `true`, `false`, 1 and 0.
    Booleans,
}

/// A section of the help.
#[derive(Clone, Copy)]
struct Heading(&'static str);

impl Heading {
    const fn setting(self, name: &'static str, value: &'static str, help: &'static str) -> Setting {
        Setting {
            name,
            value,
            help,
            default: Fallback::None,
            dev_default: None,
            page: None,
            heading: self.0,
            secret: false,
            switch: false,
            original: &[],
            aliases: &[],
            flag_aliases: &[],
            list: false,
            literals: Literals::Numbers,
            storage: Storage::Local,
        }
    }
}

impl Setting {
    const fn secret(self) -> Self {
        Self { secret: true, ..self }
    }

    const fn stored(self) -> Self {
        Self { storage: Storage::Stored, ..self }
    }

    const fn stored_unless(self, is_local: fn(&str) -> bool) -> Self {
        Self { storage: Storage::StoredUnless(is_local), ..self }
    }

    const fn stored_for_labels(self) -> Self {
        Self { storage: Storage::Labels, ..self }
    }

    /// Off, unless a later call sets another default.
    const fn switch(self) -> Self {
        Self { switch: true, literals: Literals::Booleans, ..self }.default("false")
    }

    const fn default(self, value: &'static str) -> Self {
        Self { default: Fallback::Value(value), ..self }
    }

    const fn in_dev(self, value: &'static str) -> Self {
        Self { dev_default: Some(value), ..self }
    }

    const fn if_unset(self, description: &'static str) -> Self {
        Self { default: Fallback::Derived(description), ..self }
    }

    const fn see(self, page: &'static str) -> Self {
        Self { page: Some(page), ..self }
    }

    /// A name or a path.
    const fn text(self) -> Self {
        Self { literals: Literals::None, ..self }
    }

    /// Takes `true` and `false` besides text, as a log that `false` turns off.
    const fn output(self) -> Self {
        Self { literals: Literals::Booleans, ..self }
    }

    const fn list(self) -> Self {
        Self { list: true, ..self }
    }

    const fn original(self, path: &'static [&'static str]) -> Self {
        Self { original: path, ..self }
    }

    const fn also(self, aliases: &'static [&'static str]) -> Self {
        Self { aliases, ..self }
    }

    const fn also_flags(self, flag_aliases: &'static [&'static str]) -> Self {
        Self { flag_aliases, ..self }
    }

    /// The text that is parsed if none is given.
    pub(super) fn default_value(&self, mode: Mode) -> Option<&'static str> {
        let Fallback::Value(value) = self.default else { return None };
        Some(self.dev_default.filter(|_| mode == Mode::Dev).unwrap_or(value))
    }

    /// The flag's help, with its default and its variables.
    pub(crate) fn flag_help(&self) -> String {
        let default = match self.default {
            Fallback::Value(text) | Fallback::Derived(text) => format!(" [default: {text}]"),
            Fallback::None => String::new(),
        };
        format!("{}{default} [env: {}]", self.help, self.variables().join(", "))
    }

    pub(super) fn variables(&self) -> Vec<String> {
        std::iter::once(self.env()).chain(self.secret.then(|| format!("{}_FILE", self.env()))).collect()
    }

    /// Whether `roo agent` has this setting too.
    pub(crate) fn is_for_agents(&self) -> bool {
        self.heading == DISCOVERY.0
    }

    /// The environment name: `ROO_DATA_DIR`.
    pub(crate) fn env(&self) -> String {
        format!("ROO_{}", self.name.replace('-', "_").to_uppercase())
    }

    /// The key in a configuration file: `data_dir`.
    pub(crate) fn file_key(&self) -> String {
        self.name.replace('-', "_")
    }
}

const LISTENERS: Heading = Heading("Listeners");
const PROXY: Heading = Heading("Proxy");
const LIMITS: Heading = Heading("Limits and timeouts");
const SECURITY: Heading = Heading("API security");
const CLUSTER: Heading = Heading("Cluster");
const STORAGE: Heading = Heading("Storage");
const BANS: Heading = Heading("Bans, countries and address lists");
const CERTIFICATES: Heading = Heading("Certificates");
const DNS_CHALLENGE: Heading = Heading("DNS-01 challenge");
const DOCKER: Heading = Heading("Docker");
/// These settings are also flags of `roo agent`.
const DISCOVERY: Heading = Heading("Service discovery");
const LOGGING: Heading = Heading("Logging and tracing");
const SHUTDOWN: Heading = Heading("Shutdown and upgrade");
const LEGACY: Heading = Heading("Legacy Roo");
const FILE: Heading = Heading("Configuration file");

/// Every setting, in the order of the help.
#[rustfmt::skip]
pub(crate) const SETTINGS: &[Setting] = &[
    LISTENERS.setting("http", "ADDRS", "HTTP listeners for routes, redirects and ACME challenges (comma-separated)")
        .list().default(":80").in_dev("127.0.0.1:8080"),
    LISTENERS.setting("https", "ADDRS", "HTTPS listeners (comma-separated)")
        .list().default(":443").in_dev("127.0.0.1:8443"),
    LISTENERS.setting("http3", "BOOL", "Also serve HTTP/3 on the HTTPS ports, over UDP")
        .switch().see("../how-to/http3.md"),
    LISTENERS.setting("route-ports", "BOOL", "Also listen on the ports that routes name")
        .switch().default("true").see("../how-to/routing.md#additional-ports"),
    LISTENERS.setting("api", "ADDR", "API listener")
        .default(":6299").in_dev("127.0.0.1:6299"),
    LISTENERS.setting("raft", "ADDR", "Raft listener for the other nodes")
        .original(&["Cluster", "Binding"]).default(":6300").in_dev("127.0.0.1:6300"),
    LISTENERS.setting("raft-needs-peers", "BOOL", "Keep the Raft listener on loopback unless a secret, --peers, --dns, --service, --advertise or --raft is set")
        .switch().default("false"),
    LISTENERS.setting("default-sni", "NAME", "Serve this host's certificate to clients that send no SNI or an unknown one")
        .stored().text().if_unset("none, the handshake fails").see("../how-to/routing.md#sni-and-the-default-certificate"),

    PROXY.setting("apply", "PATH", "Apply the routes and policies in this file or directory, and again whenever it changes")
        .text().see("../how-to/sites-in-a-file.md#follow-a-file"),
    PROXY.setting("trusted-proxies", "CIDRS", "Trust X-Forwarded-* headers from these networks, and from those listed at these URLs (comma-separated)")
        .stored().list().also(&["trusted-proxy"]).see("../how-to/behind-a-load-balancer.md#trusted-proxies"),
    PROXY.setting("proxy-protocol-from", "CIDRS", "Read the PROXY protocol header from load balancers in these networks (comma-separated)")
        .stored().list().see("../how-to/behind-a-load-balancer.md#proxy-protocol"),
    PROXY.setting("unix-upstreams", "DIRS", "Allow routes to Unix sockets in these directories (comma-separated)")
        .list().text(),
    PROXY.setting("file-roots", "DIRS", "Allow file: routes to serve files below these directories (comma-separated)")
        .list().text().see("../how-to/static-sites.md#serve-a-directory"),
    PROXY.setting("resolver", "ADDR", "DNS server for node and upstream names")
        .original(&["Cluster", "Resolver"]).if_unset("the system's"),
    PROXY.setting("workers", "N", "Proxy threads, 1 to 1024")
        .if_unset("one per core, within the machine's limits").see("limits.md#machine-size"),

    BANS.setting("ban-exempt", "CIDRS", "Never ban these networks (comma-separated)")
        .stored().list().see("../how-to/bans.md#exempt-addresses"),
    BANS.setting("crowdsec", "URL", "Ban what this CrowdSec local API decides, for example http://crowdsec:8080")
        .stored().text().see("../how-to/bans.md#crowdsec"),
    BANS.setting("crowdsec-key", "KEY", "The bouncer key for --crowdsec")
        .stored().secret(),
    BANS.setting("crowdsec-interval", "TIME", "Time between polls of CrowdSec")
        .stored().default("10s"),
    BANS.setting("geoip", "FILE", "Country database in the MaxMind DB format, for routes with country rules")
        .text().see("../how-to/bans.md#countries"),
    BANS.setting("address-lists", "LISTS", "Address lists that routes can name, as NAME=URL (comma-separated)")
        .stored().list().text().see("../how-to/bans.md#address-lists"),
    BANS.setting("address-list-interval", "TIME", "Time between fetches of an address list")
        .stored().default("1h"),

    LIMITS.setting("connections", "N", "Maximum concurrent client connections of this node; unless set, at most 32 per MiB of memory")
        .stored().original(&["MaximumConnections"]).default("20000"),
    LIMITS.setting("memory-budget", "SIZE", "Memory for transfers that wait for a slow peer, at least 16MB; 0 for no limit")
        .stored().if_unset("half of the memory").see("buffering.md#memory-budget"),
    LIMITS.setting("cache-bytes", "SIZE", "Memory for the response cache, at least 1MB")
        .stored().if_unset("256MiB, or an eighth of the memory if that is less").see("cache.md#memory"),
    LIMITS.setting("client-keepalive", "BOOL", "Send TCP keepalive probes on client connections")
        .stored().switch().default("true").see("limits.md#timeouts"),
    LIMITS.setting("header-bytes", "SIZE", "Maximum total size of a request's headers, 1024 to 1048576 bytes")
        .stored().original(&["MaxHeaderBytes"]).default("65536"),
    LIMITS.setting("header-timeout", "TIME", "Timeout for reading a request's headers")
        .stored().original(&["ReadHeaderTimeoutSeconds"]).default("10s").see("limits.md#timeouts"),
    LIMITS.setting("idle-timeout", "TIME", "Idle timeout of a client connection between requests")
        .stored().original(&["IdleTimeoutSeconds"]).default("75s"),
    LIMITS.setting("body-timeout", "TIME", "Idle timeout of a request or response body")
        .stored().default("60s"),
    LIMITS.setting("tunnel-timeout", "TIME", "Idle timeout of a WebSocket or other upgraded connection")
        .stored().default("1h"),
    LIMITS.setting("connect-timeout", "TIME", "Timeout for connecting to an upstream; a route can override it")
        .stored().default("5s"),
    LIMITS.setting("response-timeout", "TIME", "Timeout for an upstream's response headers; a route can override it")
        .stored().default("60s"),
    LIMITS.setting("upstream-idle-timeout", "TIME", "Idle timeout of a pooled upstream connection; keep it below the upstream's keep-alive timeout. A route can override it")
        .stored().default("55s"),

    SECURITY.setting("secret", "TEXT", "The cluster's shared secret, at least 16 characters")
        .secret().also(&["cluster-secret"]).if_unset("generated"),
    SECURITY.setting("token", "TEXT", "The API's bearer token, at least 16 visible ASCII characters")
        .secret().also(&["api-token"]).if_unset("derived from the secret"),
    SECURITY.setting("api-locked", "BOOL", "With false, this node admits private addresses without a token, unless `roo api lock` has run. With true, each start runs that command")
        .switch().if_unset("locked until `roo api unlock`; false for `roo dev` on loopback").see("../how-to/secure-the-api.md#unlock-the-api"),
    SECURITY.setting("api-tls", "BOOL", "Serve the API over TLS, with a certificate derived from the secret")
        .switch().see("../how-to/secure-the-api.md#api-over-tls"),
    SECURITY.setting("dashboard-host", "NAME", "Serve the dashboard through the proxy at https://NAME, with a login by token")
        .stored().text().see("../how-to/dashboard.md#expose-the-dashboard"),
    SECURITY.setting("dashboard-oidc-policy", "NAME", "Log in to --dashboard-host with the OpenID Connect provider of this named policy")
        .stored().text().see("../how-to/single-sign-on.md#log-in-to-the-dashboard"),
    SECURITY.setting("dashboard-admin-groups", "GROUPS", "Groups (comma-separated) whose members get admin rights by that login")
        .stored().list(),
    SECURITY.setting("dashboard-read-groups", "GROUPS", "Groups (comma-separated) whose members get read-only rights by that login")
        .stored().list(),

    CLUSTER.setting("peers", "ADDRS", "Raft addresses of the nodes (comma-separated); the default port is 6300. Excludes --dns")
        .text().list().original(&["Cluster", "BootstrapHosts"]).also(&["peer"]),
    CLUSTER.setting("dns", "NAME", "Discover the nodes by resolving this name, for example tasks.roo_roo.")
        .text().original(&["Cluster", "DNS"]).see("../how-to/manage-nodes.md#dns-discovery"),
    CLUSTER.setting("service", "NAME", "This node's Swarm service; its tasks are the nodes unless --peers or --dns is set")
        .text(),
    CLUSTER.setting("advertise", "ADDR", "Raft address that the other nodes connect to")
        .text().if_unset("detected"),
    CLUSTER.setting("expect", "N", "Expected number of nodes; bootstrap waits for a majority of them")
        .if_unset("bootstrap waits for all that --peers or --dns lists"),
    CLUSTER.setting("start-delay", "TIME", "How long the set of nodes must be stable before bootstrap; four times as long if DNS returns only this node")
        .original(&["Cluster", "StartDelaySeconds"]).default("3s").see("../internals/cluster-bootstrap.md"),
    CLUSTER.setting("dead-after", "TIME", "Remove a node that has been unreachable this long (5s or more), if quorum is kept; 0 never removes it")
        .default("10m"),
    CLUSTER.setting("failover-dns", "RECORDS", "Keep the A and AAAA records of a name to the nodes that serve, as NAME=IP,IP; uses the provider of --acme-dns")
        .stored().list().text().see("../how-to/survive-a-machine-failure.md#dns-failover"),
    CLUSTER.setting("voters-max", "N", "Maximum number of voters: 3, 5 or 7; the leader's value applies")
        .default("7"),
    CLUSTER.setting("feature-level", "N", "Keep the cluster from rising above this feature level, so that a rollback stays possible")
        .if_unset("the highest of this release").see("../how-to/upgrade.md#roll-back"),

    STORAGE.setting("data-dir", "DIR", "Directory for the node's identity, Raft log and snapshots")
        .text().original(&["DataDirectoryRoot"]).also(&["data-directory"]).default("roo-data").see("data-directory.md"),
    STORAGE.setting("store-bytes", "SIZE", "Size of the in-memory store at which API writes are refused, such as 512MB; at least 16MB")
        .stored().if_unset("a quarter of the memory"),
    STORAGE.setting("site-bytes", "SIZE", "Total size of all published sites, from 1MB to 1GB; unless set, at most an eighth of the memory")
        .stored().default("32MB").see("../how-to/static-sites.md#size-limit"),
    STORAGE.setting("buffer-bytes", "SIZE", "Disk space in the data directory for buffered request and response bodies; 0 for none")
        .stored().default("2GiB").see("buffering.md#limits"),
    STORAGE.setting("backup-dir", "DIR", "Write backups of the store to this directory on a schedule")
        .text().if_unset("off").see("../how-to/backup.md#scheduled-backups"),
    STORAGE.setting("backup-every", "TIME", "The interval between the backups in --backup-dir")
        .stored().default("24h"),
    STORAGE.setting("backup-keep", "N", "How many of its own backups a node keeps in --backup-dir")
        .stored().default("14"),
    STORAGE.setting("await-restore", "BOOL", "Serve no requests and order no certificates until `roo restore` has run; for a new cluster that will be restored from a backup")
        .switch().see("../how-to/backup.md#restore"),

    CERTIFICATES.setting("acme-directory", "URLS", "ACME directories in order of preference (comma-separated); `internal` for Roo's own CA, `off` for none")
        .stored().list().also(&["acme-directories", "acme-directory-url", "acme-server", "acme-url"]).if_unset("Let's Encrypt; internal in roo dev").see("../how-to/automatic-https.md"),
    CERTIFICATES.setting("acme-email", "MAIL", "Contact address for the ACME account")
        .stored().text(),
    CERTIFICATES.setting("acme-staging", "BOOL", "Use Let's Encrypt's staging directory, unless --acme-directory is set")
        .stored().switch().original(&["AcmeStaging"]).also(&["staging"]),
    CERTIFICATES.setting("acme-ca-file", "FILE", "PEM file with the CA certificates to trust for the ACME directory instead of the system's; URL=FILE for one directory")
        .list().text().if_unset("the system's"),
    CERTIFICATES.setting("outgoing-ca-file", "FILE", "PEM file with CA certificates to trust besides the system's, for the ACME CA, address lists, CrowdSec, webhooks and identity providers")
        .text().see("../how-to/outbound-proxy.md#private-cas"),
    CERTIFICATES.setting("acme-eab", "KID:HMAC", "External account binding (EAB): key ID and HMAC key; URL=KID:HMAC for one directory")
        .stored().list().secret().see("../how-to/automatic-https.md#other-cas"),
    CERTIFICATES.setting("acme-challenge", "LIST", "Challenge types in order of preference (comma-separated)")
        .stored().list().if_unset("http-01,tls-alpn-01, and dns-01 if it is set up").see("certificates.md#challenge-types"),
    CERTIFICATES.setting("acme-key", "KIND", "Key type of new certificates: p256, p384, rsa2048, rsa3072, or two as in p256+rsa2048")
        .stored().default("p256").see("certificates.md#key-types"),
    CERTIFICATES.setting("acme-profile", "NAME", "ACME profile to request; URL=NAME for one directory")
        .stored().list().text().if_unset("the CA's"),
    CERTIFICATES.setting("acme-limits", "LIMITS", "The CA's rate limits, which ration on-demand and customer names, for example orders=300/3h,domain=50/7d, or `none`; URL=LIMITS for one directory")
        .stored().list().if_unset("Let's Encrypt's published limits, none for others").see("certificates.md#ca-rate-limits"),
    CERTIFICATES.setting("acme-wildcards", "BOOL", "Serve a wildcard certificate for the names that it covers")
        .stored().switch().default("true").see("../how-to/automatic-https.md#wildcard-certificates"),
    CERTIFICATES.setting("acme-visits", "COUNT", "On-demand TLS limit: new certificates per week and registered domain for names under a wildcard route; 0 turns it off")
        .stored().default("10").see("../how-to/automatic-https.md#on-demand-tls"),
    CERTIFICATES.setting("acme-probe", "BOOL", "Check a name's DNS and reachability before its first order and while it fails")
        .stored().switch().if_unset("true for Let's Encrypt"),
    CERTIFICATES.setting("acme-resolver", "ADDR", "DNS server for those checks; it should see what the CA sees")
        .stored().if_unset("that of --resolver"),
    CERTIFICATES.setting("retire-after", "TIME", "Delete a certificate after it has had no route for this long; 0 keeps it")
        .stored().default("7d"),
    CERTIFICATES.setting("certs-dir", "DIRS", "Load your own certificates and keys from these directories (comma-separated)")
        .list().text().also(&["cert-dir", "certs-dirs", "certificates-dir"]).see("../how-to/manage-certificates.md#load-certificates-from-a-directory"),

    DNS_CHALLENGE.setting("acme-dns", "HOW", "DNS provider for dns-01: lego's name for it, such as cloudflare or route53, or rfc2136:SERVER, acme-dns:URL or hook:PROGRAM")
        .stored_unless(challenge::is_hook).see("../how-to/automatic-https.md#dns-01"),
    DNS_CHALLENGE.setting("acme-dns-key", "NAME", "TSIG key name for rfc2136, or hmac-sha512:NAME; the default algorithm is hmac-sha256")
        .stored().text(),
    DNS_CHALLENGE.setting("acme-dns-secret", "BASE64", "Secret of the TSIG key")
        .stored().secret(),
    DNS_CHALLENGE.setting("acme-dns-accounts", "FILE", "JSON file with the acme-dns account of each name")
        .text().if_unset("registered as needed"),
    DNS_CHALLENGE.setting("acme-dns-servers", "ADDRS", "DNS servers to poll for propagation before validation (comma-separated)")
        .stored().list().if_unset("those of its zone"),
    DNS_CHALLENGE.setting("acme-dns-wait", "TIME", "Propagation timeout, at most 2h; 0 skips the check")
        .stored().if_unset("1m to 60m, by provider").see("dns-providers.md#propagation-timeouts"),
    DNS_CHALLENGE.setting("acme-dns-delay", "TIME", "Fixed delay before the propagation check, at most 2h; replaces the automatic delay")
        .stored().if_unset("automatic, up to 3m"),

    DOCKER.setting("swarm", "BOOL", "Create routes from the labels of Docker services and containers")
        .switch().original(&["Swarm"]).also(&["docker-swarm"]).if_unset("false, or true in legacy Roo's stack file").see("../how-to/migrate-from-legacy-roo.md#change-only-the-image"),
    DOCKER.setting("docker-host", "URL", "Address of the Docker daemon")
        .text().if_unset("unix:///var/run/docker.sock"),
    DOCKER.setting("docker-ca", "FILE", "PEM file with the CA certificates to trust for a remote Docker daemon")
        .text().if_unset("the system's").see("../how-to/swarm.md#remote-docker-daemon"),
    DOCKER.setting("docker-cert", "FILE", "PEM file with the client certificate for a remote Docker daemon")
        .text(),
    DOCKER.setting("docker-key", "FILE", "PEM file with the private key of --docker-cert")
        .text(),
    DOCKER.setting("labels-from", "PROXIES", "Also create routes from the labels of these proxies: traefik, nginx-proxy, nginx-proxy:public, or none; the cluster stores it")
        .stored_for_labels().list().if_unset("as stored").see("../how-to/migrate-from-traefik.md"),
    DOCKER.setting("traefik-entrypoints", "LIST", "What Traefik's entry points mean, as in web=redirect,websecure=https+sso@file,db=tcp:5432,metrics=off, or none; the cluster stores it")
        .stored_for_labels().list().if_unset("as stored"),
    DOCKER.setting("traefik-default-rule", "TEMPLATE", "The rule of Traefik routers that have none, as in Traefik's defaultRule")
        .stored_for_labels().text().see("../reference/traefik.md#default-rule"),
    DOCKER.setting("traefik-transports", "LIST", "What Traefik's serversTransports mean, as in default=insecure,slow=response:5m")
        .stored_for_labels().list().see("../reference/traefik.md#transports"),
    DOCKER.setting("traefik-exposed-by-default", "BOOL", "Also serve the Traefik routers of services without traefik.enable")
        .stored_for_labels().switch().see("../how-to/migrate-from-traefik.md#carry-over-the-static-configuration"),

    DISCOVERY.setting("discovery-ttl", "TIME", "Time after which a silent host or registration expires, 1s to 24h")
        .stored().default("30s").see("../how-to/service-discovery.md"),
    DISCOVERY.setting("hostname", "NAME", "Name of this host")
        .text().if_unset("the machine's").see("discovery.md#host-labels"),
    DISCOVERY.setting("labels", "LABELS", "Labels of this host (comma-separated)")
        .list(),
    DISCOVERY.setting("labels-path", "DIR", "Directory of files with more labels, one per line; changes are picked up")
        .text(),
    DISCOVERY.setting("runtime-labels-file", "FILE", "File for the labels added at run time, relative to --labels-path")
        .text().if_unset("_runtime there, or else a file in the data directory"),
    DISCOVERY.setting("register", "NAME=ADDR", "Register these service instances while this process runs (comma-separated); `false` stops announcing this host")
        .list().output().if_unset("only this host").see("../how-to/dispatch.md"),
    DISCOVERY.setting("dispatch", "ADDR", "Forward http://ADDR/SERVICE/PATH to an instance of that service, bypassing all routes and their policies; a port alone listens on loopback")
        .if_unset("off").see("../how-to/dispatch.md"),
    DISCOVERY.setting("latency-file", "FILE", "Default latency limits of services, from `Perf` in service-manager's conf.json; also --configfile")
        .text().also_flags(&["configfile"]).see("../how-to/dispatch.md#latency-limits"),
    DISCOVERY.setting("node-exporter-port", "PORT", "Port of a Prometheus target whose labels name none")
        .stored().default("9100").see("../how-to/dns-and-prometheus.md#prometheus"),
    DISCOVERY.setting("nats-url", "URLS", "Exchange hosts with Lobby daemons over these NATS servers, as nats:// or tls://[USER:PASSWORD@]HOST[:PORT] (comma-separated)")
        .list().secret().see("discovery.md#nats"),
    DISCOVERY.setting("nats-ca", "FILE", "PEM file with the CA certificates to trust for NATS; requires TLS")
        .text().if_unset("the system's"),
    DISCOVERY.setting("nats-subject", "NAME", "NATS subject of the bus")
        .text().default("lobby.discovery"),
    DISCOVERY.setting("nats-keep-alive", "TIME", "Interval between announcements on the bus")
        .default("5s"),
    DISCOVERY.setting("callback", "COMMAND", "Run this command, without a shell, after the hosts have changed; it reads them as JSON on stdin")
        .text().see("discovery.md#callback"),
    DISCOVERY.setting("callback-cooldown", "TIME", "Minimum pause between two runs of the callback")
        .default("15s"),
    DISCOVERY.setting("callback-first-run-delay", "TIME", "Delay of the callback's first run")
        .default("30s"),
    DISCOVERY.setting("callback-timeout", "TIME", "Kill the callback after this time")
        .default("60s"),
    DISCOVERY.setting("dns-listen", "ADDR", "Serve DNS for *.service.roo and *.node.roo on this address, over UDP and TCP")
        .if_unset("off").see("../how-to/dns-and-prometheus.md#dns"),
    DISCOVERY.setting("gossip-key", "TEXT", "Exchange the registry with other Roos that have this key")
        .text().secret().see("../how-to/other-registries.md#gossip"),
    DISCOVERY.setting("gossip-seeds", "ADDRS", "Gossip members to call first, as HOST[:PORT] (comma-separated) or a file of them")
        .list(),
    DISCOVERY.setting("gossip-listen", "ADDR", "Listener for gossip, if there is a key")
        .default(":6298"),
    DISCOVERY.setting("gossip-advertise", "IP", "The address at which other gossip members reach this one, behind NAT")
        .text().if_unset("the local one"),
    DISCOVERY.setting("gossip-fanout", "N", "Members to call in each round of gossip")
        .default("3"),
    DISCOVERY.setting("gossip-interval", "TIME", "Time between rounds of gossip, or `off`")
        .default("1s"),

    LOGGING.setting("access-log", "WHERE", "Access log: `off`, `stdout` (or `-`), or a file path")
        .stored_unless(access_log::is_file).output().default("off").see("access-log.md"),
    LOGGING.setting("access-log-format", "FORMAT", "Access log format: `json`, `clf` for the combined log format, or `vcombined` for that with the host")
        .stored().default("json"),
    LOGGING.setting("access-log-mask", "BITS", "Shorten clients' addresses in the access log and in spans to these IPv4 and IPv6 prefixes, such as 24,48")
        .stored().list().default("off").see("access-log.md#masked-addresses"),
    LOGGING.setting("access-log-only", "WHICH", "Requests to log: `all`, `errors`, or a sample such as 1% plus all errors")
        .stored().default("all"),
    LOGGING.setting("request-record", "BOOL", "Keep failed and slow requests on disk for seven days")
        .stored().switch().default("true").see("monitoring.md#request-record"),
    LOGGING.setting("audit", "WHERE", "Audit log of API writes: `log`, `off`, or a file path")
        .output().also(&["audit-log"]).default("log").see("../how-to/secure-the-api.md#audit-log"),
    LOGGING.setting("trace", "SHARE", "Sampling rate of the W3C traces that start here; `off` passes trace headers through unchanged")
        .stored().output().if_unset("off; 100% with --otlp-endpoint").see("headers.md#tracing"),
    LOGGING.setting("otlp-endpoint", "URL", "Export spans to this OpenTelemetry collector over OTLP/HTTP, for example http://collector:4318; `env` takes OTEL_EXPORTER_OTLP_ENDPOINT")
        .stored().output().if_unset("off").see("../how-to/monitoring.md#export-traces"),
    LOGGING.setting("otlp-headers", "HEADERS", "Headers for the collector, as NAME=VALUE (comma-separated)")
        .stored().list().secret(),
    LOGGING.setting("notify", "URL", "Post a message to this URL when a problem appears and when it ends, as for ntfy or Slack")
        .stored().output().secret().if_unset("off").see("../how-to/notifications.md"),
    LOGGING.setting("notify-format", "FORMAT", "The body of notifications: text or json")
        .stored().text().if_unset("text if the host contains ntfy, else json").see("../how-to/notifications.md#formats"),
    LOGGING.setting("notify-after", "TIME", "How long a problem must last, or be gone, before that is reported")
        .stored().default("1m").see("../how-to/notifications.md#what-is-reported"),
    LOGGING.setting("debug", "BOOL", "Serve CPU and heap profiles at /debug/pprof/")
        .switch().original(&["Debug"]).see("../how-to/profiling.md"),

    SHUTDOWN.setting("stop-delay", "TIME", "After a stop signal, keep accepting connections this long while /.roo/health and /readyz fail")
        .default("0s").see("../how-to/upgrade.md#graceful-shutdown"),
    SHUTDOWN.setting("drain-timeout", "TIME", "Time for in-flight requests to finish when the node stops")
        .default("25s").in_dev("3s"),
    SHUTDOWN.setting("upgrade-drain-timeout", "TIME", "Time for in-flight requests to finish after `roo upgrade`")
        .stored().default("1h"),

    LEGACY.setting("allow-origin", "ORIGINS", "CORS origins (comma-separated) or * for OPTIONS /roo/v1, and for routes without CORS settings or access restrictions")
        .stored().list().text().original(&["AllowOrigin"]).see("legacy-roo.md#settings"),
    LEGACY.setting("ignore-proxy-options", "BOOL", "Do not apply --allow-origin to routes")
        .stored().switch().original(&["IgnoreProxyOptions"]),
    LEGACY.setting("proxy-daily-limit", "N", "Requests per day and client address, over all routes of this node; 0 is no limit")
        .stored().original(&["ProxyDailyLimit"]).default("0").see("legacy-roo.md#settings"),
    LEGACY.setting("authorize-subpaths", "BOOL", "A grant of /roo/v1/perm also covers the paths below its context")
        .stored().switch().original(&["AuthorizeSubpaths"]).see("legacy-roo.md#permissions"),

    FILE.setting("config", "FILE", "JSON configuration file; flags and environment variables override it; also `roo run FILE`")
        .text().also(&["config-file"]),
];

/// The setting called `name`.
pub(crate) fn by_name(name: &str) -> &'static Setting {
    SETTINGS.iter().find(|setting| setting.name == name).expect("the name stands in the table above")
}
