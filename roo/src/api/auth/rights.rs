//! What the sender of a request may do with which keys.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::StatusCode;
use axum::http::request::Parts;

use super::hosts::Hosts;
use super::session::Session;
use crate::api::ApiError;
use crate::store::keys;

/// Keys by what they begin with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Scope {
    /// Every key.
    All,
    /// Keys that begin with one of these.
    Under(Arc<[String]>),
}

impl Scope {
    /// No key at all.
    pub(crate) fn none() -> Self {
        Self::Under(Arc::from([]))
    }

    /// Keys that begin with one of `prefixes`; an empty one stands for every key.
    pub(crate) fn of(prefixes: &[String]) -> Self {
        if prefixes.iter().any(String::is_empty) { Self::All } else { Self::Under(prefixes.into()) }
    }

    /// Its prefixes, unless it holds every key.
    pub(crate) fn prefixes(&self) -> Option<Vec<String>> {
        match self {
            Self::All => None,
            Self::Under(prefixes) => Some(prefixes.to_vec()),
        }
    }

    fn holds(&self, key: &str) -> bool {
        match self {
            Self::All => true,
            Self::Under(prefixes) => prefixes.iter().any(|prefix| key.starts_with(prefix.as_str())),
        }
    }
}

/// The text of a bearer token.
#[derive(Clone)]
pub(crate) struct Token(Arc<str>);

impl Token {
    pub(super) fn new(text: &str) -> Self {
        Self(text.into())
    }

    pub(super) fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token(..)")
    }
}

/// Who sent a request and what it may do. The layers of [`access`](crate::api::auth) put it into the request; a handler
/// takes it as an argument.
#[derive(Debug, Clone)]
pub(crate) struct Rights {
    /// As in the audit log: the name of a token, `root` or `open`.
    pub(crate) who: Arc<str>,
    /// Where the request came from.
    pub(crate) address: Option<IpAddr>,
    /// Whether a proxy has passed the request on, so that `address` is the proxy's.
    pub(crate) is_forwarded: bool,
    /// The dashboard session, if the request has one.
    pub(crate) session: Option<Arc<Session>>,
    /// The bearer token, if the request has one.
    pub(crate) token: Option<Token>,
    /// Whether `read` also limits status, metrics and the lists, as it does on a locked API.
    pub(crate) limits_lists: bool,
    pub(crate) read: Scope,
    pub(crate) write: Scope,
    /// Their routes may be read and written, besides the keys in `read` and `write`.
    pub(crate) hosts: Hosts,
    /// May do what concerns the whole node or cluster.
    pub(crate) admin: bool,
    /// May be given certificates with their private keys. Nothing else includes this.
    pub(crate) export: bool,
    /// Knows the cluster's secret, or the token that stands in for it.
    pub(crate) root: bool,
    /// What is answered where a right is missing.
    pub(crate) lack: Lack,
}

/// Why a right is missing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lack {
    /// No token was sent.
    NoToken,
    /// No token was sent, by a web page.
    FromAPage,
    /// The token was made for something else.
    OutOfScope,
    /// The caller is an agent, or calls through one, and the agent's token is missing or was made for something else.
    AgentToken,
}

impl Rights {
    /// Everything, as `who`.
    pub(crate) fn all(who: &str) -> Self {
        Self {
            who: who.into(),
            address: None,
            is_forwarded: false,
            session: None,
            token: None,
            limits_lists: false,
            read: Scope::All,
            write: Scope::All,
            hosts: Hosts::default(),
            admin: true,
            export: false,
            root: false,
            lack: Lack::OutOfScope,
        }
    }

    /// Everything, as whoever knows the secret.
    pub(crate) fn root() -> Self {
        Self { root: true, ..Self::all("root") }
    }

    /// These rights, and that to be given private keys.
    pub(crate) fn with_export(self, export: bool) -> Self {
        Self { export, ..self }
    }

    /// Reading some keys and writing some, as `who`.
    pub(crate) fn within(who: &str, read: Scope, write: Scope) -> Self {
        Self { read, write, admin: false, ..Self::all(who) }
    }

    /// These rights, with refusals that name an agent's `--token`.
    pub(crate) fn of_agent(self) -> Self {
        Self { lack: Lack::AgentToken, ..self }
    }

    /// Where the request came from; loopback for the node's own calls. The client of a proxy may be on any machine, so
    /// its address is the unspecified one.
    pub(crate) fn caller(&self) -> IpAddr {
        if self.is_forwarded {
            return Ipv4Addr::UNSPECIFIED.into();
        }
        self.address.unwrap_or(Ipv4Addr::LOCALHOST.into())
    }

