//! Our account at the CA: one per directory for the whole cluster.

use std::time::Duration;

use instant_acme::{Account, CertificateIdentifier, Error, Identifier, NewOrder};
use jiff::Timestamp;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use serde::{Deserialize, Serialize};

use super::error::Fault;
use super::http::Https;
use super::key::Key;
use super::nonce::with_nonces;
use super::order::{Listed, Order};
use super::retry::with_retries;
use super::signed_request::Caller;
use crate::cert::renewal::Window;
use crate::cert::{Certificate, Reason};
use crate::config::authority::AcmeConfig;
use crate::config::settings::Settings;
use crate::error::AuthorityError;

/// An account ready for use.
pub(crate) struct Session {
    account: Account,
    caller: Caller,
}

/// What is stored of an account. No `Debug`: it holds the key.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct StoredAccount {
    /// The account's URL, its name at the CA (RFC 8555 section 7.3).
    pub(crate) url: String,
    /// The account's key, PKCS#8 PEM.
    pub(crate) key_pem: String,
    /// The key that is taking its place; which of the two the CA knows must be asked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) next_key_pem: Option<String>,
    /// The contact that the CA was told last, empty = none; `None` if that is not known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) contact: Option<String>,
    /// The URL of the account that the CA no longer accepted when this one was registered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) replaces: Option<String>,
}

impl Session {
    /// Registers an account with the key in `key_pem` and agrees to the CA's terms, as using `--acme-directory` implies. If
    /// this `is_retry`, the CA is first asked whether an earlier attempt has registered the key.
    pub(crate) async fn register(
        config: &AcmeConfig,
        settings: &Settings,
        key_pem: String,
        is_retry: bool,
    ) -> Result<StoredAccount, Fault> {
        let caller = Caller::new(Https::new(config, settings)?, &config.directory, "", Key::new(&key_of(&key_pem)?)?);
        if is_retry && let Some(url) = caller.find_its_own().await? {
            return Ok(StoredAccount { url, key_pem, ..StoredAccount::default() });
        }
        let (mut contact, eab) = (contact_of(config), config.external_account.as_ref());
        if eab.is_some() && contact.is_none() {
            return Err(Fault::NeedsContact);
        }
        let is_of_contact =
            |fault: &Fault| fault.is_of_type("invalidContact") || fault.is_of_type("unsupportedContact");
        let mut registered = caller.register(contact.as_deref(), eab).await;
        if let Err(fault) = &registered
            && is_of_contact(fault)
            && eab.is_none()
            && contact.take().is_some()
        {
            tracing::warn!(directory = config.directory, %fault, "registering without a contact; correct or remove --acme-email");
            registered = caller.register(None, None).await;
        }
        let url = registered.map_err(|fault| match fault {
            Fault::Refused { ref reason } if is_of_contact(&fault) => {
                Fault::Refused { reason: reason.with_hint("set --acme-email to an address that the CA accepts") }
            }
            _ if eab.is_none() && fault.is_of_type("externalAccountRequired") => {
                AuthorityError::ExternalAccount { url: config.directory.clone() }.into()
            }
            Fault::Refused { reason } if eab.is_some() => Fault::Refused {
                reason: reason.with_hint("EAB credentials may expire or work only once: check --acme-eab"),
            },
            fault => fault,
        })?;
        Ok(StoredAccount { url, key_pem, contact: Some(contact.unwrap_or_default()), ..StoredAccount::default() })
    }

    /// The account's URL.
    pub(crate) fn url(&self) -> &str {
        self.caller.account()
    }

    /// Whether the CA confirms that the account can no longer be used. One request.
    pub(crate) async fn is_deactivated(&self) -> bool {
        self.caller.is_deactivated().await
    }

    /// Uses a stored account; asks the CA for its directory only.
    pub(crate) async fn restore(
        config: &AcmeConfig,
        settings: &Settings,
        stored: &StoredAccount,
    ) -> Result<Self, Fault> {
        let http = Https::new(config, settings)?;
        let key = key_of(&stored.key_pem)?;
        let caller = Caller::new(http.clone(), &config.directory, &stored.url, Key::new(&key)?);
        let builder = Account::builder_with_http(Box::new(http));
        let account = builder.from_parts(stored.url.clone(), key, config.directory.clone()).await?;
        Ok(Self { account, caller })
    }

