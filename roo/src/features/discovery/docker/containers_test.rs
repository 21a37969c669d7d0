//! Routes of containers on several nodes.

use super::*;
use roo_discovery::State as InstanceState;
use roo_docker::{Description, Task, TaskState, read_labels};
use roo_kv::NodeId;

const MINE: LeaseId = LeaseId(7);
const OTHERS: LeaseId = LeaseId(8);

fn door() -> Door {
    Door::plain(NodeId(1))
}

/// What a node plans for its lease, with these containers in the store.
fn plan(
    snapshot: &Snapshot,
    stored_routes: &StoredRoutes,
    own: LeaseId,
    there: &[&Record],
) -> (Vec<RouteWrite>, Vec<Conflict>) {
    plan_beside(&BTreeSet::new(), snapshot, stored_routes, own, there)
}

fn plan_beside(
    expiring_leases: &BTreeSet<LeaseId>,
    snapshot: &Snapshot,
    stored_routes: &StoredRoutes,
    own: LeaseId,
    there: &[&Record],
) -> (Vec<RouteWrite>, Vec<Conflict>) {
    let state = crate::features::routes::State::default();
    let served = &state.routes;
    let containers = Containers { records: there.to_vec(), stored_routes, served, own, expiring_leases };
    let built = &mut BuiltRules::default();
    let plan = super::plan(snapshot, &containers, &state, &Stopped::default(), None, built);
    (plan.changes, plan.conflicts)
}

fn snapshot(hosts: &str) -> Snapshot {
    let labels = [("roo.host", hosts), ("roo.port", "80")].map(|(label, value)| (label.to_owned(), value.to_owned()));
    let described =
        Description { name: "shop_web".to_owned(), container_labels: labels.into(), ..Description::default() };
    let (services, problems) = read_labels(if hosts.is_empty() { Vec::new() } else { vec![described] });
    Snapshot { state: State::Watching, services, problems, synced_at: Some(1), ..Snapshot::default() }
}

fn task(id: &str, state: TaskState) -> Task {
    Task { id: id.to_owned(), address: [10, 0, 1, 9].into(), state, bridge: None, image: None }
}

/// A container in the store, by the hosts that it asks for.
fn container(hosts: &str, lease: LeaseId) -> Record {
    let mut seen = snapshot(hosts);
    seen.services[0].tasks = vec![task("b", TaskState::Running)];
    let changes = instances::plan(&seen, &Records::new(), lease, &door(), |_| false);
    let Some(instances::Change::Put { instance, .. }) = changes.into_iter().next() else {
        panic!("one container expected")
    };
    Record { revision: Revision(3), lease: Some(lease), instance }
}

fn written(changes: &[RouteWrite], lease: LeaseId) -> StoredRoutes {
    let put = |change: &RouteWrite| match change {
        RouteWrite::Put { key, route, .. } => {
            Some((key.clone(), Stored { revision: Revision(3), lease: Some(lease), route: Some((**route).clone()) }))
        }
        _ => None,
    };
    changes.iter().filter_map(put).collect()
}

fn deleted(changes: &[RouteWrite]) -> Vec<String> {
    let key =
        |change: &RouteWrite| if let RouteWrite::Delete { key, .. } = change { Some(key.to_string()) } else { None };
    changes.iter().filter_map(key).collect()
}

#[test]
fn one_node_writes_and_the_others_leave_it_alone() {
    let (changes, conflicts) = plan(&snapshot("a.example"), &StoredRoutes::new(), MINE, &[]);
    let stored_routes = written(&changes, MINE);
    assert_eq!((stored_routes.len(), conflicts.len()), (1, 0));
    let writer = container("a.example", MINE);
    for (lease, others) in [(MINE, &[][..]), (OTHERS, &[&writer])] {
        let (changes, conflicts) = plan(&snapshot("a.example"), &stored_routes, lease, others);
        assert_eq!((changes.len(), conflicts.len()), (0, 0));
    }
    // Somebody else's route for the same origin.
    let other: StoredRoutes = stored_routes
        .iter()
        .map(|(key, stored)| (key.clone(), Stored { route: None, lease: None, ..stored.clone() }))
        .collect();
    let (changes, conflicts) = plan(&snapshot("a.example"), &other, MINE, &[]);
    assert_eq!((changes.len(), conflicts.len()), (0, 1));
}