    /// Who it is, as in the audit log.
    pub(crate) fn name(&self) -> &str {
        &self.who
    }

    /// Whether the value under `key` may be seen.
    pub(crate) fn may_read(&self, key: &str) -> bool {
        self.read.holds(key) || self.hosts.has_key(key)
    }

    /// Whether the caller has neither a token nor a session.
    pub(crate) fn is_anonymous(&self) -> bool {
        self.token.is_none() && self.session.is_none()
    }

    /// Whether status, metrics and the lists may show what is under `key`.
    pub(crate) fn may_list(&self, key: &str) -> bool {
        !self.limits_lists || self.may_read(key)
    }

    /// As [`may_list`](Self::may_list), for all instances of a service.
    pub(crate) fn may_list_service(&self, name: &str) -> bool {
        !self.limits_lists || self.may_read(&format!("{}{name}:", keys::INSTANCE_PREFIX))
    }

    /// As [`may_list`](Self::may_list). A certificate is also shown to callers that may read routes of its host.
    pub(crate) fn may_list_certificate(&self, name: &str) -> bool {
        let (true, Scope::Under(prefixes)) = (self.limits_lists, &self.read) else { return true };
        let routes = format!("{}{name}:", keys::ROUTE_PREFIX);
        self.may_read(&format!("{}{name}", keys::CERTIFICATE_PREFIX))
            || self.may_read(&routes)
            || prefixes.iter().any(|prefix| prefix.starts_with(&routes))
    }

    /// # Errors
    /// What to answer if `is_listed`, the result of one of the checks above, is false for `key`.
    pub(crate) fn check_listed(&self, is_listed: bool, key: &str) -> Result<(), ApiError> {
        if is_listed { Ok(()) } else { Err(self.refusal(&format!("read {}", self.subject(key)))) }
    }

    /// Whether `key` may be written and deleted. The host `*` gets the requests for all names, so no prefix grants it.
    pub(crate) fn may_write(&self, key: &str) -> bool {
        (self.write.holds(key) || self.hosts.has_key(key)) && (self.admin || !keys::is_of_catch_all(key))
    }

    /// Customer domains give a route the requests of other names, so the right to write that route by `--host` does not
    /// include them.
    pub(crate) fn may_add_domains(&self, route_key: &str) -> bool {
        self.write.holds(route_key)
    }

    /// # Errors
    /// What to answer if `key` may not be read.
    pub(crate) fn check_read(&self, key: &str) -> Result<(), ApiError> {
        if self.may_read(key) { Ok(()) } else { Err(self.refusal(&format!("read {}", self.subject(key)))) }
    }

    /// # Errors
    /// What to answer if `key` may not be written.
    pub(crate) fn check_write(&self, key: &str) -> Result<(), ApiError> {
        if self.may_write(key) {
            return Ok(());
        }
        let reason = if keys::is_of_catch_all(key) { ", since the host `*` needs `--admin`" } else { "" };
        Err(self.refusal(&format!("write {}{reason}", self.subject(key))))
    }

    /// # Errors
    /// What to answer to somebody who may write no key at all.
    pub(crate) fn check_write_any(&self) -> Result<(), ApiError> {
        let may_write_any = self.write != Scope::none() || !self.hosts.is_empty();
        if may_write_any { Ok(()) } else { Err(self.refusal("write anything")) }
    }

    /// # Errors
    /// What to answer to somebody who may not do what concerns the whole node or cluster.
    pub(crate) fn check_admin(&self) -> Result<(), ApiError> {
        if self.admin { Ok(()) } else { Err(self.refusal("administer the cluster")) }
    }

    /// The error for a field of a route or a policy that only an administrator may write.
    pub(crate) fn admin_only(&self, field: &str) -> ApiError {
        self.refusal(&format!("write `{field}` settings, which needs `--admin`"))
    }

    /// # Errors
    /// What to answer to somebody who may not be given private keys.
    pub(crate) fn check_export(&self) -> Result<(), ApiError> {
        match (self.export, self.lack) {
            (true, _) => Ok(()),
            (false, Lack::NoToken | Lack::FromAPage | Lack::AgentToken) => Err(self.refusal("export private keys")),
            (false, Lack::OutOfScope) => Err(ApiError::new(
                StatusCode::FORBIDDEN,
                "export-not-allowed",
                "exporting a private key needs an export token",
            )
            .hint("create one with the root token: `roo token add NAME --export`; then pass it with --token")),
        }
    }