    /// Has the CA take the account's next key (RFC 8555 section 7.3.5), unless it has taken it before. After
    /// [`Fault::Refused`] and [`Fault::AccountGone`] it surely does not know the next one.
    pub(crate) async fn change_key(
        config: &AcmeConfig,
        settings: &Settings,
        stored: &StoredAccount,
        next_pem: &str,
    ) -> Result<(), Fault> {
        let (key, next) = (Key::new(&key_of(&stored.key_pem)?)?, Key::new(&key_of(next_pem)?)?);
        let caller = Caller::new(Https::new(config, settings)?, &config.directory, &stored.url, key);
        if caller.knows(&next).await? {
            return Ok(());
        }
        let Err(fault) = caller.change_key(&next).await else { return Ok(()) };
        // Not every CA that can't do it says so in a way that is known to mean no: what counts is which key it knows.
        if !caller.knows(&next).await? && caller.knows_its_own().await? {
            return Err(Fault::refused(fault.to_string()));
        }
        Err(fault)
    }

    /// Tells the CA whom to write to (RFC 8555 section 7.3.2), and gives what was told.
    pub(crate) async fn tell_contact(&self, config: &AcmeConfig) -> Result<String, Fault> {
        let contact = contact_of(config);
        let told: Vec<&str> = contact.iter().map(String::as_str).collect();
        with_nonces!(self.account.update_contacts(&told))?;
        Ok(contact.unwrap_or_default())
    }

    /// A new order for `name` (RFC 8555 section 7.4), in place of the certificate `replaced` if the CA can know that
    /// (RFC 9773 section 5).
    pub(crate) async fn order(
        &self,
        name: &str,
        profile: Option<&str>,
        replaced: Option<&Certificate>,
    ) -> Result<Order, Fault> {
        let identifiers = [name.parse().map_or_else(|_| Identifier::Dns(name.to_owned()), Identifier::Ip)];
        let mut request = NewOrder::new(&identifiers);
        if let Some(profile) = profile {
            request = request.profile(profile);
        }
        let leaf = replaced.and_then(leaf_of);
        if let Some(id) = leaf.as_ref().and_then(|leaf| CertificateIdentifier::try_from(leaf).ok()) {
            let mut replacing = NewOrder::new(&identifiers).replaces(id);
            if let Some(profile) = profile {
                replacing = replacing.profile(profile);
            }
            match with_nonces!(self.account.new_order(&replacing)) {
                Ok(order) => return Ok(Order::new(order)),
                Err(error) if concerns_replacing(&error) => {
                    tracing::debug!(name, %error, "ordering without the ARI `replaces` field");
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(Order::new(with_nonces!(self.account.new_order(&request))?))
    }

    /// The profile with which `name` is ordered. Let's Encrypt signs IP addresses only under `shortlived`.
    pub(crate) fn profile_for<'a>(&self, name: &str, configured: Option<&'a str>) -> Option<&'a str> {
        const FOR_ADDRESSES: &str = "shortlived";
        let applies = name.parse::<std::net::IpAddr>().is_ok() && self.check_profile(FOR_ADDRESSES).is_ok();
        if applies { Some(FOR_ADDRESSES) } else { configured }
    }

    /// Whether the CA has the profile `wanted`; [`Fault::Profile`] if not.
    pub(crate) fn check_profile(&self, wanted: &str) -> Result<(), Fault> {
        let mut offered: Vec<&str> = self.account.profiles().map(|profile| profile.name).collect();
        if offered.contains(&wanted) {
            return Ok(());
        }
        offered.sort_unstable();
        let offered = if offered.is_empty() { "none".to_owned() } else { offered.join(", ") };
        Err(Fault::Profile { wanted: wanted.to_owned(), offered })
    }

    /// When the CA would like `certificate` to be renewed, how long not to ask again, and the URL of its explanation
    /// (RFC 9773 section 4); `None` if the certificate has no id there, [`Fault::Silent`] if the CA gives no such advice.
    pub(crate) async fn renewal(
        &self,
        certificate: &Certificate,
    ) -> Result<Option<(Window, Duration, Option<String>)>, Fault> {
        let leaf = leaf_of(certificate);
        let Some(id) = leaf.as_ref().and_then(|leaf| CertificateIdentifier::try_from(leaf).ok()) else {
            return Ok(None);
        };
        match self.account.renewal_info(&id).await {
            Ok((info, retry_after)) => {
                let at = |time: i64| Timestamp::from_second(time).unwrap_or(Timestamp::MAX);
                let (start, end) = (info.suggested_window.start, info.suggested_window.end);
                // RFC 9773 section 4.2: such a window counts as no response.
                if end <= start {
                    return Err(Fault::Unreachable {
                        reason: "its renewal window does not end after its start".into(),
                    });
                }
                let (start, end) = (at(start.unix_timestamp()), at(end.unix_timestamp()));
                Ok(Some((Window { start, end }, retry_after, info.explanation_url)))
            }
            Err(Error::Unsupported(_)) => Err(Fault::Silent),
            Err(error) => Err(error.into()),
        }
    }

    /// Has the CA revoke a certificate of this account.
    pub(crate) async fn revoke(&self, leaf: &[u8], reason: Reason) -> Result<(), Fault> {
        self.caller.revoke(leaf, code_of(reason)).await
    }

    /// Has the CA revoke the certificate whose key is `key_pem`. It needs no account.
    pub(crate) async fn revoke_with_key(
        config: &AcmeConfig,
        settings: &Settings,
        key_pem: &str,
        leaf: &[u8],
        reason: Reason,
    ) -> Result<(), Fault> {
        let key = key_of(key_pem).and_then(|der| Key::new(&der));
        let key = key.map_err(|_| Fault::refused("the certificate's key type cannot sign a request"))?;
        Caller::new(Https::new(config, settings)?, &config.directory, "", key).revoke(leaf, code_of(reason)).await
    }

    /// The URLs of our orders; `None` if the CA keeps no list of them. Several exchanges.
    pub(crate) async fn listed(&self) -> Result<Option<Vec<String>>, Fault> {
        self.caller.orders().await
    }

    /// What the order at `url` is for; [`Fault::Refused`] if the CA shows it no more.
    pub(crate) async fn glance(&self, url: &str) -> Result<Listed, Fault> {
        self.caller.look(url).await
    }

    /// The order at `url`; [`Fault::OrderGone`] if the CA does not know it.
    pub(crate) async fn resume(&self, url: &str) -> Result<Order, Fault> {
        match with_retries!(async { with_nonces!(self.account.order(url.to_owned())).map_err(Fault::from) }) {
            Ok(order) => Ok(Order::new(order)),
            // An order of another account, a URL of another server, or forgotten: in each case not ours to use.
            Err(Fault::Refused { reason }) => Err(Fault::OrderGone { reason: reason.text }),
            Err(fault) => Err(fault),
        }
    }
}

impl StoredAccount {
    /// Whether the CA is known to have been told the contact that is configured.
    pub(crate) fn has_contact_of(&self, config: &AcmeConfig) -> bool {
        self.contact == Some(contact_of(config).unwrap_or_default())
    }
}

fn contact_of(config: &AcmeConfig) -> Option<String> {
    config.email.as_ref().map(|email| format!("mailto:{}", email.trim()))
}

fn key_of(pem: &str) -> Result<PrivatePkcs8KeyDer<'static>, Fault> {
    Ok(PrivatePkcs8KeyDer::from_pem_slice(pem.as_bytes()).map_err(|_| BAD_KEY)?)
}

