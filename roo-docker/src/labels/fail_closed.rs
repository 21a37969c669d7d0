//! What says who gets in, and the hosts that are closed while that is in doubt.
//!
//! A label that belongs to no known route, such as `roo.routes.client-tls.ca`, closes the service's other routes too.
//! If the route of `roo.host` is closed, so are the service's routes in the styles `com.roo.host:…` and `Origin…`.
//! While a whole host such as `admin.shop.example` is closed, no changes are applied to the service's routes for
//! `*.shop.example`, or for other ports of that host.

use std::collections::BTreeSet;

use super::label_set::Sheet;
use super::native::Group;
use super::{Fault, guards};
use crate::snapshot::{LabelRoute, Setting, SettingValue};

impl LabelRoute {
    /// Whether both routes have the same destinations and settings.
    pub(crate) fn is_equivalent(&self, other: &Self) -> bool {
        self.to == other.to && self.setting_values(|_| true) == other.setting_values(|_| true)
    }

    /// Whether both routes have the same access restrictions.
    pub(crate) fn has_same_guards(&self, other: &Self) -> bool {
        self.setting_values(Setting::is_guard) == other.setting_values(Setting::is_guard)
    }

    /// Whether it asks something of its clients.
    #[must_use]
    pub fn is_guarded(&self) -> bool {
        self.settings.iter().any(Setting::is_guard)
    }

    /// Whether an invalid value of `label`, one of its own, closes the route instead of leaving the stored one unchanged.
    #[must_use]
    pub fn is_closed_by(&self, label: &str) -> bool {
        self.is_guarded() || guards::closes_when_invalid(label)
    }

    pub(super) fn close(&mut self) {
        self.to.clear();
        self.is_closed = true;
    }

    fn setting_values(&self, of: impl Fn(&Setting) -> bool) -> Vec<(&str, &SettingValue)> {
        let settings = self.settings.iter().filter(|setting| of(setting));
        settings.map(|setting| (setting.field.as_str(), &setting.value)).collect()
    }
}

impl Setting {
    /// Whether it says who gets in.
    #[must_use]
    pub(crate) fn is_guard(&self) -> bool {
        guards::protects(&self.label)
    }

    /// Whether clients are to show certificates, which they can't over http.
    #[must_use]
    pub fn asks_for_certificates(&self) -> bool {
        self.field == "client_tls.ca"
    }
}

/// The hosts of routes that wait although they are to keep people out, and those whose routes would be found in their place.
#[derive(Debug, Default)]
pub struct Closed(BTreeSet<String>);

impl Closed {
    /// Closes the host of a route. A rule for a part of the host holds its own place, and closes nothing else.
    pub fn add(&mut self, route: &LabelRoute) {
        if route.path.is_some() || route.name.is_some() {
            return;
        }
        let wildcard = route.host.split_once('.').map(|(_, parent)| format!("*.{parent}"));
        self.0.extend(wildcard.into_iter().chain([route.host.clone()]));
        if is_http(route) {
            self.0.insert(CATCH_ALL.to_owned());
        }
    }

    /// Whether a route would let people in there, by whichever scheme and port.
    #[must_use]
    pub fn has(&self, route: &LabelRoute) -> bool {
        self.0.contains(if route.host == "*" && is_http(route) { CATCH_ALL } else { route.host.as_str() })
    }
}

/// Stands for the host `*` of HTTP routes, which is not that of TCP and UDP routes.
const CATCH_ALL: &str = "*:http";

fn is_http(route: &LabelRoute) -> bool {
    route.scheme.starts_with("http")
}

/// Holds back `Origin…` and `com.roo.host:` routes whose host nearly equals a protected one. Those
/// labels cannot carry the rule themselves, so a typo in `roo.host` would leave the intended host open.
pub(super) fn hold_near_misses(sheet: &mut Sheet, asked: &mut [LabelRoute], closed: &mut Closed) {
    let is_native = |route: &LabelRoute| Group::of(&route.label).is_some();
    let (native, others): (Vec<&LabelRoute>, Vec<&LabelRoute>) = asked.iter().partition(|route| is_native(route));
    let declared: BTreeSet<String> = native.iter().map(|route| route.host.clone()).collect();
    // A host that is spelt the same way twice is no typo.
    let repeated: BTreeSet<&str> = others.iter().map(|route| route.host.as_str()).collect();
    let guarded = native.iter().filter(|route| route.settings.iter().any(is_restriction));
    let guarded = guarded.filter(|route| !repeated.contains(route.host.as_str()));
    let guarded: Vec<(String, String)> = guarded.map(|route| (route.host.clone(), route.label.clone())).collect();
    for route in asked.iter_mut().filter(|route| !route.to.is_empty() && !declared.contains(&route.host)) {
        let is_near = |(host, _): &&(String, String)| is_within(host.as_bytes(), route.host.as_bytes(), TYPOS_MAX);
        if let Some((guarded, label)) = guarded.iter().find(is_near).cloned() {
            sheet.fault(route.label.clone(), Fault::NearGuardedHost { host: route.host.clone(), guarded, label });
            route.close();
            closed.add(route);
        }
    }
}

/// Whether this many insertions, deletions, substitutions and swaps turn `a` into `b`. Takes linear time.
fn is_within(a: &[u8], b: &[u8], edits: usize) -> bool {
    if a.len().abs_diff(b.len()) > edits {
        return false;
    }
    let same = a.iter().zip(b).take_while(|(a, b)| a == b).count();
    match (&a[same..], &b[same..]) {
        ([], _) | (_, []) => true,
        _ if edits == 0 => false,
        ([x, y, a @ ..], [v, w, b @ ..]) if (x, y) == (w, v) && is_within(a, b, edits - 1) => true,
        (a, b) => [(1, 1), (1, 0), (0, 1)].iter().any(|(i, j)| is_within(&a[*i..], &b[*j..], edits - 1)),
    }
}

fn is_restriction(setting: &Setting) -> bool {
    setting.is_guard() && setting.field != "client_tls.min_version"
}

/// Edits within which two hosts may be meant as the same.
const TYPOS_MAX: usize = 2;
