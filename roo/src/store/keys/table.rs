//! One row for each key or key prefix of Roo. A key has the row with the longest matching prefix.

/// How a value is stored.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Value {
    Plain,
    /// Encrypted with the cluster secret.
    Sealed,
    /// A document in which only the secrets are encrypted.
    SealedSecrets,
}

/// Whose data it is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Writer {
    /// A write is refused once the store has reached `--store-bytes`.
    User,
    /// Credentials and security settings. Roo cannot recreate them, and a full store still takes them.
    Admin,
    /// Roo writes it by itself, and recreates it when it is gone.
    Roo,
    /// As `Roo`: the issuer's state of one certificate name.
    Issuer,
}

/// What a restore does with it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Restore {
    Copied,
    /// Copied, after a check of each entry that the new cluster already has.
    Checked,
    /// It describes only what the nodes were doing at the time.
    Skipped,
}

pub(crate) struct Row {
    prefix: &'static str,
    pub(crate) value: Value,
    pub(crate) writer: Writer,
    pub(crate) restore: Restore,
    pub(crate) level: u8,
}

macro_rules! table {
    ($($(#[$doc:meta])+ $name:ident = $prefix:literal, $value:ident, $writer:ident, $restore:ident, $level:literal;)*) => {
        $($(#[$doc])+ pub(crate) const $name: &str = $prefix;)*

        /// The feature level that the cluster needs before a key is written. Every cluster has level 10.
        pub(crate) mod level {
            $(pub(crate) const $name: u8 = $level;)*
        }

        const ROWS: &[Row] = &[$(Row {
            prefix: $name,
            value: Value::$value,
            writer: Writer::$writer,
            restore: Restore::$restore,
            level: level::$name,
        }),*];
    };
}

table! {
    /// `<host>[:<port>]:<scheme>[<path>][;<name>]`: a destination URL or a route document. The Docker watchers write it too.
    ROUTE_PREFIX = "com.roo.host:", SealedSecrets, User, Checked, 10;
    /// Who last changed a route through the API.
    ROUTE_AUTHOR = "com.roo.host-author", Plain, Roo, Skipped, 10;
    /// `<name>`: a named policy.
    POLICY_PREFIX = "com.roo.policy:", Sealed, User, Checked, 10;
    /// `<name>`: the `hosts` and `except` of a named policy, for a node that cannot decrypt it and must close those routes.
    POLICY_HOSTS_PREFIX = "com.roo.policy-hosts:", Plain, User, Copied, 10;
    /// `<name>`: the set of `roo apply` that owns a named policy.
    POLICY_SET_PREFIX = "com.roo.policy-set:", Plain, Roo, Copied, 10;
    /// Empty keys whose revisions coordinate applies.
    APPLY_PREFIX = "com.roo.apply.", Plain, Roo, Skipped, 10;
    /// Which file of `--apply` is the current one.
    APPLIED_FILE = "com.roo.apply.file", Sealed, Roo, Skipped, 10;
    /// `<host or rule>`: a pause.
    PAUSE_PREFIX = "com.roo.pause:", Plain, User, Copied, 10;
    /// `<name>`: a customer domain, from `roo domain` or from the node that asked for approval.
    DOMAIN_PREFIX = "com.roo.domain:", Plain, User, Checked, 10;
    /// `manual:<network>`: a ban from `roo ban`.
    BAN_PREFIX = "com.roo.ban:", Plain, User, Copied, 10;
    /// `<network>`: a ban from the node that saw the offence.
    AUTOMATIC_BAN_PREFIX = "com.roo.ban:automatic:", Plain, Roo, Copied, 10;
    /// `<number>`: a chunk of CrowdSec's decisions, from the holder of the lock `crowdsec`.
    CROWDSEC_PREFIX = "com.roo.ban:crowdsec:", Plain, Roo, Copied, 10;
    /// `<hash of the URL>`: the networks that it listed last, from the holder of its lock.
    ADDRESS_LIST_PREFIX = "com.roo.address-list:", Plain, Roo, Copied, 10;
    /// The latest purge of the response cache.
    CACHE_PURGE = "com.roo.purge", Plain, Roo, Skipped, 10;
    /// `<rule>`: the latest versions of a route, from the leader.
    HISTORY_PREFIX = "com.roo.history:", Sealed, Roo, Copied, 10;
    /// The revision up to which the history is recorded.
    HISTORY_CURSOR = "com.roo.history-cursor", Plain, Roo, Skipped, 10;
    /// `<kind>:<time>-<random>`: who has changed pauses, named policies or manual bans, from the same transaction.
    CHANGE_PREFIX = "com.roo.change:", Plain, Roo, Copied, 11;
    /// `<name>:versions`: the current and the previous version. `<name>:chunk:<hash>`: a part of a file or a manifest.
    SITE_PREFIX = "com.roo.site:", Plain, User, Checked, 10;
    /// Empty; its revision orders the changes of sites.
    SITE_CHANGE = "com.roo.site-change", Plain, Roo, Copied, 10;
    /// `<service>:<instance>`: an instance, from the registrar. Callers can read the value.
    INSTANCE_PREFIX = "com.roo.service:", Plain, User, Copied, 10;
    /// `<name>`: a host and its labels, bound to a lease.
    HOST_PREFIX = "com.roo.registry.host:", Plain, Roo, Skipped, 10;
    /// `<image>`: the ports that it exposes, from a node that has the image.
    IMAGE_PREFIX = "com.roo.image:", Plain, Roo, Copied, 10;
    /// `report`: label problems and service outages, from the holder of the lock `swarm`.
    SWARM_PREFIX = "com.roo.swarm.", Plain, Roo, Skipped, 10;
    /// The stored settings, the change that is being applied, and the latest changes.
    SETTINGS = "com.roo.settings", Sealed, Admin, Copied, 10;
    /// The other proxies whose labels need no consent. In data of format 9, also `--labels-from` and the settings for Traefik.
    LABEL_SETTINGS = "com.roo.label-settings", Plain, Roo, Copied, 10;
    /// `swarm` or `<node>`: the routes of stopped services or containers, from the writer of these routes, bound to its lease.
    STOPPED_PREFIX = "com.roo.stopped:", Plain, Roo, Skipped, 10;
    /// `<service>`: its current image and its latest deployments, from the node that sees the service.
    DEPLOYMENT_PREFIX = "com.roo.deployment:", Plain, Roo, Skipped, 10;
    /// `<rule>`: empty. `roo route wait` has seen `/` of that route work.
    WORKING_ROOT_PREFIX = "com.roo.working-root:", Plain, Roo, Skipped, 10;
    /// Reported problems and undelivered notifications, from the holder of the lock `notify`.
    NOTIFY = "com.roo.notify", Plain, Roo, Skipped, 10;
    /// `<policy>`: the same for the webhook of a named policy.
    POLICY_NOTIFY_PREFIX = "com.roo.notify:", Plain, Roo, Skipped, 11;
    /// `<host, rule or node>`: a mute, from `roo notify mute`.
    MUTE_PREFIX = "com.roo.mute:", Plain, User, Skipped, 11;
    /// `<ID>`: an accepted finding, from `roo doctor accept`.
    ACCEPTED_PREFIX = "com.roo.accepted:", Plain, Admin, Copied, 10;
    /// `<node>`: empty. That node waits beside an unused volume, so the other new nodes wait too.
    UNUSED_VOLUME_PREFIX = "com.roo.unused-volume:", Plain, Roo, Skipped, 10;
    /// `<what>`: the holder of a lock, bound to a lease.
    LOCK_PREFIX = "com.roo.lock:", Plain, Roo, Skipped, 10;
    /// `<name>`: a certificate and its key, issued or imported.
    CERTIFICATE_PREFIX = "com.roo.cache:", Sealed, Admin, Checked, 10;
    /// `<name>`: a client certificate for upstreams, and its key.
    CLIENT_CERTIFICATE_PREFIX = "com.roo.client-certificate:", Sealed, Admin, Checked, 10;
    /// `<directory>`: the ACME account.
    ACCOUNT_PREFIX = "com.roo.acme.account:", Sealed, Roo, Copied, 10;
    /// `<directory>`: what is known of the CA.
    LEDGER_PREFIX = "com.roo.acme.ledger:", Sealed, Roo, Copied, 10;
    /// `<name>`: the order in flight.
    ORDER_PREFIX = "com.roo.acme.order:", Sealed, Issuer, Copied, 10;
    /// `<name>`: the last result of each challenge type.
    SPENT_PREFIX = "com.roo.acme.spent:", Sealed, Issuer, Copied, 10;
    /// `<name>`: failures and the next retry.
    ATTEMPTS_PREFIX = "com.roo.acme.attempts:", Sealed, Issuer, Copied, 10;
    /// `<name>`: the CA's renewal window.
    RENEWAL_PREFIX = "com.roo.acme.renewal:", Sealed, Issuer, Copied, 10;
    /// `<name>`: since when it is unused.
    UNUSED_PREFIX = "com.roo.acme.unused:", Sealed, Issuer, Copied, 10;
    /// `<name>`: the problems that its probe found.
    PROBE_PREFIX = "com.roo.acme.probe:", Sealed, Issuer, Copied, 10;
    /// `<name>`: a request of `roo cert renew` or `roo cert revoke`.
    WISH_PREFIX = "com.roo.acme.wish:", Sealed, Admin, Copied, 10;
    /// `<name>:<server>`: an acme-dns account, which the user's CNAME record points at.
    DNS_ACCOUNT_PREFIX = "com.roo.acme.dns-account:", Sealed, Admin, Copied, 10;
    /// `<domain>`: the visited names below wildcards.
    VISITED_PREFIX = "com.roo.acme.visited:", Plain, Roo, Copied, 10;
    /// `<token>`: an http-01 key authorization.
    ANSWER_PREFIX = "com.roo.acme.answer:", Plain, Roo, Copied, 10;
    /// `<name>`: a tls-alpn-01 key authorization.
    TLS_ANSWER_PREFIX = "com.roo.acme.tls-answer:", Plain, Roo, Copied, 10;
    /// The internal CA.
    INTERNAL_CA = "com.roo.ca", Sealed, Roo, Copied, 10;
    /// The keys of session tickets.
    TICKETS = "com.roo.tickets", Sealed, Roo, Copied, 10;
    /// The key of sticky session cookies.
    STICKY = "com.roo.sticky", Sealed, Roo, Copied, 10;
    /// `<name>`: the rights of an API token.
    TOKEN_PREFIX = "com.roo.token:", Sealed, Admin, Copied, 10;
    /// `true` after `roo api lock`. Data of format 9 may have `default`, which counts as absent.
    API_LOCK = "com.roo.api-lock", Plain, Admin, Checked, 10;
    /// Present after `roo api unlock`.
    API_UNLOCK = "com.roo.api-unlock", Plain, Admin, Skipped, 10;
    /// `<name>`: the dashboard sessions of a token that were logged out.
    LOGOUT_PREFIX = "com.roo.logout:", Plain, Roo, Copied, 10;
    /// `<hash>`: the single sign-on sessions of a user that have ended.
    REVOCATION_PREFIX = "com.roo.revocation:", Plain, Roo, Copied, 10;
    /// `<end>-<id>`: the refresh token and claims of a single sign-on session. The proxy seals it with a key derived from `STICKY`.
    RENEWED_SESSION_PREFIX = "com.roo.session:", Plain, Roo, Skipped, 10;
    /// The progress of a secret rotation. It contains the new secret, sealed with the old one under this name.
    SECRET = "com.roo.secret", Plain, Admin, Copied, 10;
    /// `<id>`: the progress of one node.
    SECRET_NODE_PREFIX = "com.roo.secret.node:", Plain, Admin, Copied, 10;
}

/// The row of all other keys.
const OTHER: Row = Row {
    prefix: "",
    value: Value::Plain,
    writer: Writer::User,
    restore: Restore::Copied,
    level: roo_kv::OLDEST_LEVEL,
};

pub(crate) fn row(key: &str) -> &'static Row {
    if !key.starts_with(super::ROO_PREFIX) {
        return &OTHER;
    }
    ROWS.iter().filter(|row| key.starts_with(row.prefix)).max_by_key(|row| row.prefix.len()).unwrap_or(&OTHER)
}

/// The prefixes of the rows that `matches` accepts.
pub(crate) fn prefixes(matches: fn(&Row) -> bool) -> Vec<&'static str> {
    ROWS.iter().filter(|row| matches(row)).map(|row| row.prefix).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_row_is_reachable_and_has_a_known_level() {
        for own in ROWS {
            assert_eq!(ROWS.iter().filter(|row| row.prefix == own.prefix).count(), 1, "{}", own.prefix);
            assert_eq!(row(&format!("{}x", own.prefix)).prefix, own.prefix);
            assert!((roo_kv::OLDEST_LEVEL..=roo_kv::FEATURE_LEVEL).contains(&own.level), "{}", own.prefix);
        }
    }

    /// A restore and a secret rotation go by prefix, so they would try to decrypt such a value.
    #[test]
    fn no_plain_row_is_below_a_sealed_one() {
        for sealed in prefixes(|row| row.value == Value::Sealed) {
            assert!(ROWS.iter().all(|row| !row.prefix.starts_with(sealed) || row.value == Value::Sealed), "{sealed}");
        }
    }
}
