//! Configuration: the CAs, challenge types, rate limits, timeouts, and the clock and transport that tests replace.

pub(crate) mod authority;
pub(crate) mod ca_list;
pub(crate) mod challenge;
pub(crate) mod clock;
pub(crate) mod customers;
pub(crate) mod eligibility;
pub(crate) mod fingerprint;
pub(crate) mod rate_limits;
pub(crate) mod settings;
pub(crate) mod transport;
