//! Tells the rules that stand for Traefik routers, which must keep their place even if they cannot be served.

use std::collections::BTreeMap;

use super::native::Group;
use crate::snapshot::LabelRoute;

const PREFIX: &str = "traefik.http.routers.";
/// Leaves room for a suffix in the 128 bytes of a rule's name.
const NAME_CHARS_MAX: usize = 100;

/// A router's name, with the characters that a route's name may have.
pub(crate) fn route_name(router: &str) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() || c == '_' { c } else { '-' };
    router.chars().map(plain).take(NAME_CHARS_MAX).collect()
}

/// Names a router's rule as the label that asks for its path rules and named rules.
pub(super) fn attribute<'a>(
    routes: impl Iterator<Item = &'a mut LabelRoute>,
    labels: impl Iterator<Item = &'a String>,
) {
    let router = |label: &'a String| {
        let lower = label.trim().to_ascii_lowercase();
        Some((route_name(lower.strip_prefix(PREFIX)?.strip_suffix(".rule")?), label.trim()))
    };
    let routers: BTreeMap<String, &str> = labels.filter_map(router).collect();
    for route in routes.filter(|route| route.path.is_some() || route.name.is_some()) {
        let Some(group) = Group::of(&route.label) else { continue };
        let name = group.name().unwrap_or_default();
        // The further routes of a router end with `--2` and so on.
        if let Some(label) = routers.get(name).or_else(|| routers.get(name.rsplit_once("--")?.0)) {
            route.replaced_label = Some(std::mem::replace(&mut route.label, (*label).to_owned()));
        }
    }
}

impl LabelRoute {
    /// Whether it is a part of a host that a Traefik router takes from the others.
    #[must_use]
    pub fn is_of_router(&self) -> bool {
        self.label.get(..PREFIX.len()).is_some_and(|start| start.eq_ignore_ascii_case(PREFIX))
    }
}
