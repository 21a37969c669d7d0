//! Certificates for Roo: when to order, challenges, orders, renewal, the internal CA.
//!
//! This crate owns the small [`Vault`] trait for storing and publishing; whoever runs an [`Issuer`]
//! plugs a store in. It knows nothing of that store, of routes, or of where names come from.
//!
//! # Example
//!
//! Keep a certificate for one name. The issuer writes it to the vault, and the caller reports in `stored` what the vault holds:
//!
//! ```no_run
//! use std::sync::Arc;
//!
//! use roo_acme::{AcmeConfig, Inventory, Issuer, LETS_ENCRYPT_STAGING, Names, Vault};
//! use tokio::sync::{mpsc, watch};
//! use tokio_util::sync::CancellationToken;
//!
//! async fn issue(vault: Arc<impl Vault>, stored: watch::Receiver<Inventory>, shutdown: CancellationToken) {
//!     let mut names = Names::default();
//!     names.insert_mut("shop.example".to_owned(), None);
//!     // Send other names to change the set, or one name to order it first.
//!     let (_names, wanted) = watch::channel(names);
//!     let (_first, urgent) = mpsc::channel(16);
//!
//!     let ca = AcmeConfig { directory: LETS_ENCRYPT_STAGING.to_owned(), ..AcmeConfig::lets_encrypt() };
//!     Issuer::new(vault, ca.into(), wanted, stored, urgent).run(shutdown).await;
//! }
//! ```
//!
//! # Vocabulary
//!
//! - **name**: a DNS name somebody wants served over TLS (`shop.example`, `*.shop.example`).
//! - **authority**: who signs: ACME directories in order of preference, Roo's own CA, or nobody ([`Authority`]).
//! - **certificate**: chain and private key for one name ([`Certificate`]); [`Facts`] is what may be shown of it.
//! - **order**: one attempt at an authority to get a certificate; it is stored, so another node can finish it.
//! - **challenge**: a way to prove a name to an authority ([`Challenge`]); **answer**: what it then finds on every node.
//! - **claim**: the lease under which one node of the cluster issues ([`Claim`]); writes are fenced by it.
//! - **wish**: what a person asks for a name, to be fulfilled by whoever holds the claim ([`Wish`]).
//! - **renewal**: when the authority would like a certificate to be renewed ([`Renewal`], RFC 9773).
//! - **ledger**: how a CA fares and what was spent of its limits ([`Limits`]), for the whole cluster ([`Ledger`]).
//! - **attempts**: how often a name failed, why, and when it is tried again ([`Attempts`]).
//!
//! # What always holds
//!
//! - Only the holder of the claim talks to the authority; after the claim it checks the store again.
//! - An order is stored before it is made at the authority, and is looked for and finished rather than repeated.
//! - A name that failed is not tried before its back-off is over, whichever node is asked, and across restarts.
//!   Changed settings end the back-off once.
//! - Private keys leave this crate only as values for the vault; they have no `Debug` and are never logged.
//!
//! # Layout
//!
//! Layers, lowest first: `public_suffix`, `directories` (well-known CAs), `error`, `http_client`, `storage` (the vault trait and the record
//! format), `cert` (certificates, keys, import, the internal CA), `dns` (dns-01 providers and lookups), `config`, `acme` (the
//! RFC 8555 client), `probe` (DNS, CAA and reachability checks), `schedule` (what is due, at which CA, within which rate
//! limits), `issuer` (the loop, and the components that work under the issuer lock).

mod acme;
mod cert;
mod config;
mod directories;
mod dns;
mod error;
mod http_client;
mod issuer;
mod probe;
mod public_suffix;
mod schedule;
mod storage;

pub use cert::import::{IMPORTED, ImportError};
pub use cert::internal_ca::{
    CaCertificate, CaFacts, InternalError, internal_ca_facts, internal_root_ends, internal_root_pem,
};
pub use cert::inventory::{ByName, Inventory, IssuerKind, Names};
pub use cert::keys::{KeyKind, Keys, UnknownKey};
pub use cert::links::{CertificateLinks, public_key_of};
pub use cert::renewal::{Renewal, Window, renew_at};
pub use cert::tls_alpn::{TlsAlpnError, temporary_certificate, tls_alpn_certificate};
pub use cert::{Certificate, CertificateError, Details, Facts, Managed, Pair, Reason, Revoked};
pub use config::authority::{AcmeConfig, Authority};
pub use config::ca_list::{Cas, ExternalAccount};
pub use config::challenge::{Challenge, Challenges, ProbeConfig, UnknownChallenge};
pub use config::clock::Clock;
pub use config::customers::Customers;
pub use config::eligibility::is_public_name;
pub use config::rate_limits::{Limit, Limits, registered_domain};
pub use config::settings::Settings;
pub use config::transport::{Exchange, Transport};
pub use directories::{LETS_ENCRYPT_PRODUCTION, LETS_ENCRYPT_STAGING};
pub use dns::{
    AcmeDns, AcmeDnsAccount, AddressRecords, DnsConfig, DnsHook, DnsProvider, DnsUpdate, DnsVariables, DnsWriter,
    ProviderVariable, PublishedAddresses, ServedAddresses, TsigAlgorithm, addresses_of, leads_somewhere,
};
pub use error::{AuthorityError, OrderErrorKind};
pub use http_client::Verifier;
pub use issuer::account::account_url;
pub use issuer::account::rollover::{RollOverError, roll_over};
pub use issuer::ca_check::{CaProblem, ca_problem};
pub use issuer::left_over_txt::left_over_txt;
pub use issuer::order::stored::order_waits_for;
pub use issuer::{CLAIM, Issuer};
pub use probe::Probe;
pub use schedule::attempts::Attempts;
pub use schedule::challenge_history::{ChallengeHistory, ChallengeResult};
pub use schedule::ledger::Ledger;
pub use schedule::on_demand::{Noted, Visited};
pub use schedule::replace_at;
pub use schedule::request::{Meant, Revocation, Wish, Wishes};
pub use schedule::waiting::{NameRecords, Waiting, unprovable, waiting};
pub use schedule::wildcard::{ChosenCertificate, choose_certificate, wildcard_above};
pub use storage::record::RecordError;
pub use storage::{Answer, Claim, Item, Vault, VaultError, Version};
