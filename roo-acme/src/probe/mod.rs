//! What may be wrong with a name, seen from here: a hint for people, never in the way of an order.
//!
//! The cluster may be seen otherwise from outside (address translation, balancers, a DNS of its own), so a finding
//! proves nothing, and no finding neither.

pub(crate) mod reachability;
mod request;

use std::time::Duration;

use bytes::Bytes;
use hickory_proto::rr::rdata::CAA;
use hickory_proto::rr::{RData, RecordType};
use http::Request;
use http_body_util::Full;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::config::authority::AcmeConfig;
use crate::config::challenge::{Challenge, ProbeConfig};
use crate::dns::{Lookup, parse};
use crate::http_client::WebClient;
use crate::probe::reachability::SelfCheck;
use crate::storage::record::{self, RecordError};
use crate::storage::timestamp;

/// What a look at a name has found.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probe {
    /// When.
    #[serde(with = "timestamp")]
    pub at: Timestamp,
    /// What seems wrong, a sentence each; empty if nothing does.
    pub findings: Vec<String>,
}

impl Probe {
    /// The stored form, behind a version byte.
    pub fn encode(&self) -> Vec<u8> {
        record::encode(self)
    }

    /// Reads any stored version.
    pub fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        record::decode(bytes)
    }
}

/// Looks at `name`, bounded in time. What cannot be found out is no finding.
pub(crate) async fn look(
    config: &AcmeConfig,
    probe: &ProbeConfig,
    name: &str,
    check: Option<&SelfCheck>,
    has_failed: bool,
    account: Option<&str>,
    now: Timestamp,
) -> Probe {
    let looking = async {
        let Ok(lookup) = Lookup::new(probe.resolver) else { return Vec::new() };
        let (addresses, caa) = tokio::join!(
            addresses(config, probe, &lookup, name, check, has_failed),
            caa(config, &lookup, name, account)
        );
        addresses.into_iter().chain(caa).collect()
    };
    let findings = tokio::time::timeout(WITHIN, looking).await.unwrap_or_default();
    Probe { at: now, findings }
}

/// Whether the name leads somewhere, and whether we are there.
async fn addresses(
    config: &AcmeConfig,
    probe: &ProbeConfig,
    lookup: &Lookup,
    name: &str,
    check: Option<&SelfCheck>,
    has_failed: bool,
) -> Vec<String> {
    let kinds = config.challenges.for_name(name, None).unwrap_or_default();
    // By dns-01 alone it need not lead anywhere.
    if kinds.iter().all(|kind| *kind == Challenge::Dns01) || !has_failed && config.challenges.may_start_with_dns() {
        return Vec::new();
    }
    let Ok(found) = lookup.addresses(name).await else { return Vec::new() };
    if found.is_empty() {
        return vec![match lookup.exists(name).await {
            Ok(false) => format!("{name} does not exist in the DNS (NXDOMAIN)"),
            _ => format!("the DNS has neither an A nor an AAAA record for {name}"),
        }];
    }
    match check.filter(|_| kinds.contains(&Challenge::Http01)) {
        Some(check) => reachability::findings(name, &found, probe.http_port, check, has_failed).await,
        None => Vec::new(),
    }
}

/// Whether CAA records forbid this CA (RFC 8659) or this `account` (RFC 8657): those of the closest name above that has any count.
async fn caa(config: &AcmeConfig, lookup: &Lookup, name: &str, account: Option<&str>) -> Option<String> {
    let is_wildcard = name.starts_with("*.");
    let mut at = parse(name.strip_prefix("*.").unwrap_or(name)).ok()?;
    let records = loop {
        let found = lookup.records(&at, RecordType::CAA, "the CAA records").await.ok()?;
        let found: Vec<CAA> = found
            .into_iter()
            .filter_map(|data| match data {
                RData::CAA(caa) => Some(caa),
                _ => None,
            })
            .collect();
        if !found.is_empty() {
            break found;
        }
        at = at.base_name();
        if at.num_labels() == 0 {
            return None;
        }
    };
    let allowed = allowed(&records, is_wildcard)?;
    let identities = identities(config).await.filter(|identities| !identities.is_empty())?;
    let (ours, others): (Vec<_>, Vec<_>) = allowed.into_iter().partition(|(ca, _)| identities.contains(ca));
    if !ours.is_empty() {
        let (pinned, account) = (ours.into_iter().map(|(_, uri)| uri).collect::<Option<Vec<_>>>()?, account?);
        return pinned.iter().all(|uri| uri != account).then(|| {
            let pinned = pinned.join(", ");
            format!("the CAA records of {at} allow only the account {pinned}: add one with accounturi={account}")
        });
    }
    let others: Vec<String> = others.into_iter().map(|(ca, _)| ca).collect();
    let whom = if others.is_empty() { "no CA at all".to_owned() } else { format!("{} only", others.join(", ")) };
    Some(format!("the CAA records of {at} allow {whom}, and this CA is {}", identities.join(", ")))
}