    /// # Errors
    /// What to answer to somebody who may not let others export private keys.
    pub(crate) fn check_grant_export(&self) -> Result<(), ApiError> {
        match self.root {
            true => Ok(()),
            false => Err(ApiError::new(
                StatusCode::FORBIDDEN,
                "export-not-allowed",
                "creating an export token needs the root token",
            )
            .hint("run this on a node with --data-dir, or pass the cluster's secret with --secret")),
        }
    }

    /// The hosts and sites of `roo token add --host` and `--site`, such as ``the host `shop.example` ``.
    fn hosts_and_sites(&self) -> Vec<String> {
        let prefixes = self.write.prefixes().unwrap_or_default();
        let sites = prefixes.iter().filter_map(|prefix| keys::site_of_prefix(prefix));
        let hosts = self.hosts.as_slice().iter().map(|host| format!("the host `{host}`"));
        hosts.chain(sites.map(|site| format!("the site `{site}`"))).collect()
    }

    /// `key` for a refusal. A token for hosts or sites was made without naming keys, so it is told the route or the site.
    fn subject(&self, key: &str) -> String {
        let route = keys::rule_of(key).map(|rule| format!("the route `{rule}`"));
        let site = key.strip_prefix(keys::SITE_PREFIX).and_then(|rest| rest.split_once(':'));
        let named = route.or(site.map(|(name, _)| format!("the site `{name}`")));
        named.filter(|_| !self.hosts_and_sites().is_empty()).unwrap_or_else(|| format!("`{key}`"))
    }

    fn refusal(&self, what: &str) -> ApiError {
        match self.lack {
            Lack::NoToken => ApiError::token_needed(),
            Lack::FromAPage => {
                ApiError::new(StatusCode::FORBIDDEN, "from-a-page", "a web page may not write without the token")
            }
            Lack::AgentToken => {
                ApiError::new(StatusCode::FORBIDDEN, "not-allowed", format!("the agent may not {what}"))
                    .hint("start it with a --token that may; `roo token add` creates one")
            }
            Lack::OutOfScope => {
                let own = self.hosts_and_sites().join(", ");
                let own = if own.is_empty() { own } else { format!("it may use {own}; ") };
                ApiError::new(StatusCode::FORBIDDEN, "not-allowed", format!("the token `{}` may not {what}", self.who))
                    .hint(format!(
                        "{own}an administrator sees its permissions in `roo token ls`, and can add another token"
                    ))
            }
        }
    }
}

impl<S: Sync> FromRequestParts<S> for Rights {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        parts.extensions.get::<Self>().cloned().ok_or_else(ApiError::not_identified)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scope_holds_what_begins_with_one_of_its_prefixes() {
        let scope = Scope::of(&["shop/".to_owned(), "com.roo.host:".to_owned()]);
        for (key, expected) in [("shop/a", true), ("shop", false), ("com.roo.host:a.b:https", true), ("x/shop/", false)]
        {
            assert_eq!(scope.holds(key), expected, "{key}");
        }
        assert!(!Scope::none().holds("a") && Scope::of(&[String::new()]).holds("a"));
    }

    #[test]
    fn a_token_for_hosts_and_sites_is_told_them_instead_of_keys() {
        let docs = Scope::of(&[format!("{}docs:", keys::SITE_PREFIX)]);
        let hosts = Hosts::parse(&["shop.example".to_owned()]).expect("valid");
        let rights = Rights { hosts, ..Rights::within("ci", docs.clone(), docs) };
        for (key, expected) in [
            ("com.roo.host:bank.example:https", "may not write the route `bank.example:https`"),
            ("com.roo.site:blog:versions", "may not write the site `blog`"),
            ("app/a", "may not write `app/a`"),
        ] {
            let error = format!("{:?}", rights.check_write(key));
            assert!(error.contains(expected), "{error}");
            assert!(error.contains("it may use the host `shop.example`, the site `docs`;"), "{error}");
        }
    }

    #[test]
    fn reading_and_writing_are_two_rights() {
        let rights = Rights {
            read: Scope::of(&["a/".to_owned()]),
            write: Scope::of(&["b/".to_owned()]),
            admin: false,
            ..Rights::all("ci")
        };
        assert!(rights.may_read("a/1") && !rights.may_read("b/1"));
        assert!(rights.may_write("b/1") && !rights.may_write("a/1"));
        for refused in [rights.check_read("b/1"), rights.check_write("a/1"), rights.check_admin()] {
            assert_eq!(refused.err().map(|error| error.code), Some("not-allowed"));
        }
    }
}
