//! The difference between what the labels say and what the store says, for both writers. Pure.

use std::collections::BTreeMap;

use roo_docker::Snapshot;
use roo_kv::{Key, Revision};
use roo_route::{Route, ShellWord};
use tokio::sync::watch;

use super::change::{self, RouteWrite};
use super::desired_rules::{self, Conflict, DesiredRule, DesiredRules, StoredRules};
use super::document::BuiltRules;
use super::{SOURCE_PREFIX, containers, level};
use crate::features::routes::stopped::Stopped;
use crate::features::routes::{self, Routes, kept};

const UNREADABLE: &str = "this node cannot parse the stored route with this origin, and leaves it unchanged";

/// What to write so that the store says what the labels say.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Plan {
    pub(super) changes: Vec<RouteWrite>,
    pub(super) conflicts: Vec<Conflict>,
}

/// The revision of a stored route, and the route if this node can read it.
pub(super) type Version<'a> = (Revision, Option<&'a Route>);

/// The stored routes, as one writer sees them.
pub(super) trait Ownership {
    /// Begins the `source` of the writer's routes.
    const SOURCE: &str;

    fn own(&self) -> impl Iterator<Item = (&Key, Version<'_>)>;

    /// The route of another writer under `key`.
    fn foreign(&self, key: &Key) -> Option<Version<'_>>;

    /// What that route means for `desired`.
    fn rival(&self, key: &Key, desired: &DesiredRule<'_>) -> Rival;

    /// Whether an own route must stay although no label asks for it.
    fn is_used_elsewhere(&self, _key: &Key, _service: &str) -> bool {
        false
    }
}

/// The route of another writer, under a key that labels ask for.
pub(super) enum Rival {
    /// Perhaps a newer node understands it.
    Unreadable,
    Replaceable,
    Equal,
    Conflicting(Conflict),
}

/// Tells of what can't be followed: in the log what is new.
pub(super) fn tell(sender: &watch::Sender<Vec<Conflict>>, conflicts: Vec<Conflict>) {
    sender.send_if_modified(|known| {
        if *known == conflicts {
            return false;
        }

        for conflict in conflicts.iter().filter(|conflict| !known.contains(conflict)) {
            let Conflict { service, label, origin, message, .. } = conflict;
            tracing::warn!(service, label, origin, "{message}");
        }
        *known = conflicts;
        true
    });
}

/// Compares labels and store. `served` has the policies. Rules above the feature level of `lag` are held back.
pub(super) fn plan<O: Ownership>(
    snapshot: &Snapshot,
    stored: &O,
    served: &routes::State,
    stopped: &Stopped,
    lag: Option<&level::Lag>,
    built: &mut BuiltRules,
) -> Plan {
    let table = &served.table;
    let own: BTreeMap<&Key, Version<'_>> = stored.own().collect();
    let stored_rules: StoredRules<'_> = own.iter().filter_map(|(key, (_, route))| Some((*key, (*route)?))).collect();
    let mut desired_rules = DesiredRules::reusing(built, O::SOURCE, snapshot, &stored_rules);
    desired_rules.apply_policies(table);
    desired_rules.protect_holders(|key| stored.foreign(key)?.1);
    if let Some(lag) = lag {
        level::withhold_unsupported(&mut desired_rules, lag);
    }

    let mut changes = Vec::new();
    for (&key, &(seen, route)) in &own {
        let service = route.and_then(|route| desired_rules::service_of(O::SOURCE, route)).unwrap_or_default();
        if !desired_rules.keeps(key, service) && !stored.is_used_elsewhere(key, service) {
            let restricts_access = route.is_none_or(Route::restricts_access);
            changes.push(RouteWrite::Delete { key: key.clone(), seen, restricts_access });
        }
    }

    let mut conflicts = [desired_rules.conflicts, desired_rules.warnings].concat();
    for (key, desired) in desired_rules.granted {
        let foreign = stored.foreign(&key);
        let is_due = match foreign {
            None => Ok(stored_rules.get(&key) != Some(&&desired.route)),
            Some((seen, route)) => match stored.rival(&key, &desired) {
                Rival::Unreadable => Err(desired.conflict(UNREADABLE).lost()),
                _ if desired_rules.stopped.contains(desired.service) => Ok(false),
                _ if stopped.has_route(&key, seen) => Ok(true),
                _ if route.is_some_and(|it| kept::yields_to(it, &desired.route, &desired.rule, table)) => Ok(true),
                Rival::Replaceable => Ok(true),
                Rival::Equal => Ok(false),
                Rival::Conflicting(other) => Err(route.and_then(|it| desired.conflict_with_kept(it)).unwrap_or(other)),
            },
        };

        let seen = foreign.or(own.get(&key).copied()).map(|(seen, _)| seen);
        match is_due {
            Ok(true) => changes.push(RouteWrite::Put { key, route: desired.route.into(), seen }),
            Ok(false) => {}
            Err(conflict) => conflicts.push(conflict),
        }
    }

    changes.sort_by_key(RouteWrite::order);
    change::keep_inherited(&mut changes, O::SOURCE, snapshot, served);
    Plan { changes, conflicts }
}

/// The writer for Swarm services owns all routes that have their `source`.
impl Ownership for Routes {
    const SOURCE: &str = SOURCE_PREFIX;

    fn own(&self) -> impl Iterator<Item = (&Key, Version<'_>)> {
        let all = self.iter().map(|(key, stored)| (key, (stored.revision, stored.route())));
        all.filter(|(_, (_, route))| route.and_then(service_of).is_some())
    }

    fn foreign(&self, key: &Key) -> Option<Version<'_>> {
        let stored = self.get(key).filter(|stored| stored.route().and_then(service_of).is_none())?;
        Some((stored.revision, stored.route()))
    }

    fn rival(&self, key: &Key, desired: &DesiredRule<'_>) -> Rival {
        let Some(source) = self.get(key).and_then(|stored| stored.source()) else { return Rival::Unreadable };
        let (cause, fix) = if source.starts_with(containers::SOURCE_PREFIX) {
            ("a standalone container has this origin", "remove the label from one of the two".to_owned())
        } else {
            let fix = format!("remove it with `roo route rm {}` to use the label", ShellWord(&desired.rule));
            ("a manual route already has this origin", fix)
        };
        Rival::Conflicting(desired.conflict(cause).lost().with_fix(fix))
    }
}

/// The service whose labels a route comes from.
pub(super) fn service_of(route: &Route) -> Option<&str> {
    desired_rules::service_of(SOURCE_PREFIX, route)
}

#[cfg(test)]
mod tests {
    use roo_docker::{LabelRoute, Service, Setting, SettingValue, State, Target, Task, TaskState};
    use roo_kv::Revision;
    use roo_route::Origin;

