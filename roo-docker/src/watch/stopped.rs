//! Stopped containers. They keep their routes, which respond with 503, or with `roo.scale` start them.

use crate::engine::model::container::Listed;
use crate::labels::scale::RANGE;
use crate::snapshot::{Outage, OutageCause, Scale, ScaledContainer, Service};

impl Listed {
    /// `configured`, `initialized`, `stopping` and `stopped` are Podman's.
    pub(super) fn is_stopped(&self) -> bool {
        self.is_created() || matches!(self.state.as_str(), "exited" | "stopping" | "stopped")
    }

    /// Whether it has never been started.
    pub(super) fn is_created(&self) -> bool {
        matches!(self.state.as_str(), "created" | "configured" | "initialized")
    }

    fn exit_code(&self) -> Option<i32> {
        let in_status = || self.status.strip_prefix("Exited (")?.split_once(')')?.0.parse().ok();
        in_status().or(self.exit.as_ref().filter(|_| self.state == "exited").map(|exit| exit.code))
    }
}

/// Whether these containers of a service are all stopped, and no request may start them.
pub(super) fn are_all_stopped(containers: &[Listed]) -> bool {
    containers.iter().all(|container| container.is_stopped() && container.label(RANGE).is_none())
}

/// Why a service whose `containers` are all stopped is down. `program` is `docker` or `podman`.
pub(super) fn outage(containers: &[Listed], program: &str) -> Option<Outage> {
    let last = containers.iter().max_by_key(|container| container.exit.as_ref().map(|exit| &exit.finished_at))?;
    let name = last.name().unwrap_or(&last.id);
    let (cause, first_step) = match last.exit_code() {
        Some(code) if last.exit.as_ref().is_some_and(|exit| exit.is_out_of_memory) => {
            (format!("was killed because it ran out of memory (exit code {code})"), "raise its memory limit".to_owned())
        }
        Some(code) => (format!("exited with code {code}"), format!("read `{program} logs {name}`")),
        None if last.is_created() => ("has not been started".to_owned(), "wait for its dependencies".to_owned()),
        None => ("is stopped".to_owned(), format!("read `{program} logs {name}`")),
    };
    let fix = format!("{first_step} and run `{program} start {name}`, or remove the site with `{program} rm {name}`");
    Some(Outage::new(OutageCause::Exited, format!("its container {name} {cause}"), Some(fix)))
}

/// Marks a service whose containers are all stopped.
pub(super) fn mark(service: &mut Service, outage: Outage) {
    service.outage = Some(outage);
    // Another program may listen at the address in `roo.to` by now.
    for target in service.routes.iter_mut().flat_map(|route| &mut route.to) {
        target.point_at_tasks(&service.name);
    }
}

/// Records which containers of a service may be started and stopped: only those that have the label themselves.
pub(super) fn count(scale: &mut Scale, containers: &[Listed]) {
    let labelled = containers.iter().filter(|listed| listed.labels.as_ref().is_some_and(|all| all.contains_key(RANGE)));
    let scaled = |listed: &Listed| ScaledContainer {
        id: listed.id.clone(),
        is_running: !listed.is_stopped(),
        exit_status: listed.exit_code(),
    };
    scale.containers = labelled.map(scaled).collect();
    let number = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    scale.replicas = number(scale.containers.iter().filter(|container| container.is_running).count());
    scale.max = scale.max.min(number(scale.containers.len()));
    scale.min = scale.min.min(scale.max);
}
