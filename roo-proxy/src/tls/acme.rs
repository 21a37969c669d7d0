//! The certificates that answer tls-alpn-01 challenges (RFC 8737).

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use roo_route::HostName;
use rustls::sign::CertifiedKey;

use crate::tls::certificate::{CertificateError, unchecked_key};

/// Name → what answers its challenge. Answered whichever listener for https is asked, as long as the snapshot holds it.
#[derive(Clone, Default)]
pub struct TlsAnswers(pub(crate) HashMap<HostName, Arc<CertifiedKey>>);

impl TlsAnswers {
    /// Builds a snapshot of all pending challenges; of two answers for a name the later one wins.
    pub fn new(answers: impl IntoIterator<Item = (HostName, TlsAnswer)>) -> TlsAnswers {
        TlsAnswers(answers.into_iter().map(|(name, answer)| (name, answer.0)).collect())
    }

    /// How many names have a pending challenge.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// What is shown for one name.
#[derive(Clone)]
pub struct TlsAnswer(Arc<CertifiedKey>);

impl TlsAnswer {
    /// From a certificate and its private key, both PEM. The certificate is not looked into: what makes it an answer is
    /// an extension that nobody but a CA understands, and marked as critical (RFC 8737 §3).
    ///
    /// # Errors
    ///
    /// Says which of the two is no PEM of its kind.
    pub fn from_pem(chain_pem: &str, key_pem: &str) -> Result<TlsAnswer, CertificateError> {
        Ok(TlsAnswer(Arc::new(unchecked_key(chain_pem, key_pem)?)))
    }
}

impl fmt::Debug for TlsAnswers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}
