//! What the daemon's list leaves out: how a container exited, and its ports while it has no network of its own or only
//! internal ones.

use std::collections::BTreeMap;

use crate::engine::Engine;
use crate::engine::model::container::{Exit, Listed, Port, exposed_ports};
use crate::translate::LabelSources;
use crate::watch::network_mode;

/// By container id.
#[derive(Default)]
pub(super) struct Details(BTreeMap<String, Inspected>);

struct Inspected {
    /// The status text of a stopped container at that time. With another one, it may have run and exited again.
    status: Option<String>,
    ports: Vec<Port>,
    exit: Option<Exit>,
}

impl Details {
    /// Inspects the labelled containers that need it. After a failure the former result stays.
    pub(super) async fn fill(&mut self, engine: &Engine, listed: &mut [Listed], sources: &LabelSources) {
        let mut before = std::mem::take(&mut self.0);
        let lacks_ports = |one: &Listed| {
            one.ports.as_ref().is_none_or(Vec::is_empty)
                || one.is_stopped()
                || one.is_restarting()
                || network_mode::is_shared(one)
        };
        let is_labelled = |one: &Listed| one.service().is_some() && !one.routing(sources).is_empty();
        for container in listed.iter_mut().filter(|one| lacks_ports(one) && is_labelled(one)) {
            let status = container.is_stopped().then(|| container.status.clone());
            let mut known = before.remove(&container.id);
            if known.as_ref().is_none_or(|known| known.status != status)
                && let Ok(json) = engine.container_json(&container.id).await
            {
                known = Some(Inspected { status, ports: exposed_ports(&json), exit: Exit::of(&json) });
            }
            if let Some(known) = known {
                container.ports.get_or_insert_default().extend(known.ports.iter().cloned());
                container.exit.clone_from(&known.exit);
                self.0.insert(container.id.clone(), known);
            }
        }
    }
}
