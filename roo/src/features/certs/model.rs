//! Certificates, accounts and the internal CA. A type that holds a private key has no `Debug`.

use roo_acme::{Managed, Probe, Reason, Revoked, Wish};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::model::{Success, Time, external};

/// Every state that a name can have.
pub(crate) const STATES: [&str; 6] = ["ready", "waiting", "failed", "expired", "revoked", "unused"];

/// A certificate, or a name that waits for one.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct Certificate {
    pub(crate) name: String,
    #[schemars(extend("enum" = STATES))]
    pub(crate) state: String,
    pub(crate) note: String,
    #[serde(flatten)]
    pub(crate) issued: Option<Issued>,
    /// Failed orders since the last success.
    pub(crate) failures: u32,
    pub(crate) next_try: Option<Time>,
    pub(crate) last_error: Option<String>,
    pub(crate) last_error_at: Option<Time>,
    #[schemars(with = "Option<external::CertificateRequest>")]
    pub(crate) asked: Option<Wish>,
    /// The wildcard whose certificate is served instead.
    pub(crate) served_by: Option<String>,
    pub(crate) waits: Option<Wait>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Issued {
    pub(crate) names: Vec<String>,
    pub(crate) issuer: String,
    /// The CA's directory URL, `internal`, or where it was imported from.
    pub(crate) source: String,
    #[schemars(with = "external::Managed")]
    pub(crate) managed: Managed,
    pub(crate) not_before: Time,
    pub(crate) not_after: Time,
    pub(crate) serial: String,
    #[schemars(extend("x-nullable" = true))]
    pub(crate) renew_at: Option<Time>,
    #[schemars(with = "Option<external::Revoked>", extend("x-nullable" = true))]
    pub(crate) revoked: Option<Revoked>,
}

#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub(crate) struct CertificateDetails {
    #[serde(flatten)]
    pub(crate) summary: Certificate,
    pub(crate) routes: Vec<String>,
    /// The key type.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) key: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) fingerprint_sha256: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) chain_length: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) second: Option<SecondCertificate>,
    #[schemars(with = "Option<external::Probe>")]
    pub(crate) probe: Option<Probe>,
    /// The last result of each challenge type that was tried, the oldest first.
    pub(crate) challenges: Vec<ChallengeResult>,
    /// The URLs of the cluster's ACME accounts, in the order of the CAs.
    pub(crate) accounts: Vec<String>,
    /// Set while a requested renewal is pending.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) renewal_request: Option<RenewalRequest>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct RenewalRequest {
    /// The errors of the request's own attempts. Null while it has yet to try a challenge type or a CA.
    pub(crate) error: Option<String>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct ChallengeResult {
    #[serde(rename = "type")]
    pub(crate) kind: String,
    pub(crate) at: Time,
    /// Null if it worked.
    pub(crate) error: Option<String>,
}

/// The certificate with the second key type.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct SecondCertificate {
    pub(crate) key: String,
    pub(crate) serial: String,
    pub(crate) not_after: Time,
    pub(crate) fingerprint_sha256: String,
}

/// Why a certificate is not ordered now.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Wait {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) until: Option<Time>,
    pub(crate) why: String,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Import {
    /// The chain as PEM.
    pub(crate) certificate: String,
    /// The private key as PEM.
    pub(crate) key: String,
    /// Import it even if it has expired.
    #[serde(default)]
    pub(crate) force: bool,
    #[serde(default = "by_import")]
    #[schemars(with = "external::Managed")]
    pub(crate) managed: Managed,
    /// The directory URL of the CA that issued it.
    pub(crate) source: Option<String>,
}

fn by_import() -> Managed {
    Managed::Import
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Imported {
    pub(crate) names: Vec<String>,
    pub(crate) issuer: String,
    pub(crate) serial: String,
    pub(crate) not_after: Time,
    #[schemars(with = "external::Managed")]
    pub(crate) managed: Managed,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) warnings: Vec<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct KeyPair {
    /// The chain as PEM.
    pub(crate) certificate: String,
    /// The private key as PEM.
    pub(crate) key: String,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub(crate) struct Exported {
    /// The chain as PEM.
    pub(crate) certificate: String,
    /// The private key as PEM.
    pub(crate) key: String,
    /// The pair with the second key type.
    pub(crate) second: Option<KeyPair>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Revoke {
    #[schemars(with = "external::RevocationReason")]
    #[serde(default)]
    pub(crate) reason: Reason,
    /// Order a replacement.
    #[serde(default = "yes")]
    pub(crate) renew: bool,
}

fn yes() -> bool {
    true
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Requested {
    pub(crate) name: String,
    #[schemars(with = "external::CertificateRequest")]
    pub(crate) asked: Wish,
}

#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct CertificateDeleted {
    pub(crate) name: String,
    pub(crate) ok: Success,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct RolledOver {
    pub(crate) accounts: Vec<String>,
    pub(crate) ok: Success,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Ca {
    pub(crate) root: CaCertificate,
    /// Without one, the root signs.
    pub(crate) intermediate: Option<CaCertificate>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct CaCertificate {
    pub(crate) subject: String,
    pub(crate) not_before: Time,
    pub(crate) not_after: Time,
    pub(crate) serial: String,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct ClientCertificate {
    pub(crate) name: String,
    pub(crate) names: Vec<String>,
    pub(crate) issuer: String,
    pub(crate) not_before: Time,
    pub(crate) not_after: Time,
    pub(crate) serial: String,
}

/// The certificate that is served, or a `note` on why there is none.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
pub(crate) struct ServedCertificate {
    pub(crate) state: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) issuer: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) not_after: Option<Time>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) note: Option<String>,
}
