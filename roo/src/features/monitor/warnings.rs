//! Warnings about routes that work now, but not as their owner may expect.

use std::collections::BTreeMap;

use super::Monitor;
use super::accepted::Acceptances;
use super::finding::{Finding, Severity};
use crate::features::discovery::docker::service_of;
use crate::model::check::Check;

impl Monitor {
    /// The forward auth services that may scale to zero. A subrequest does not wake a service.
    pub(super) fn sleeping_auth_services(&self) -> Vec<Finding> {
        let mut scaled = self.scaled.services();
        scaled.retain(|_, status| status.min == 0);
        let state = self.routes.state();
        let summary = state.summary();

        let mut first_rules = BTreeMap::new();
        for rule in summary.rules_with_forward_auth.iter().filter(|_| !scaled.is_empty()) {
            let auth = state.table.rule(rule).and_then(|route| route.settings().auth.as_ref()?.forward.as_ref());
            if let Some(service) = auth.and_then(|auth| service_of(&auth.url.destination))
                && scaled.contains_key(&service)
            {
                first_rules.entry(service).or_insert(rule);
            }
        }
        let finding = |(service, rule)| {
            let message = format!(
                "service {service} may scale to zero, but route {rule} uses it for forward auth, which does not wake it: \
                 requests get 503 while it sleeps"
            );
            let fix = "set the minimum of its label roo.scale to 1, as in roo.scale=1..1";
            Finding::new(Check::Service, Severity::Warning, message, fix).about(service).acceptable(Some("auth"))
        };
        first_rules.into_iter().map(finding).collect()
    }

    /// The warnings about Docker's services for `roo status`, of those that `may_list` accepts.
    pub(crate) fn service_warnings(&self, may_list: impl Fn(&str) -> bool, accepted: &Acceptances) -> Vec<String> {
        let is_shown = |it: &Finding| it.subject.as_deref().is_some_and(&may_list) && !accepted.covers(it);
        let sleeping = self.sleeping_auth_services().into_iter().filter(is_shown);
        sleeping.map(|it| format!("{}; {}", it.message, it.fix)).collect()
    }
}
