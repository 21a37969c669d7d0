//! The list of everything in use that expires.

use super::Monitor;
use super::finding::Finding;
use crate::api::{Api, Rights};
use crate::features::certs::Certs;

pub(super) struct Sources;

impl Sources {
    pub(super) fn new(_: &Api, _: &Certs) -> Self {
        Self
    }
}

impl Monitor {
    pub(super) async fn expiry_findings(&self) -> Vec<Finding> {
        let Sources = &self.expiry;
        Vec::new()
    }

    pub(super) async fn expiry_gauge(&self, _: &Rights) -> String {
        String::new()
    }
}