    use super::*;
    use crate::features::routes::Stored;
    use crate::store::keys;

    fn plan(snapshot: &Snapshot, current: &Routes) -> Plan {
        plan_reusing(&mut BuiltRules::default(), snapshot, current)
    }

    fn plan_reusing(built: &mut BuiltRules, snapshot: &Snapshot, current: &Routes) -> Plan {
        super::plan(snapshot, current, &routes::State::default(), &Stopped::default(), None, built)
    }

    fn snapshot(routes: &[(&str, &str)]) -> Snapshot {
        let label = |(host, destination): &(&str, &str)| LabelRoute {
            host: (*host).to_owned(),
            port: None,
            scheme: "https".to_owned(),
            to: vec![Target { url: (*destination).to_owned(), weight: None }],
            settings: Vec::new(),
            label: "roo.host".to_owned(),
            to_label: "roo.port".to_owned(),
            ..LabelRoute::default()
        };
        let service = Service {
            id: "1".to_owned(),
            name: "shop_web".to_owned(),
            routes: routes.iter().map(label).collect(),
            ..Service::default()
        };
        Snapshot { state: State::Watching, services: vec![service], ..Snapshot::default() }
    }

    fn stored(routes: &[(&str, &str)]) -> Routes {
        routes
            .iter()
            .map(|(origin, value)| {
                let origin: Origin = origin.parse().expect("an origin");
                let route = Route::parse(value.as_bytes()).expect("a route");
                (keys::route(&origin), Stored { revision: Revision(7), served: None, parsed: Ok((origin, route)) })
            })
            .collect()
    }

    const OURS: &str = r#"{"to":["http://shop_web:80"],"source":"docker:shop_web"}"#;

    #[test]
    fn a_new_label_is_written_and_a_lasting_one_is_left_alone() {
        let labels = snapshot(&[("a.example", "http://shop_web:80")]);
        let plan_new = plan(&labels, &Routes::default());
        assert!(matches!(plan_new.changes.as_slice(), [RouteWrite::Put { seen: None, .. }]), "{plan_new:?}");
        assert_eq!(plan(&labels, &stored(&[("a.example:https", OURS)])), Plan::default());
    }