/// The CAs that `records` allow, each with its `accounturi`; `None` if they say nothing of that kind (RFC 8659 sections 4.2
/// and 4.3).
fn allowed(records: &[CAA], is_wildcard: bool) -> Option<Vec<(String, Option<String>)>> {
    let parse = |caa: &CAA| {
        let text = String::from_utf8_lossy(&caa.value);
        let ca = text.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
        let mut parameters = text.split(';').filter_map(|parameter| parameter.split_once('='));
        let account = parameters.find(|(tag, _)| tag.trim().eq_ignore_ascii_case("accounturi"));
        (ca, account.map(|(_, uri)| uri.trim().to_owned()))
    };
    let of =
        |tag: &str| -> Vec<_> { records.iter().filter(|caa| caa.tag.eq_ignore_ascii_case(tag)).map(parse).collect() };
    let (issue, wild) = (of("issue"), of("issuewild"));
    let values = if is_wildcard && !wild.is_empty() { wild } else { issue };
    (!values.is_empty()).then(|| values.into_iter().filter(|(ca, _)| !ca.is_empty()).collect())
}

/// What the CA calls itself in CAA records (RFC 8555 section 7.1.1).
async fn identities(config: &AcmeConfig) -> Option<Vec<String>> {
    #[derive(Deserialize)]
    struct Directory {
        meta: Meta,
    }
    #[derive(Deserialize)]
    struct Meta {
        #[serde(rename = "caaIdentities", default)]
        identities: Vec<String>,
    }
    let request = Request::get(&config.directory).body(Full::new(Bytes::new())).ok()?;
    let (_, body) = WebClient::new(config.trust().ok()?, VISIT_WITHIN).send(request).await.ok()?;
    let directory: Directory = serde_json::from_slice(&body).ok()?;
    Some(directory.meta.identities.into_iter().map(|identity| identity.to_ascii_lowercase()).collect())
}

/// For all of it.
const WITHIN: Duration = Duration::from_secs(20);
const VISIT_WITHIN: Duration = Duration::from_secs(5);

#[cfg(test)]
mod tests {
    use super::*;

    fn caa(tag: &str, value: &str) -> CAA {
        let mut caa = CAA::new_issue(false, None, Vec::new());
        (caa.tag, caa.value) = (tag.to_owned(), value.as_bytes().to_vec());
        caa
    }

    #[test]
    fn caa_records_allow_what_they_name() {
        let le = caa("issue", "letsencrypt.org; validationmethods=dns-01");
        let other = caa("issue", " Other.example ");
        let nobody_wild = caa("issuewild", ";");
        let mail = caa("iodef", "mailto:a@shop.example");
        let of = |records: &[&CAA], wild| {
            let records: Vec<CAA> = records.iter().map(|caa| (*caa).clone()).collect();
            allowed(&records, wild)
        };
        let names =
            |names: &[&str]| Some(names.iter().map(|name| ((*name).to_owned(), None::<String>)).collect::<Vec<_>>());
        assert_eq!(of(&[&le, &other, &mail], false), names(&["letsencrypt.org", "other.example"]));
        assert_eq!(of(&[&le], true), names(&["letsencrypt.org"]));
        assert_eq!(of(&[&le, &nobody_wild], true), names(&[]));
        assert_eq!(of(&[&le, &nobody_wild], false), names(&["letsencrypt.org"]));
        assert_eq!(of(&[&nobody_wild], false), None);
        assert_eq!(of(&[&mail], false), None);
        let pinned = caa("issue", "ca.example; a=b ; AccountURI = https://ca.example/Acct?id=1");
        assert_eq!(
            of(&[&pinned], false),
            Some(vec![("ca.example".into(), Some("https://ca.example/Acct?id=1".into()))])
        );
    }
}
