//! The ports of services that move to others: labels change at once, tasks one after the other.

use std::collections::{BTreeMap, BTreeSet};

use crate::snapshot::Service;

/// What tasks were made by, and where those listen that were made by it.
#[derive(Default)]
pub(crate) struct Succession {
    /// By the task's id: the template that its service had when it was first seen.
    made_by: BTreeMap<String, u64>,
    /// By service and template: the port of the service's own tasks for each origin.
    ports: BTreeMap<(String, u64), BTreeMap<String, u16>>,
}

impl Succession {
    /// Has requests go on to the port of the tasks that run, as long as none does that the present labels are for.
    pub(crate) fn settle(&mut self, services: &mut [Service]) {
        let mut made_by = BTreeMap::new();
        for service in &*services {
            for task in &service.tasks {
                // After an update there are no others, whatever was seen of it.
                let known = self.made_by.get(&task.id).filter(|_| !service.is_updated);
                made_by.insert(task.id.clone(), known.copied().unwrap_or(service.template));
            }
        }
        self.made_by = made_by;
        let mut ports = BTreeMap::new();
        for service in services {
            let key = |template| (service.id.clone(), template);
            let templates: BTreeSet<u64> = service.tasks.iter().map(|task| self.made_by[&task.id]).collect();
            ports.extend(templates.iter().filter_map(|template| self.ports.remove_entry(&key(*template))));
            let own = own_ports(service);
            if !own.is_empty() {
                ports.insert(key(service.template), own);
            }
            let former = templates.iter().find_map(|template| ports.get(&key(*template)));
            if let Some(former) = former.filter(|_| !templates.contains(&service.template)) {
                keep(service, former);
            }
        }
        self.ports = ports;
    }
}

fn own_ports(service: &Service) -> BTreeMap<String, u16> {
    let port = |route: &crate::LabelRoute| route.to.iter().find_map(|target| target.port_of(&service.name));
    service.routes.iter().filter_map(|route| Some((route.rule(), port(route)?))).collect()
}

fn keep(service: &mut Service, ports: &BTreeMap<String, u16>) {
    for route in &mut service.routes {
        let Some(port) = ports.get(&route.rule()) else { continue };
        for target in route.to.iter_mut().filter(|target| target.port_of(&service.name).is_some()) {
            target.set_port(*port);
        }
    }
    service.port = own_ports(service).into_values().next().or(service.port);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::snapshot::{Task, TaskState};
    use crate::{Description, read_labels};

    /// The service `web` with these ports by host, made by a template, and the tasks that run of it.
    fn service(hosts: &[(&str, u16)], template: u64, tasks: &[&str]) -> Service {
        let label = |(host, port): &(&str, u16)| (format!("com.roo.host:{host}:http"), format!("http://web:{port}"));
        let service_labels = hosts.iter().map(label).collect();
        let described = Description { name: "web".to_owned(), template, service_labels, ..Description::default() };
        let mut service = read_labels(vec![described]).0.remove(0);
        let task = |id: &&str| Task {
            id: (*id).to_owned(),
            address: [10, 0, 1, 9].into(),
            state: TaskState::Running,
            bridge: None,
            image: None,
        };
        service.tasks = tasks.iter().map(task).collect();
        service
    }

    /// The ports that requests go to.
    fn ports(succession: &mut Succession, service: Service) -> Vec<u16> {
        let mut services = [service];
        succession.settle(&mut services);
        own_ports(&services[0]).into_values().collect()
    }

    #[test]
    fn requests_go_to_the_former_port_until_a_task_has_the_new_one() {
        let mut seen = Succession::default();
        let (old, new) = ([("a.test", 80), ("b.test", 90)], [("a.test", 8080), ("c.test", 91)]);
        assert_eq!(ports(&mut seen, service(&old, 1, &["1", "2"])), [80, 90]);
        assert_eq!(ports(&mut seen, service(&[], 2, &["1", "2"])), [0; 0], "the image is not known yet");
        for tasks in [&["1", "2"][..], &["1"]] {
            assert_eq!(ports(&mut seen, service(&new, 2, tasks)), [80, 91]);
        }
        assert_eq!(ports(&mut seen, service(&new, 2, &["1", "3"])), [8080, 91]);
        assert_eq!(ports(&mut seen, service(&new, 2, &["1"])), [80, 91], "the new one did not live long");
        assert_eq!(ports(&mut seen, service(&old, 1, &["1"])), [80, 90], "back to what was before");
        assert_eq!(ports(&mut seen, service(&new, 2, &[])), [8080, 91], "nobody is left");
    }

    #[test]
    fn a_label_alone_counts_at_once_and_so_does_all_after_an_update() {
        let mut seen = Succession::default();
        assert_eq!(ports(&mut seen, service(&[("a.test", 80)], 1, &["1"])), [80]);
        assert_eq!(ports(&mut seen, service(&[("a.test", 81)], 1, &["1"])), [81]);
        let updated = Service { is_updated: true, ..service(&[("a.test", 82)], 2, &["1"]) };
        assert_eq!(ports(&mut seen, updated), [82]);
    }
}