    #[test]
    fn a_changed_label_replaces_and_a_gone_one_removes() {
        let current = stored(&[("a.example:https", OURS), ("b.example:https", OURS)]);
        let changes = plan(&snapshot(&[("a.example", "http://shop_web:81")]), &current).changes;
        assert!(
            matches!(
                changes.as_slice(),
                [RouteWrite::Put { seen: Some(Revision(7)), .. }, RouteWrite::Delete { seen: Revision(7), .. }]
            ),
            "{changes:?}"
        );
    }

    #[test]
    fn a_plan_builds_only_the_rules_of_changed_services() {
        let service = |number: usize| {
            let mut labels = snapshot(&[(&format!("site{number}.example"), "http://shop_web:80")]);
            Service { name: format!("web{number}"), ..labels.services.remove(0) }
        };
        let mut labels = Snapshot { services: (0..50).map(service).collect(), ..snapshot(&[]) };
        let mut built = BuiltRules::default();
        let mut built_so_far = |labels: &Snapshot| {
            assert_eq!(plan_reusing(&mut built, labels, &Routes::default()), plan(labels, &Routes::default()));
            built.misses()
        };
        assert_eq!(built_so_far(&labels), 50);
        assert_eq!(built_so_far(&labels), 50);

        for (clients, count) in [("10.0.0.0/8", 51), ("no network", 52), ("no network", 52)] {
            labels.services[7].routes[0].settings = vec![Setting {
                label: "roo.clients.allow".to_owned(),
                field: "allow_clients".to_owned(),
                value: SettingValue::Text(clients.to_owned()),
            }];
            assert_eq!(built_so_far(&labels), count, "{clients}");
        }
    }

    #[test]
    fn a_route_that_is_not_understood_stays_and_is_reported() {
        let error = Err("unknown field".to_owned());
        let understood = stored(&[("a.example:https", OURS)]);
        let broken = understood.iter().map(|(key, stored)| {
            (key.clone(), Stored { revision: stored.revision, served: None, parsed: error.clone() })
        });
        let current = broken.collect();
        let plan = plan(&snapshot(&[("a.example", "http://shop_web:80")]), &current);
        assert_eq!((plan.changes.len(), plan.conflicts.len()), (0, 1));
    }

    #[test]
    fn a_route_by_hand_stays_and_is_reported() {
        let current = stored(&[("a.example:https", "http://10.0.0.1:1"), ("b.example:https", "http://10.0.0.1:1")]);
        let plan = plan(&snapshot(&[("a.example", "http://shop_web:80")]), &current);
        assert_eq!(plan.changes, Vec::new());
        assert_eq!(plan.conflicts.len(), 1);
    }

    #[test]
    fn a_label_that_the_proxy_refuses_is_reported_and_takes_no_other_route_down() {
        let mut labels = snapshot(&[("a.example", "http://shop_web:80"), ("b.example", "http://shop_web:80")]);
        labels.services[0].routes[0].settings.push(Setting {
            label: "roo.balance".to_owned(),
            field: "balance".to_owned(),
            value: SettingValue::Text("random".to_owned()),
        });
        let plan = plan(&labels, &Routes::default());
        assert_eq!(plan.changes.len(), 1);
        let [conflict] = plan.conflicts.as_slice() else { panic!("one conflict expected: {:?}", plan.conflicts) };
        assert_eq!((conflict.label.as_str(), conflict.origin.as_str()), ("roo.balance", "a.example:https"));
        let served = stored(&[("a.example:https", OURS), ("b.example:https", OURS)]);
        assert_eq!(self::plan(&labels, &served).changes, Vec::new(), "nor its own, if it is there");
    }

    #[test]
    fn nobody_gets_in_by_a_wildcard_where_the_proxy_refuses_what_is_to_keep_people_out() {
        let mut labels = snapshot(&[("admin.a.example", "http://shop_web:80"), ("*.a.example", "http://shop_web:80")]);
        let mut refused = |field: &str| {
            labels.services[0].routes[0].settings = vec![Setting {
                label: format!("roo.{}", field.replace('_', "-")),
                field: field.to_owned(),
                value: SettingValue::Text("no PEM".to_owned()),
            }];
            let plan = plan(&labels, &Routes::default());
            let is_open =
                |change: &&RouteWrite| matches!(change, RouteWrite::Put { route, .. } if !route.restricts_access());
            (plan.changes.iter().filter(is_open).count(), plan.conflicts.len())
        };
        assert_eq!(refused("client_tls.ca"), (0, 1));
        assert_eq!(refused("balance"), (1, 1));
    }

