//! Counts and logs the requests and connections that the h2 crate ends for breaking the rules of HTTP/2.

use crate::worker::client::Client;

/// The h2 crate resets a malformed request without handing it over, so the frame that it writes is the only trace.
#[cold]
pub(super) fn report_resets(client: &Client, count: u32) {
    client.worker.measures.protocol_errors(count);
    if client.worker.protocol_error_log.allows() {
        tracing::warn!(
            peer = %client.peer.address,
            host = client.tls.as_ref().map(|tls| tls.name.as_str()),
            "reset a malformed HTTP/2 request; if its URL contains \", <, > or `, percent-encode them or use HTTP/1.1"
        );
    }
}

/// Reports the error that has ended a connection, unless the client or the network has ended the connection.
#[cold]
pub(super) fn report_end(client: &Client, error: &h2::Error) {
    if !error.is_library() {
        return;
    }

    client.worker.measures.protocol_errors(1);
    if client.worker.protocol_error_log.allows() {
        tracing::warn!(
            peer = %client.peer.address,
            host = client.tls.as_ref().map(|tls| tls.name.as_str()),
            %error,
            "closed an HTTP/2 connection and all its requests after a protocol error, such as a control character in a \
             header; if the client is a load balancer, let it use HTTP/1.1 or TCP"
        );
    }
}
