//! What all commands share: the API client, output and prompts.

pub(crate) mod cause;
pub(crate) mod client;
pub(crate) mod output;
pub(crate) mod progress;
pub(crate) mod prompt;
pub(crate) mod response;
pub(crate) mod stdio;
pub(crate) mod tls;
