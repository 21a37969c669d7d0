//! The last failed connection to an instance, as the route's status and DNS need it.

use std::io::{self, ErrorKind};

use super::connection::ConnectError;
use super::tls_error::TlsError;

#[derive(Clone)]
pub(crate) struct ConnectFailure {
    pub(crate) kind: ConnectFailureKind,
    /// With the system's own error.
    pub(crate) text: String,
    /// Whether `text` reports nothing but `ECONNREFUSED`.
    pub(crate) is_connection_refused: bool,
}

#[derive(Clone)]
pub(crate) enum ConnectFailureKind {
    /// No server listens at the address.
    Refused,
    /// The address does not respond.
    Unreachable,
    PermissionDenied,
    /// Roo's own machine cannot make the connection, as when it has no free port.
    Local,
    /// The address filter refuses it.
    Forbidden,
    Tls(TlsError),
    /// The server closed the connection during the TLS handshake, or stayed silent.
    TlsUnanswered,
    Http2,
}

impl ConnectFailure {
    pub(crate) fn of(error: &ConnectError) -> ConnectFailure {
        let kind = match error {
            ConnectError::Refused(error) => ConnectFailureKind::of_system(error),
            ConnectError::Timeout => ConnectFailureKind::Unreachable,
            ConnectError::Forbidden(_) => ConnectFailureKind::Forbidden,
            ConnectError::Tls(error) => ConnectFailureKind::Tls(error.clone()),
            ConnectError::TlsClosed(_) | ConnectError::TlsTimeout => ConnectFailureKind::TlsUnanswered,
            ConnectError::Http2(_) | ConnectError::Http2Timeout => ConnectFailureKind::Http2,
        };
        let is_connection_refused =
            matches!(error, ConnectError::Refused(error) if error.kind() == ErrorKind::ConnectionRefused);
        ConnectFailure { kind, text: error.to_string(), is_connection_refused }
    }

    /// Whether any client would fail at this address, whatever the settings of the route.
    pub(crate) fn is_of_address(&self) -> bool {
        matches!(self.kind, ConnectFailureKind::Refused | ConnectFailureKind::Unreachable)
    }
}

impl ConnectFailureKind {
    fn of_system(error: &io::Error) -> ConnectFailureKind {
        match error.kind() {
            ErrorKind::ConnectionRefused
            | ErrorKind::ConnectionReset
            | ErrorKind::BrokenPipe
            | ErrorKind::NotFound
            | ErrorKind::NotADirectory => Self::Refused,
            ErrorKind::TimedOut | ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable => Self::Unreachable,
            ErrorKind::PermissionDenied => Self::PermissionDenied,
            _ => Self::Local,
        }
    }
}