    #[test]
    fn a_route_stays_while_labels_are_wrong_and_no_longer() {
        let mut labels = snapshot(&[("a.example", "http://shop_web:80")]);
        let service = &mut labels.services[0];
        service.faulty = std::mem::take(&mut service.routes);
        let served = stored(&[("a.example:https", OURS), ("b.example:https", OURS)]);
        let changes = plan(&labels, &served).changes;
        assert!(
            matches!(&changes[..], [RouteWrite::Delete { key, .. }] if key.as_str().contains("b.example")),
            "{changes:?}"
        );
        labels.services[0].unclear = true;
        assert_eq!(plan(&labels, &served).changes, Vec::new(), "which of them it wants is not known");
        let other =
            Service { name: "a_web".to_owned(), ..snapshot(&[("b.example", "http://a_web:80")]).services.remove(0) };
        labels.services.insert(0, other);
        let plan_other = plan(&labels, &served);
        assert_eq!((plan_other.changes.len(), plan_other.conflicts.len()), (0, 1), "nor may another one have it");
        labels.services[1].is_gone = true;
        let plan_gone = plan(&labels, &served);
        assert!(matches!(&plan_gone.changes[..], [RouteWrite::Put { .. }]), "it has left its place: {plan_gone:?}");
        labels.services.remove(0);
        labels.services[0].name = "other".to_owned();
        assert_eq!(plan(&labels, &served).changes.len(), 2, "they were another service's");
    }

    #[test]
    fn a_holder_that_is_down_passes_its_origin_to_a_service_with_running_tasks() {
        let task = Task {
            id: "t".to_owned(),
            address: [10, 0, 1, 9].into(),
            state: TaskState::Running,
            bridge: None,
            image: None,
        };
        let served = stored(&[("a.example:https", OURS)]);
        let refused = |holder_to: &str, is_down: bool, tasks: Vec<Task>, current: &Routes| {
            let mut labels = snapshot(&[("a.example", holder_to)]);
            labels.services[0].is_down = is_down;
            let other = snapshot(&[("a.example", "http://tasks.z_web:80")]).services.remove(0);
            labels.services.push(Service { name: "z_web".to_owned(), tasks, ..other });
            plan(&labels, current).conflicts.remove(0).service
        };
        let own = "http://shop_web:80";
        assert_eq!(refused(own, true, vec![task.clone()], &served), "shop_web");
        assert_eq!(refused(own, true, vec![task.clone()], &Routes::default()), "shop_web");
        assert_eq!(refused(own, false, vec![task.clone()], &served), "z_web", "the holder may be starting");
        assert_eq!(refused(own, true, Vec::new(), &served), "z_web", "neither runs");
        assert_eq!(refused("http://10.0.0.1:80", true, vec![task], &served), "z_web", "it only carries labels");
    }

    #[test]
    fn of_two_services_the_one_that_is_served_keeps_its_origin() {
        let mut labels = snapshot(&[("a.example", "http://shop_web:80")]);
        let first = Service { name: "a_web".to_owned(), ..labels.services[0].clone() };
        labels.services.insert(0, first);
        let plan_served = plan(&labels, &stored(&[("a.example:https", OURS)]));
        assert_eq!((plan_served.changes.len(), plan_served.conflicts.len()), (0, 1));
        assert_eq!(plan_served.conflicts[0].service, "a_web");
        let plan_new = plan(&labels, &Routes::default());
        assert_eq!((plan_new.changes.len(), plan_new.conflicts[0].service.as_str()), (1, "shop_web"));
        labels.services[0].routes[0].settings.push(Setting {
            label: "roo.balance".to_owned(),
            field: "balance".to_owned(),
            value: SettingValue::Text("random".to_owned()),
        });
        let plan_refused = plan(&labels, &Routes::default());
        assert_eq!(plan_refused.changes.len(), 1, "one that the proxy refuses keeps nobody away");
        assert_eq!((plan_refused.conflicts.len(), plan_refused.conflicts[0].label.as_str()), (1, "roo.balance"));
    }
}
