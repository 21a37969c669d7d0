//! Checks whether a CA could issue, without an order. A fallback CA gets no order until the first CA fails.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use http::Request;
use http_body_util::Full;
use serde::Deserialize;
use serde::de::IgnoredAny;

use crate::config::authority::AcmeConfig;
use crate::error::OrderErrorKind;
use crate::http_client::WebClient;
use crate::schedule::failure::one_line;
use crate::schedule::ledger::Ledger;

const TIMEOUT: Duration = Duration::from_secs(8);

/// Why an order at a CA would fail.
#[derive(Debug, Clone)]
pub struct CaProblem {
    /// Decides the fix.
    pub kind: OrderErrorKind,
    /// One line.
    pub message: String,
}

impl CaProblem {
    fn new(kind: OrderErrorKind, message: &str) -> Self {
        Self { kind, message: one_line(message) }
    }
}

/// RFC 8555 section 7.1.1.
#[derive(Deserialize)]
struct Directory {
    /// Distinguishes a directory from other JSON.
    #[serde(rename = "newOrder")]
    _new_order: String,
    #[serde(default)]
    meta: Meta,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Meta {
    external_account_required: bool,
    profiles: BTreeMap<String, IgnoredAny>,
}

/// Compares the CA's directory with `config`, and reports a registration that has failed. Sends one request.
///
/// `ledger` is the CA's stored ledger, and `has_account` is whether an account at the CA is stored.
pub async fn ca_problem(config: &AcmeConfig, ledger: &Ledger, has_account: bool) -> Option<CaProblem> {
    let meta = match fetch_directory(config).await {
        Ok(directory) => directory.meta,
        Err(error) => return Some(CaProblem::new(OrderErrorKind::CaUnreachable, &error)),
    };

    if let Some(profile) = config.profile.as_ref().filter(|profile| !meta.profiles.contains_key(*profile)) {
        return Some(CaProblem::new(OrderErrorKind::Profile, &format!("it has no profile {profile:?}")));
    }
    if has_account {
        return None;
    }

    if config.external_account.is_none() {
        let problem = CaProblem::new(OrderErrorKind::ExternalAccount, "it requires external account binding (EAB)");
        return meta.external_account_required.then_some(problem);
    }
    let kind = if config.email.is_some() { OrderErrorKind::ExternalAccount } else { OrderErrorKind::Contact };
    Some(CaProblem::new(kind, ledger.registration_error.as_ref()?))
}

async fn fetch_directory(config: &AcmeConfig) -> Result<Directory, String> {
    let trust = config.trust().map_err(|error| error.to_string())?;
    let request = Request::get(&config.directory).body(Full::new(Bytes::new())).map_err(|error| error.to_string())?;

    let response = WebClient::new(trust, TIMEOUT).send(request).await;
    let (status, body) = response.map_err(|error| format!("cannot fetch its directory: {error}"))?;
    serde_json::from_slice(&body).map_err(|_| format!("its response ({status}) is not an ACME directory"))
}