#[test]
fn who_has_the_container_too_inherits_the_route_of_one_that_has_left() {
    let stored_routes = written(&plan(&snapshot("a.example"), &StoredRoutes::new(), OTHERS, &[]).0, OTHERS);
    let own = container("a.example", MINE);
    let [same, namesake] = ["a.example", "b.example"].map(|host| container(host, OTHERS));
    let taken = |there: &[&Record]| plan(&snapshot("a.example"), &stored_routes, MINE, there).0.len();
    assert_eq!(taken(&[&own, &same]), 0);
    assert_eq!(taken(&[&own, &namesake]), 1);
    assert_eq!(taken(&[&own]), 1);
    assert_eq!(taken(&[]), 0, "nobody has one: they would take it from each other for ever");
    let expiring_leases = BTreeSet::from([OTHERS]);
    let (changes, _) = plan_beside(&expiring_leases, &snapshot("a.example"), &stored_routes, MINE, &[&own, &same]);
    assert_eq!(changes.len(), 1);
}

#[test]
fn who_was_ill_comes_back_and_who_was_stopped_by_a_person_does_not() {
    let seen = |state| {
        let mut seen = snapshot("a.example");
        seen.services[0].tasks = vec![task("a", state)];
        seen
    };
    let (mut unhealthy, mut records) = (UnhealthyContainers::default(), Records::new());
    let mut reconcile = |records: &mut Records, state| {
        let seen = seen(state);
        unhealthy.follow(&seen, records);
        for change in instances::plan(&seen, records, MINE, &door(), |key| unhealthy.contains(key)) {
            let instances::Change::Put { key, instance, .. } = change else { panic!("{change:?}") };
            records.insert(key, Record { revision: Revision(3), lease: Some(MINE), instance });
        }
        records.values().next().map(|record| record.instance.state)
    };
    assert_eq!(reconcile(&mut records, TaskState::Running), Some(InstanceState::Up));
    for _ in 0..2 {
        assert_eq!(reconcile(&mut records, TaskState::Stopping), Some(InstanceState::Stopping));
        assert_eq!(reconcile(&mut records, TaskState::Running), Some(InstanceState::Up));
    }
    assert_eq!(reconcile(&mut records, TaskState::Running), Some(InstanceState::Up));
    for record in records.values_mut() {
        record.instance.state = InstanceState::Stopping;
    }
    for state in [TaskState::Running, TaskState::Stopping, TaskState::Running] {
        assert_eq!(reconcile(&mut records, state), Some(InstanceState::Stopping));
    }
}

#[test]
fn a_route_stays_while_a_label_of_its_container_is_not_right() {
    let mut seen = snapshot("a.example");
    let stored_routes = written(&plan(&seen, &StoredRoutes::new(), MINE, &[]).0, MINE);
    seen.services[0].faulty = std::mem::take(&mut seen.services[0].routes);
    assert!(plan(&seen, &stored_routes, MINE, &[]).0.is_empty());
    assert!(plan(&snapshot(","), &stored_routes, MINE, &[]).0.is_empty(), "which hosts it wants is not known");
}

#[test]
fn a_route_goes_with_the_last_container_that_wants_it() {
    let (changes, _) = plan(&snapshot("a.example,b.example"), &StoredRoutes::new(), MINE, &[]);
    let stored_routes = written(&changes, MINE);
    assert_eq!(deleted(&plan(&snapshot("b.example"), &stored_routes, MINE, &[]).0), ["com.roo.host:a.example:https"]);
    assert_eq!(deleted(&plan(&snapshot(""), &stored_routes, MINE, &[]).0).len(), 2);
    let (same, namesake) = (container("a.example,b.example", OTHERS), container("b.example", OTHERS));
    assert!(deleted(&plan(&snapshot(""), &stored_routes, MINE, &[&same]).0).is_empty());
    let left = deleted(&plan(&snapshot(""), &stored_routes, MINE, &[&namesake]).0);
    assert_eq!(left, ["com.roo.host:a.example:https"], "it has another site");
    assert!(deleted(&plan(&snapshot(""), &stored_routes, OTHERS, &[]).0).is_empty(), "another node's");
}

#[test]
fn a_protected_container_takes_the_open_rule_of_its_namesake_on_another_node() {
    let open = snapshot("a.example");
    let mut protected = open.clone();
    let (label, field) = ("roo.policies".to_owned(), "policies".to_owned());
    let value = roo_docker::SettingValue::Text("staff".to_owned());
    protected.services[0].routes[0].settings.push(roo_docker::Setting { label, field, value });
    let there = [&container("a.example", MINE), &container("a.example", OTHERS)];
    let stored_routes = written(&plan(&open, &StoredRoutes::new(), OTHERS, &there).0, OTHERS);
    let stored_routes = written(&plan(&protected, &stored_routes, MINE, &there).0, MINE);
    let (changes, conflicts) = plan(&open, &stored_routes, OTHERS, &there);
    assert_eq!((stored_routes.len(), changes.len(), conflicts.len()), (1, 0, 1));
}
