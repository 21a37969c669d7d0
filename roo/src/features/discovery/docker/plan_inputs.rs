//! Tells a writer whether a change of routes can change its plan.
//!
//! A plan reads the routes that come from its kind of labels, and the routes under the keys that those labels ask for. So a
//! manual route for another host needs no new plan.

use std::collections::BTreeSet;

use roo_docker::Snapshot;
use roo_kv::Key;

use super::document;
use crate::features::routes::Routes;

/// What the last plan of a writer was made from.
#[derive(Default)]
pub(super) struct PlanInputs {
    /// Begins the `source` of the writer's routes.
    source: &'static str,
    /// The keys that labels ask for.
    asked: BTreeSet<Key>,
    routes: Routes,
}

impl PlanInputs {
    pub(super) fn new(source: &'static str, snapshot: &Snapshot, routes: Routes) -> Self {
        Self { source, asked: document::asked_keys(snapshot).collect(), routes }
    }

    /// Whether the plan depends on the route under `key`.
    pub(super) fn includes(&self, key: &Key) -> bool {
        self.asked.contains(key) || self.routes.has_source(key, self.source)
    }

    /// Takes the routes as they are `now`. Returns whether a new plan is needed.
    pub(super) fn update(&mut self, now: &Routes) -> bool {
        let is_input = |key: &Key| self.includes(key) || now.has_source(key, self.source);
        let is_outdated = now.changed_keys(&self.routes).is_none_or(|keys| keys.into_iter().any(is_input));
        self.routes = now.clone();
        is_outdated
    }
}

#[cfg(test)]
mod tests {
    use roo_docker::{Description, read_labels};

    use super::*;
    use crate::features::discovery::docker::SOURCE_PREFIX;
    use crate::store::keys;

    const MANUAL: &str = "http://10.0.0.1:80";
    const OF_SERVICE: &str = r#"{"to":["http://web:80"],"source":"docker:web"}"#;

    #[test]
    fn only_writes_to_routes_of_labels_need_a_new_plan() {
        let labels = [("roo.host", "asked.example"), ("roo.port", "80")];
        let service_labels = labels.map(|(label, value)| (label.to_owned(), value.to_owned())).into();
        let described = Description { name: "web".to_owned(), service_labels, ..Description::default() };
        let snapshot = Snapshot { services: read_labels(vec![described]).0, ..Snapshot::default() };

        let mut routes = Routes::default();
        let mut inputs = PlanInputs::new(SOURCE_PREFIX, &snapshot, routes.clone());
        let mut needs_plan = |host: &str, document: Option<&str>| {
            let key = format!("{}{host}.example:https", keys::ROUTE_PREFIX);
            match document {
                Some(document) => routes.put(&key, document),
                None => routes.remove(&key.parse().expect("a key")),
            }
            inputs.update(&routes)
        };

        assert!(needs_plan("first", Some(MANUAL)), "no routes were known");
        let plans = (0..100).filter(|number| needs_plan(&format!("site{number}"), Some(MANUAL))).count();
        assert_eq!(plans, 0);
        assert!(!needs_plan("site7", None));

        assert!(needs_plan("asked", Some(MANUAL)), "it takes the origin from the label");
        assert!(needs_plan("asked", None), "it frees the origin");
        assert!(needs_plan("former", Some(OF_SERVICE)), "no label asks for it");
        assert!(needs_plan("former", Some(MANUAL)), "it must not be deleted any more");
        assert!(!needs_plan("former", None));
    }
}
