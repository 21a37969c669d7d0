//! Messages for failed API calls and I/O errors: the cause and the fix, without a library's wording.

use std::io;

use http::StatusCode;
use rustls::CertificateError;

use crate::error::Failure;
use crate::input::quote;
use crate::model;

/// The operating system's description of `error`, without the error number.
pub(crate) fn of_io(error: &io::Error) -> String {
    let text = error.to_string();
    text.split(" (os error").next().unwrap_or_default().to_lowercase()
}

pub(crate) fn no_connection(address: &str, error: &io::Error) -> Failure {
    // Only errors of the resolver have no error number.
    let cause = if error.raw_os_error().is_some() { of_io(error) } else { "the host name does not resolve".to_owned() };
    Failure::Unreachable(format!(
        "cannot connect to {address}: {cause}\nstart a node with `roo run` or `roo dev`, or set --addr or ROO_ADDR"
    ))
}

pub(crate) fn no_handshake(address: &str, error: &io::Error) -> Failure {
    use CertificateError::{Expired, ExpiredContext, NotValidYet, NotValidYetContext};
    use rustls::Error::InvalidCertificate;
    let cause = match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(InvalidCertificate(Expired | ExpiredContext { .. } | NotValidYet | NotValidYetContext { .. })) => {
            "its certificate has expired or is not valid yet\ncheck the clocks of both machines"
        }
        Some(InvalidCertificate(_)) => {
            "its certificate is not signed by a trusted CA\nuse the --secret, --data-dir or --ca-file of that cluster"
        }
        _ => {
            "it does not accept the TLS handshake\nstart the node with --api-tls, or connect without --tls and https://"
        }
    };
    Failure::Unreachable(format!("cannot connect to {address} with TLS: {cause}"))
}

/// As [`no_handshake`], for the dashboard's host.
pub(crate) fn no_dashboard_handshake(address: &str, error: &io::Error) -> Failure {
    let cause = match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(_)) => {
            "its certificate is not trusted, or not valid for that name\nfor a private CA, give --ca-file; for a node with \
             --api-tls, give the cluster's --secret or the output of `roo ca api`"
        }
        _ => "it does not accept the TLS handshake\ncheck that this name is the nodes' --dashboard-host",
    };
    Failure::Unreachable(format!("cannot connect to {address} with TLS: {cause}"))
}

pub(crate) fn no_response(address: &str, seconds: u64) -> Failure {
    Failure::Unreachable(format!("no response from {address} within {seconds} s; check the node, or raise --timeout"))
}

/// The exchange ended before a complete response arrived.
pub(crate) fn interrupted(error: &hyper::Error) -> Failure {
    let cause = if error.is_parse() {
        "the server's response is not HTTP; check that --addr is the node's API port"
    } else {
        "the connection closed before the response was complete; check --addr and the node's log, then try again"
    };
    Failure::Unreachable(cause.to_owned())
}

pub(crate) fn unexpected_response() -> Failure {
    let fix = "check that --addr is the node's API port and that `roo version` matches the node";
    Failure::Failed(format!("the response is not the JSON that this version expects; {fix}"))
}

/// The error and the hint of an API response that is not a success.
pub(crate) fn refusal(status: StatusCode, body: &[u8]) -> Failure {
    let model::Error { error, hint, .. } = serde_json::from_slice(body).unwrap_or_default();
    let text = match (Some(error).filter(|error| !error.is_empty()), hint) {
        // The node's own hint is for a caller who has typed the path.
        (Some(error), _) if error.starts_with("there is no /roo/v1/") => {
            format!("{error}\nthe node may run an older release than this command; upgrade the node")
        }
        (Some(error), Some(hint)) => format!("{error}\n{hint}"),
        (Some(error), None) => error,
        (None, _) => format!(
            "the server responded with {status}: {}\ncheck that --addr is the node's API port (6299 by default)",
            quote(String::from_utf8_lossy(body).trim())
        ),
    };
    if status == StatusCode::BAD_REQUEST { Failure::Usage(text) } else { Failure::Failed(text) }
}