/// RFC 5280 section 5.3.1.
fn code_of(reason: Reason) -> u8 {
    match reason {
        Reason::Unspecified => 0,
        Reason::KeyCompromise => 1,
        Reason::AffiliationChanged => 3,
        Reason::Superseded => 4,
        Reason::CessationOfOperation => 5,
    }
}

fn leaf_of(certificate: &Certificate) -> Option<CertificateDer<'static>> {
    CertificateDer::from_pem_slice(certificate.chain_pem.as_bytes()).ok()
}

/// Whether the order may well succeed if it does not say what it replaces: the CA gives no advice on renewals, or
/// does not know the certificate, or knows of another order that replaces it (RFC 9773 section 5).
fn concerns_replacing(error: &Error) -> bool {
    match error {
        Error::Unsupported(_) => true,
        Error::Api(problem) => {
            let kind = problem.r#type.as_deref().unwrap_or_default();
            let detail = problem.detail.as_deref().unwrap_or_default();
            kind.ends_with(":alreadyReplaced") || kind.ends_with(":malformed") || detail.contains("replace")
        }
        other => other.to_string().contains("replaces"),
    }
}

const BAD_KEY: instant_acme::Error = instant_acme::Error::KeyRejected;

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use super::*;
    use crate::storage::record;

    #[test]
    fn decodes_the_first_released_format() {
        let stored = b"\x01{\"url\":\"https://ca.example/account/1\",\"key_pem\":\"key\"}";
        let account: StoredAccount = record::decode(stored).unwrap();
        assert_eq!(account.url, "https://ca.example/account/1");
        assert_eq!(record::encode(&account), stored);
    }
}
