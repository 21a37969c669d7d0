//! The counters of HTTP/3. They exist only while it is enabled.

use metrics::Counter;

const FLOODS: &str = "roo_http3_floods_total";
const PROTOCOL_ERRORS: &str = "roo_http3_protocol_errors_total";
const RETRIES: &str = "roo_http3_retries_total";

pub(crate) struct Http3Counters {
    pub(crate) floods: Counter,
    pub(crate) protocol_errors: Counter,
    pub(crate) retries: Counter,
}

impl Http3Counters {
    pub(crate) fn new() -> Http3Counters {
        metrics::describe_counter!(FLOODS, "HTTP/3 connections closed because of a flood of frames or streams");
        metrics::describe_counter!(PROTOCOL_ERRORS, "HTTP/3 connections and streams ended for a protocol error");
        metrics::describe_counter!(RETRIES, "QUIC Retry packets sent to validate a client's address");
        Http3Counters {
            floods: metrics::counter!(FLOODS),
            protocol_errors: metrics::counter!(PROTOCOL_ERRORS),
            retries: metrics::counter!(RETRIES),
        }
    }
}
