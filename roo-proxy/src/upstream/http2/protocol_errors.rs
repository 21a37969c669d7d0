//! Counts and logs the connections that the h2 crate closes because an upstream breaks the rules of HTTP/2.

use std::net::SocketAddr;

use roo_util::LogThrottle;

pub(crate) const UPSTREAM_PROTOCOL_ERRORS: &str = "roo_upstream_http2_protocol_errors_total";

thread_local! {
    static WARNINGS: LogThrottle = LogThrottle::default();
}

/// Reports the error that has ended a connection, unless the upstream or the network has ended the connection. A Unix
/// socket has no `address`.
pub(super) fn report_end(address: Option<SocketAddr>, error: &h2::Error) {
    if !error.is_library() {
        return;
    }

    metrics::counter!(UPSTREAM_PROTOCOL_ERRORS).increment(1);
    if WARNINGS.with(LogThrottle::allows) {
        tracing::warn!(
            address = address.map(tracing::field::display),
            %error,
            "closed an HTTP/2 connection to an upstream and all its requests after a protocol error, such as a control \
             character in a response header; correct the upstream, or let the route use HTTP/1.1"
        );
    }
}
