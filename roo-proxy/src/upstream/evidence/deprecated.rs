//! Items that 0.8.0 has released, and that Roo no longer uses.
#![allow(deprecated)]

use super::{Evidence, Millis, Outcome, RequestTimes};

#[deprecated(note = "a visitor who leaves causes a check, however long the wait was")]
pub const LONG_WAIT: Millis = 8_000;

#[deprecated(note = "use `RequestTimes`")]
pub struct Visit<'a> {
    /// The path and the query.
    pub target: &'a str,
    pub is_navigation: bool,
    pub began: Millis,
    pub ended: Millis,
}

impl<'a> Visit<'a> {
    pub fn new(target: &'a str, is_navigation: bool, began: Millis, ended: Millis) -> Visit<'a> {
        Visit { target, is_navigation, began, ended }
    }
}

impl Evidence {
    #[deprecated(note = "use `Evidence::record_request`")]
    pub fn record(&self, visit: &Visit<'_>, outcome: Outcome) {
        self.record_request(outcome, visit.target == "/", RequestTimes::new(visit.began, visit.ended));
    }
}
