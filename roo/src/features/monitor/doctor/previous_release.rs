//! Doctor's call in the form of 0.11.0, which sends findings without their IDs.

use std::sync::Arc;
use std::time::Duration;

use roo_kv::{CallError, NodeId, Store};
use serde::{Deserialize, Serialize};

use super::exposure::Exposure;
use super::links::Link;
use super::relays;
use super::report::Report;
use crate::features::monitor::finding::Finding;
use crate::features::monitor::{Monitor, calls};
use crate::model::check::Check;

/// The request is whether to probe the links to other nodes, and the response is a [`PostcardReport`].
const TOPIC: &str = "doctor/1";

#[derive(Serialize, Deserialize)]
struct PostcardReport {
    links: Vec<Link>,
    exposure: Exposure,
    descriptors: Option<Finding>,
    slow_disk: Option<Finding>,
    unpublished_ports: Vec<Finding>,
    #[serde(rename = "unresolved")]
    relayed_visitors: Vec<Finding>,
    web_roots: Vec<Finding>,
}

pub(super) fn serve(monitor: &Arc<Monitor>) {
    calls::serve(monitor, TOPIC, |monitor, probes_links: bool| async move {
        PostcardReport::from(Report::of(monitor, probes_links).await)
    });
}

pub(super) async fn ask(
    store: &Store,
    node: NodeId,
    probes_links: bool,
    timeout: Duration,
) -> Result<Report, CallError> {
    calls::ask::<PostcardReport>(store, node, TOPIC, &probes_links, timeout).await.map(Report::from)
}

impl From<Report> for PostcardReport {
    fn from(Report { links, exposure, findings }: Report) -> Self {
        let of = |check: Check| Vec::from_iter(findings.iter().filter(|finding| finding.check == check).cloned());
        Self {
            links,
            exposure,
            descriptors: of(Check::Descriptors).pop(),
            slow_disk: of(Check::Disk).pop(),
            unpublished_ports: of(Check::Port),
            relayed_visitors: of(Check::Ingress),
            web_roots: of(Check::Route),
        }
    }
}

impl From<PostcardReport> for Report {
    fn from(report: PostcardReport) -> Self {
        // The IDs of these depend on a protocol or a kind that the node has not sent. Without an ID, no acceptance hides them.
        let mut findings = [report.unpublished_ports, report.web_roots].concat();

        findings.extend(report.relayed_visitors.into_iter().map(relays::with_id));
        findings.extend(report.slow_disk.map(|finding| finding.acceptable(Some("slow"))));
        findings.extend(report.descriptors.map(|finding| finding.acceptable(None)));
        Self { links: report.links, exposure: report.exposure, findings }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn messages_match_their_samples() {
        crate::store::topic_samples::check::<bool, PostcardReport>(TOPIC);
    }

    #[test]
    fn every_finding_passes_to_and_from_the_previous_release() {
        let samples = include_str!("../../../../../tests/fixtures/topics/doctor-2.json");
        let sample = &serde_json::from_str::<Value>(samples).unwrap()["responses"][0]["json"];
        let sent = Report::deserialize(sample).unwrap();

        let bytes = postcard::to_vec(&PostcardReport::from(sent)).unwrap();
        let received = Report::from(postcard::from_bytes::<PostcardReport>(&bytes).unwrap());

        let mut expected = sample.clone();
        for without_id in [0, 1] {
            expected["findings"][without_id].as_object_mut().unwrap().remove("id").unwrap();
        }
        assert_eq!(json!(received), expected);
    }
}
