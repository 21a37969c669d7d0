//! The one list of everything in use that expires, with its findings and its metric.

use jiff::{SignedDuration, Timestamp};
use roo_route::ShellWord;

use super::Monitor;
use super::finding::{Finding, Severity};
use crate::api::auth::token_cache::TokenBook;
use crate::api::{Api, Rights};
use crate::features::certs::Certs;
use crate::features::certs::client_certificates::ClientCertificateBook;
use crate::features::certs::expiry::Expiry;
use crate::metrics::help::gauge_header;
use crate::model::check::Check;
use crate::store::{clock, keys};

/// How many days ahead each kind is reported.
const CLIENT_TLS_DAYS: i64 = 30;
const TOKEN_DAYS: i64 = 14;
const ROOT_DAYS: i64 = 90;
/// A token with a shorter lifetime is meant to expire.
const TOKEN_LIFETIME_MIN: SignedDuration = SignedDuration::from_hours(30 * 24);
/// Roo cannot know whether clients still have an earlier root, so the error ends this long after that root's end.
const EARLIER_ROOT_REPORTED_FOR: SignedDuration = SignedDuration::from_hours(7 * 24);

/// What the list needs beyond the monitor's other state.
pub(super) struct Sources {
    client_certificates: ClientCertificateBook,
    tokens: TokenBook,
}

impl Sources {
    pub(super) fn new(api: &Api, certs: &Certs) -> Self {
        Self { client_certificates: certs.client_certificates.clone(), tokens: api.policy.tokens.clone() }
    }
}

enum Kind {
    Certificate,
    ClientCertificate,
    /// Each with the CA's name.
    ClientCa(String),
    RevocationList(String),
    InternalRoot,
    Token,
}

struct Item {
    kind: Kind,
    /// Unique within its kind. For a client CA or a revocation list, it is the origin.
    name: String,
    expiry: Expiry,
}

impl Item {
    fn label(&self) -> &'static str {
        match self.kind {
            Kind::Certificate => "certificate",
            Kind::ClientCertificate => "client-certificate",
            Kind::ClientCa(_) => "client-ca",
            Kind::RevocationList(_) => "revocation-list",
            Kind::InternalRoot => "internal-root",
            Kind::Token => "token",
        }
    }

    fn severity(&self, now: Timestamp) -> Option<Severity> {
        self.expiry.is_due(now).then(|| Severity::error_if(self.expiry.at <= now))
    }

    /// `None` for a server certificate, which the check `certificate` reports together with its failed orders.
    fn finding(&self, now: Timestamp) -> Option<Finding> {
        let name = &self.name;
        let severity = self.severity(now)?;

        let (what, fix) = match &self.kind {
            Kind::Certificate => return None,
            Kind::ClientCertificate => (
                format!("the upstream client certificate {name}"),
                format!("replace it with `roo cert client add {} --cert FILE --key FILE`", ShellWord(name)),
            ),
            Kind::ClientCa(ca) => (
                format!("the client CA {ca:?} of route {name}"),
                "set client_tls.ca to the CA's new certificate, or remove the CA from it".to_owned(),
            ),
            Kind::RevocationList(ca) => (
                format!("the revocation list of {ca:?} in route {name}"),
                "set client_tls.crl to the CA's current list; the old one stays in force until then".to_owned(),
            ),
            Kind::InternalRoot => (
                "the internal CA's earlier root certificate, which clients may have installed,".to_owned(),
                "install the one that `roo ca root` prints on every client; Roo cannot check that, and reports this until a week \
                 after that date"
                    .to_owned(),
            ),
            Kind::Token => (
                format!("the token {name}"),
                format!("give its users a new one from `roo token add`, then run `roo token rm {}`", ShellWord(name)),
            ),
        };

        let verb = if self.expiry.at <= now { "expired" } else { "expires" };
        let finding = Finding::new(Check::Expiry, severity, format!("{what} {verb} at {}", self.expiry.at), fix);
        Some(finding.about(format!("{} {name}", self.label())))
    }
}

