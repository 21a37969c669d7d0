//! The accounts of the simulated CA.

use bytes::Bytes;
use http::Response;
use serde_json::{Value, json};

use super::{Ca, problem, reply};

/// Accounts by their public keys; the position is the account's number.
#[derive(Default)]
pub(super) struct Accounts {
    keys: Vec<Value>,
    /// The accounts below this number are deactivated.
    deactivated: usize,
    /// The status of responses to a deactivated account.
    status: u16,
    is_eab_used: bool,
}

impl Accounts {
    /// Handles `newAccount`. EAB credentials work once, as Google's do.
    pub(super) fn register(&mut self, base: &str, header: &Value, payload: &Value) -> Response<Bytes> {
        if payload["contact"][0].as_str().is_some_and(|contact| contact.ends_with("@example.com")) {
            return problem(400, "invalidContact", "contact email has forbidden domain", 0);
        }
        let has_eab = payload["externalAccountBinding"].is_object();
        if has_eab && std::mem::replace(&mut self.is_eab_used, true) {
            return problem(403, "unauthorized", "the external account key has been used", 0);
        }
        let (status, number) = match self.keys.iter().position(|key| *key == header["jwk"]) {
            Some(number) if number < self.deactivated => return self.deactivation(),
            Some(number) => (200, number),
            None if payload["onlyReturnExisting"] == true => {
                return problem(400, "accountDoesNotExist", "no account", 0);
            }
            None => {
                self.keys.push(header["jwk"].clone());
                (201, self.keys.len() - 1)
            }
        };
        reply(status, &format!("{base}/account/{number}"), &json!({ "status": "valid" }))
    }

    /// The response to a request that a deactivated account has signed.
    pub(super) fn refusal(&self, header: &Value) -> Option<Response<Bytes>> {
        let number: usize = header["kid"].as_str()?.rsplit('/').next()?.parse().ok()?;
        (number < self.deactivated).then(|| self.deactivation())
    }

    fn deactivation(&self) -> Response<Bytes> {
        problem(self.status, "unauthorized", "not active", 0)
    }
}

impl Ca {
    /// How many accounts were registered.
    pub(crate) fn accounts(&self) -> usize {
        self.state().accounts.keys.len()
    }

    /// Deactivates all accounts; their requests get this status.
    pub(crate) fn deactivate_accounts(&self, status: u16) {
        let accounts = &mut self.state().accounts;
        (accounts.deactivated, accounts.status) = (accounts.keys.len(), status);
    }
}
