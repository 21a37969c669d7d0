//! What deployments say about findings.

use jiff::Timestamp;
use roo_docker::OutageCause;

use super::{newest_first, services_of_rule};
use crate::features::monitor::Monitor;
use crate::features::monitor::finding::Finding;
use crate::features::monitor::status::Statuses;
use crate::model::check::{About, Check};
use crate::store::clock::since_epoch;

/// An alert names a deployment that is at most so many seconds older.
const ALERT_SECONDS: u64 = 1800;
/// A first start that takes more seconds is a problem.
const FIRST_START_SECONDS: u64 = 300;

impl Monitor {
    /// The recent deployment of the route or the service in a finding, as in "the deployment of shop_web from shop:1 to shop:2
    /// at 14:03 UTC".
    pub(crate) async fn deployment_before(&self, finding: &Finding) -> Option<String> {
        let subject = finding.subject.as_ref()?;
        let deployments = match finding.row().about {
            About::Route => self.deployments_of(std::slice::from_ref(subject)).await,
            About::Service => newest_first(self.deployment_record(subject).await),
            _ => return None,
        };
        let last = deployments.first().filter(|it| it.time + ALERT_SECONDS >= since_epoch().as_secs())?;

        let kind = if last.rollback { "rollback" } else { "deployment" };
        let time = Timestamp::from_second(last.time.cast_signed()).ok()?.strftime("%H:%M");
        // A notification is short, so the registry is left out.
        let [from, to] = [&last.from, &last.to].map(|image| image.rsplit('/').next().unwrap_or_default());
        Some(format!("the {kind} of {} from {from} to {to} at {time} UTC", last.service))
    }

    /// Whether a finding only says that a new service is not up yet.
    pub(in crate::features::monitor) async fn is_first_start(&self, finding: &Finding, statuses: &Statuses) -> bool {
        let Some(subject) = &finding.subject else { return false };
        let services = match finding.check.parse() {
            Ok(Check::Instances) if statuses.of(subject).facts.outcomes.success_age.is_none() => {
                services_of_rule(&statuses.state, subject)
            }
            Ok(Check::Service) => vec![subject.clone()],
            _ => return false,
        };
        let [service] = &services[..] else { return false };

        let outage = statuses.docker.outages.iter().find(|outage| outage.service.eq_ignore_ascii_case(service));
        if outage.is_some_and(|outage| !matches!(outage.cause, OutageCause::Starting | OutageCause::NotScheduled)) {
            return false;
        }

        match self.deployment_record(service).await {
            Some(record) => {
                record.deployments.is_empty() && record.since + FIRST_START_SECONDS >= since_epoch().as_secs()
            }
            // The route may be stored a moment before the record. Without an outage, the name may be no Docker service at all.
            None => outage.is_some_and(|outage| outage.cause == OutageCause::Starting),
        }
    }
}