impl Monitor {
    pub(super) async fn expiry_findings(&self) -> Vec<Finding> {
        let items = self.expiring().await;
        let now = clock::now();
        items.iter().filter_map(|item| item.finding(now)).collect()
    }

    /// `roo_expiry_seconds` in the Prometheus text format.
    pub(super) async fn expiry_gauge(&self, rights: &Rights) -> String {
        let certificates = self.certificates.in_use().into_iter();
        let mut items: Vec<_> =
            certificates.map(|(name, expiry)| Item { kind: Kind::Certificate, name, expiry }).collect();
        items.extend(self.expiring().await);

        let now = clock::now();
        items.retain(|item| match item.kind {
            Kind::Certificate => rights.may_list_certificate(&item.name),
            _ => rights.may_list(keys::ROUTE_PREFIX),
        });
        let line = |item: &Item| {
            let state = match item.severity(now) {
                None => "ok",
                Some(Severity::Warning) => "warning",
                Some(Severity::Error) => "error",
            };
            let (kind, name, end) = (item.label(), &item.name, item.expiry.at.as_second());
            format!("roo_expiry_seconds{{kind=\"{kind}\",name={name:?},state=\"{state}\"}} {end}\n")
        };
        let header = items.first().map(|_| gauge_header("roo_expiry_seconds"));
        header.into_iter().chain(items.iter().map(line)).collect()
    }

    /// Everything but the server certificates.
    async fn expiring(&self) -> Vec<Item> {
        let mut items = Vec::new();
        if self.certificates.uses_internal() {
            items.extend(self.internal_root().await);
        }
        items.extend(self.of_routes());
        let mut tokens = self.expiry.tokens.lifetimes();
        tokens.retain(|(_, start, end)| end.duration_since(*start) >= TOKEN_LIFETIME_MIN);
        tokens.sort();
        let token = |(name, start, end)| Item { kind: Kind::Token, name, expiry: Expiry::new(start, end, TOKEN_DAYS) };
        items.extend(tokens.into_iter().map(token));
        items
    }

    /// The root certificate that expires next. The current one is always at least nine months from its end.
    async fn internal_root(&self) -> Option<Item> {
        let (ends, now) = (self.vault.internal_root_ends().await?, clock::now());
        let end = ends.into_iter().find(|end| now.duration_since(*end) < EARLIER_ROOT_REPORTED_FOR)?;
        let expiry = Expiry::new(Timestamp::UNIX_EPOCH, end, ROOT_DAYS);
        Some(Item { kind: Kind::InternalRoot, name: "root".to_owned(), expiry })
    }

    /// The upstream client certificates that routes name, and for each origin the client CA and the list that expire first.
    fn of_routes(&self) -> Vec<Item> {
        let summary = self.routes.state().summary();
        let stored = self.expiry.client_certificates.facts();

        let mut items = Vec::new();
        for (name, facts) in stored.iter().filter(|(name, _)| summary.client_certificates.contains(*name)) {
            let expiry = Expiry::new(facts.not_before, facts.not_after, CLIENT_TLS_DAYS);
            items.push(Item { kind: Kind::ClientCertificate, name: name.clone(), expiry });
        }
        for (rule, all) in &summary.client_tls {
            for (is_list, kind) in [(false, Kind::ClientCa as fn(String) -> Kind), (true, Kind::RevocationList)] {
                let first = all.iter().filter(|it| it.is_revocation_list == is_list).min_by_key(|it| it.not_after);
                items.extend(first.map(|it| {
                    let expiry = match is_list {
                        true => Expiry::of_revocation_list(it.not_before, it.not_after, CLIENT_TLS_DAYS),
                        false => Expiry::new(it.not_before, it.not_after, CLIENT_TLS_DAYS),
                    };
                    Item { kind: kind(it.ca.clone()), name: rule.origin_text(), expiry }
                }));
            }
        }
        items
    }
}
