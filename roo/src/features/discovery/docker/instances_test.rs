#![allow(clippy::unwrap_used)]
use roo_docker::State as WatchState;

use super::*;

const LEASE: LeaseId = LeaseId(7);

fn task(id: &str, state: TaskState) -> Task {
    Task { id: id.to_owned(), address: [10, 0, 1, 9].into(), state, bridge: None, image: None }
}

fn snapshot(tasks: Vec<Task>) -> Snapshot {
    let service =
        Service { id: "s".to_owned(), name: "Shop_web".to_owned(), port: Some(8080), tasks, ..Service::default() };
    Snapshot { state: WatchState::Watching, services: vec![service], ..Snapshot::default() }
}

/// What to write if nobody was ill.
fn plan(snapshot: &Snapshot, records: &Records, lease: LeaseId) -> Vec<Change> {
    super::plan(snapshot, records, lease, &Door::SWARM, |_| false)
}

/// What a plan writes, taken for written.
fn written(changes: &[Change], lease: LeaseId) -> Records {
    let put = |change: &Change| match change {
        Change::Put { key, instance, .. } => {
            Some((key.clone(), Record { revision: Revision(5), lease: Some(lease), instance: instance.clone() }))
        }
        Change::Delete { .. } => None,
    };
    changes.iter().filter_map(put).collect()
}

#[test]
fn what_is_as_it_was_is_not_written_again() {
    let seen = snapshot(vec![task("a", TaskState::Running), task("b", TaskState::Stopping)]);
    let changes = plan(&seen, &Records::new(), LEASE);
    let [Change::Put { instance: first, seen: None, .. }, Change::Put { key, instance, .. }] = &changes[..] else {
        panic!("{changes:?}")
    };
    assert_eq!((first.id.as_str(), first.state), ("b", State::Stopping), "what stops is told first");
    assert_eq!(key.to_string(), "com.roo.service:shop_web:a");
    assert_eq!((instance.address.to_string().as_str(), instance.state), ("10.0.1.9:8080", State::Up));
    assert_eq!(instance.source.as_str(), SOURCE);

    let records = written(&changes, LEASE);
    assert_eq!(plan(&seen, &records, LEASE), []);
    assert_eq!(plan(&seen, &records, LeaseId(8)).len(), 2, "they hang on another lease, which nobody keeps");
    let gone = plan(&snapshot(vec![task("a", TaskState::Running)]), &records, LEASE);
    assert!(matches!(&gone[..], [Change::Delete { seen: Revision(5), .. }]), "{gone:?}");
}

#[test]
fn who_is_awaited_is_told_before_the_last_one_is_gone() {
    let running = snapshot(vec![task("a", TaskState::Running)]);
    let records = written(&plan(&running, &Records::new(), LEASE), LEASE);
    let mut between = snapshot(Vec::new());
    between.services[0].awaited = true;
    let changes = plan(&between, &records, LEASE);
    let [Change::Put { instance, .. }, Change::Delete { .. }] = &changes[..] else { panic!("{changes:?}") };
    assert_eq!((instance.id.as_str(), instance.state), ("awaited-0000000000000007", State::Stopping));
    assert!(is_awaited(&Instance::parse(instance.to_json().as_bytes()).unwrap()));
    let records = written(&changes, LEASE);
    let changes = plan(&running, &records, LEASE);
    assert!(matches!(&changes[..], [Change::Delete { .. }, Change::Put { .. }]), "{changes:?}");
}

#[test]
fn what_stops_does_not_come_back() {
    let seen = snapshot(vec![task("a", TaskState::Running)]);
    let mut records = written(&plan(&seen, &Records::new(), LEASE), LEASE);
    for record in records.values_mut() {
        record.instance.state = State::Stopping;
    }
    assert_eq!(plan(&seen, &records, LEASE), [], "its own engine has seen more than the list");
    let changes = super::plan(&seen, &records, LEASE, &Door::SWARM, |_| true);
    assert!(matches!(&changes[..], [Change::Put { instance, .. }] if instance.state == State::Up), "{changes:?}");
}

#[test]
fn instances_of_other_doors_are_left_alone() {
    let seen = snapshot(vec![task("a", TaskState::Running)]);
    let [Change::Put { key, instance, .. }] = &plan(&seen, &Records::new(), LEASE)[..] else { panic!("one change") };
    let entry = |instance: &Instance| Entry {
        value: instance.to_json().into(),
        create_revision: Revision(1),
        mod_revision: Revision(1),
        version: 1,
        lease: None,
    };
    let put = |instance: &Instance| Event::Put { key: key.clone(), entry: entry(instance), previous: None };
    let batch = |instance| Batch { reset: true, events: vec![put(instance)], revision: Revision(1) };
    let mut records = Records::new();
    apply(&mut records, batch(instance), SOURCE);
    assert_eq!(records.len(), 1);
    apply(&mut records, batch(&Instance { source: Source::api(), ..instance.clone() }), SOURCE);
    assert!(records.is_empty());
}

#[test]
fn the_port_stays_while_labels_do_not_say_it() {
    let mut seen = snapshot(vec![task("a", TaskState::Running)]);
    let records = written(&plan(&seen, &Records::new(), LEASE), LEASE);
    seen.services[0].port = None;
    assert_eq!(plan(&seen, &records, LEASE), []);
    seen.services[0].tasks.push(task("b", TaskState::Running));
    let changes = plan(&seen, &records, LEASE);
    let [Change::Put { instance, .. }] = &changes[..] else { panic!("{changes:?}") };
    assert_eq!(instance.address.port, 8080);
}

#[test]
fn registrations_of_other_sources_need_no_new_plan() {
    let mut records = Records::new();
    let mut needs_plan = |id: &str, source: &str| {
        let value =
            format!(r#"{{"version":1,"service":"shop","id":"{id}","address":"10.0.0.1:80","source":"{source}"}}"#);
        let revision = Revision(1);
        let entry =
            Entry { value: value.into(), create_revision: revision, mod_revision: revision, version: 1, lease: None };
        let event = Event::Put { key: format!("com.roo.service:shop:{id}").parse().unwrap(), entry, previous: None };
        apply(&mut records, Batch { reset: false, events: vec![event], revision }, SOURCE)
    };

    assert!(needs_plan("task", SOURCE));
    assert_eq!((0..100).filter(|number| needs_plan(&format!("api{number}"), "api")).count(), 0);
    assert!(needs_plan("task", "api"), "it replaces a task");
}
