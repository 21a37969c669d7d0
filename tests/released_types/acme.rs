//! The released types of `roo-acme`.

use std::collections::BTreeMap;
use std::error::Error;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use roo_acme::*;
use rustls::client::danger::ServerCertVerifier;
use rustls_pki_types::CertificateDer;

released! {
    struct AcmeConfig {
        directory: String, email: Option<String>, extra_roots_pem: Option<Vec<u8>>, verifier: Option<Verifier>,
        external_account: Option<ExternalAccount>, challenges: Challenges, limits: Limits, profile: Option<String>,
        rehearsal: Option<Box<AcmeConfig>>,
    }
    struct AcmeDns { url: String, accounts: BTreeMap<String, AcmeDnsAccount> }
    enum Answer {
        Http { token: String, key_authorization: String }, TlsAlpn { name: String, key_authorization: String },
    }
    enum Authority { Acme(Cas), Internal, Off }
    enum AuthorityError {
        Directory { url: String, reason: String }, Email { email: String }, Roots { reason: String },
        ExternalAccount { url: String }, NoSystemRoots { reason: String },
    }
    struct CaCertificate { subject: String, not_before: Timestamp, not_after: Timestamp, serial: String }
    struct CaFacts { root: CaCertificate, intermediate: Option<CaCertificate> }
    struct Certificate {
        names: Vec<String>, chain_pem: String, key_pem: String, authority: String, issuer: String,
        not_before: Timestamp, not_after: Timestamp, serial: String, managed: Managed, revoked: Option<Revoked>,
        second: Option<Pair>,
    }
    enum CertificateError {
        Chain { reason: String }, Leaf { reason: String }, Key, KeyMismatch,
        Names { names: Vec<String>, wanted: String },
    }
    enum Challenge { Http01, TlsAlpn01, Dns01 }
    struct Claim { what: String, lease: u64, fence: u64 }
    struct Details { key: String, leaf: CertificateDer<'static>, chain_len: usize }
    struct DnsConfig {
        writer: DnsWriter, resolver: Option<SocketAddr>, servers: Vec<SocketAddr>, port: u16, wait: Duration,
    }
    struct DnsHook { program: PathBuf, timeout: Duration }
    struct DnsUpdate { host: String, port: u16, key: String, algorithm: TsigAlgorithm, secret: String }
    enum DnsWriter { Update(DnsUpdate), AcmeDns(AcmeDns), Hook(DnsHook), Provider(DnsProvider) }
    struct Facts {
        names: Vec<String>, authority: String, issuer: String, not_before: Timestamp, not_after: Timestamp,
        serial: String, managed: Managed, revoked: Option<Revoked>,
    }
    enum ImportError {
        NoKey, Password, NoCertificate, NoLeaf { count: usize }, Truncated { number: usize }, RsaSize { bits: usize },
        NoNames, Expired { not_after: Timestamp }, Certificate(CertificateError),
    }
    enum InternalError { Vault(VaultError), Record(RecordError), Signing(rcgen::Error), Certificate(CertificateError) }
    enum Item {
        Account { directory: String }, Ledger { directory: String }, Order { name: String },
        Certificate { name: String }, Attempts { name: String }, Spent { name: String }, Wish { name: String },
        Renewal { name: String }, Unused { name: String }, Probe { name: String },
        DnsAccount { name: String, server: String }, InternalCa,
    }
    enum KeyKind { P256, P384, Rsa2048 }
    struct Keys { first: KeyKind, second: Option<KeyKind> }
    struct Limit { count: u32, window: Duration }
    struct Limits { orders: Option<Limit>, domain: Option<Limit>, exact: Option<Limit>, failures: Option<Limit> }
    enum Managed { Automatic, Import }
    enum Noted { New, Again, Nothing, Full }
    struct Pair { chain_pem: String, key_pem: String }
    struct Probe { at: Timestamp, findings: Vec<String> }
    struct ProbeConfig { resolver: Option<SocketAddr>, http_port: u16 }
    enum Reason { Unspecified, KeyCompromise, AffiliationChanged, Superseded, CessationOfOperation }
    enum RecordError { Empty, Version { version: u8 }, Body(serde_json::Error) }
    struct Renewal { serial: String, window: Option<Window>, ask_at: Timestamp }
    struct Revocation { reason: Reason, renew: bool, serial: Option<String>, meant: Option<Meant> }
    struct Revoked { at: Timestamp, reason: Reason, renew: bool }
    enum RollOverError { Busy, Vault(VaultError), Ca { directory: String, reason: String } }
    struct Settings {
        claim_ttl: Duration, claim_retry: Duration, order_timeout: Duration, http_timeout: Duration,
        concurrent_orders_max: usize, look_again: Duration, retire_after: Option<Duration>, keys: Keys, clock: Clock,
        transport: Option<Arc<dyn Transport>>,
    }
    enum TsigAlgorithm { HmacSha256, HmacSha512 }
    enum VaultError {
        ClaimLost { what: String }, Unavailable { source: Box<dyn Error + Send + Sync> },
        Unreadable { item: Item, source: Box<dyn Error + Send + Sync> },
    }
    struct Verifier(Arc<dyn ServerCertVerifier>)
    struct Version(u64)
    struct Waiting { until: Timestamp, why: String }
    struct Window { start: Timestamp, end: Timestamp }
    struct Wish { at: Timestamp, revoke: Option<Revocation> }
}

extensible! {
    struct Attempts {
        failures: u32, refusals: u32, last_error: String, last_at: Timestamp, next_at: Timestamp,
        challenge: Option<Challenge>, cas: BTreeMap<String, _>, revocation: bool,
    }
    struct CertificateLinks {
        public_key: Vec<u8>, subject: Vec<u8>, issuer: Vec<u8>, has_names: bool, is_intermediate: bool,
    }
    enum DnsProviderKind { Cloudflare, Desec, DigitalOcean, Hetzner, Ovh, Route53 }
    struct ExternalAccount { key_id: String }
    struct Ledger { failures: u32, paused_until: Timestamp }
    struct Meant { authority: String }
}
