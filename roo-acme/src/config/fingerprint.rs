//! Detects a change of the ACME or DNS settings without storing them.

use aws_lc_rs::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::config::authority::{AcmeConfig, Authority};
use crate::dns::{DnsConfig, DnsWriter};

/// 32 bits of a hash over the settings that can make an order fail: too few to recover a token from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Fingerprint(u32);

impl Fingerprint {
    pub(crate) fn of(authority: &Authority) -> Self {
        let settings: Value = match authority {
            Authority::Acme(cas) => cas.iter().map(ca_settings).collect(),
            Authority::Internal | Authority::Off => Value::Null,
        };

        let hash = digest(&SHA256, settings.to_string().as_bytes());
        Self(u32::from_be_bytes(hash.as_ref().first_chunk().copied().unwrap_or_default()))
    }
}

fn ca_settings(config: &AcmeConfig) -> Value {
    let eab = config.external_account.as_ref().map(|eab| (&eab.key_id, &eab.hmac));
    let roots = config.extra_roots_pem.as_deref().map(String::from_utf8_lossy);
    let challenges = &config.challenges;
    let dns = challenges.dns().map(dns_settings);

    json!([
        config.directory,
        config.email,
        config.profile,
        eab,
        roots,
        challenges.preference,
        challenges.dns_delay,
        dns
    ])
}

fn dns_settings(dns: &DnsConfig) -> Value {
    let account = match &dns.writer {
        DnsWriter::Update(update) => json!([update.key, update.algorithm as u8, update.secret]),
        DnsWriter::AcmeDns(api) => json!([api.url, api.accounts]),
        DnsWriter::Hook(_) => Value::Null,
        DnsWriter::Provider(provider) => json!(provider.variables()),
    };

    json!([dns.writer.destination(), account, dns.resolver, dns.servers, dns.wait])
}
