//! Prints an error with its sources.

use std::error::Error;

/// The error and its sources in one line, such as `cannot connect: Connection refused`.
///
/// Many errors repeat the message of their source. Such a source is left out.
pub fn with_sources(error: &dyn Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        let cause_text = cause.to_string();
        if !text.contains(&cause_text) {
            text.push_str(": ");
            text.push_str(&cause_text);
        }
        source = cause.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, thiserror::Error)]
    #[error("{0}")]
    struct Failure(&'static str, #[source] Option<Box<Failure>>);

    #[test]
    fn each_source_is_printed_once() {
        let refused = Failure("refused", None);
        let connect = Failure("cannot connect: refused", Some(refused.into()));
        let order = Failure("the order failed", Some(connect.into()));

        assert_eq!(with_sources(&order), "the order failed: cannot connect: refused");
    }
}
