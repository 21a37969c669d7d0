//! Why an exchange failed.

use std::io;

use super::message::MESSAGE_BYTES_MAX;

#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("the peer does not speak Roo's gossip protocol; use the port of its --gossip-listen")]
    Protocol,
    #[error("the gossip keys differ; set the same --gossip-key on all members")]
    WrongKey,
    #[error("one member runs Roo 0.1.0, whose gossip has no TLS; upgrade that member")]
    NoTls,
    #[error("TLS has failed: {0}")]
    Tls(rustls::Error),
    #[error("a gossip message has {0} bytes, and the limit is {MESSAGE_BYTES_MAX}")]
    TooLong(usize),
    #[error("too many large gossip messages are in flight")]
    Busy,
    #[error("{0}")]
    Invalid(String),
    #[error("the peer refused: {0}")]
    Refused(String),
    #[error("the peer did not answer in time; check that this is the port of its --gossip-listen")]
    Timeout,
    #[error("this is the address of this process")]
    OwnAddress,
    #[error(transparent)]
    Io(io::Error),
}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Self {
        use rustls::AlertDescription::AccessDenied;
        match error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
            Some(rustls::Error::InvalidCertificate(_) | rustls::Error::AlertReceived(AccessDenied)) => Self::WrongKey,
            Some(other) => Self::Tls(other.clone()),
            None => Self::Io(error),
        }
    }
}
