//! The settings that belong to an origin and are stored on its root rule.
//!
//! The table marks their rows with [`PerOrigin`]. All code that checks, merges or keeps them goes through this module, and
//! names no field.

use std::sync::LazyLock;

use serde_json::json;

use super::extension::Extension;
use super::key::RuleKey;
use super::origin::Scheme;
use super::parsed::Parsed;
use super::view::View;
use super::{Route, RouteDocument, json};
use crate::fields::{self, Field, PerOrigin};

/// The values of the fields that the root rule sets for its origin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OriginSettings(Parsed);

/// A setting of an origin on a rule that cannot have it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Misplaced {
    /// The top-level field.
    pub field: &'static Field,
    /// What is wrong.
    pub message: String,
    /// The fix.
    pub hint: String,
    /// The two parts of `message`.
    problem: String,
    cause: Option<&'static str>,
}

impl Misplaced {
    /// `message` without a colon, for a warning that appends the fix with one.
    pub(crate) fn as_clause(&self) -> String {
        with_cause(&self.problem, ", since ", self.cause)
    }
}

fn with_cause(problem: &str, separator: &str, cause: Option<&str>) -> String {
    cause.map_or_else(|| problem.to_owned(), |cause| format!("{problem}{separator}{cause}"))
}

impl OriginSettings {
    /// The top-level fields that it can have.
    pub fn all_fields() -> impl Iterator<Item = &'static Field> {
        static FIELDS: LazyLock<Vec<&'static Field>> = LazyLock::new(|| {
            let is_marked = |field: &&Field| field.per_origin().is_some_and(|mark| mark != PerOrigin::Host);
            fields::root().children().filter(is_marked).collect()
        });
        FIELDS.iter().copied()
    }

    /// Whether `field`, or a child of such a field, is set.
    pub fn has(&self, field: &Field) -> bool {
        self.0.at(field.path()).is_on()
    }

    /// Whether both have the same value for `field`.
    pub fn agrees_with(&self, other: &OriginSettings, field: &Field) -> bool {
        self.0.at(field.path()) == other.0.at(field.path())
    }

    /// Takes the value of a top-level field from `other`, or removes it if `other` has none.
    pub fn copy_from(&mut self, other: &OriginSettings, field: &Field) {
        self.0.set(field.name(), other.0[field.name()].clone());
    }

    /// The settings that all rules of an origin are served with. The root rule comes first.
    ///
    /// Earlier releases stored these fields on other rules too. There they count only if they protect the origin: the
    /// handshake comes before the path, so the strictest value of any rule holds for all.
    pub(crate) fn of_rules<'a>(rules: impl Iterator<Item = (&'a RuleKey, &'a OriginSettings)>) -> OriginSettings {
        let mut origin = OriginSettings::default();
        for (key, own) in rules {
            for field in OriginSettings::all_fields().filter(|field| own.has(field)) {
                let (former, value) = (origin.0.take(field.name()), &own.0[field.name()]);
                let merged = match (field.protects(), key.is_root()) {
                    (true, _) => stricter(field, former, value),
                    (false, true) => value.clone(),
                    (false, false) => former,
                };
                origin.0.set(field.name(), merged);
            }
        }
        origin
    }

    /// A protection of this rule that the settings of its `origin` cannot provide.
    pub(crate) fn conflict_with(&self, origin: &OriginSettings) -> Option<&'static Field> {
        let mut children = OriginSettings::all_fields().filter(|field| field.protects()).flat_map(Field::children);
        children.find(|child| self.0.at(child.path()).as_str().is_some() && !self.agrees_with(origin, child))
    }
}

impl Default for OriginSettings {
    fn default() -> OriginSettings {
        OriginSettings(Parsed::object([]))
    }
}

/// Of the children of `field` the first value holds. A child that needs others counts only from the rules whose values for
/// those hold. A flag relaxes them, so it stays only if all these rules set it.
fn stricter(field: &'static Field, former: Parsed, own: &Parsed) -> Parsed {
    let merged = |child: &'static Field| {
        let has_needed = |rule: &Parsed| {
            let holds = |name| rule[name].is_on() && (former[name].is_unset() || former[name] == rule[name]);
            child.needs().all(|needed| holds(needed.name()))
        };
        let values = [&former, own].into_iter().filter(|rule| has_needed(rule)).map(|rule| &rule[child.name()]);
        let values: Vec<&Parsed> = values.collect();
        let is_overruled = child.kind() == fields::Kind::Flag && values.iter().any(|value| !value.is_on());
        let first = values.into_iter().find(|value| value.is_on()).filter(|_| !is_overruled);
        (child.name(), first.cloned().unwrap_or_default())
    };
    Parsed::object(field.children().map(merged))
}

impl RouteDocument {
    /// The settings of its origin that it has.
    pub fn origin_settings(&self) -> OriginSettings {
        // `Route` cannot grow, so these are all its members of this kind.
        let released = [("client_tls", self.client_tls.member()), ("certificate_key", self.certificate_key.member())];
        let mut all = self.extension.added_to(Parsed::object(released));
        let values = OriginSettings::all_fields().map(|field| (field.name(), all.take(field.name())));
        OriginSettings(Parsed::object(values.filter(|(_, value)| value.is_on())))
    }

    /// Whether other rules rely on one of its fields, because it is a setting of its origin or host.
    pub fn has_shared_settings(&self) -> bool {
        let mut marked = fields::root().children().filter(|field| field.per_origin().is_some());
        marked.any(|field| self.value_of(field).is_some_and(|value| value.is_on()))
    }

    /// Replaces all settings of its origin.
    pub fn set_origin_settings(&mut self, settings: &OriginSettings) {
        let mut all = self.extension.added_to(Parsed::object([]));
        OriginSettings::all_fields().for_each(|field| all.set(field.name(), settings.0[field.name()].clone()));
        self.route.client_tls = all.get("client_tls").unwrap_or_default();
        self.route.certificate_key = all.get("certificate_key").unwrap_or_default();
        self.extension = Extension::of(&all, true);
    }

    /// The settings of its origin that it has, and that the rule `key` cannot have.
    pub fn misplaced(&self, key: &RuleKey) -> Vec<Misplaced> {
        let settings = self.origin_settings();
        let is_passed_through = self.settings().stream.is_some() && !self.terminates_tls();
        let misplaced = |field: &'static Field| {
            let (name, is_for_tls) = (field.path(), field.per_origin() == Some(PerOrigin::Handshake));
            let (problem, cause, hint) = if is_for_tls && is_passed_through {
                let hint = r#"set "terminate_tls": true"#.to_owned();
                (format!("`{name}` has no effect unless Roo terminates TLS"), None, hint)
            } else if is_for_tls && key.origin.scheme == Scheme::Http {
                let hint = "write the route under an origin that ends with :https".to_owned();
                (format!("`{name}` is for https origins"), Some("http has no TLS handshake"), hint)
            } else if !key.is_root() && key.transport.is_none() {
                let why = if is_for_tls {
                    "the TLS handshake comes before the path"
                } else {
                    "it decides how a rule is chosen"
                };
                let hint = format!("set it on the route {}; it then applies to all its paths", key.origin);
                (format!("`{name}` belongs to the origin"), Some(why), hint)
            } else {
                return None;
            };
            Some(Misplaced { field, message: with_cause(&problem, ": ", cause), hint, problem, cause })
        };
        OriginSettings::all_fields().filter(|field| settings.has(field)).filter_map(misplaced).collect()
    }

    /// Removes these settings of its origin.
    pub fn remove_origin_settings(&mut self, removed: impl Fn(&'static Field) -> bool) {
        let mut settings = self.origin_settings();
        OriginSettings::all_fields()
            .filter(|field| removed(field))
            .for_each(|field| drop(settings.0.take(field.name())));
        self.set_origin_settings(&settings);
    }

    /// As [`Route::to_closed`], with all settings of its origin.
    #[must_use]
    pub fn to_closed_document(&self, reason: impl Into<String>) -> RouteDocument {
        let mut closed = RouteDocument::from(self.route.to_closed(reason));
        closed.set_origin_settings(&self.origin_settings());
        closed.closes_origin = self.closes_origin;
        closed
    }

    /// Why all rules of its origin are closed, if it is a root rule whose protection of the origin could not be read.
    pub(crate) fn origin_closed_reason(&self) -> Option<&str> {
        self.settings().closed.as_deref().filter(|_| self.closes_origin)
    }

    /// As [`Route::closed_from`], with all settings of its origin that are valid. On a root rule, an invalid one that
    /// protects the origin closes its other rules too.
    pub fn closed_from(stored: &[u8], reason: impl Into<String>) -> RouteDocument {
        let document = json::salvaged(stored);
        let (mut settings, mut reason, mut closes_origin) = (OriginSettings::default(), reason.into(), false);
        for field in OriginSettings::all_fields().filter(|field| !document[field.name()].is_null()) {
            let part = json!({ "closed": "", field.name(): document[field.name()] }).to_string();
            match RouteDocument::parse(part.as_bytes()) {
                Ok(valid) => settings.copy_from(&valid.origin_settings(), field),
                Err(_) if field.protects() => {
                    let name = field.path();
                    reason = format!("the whole origin is closed, since its main rule has an invalid {name}: {reason}");
                    closes_origin = true;
                }
                Err(_) => {}
            }
        }
        let mut closed = RouteDocument::from(Route::closed_from(stored, reason));
        closed.set_origin_settings(&settings);
        closed.closes_origin = closes_origin;
        // A field of a later release may restrict access too.
        let mut names = document.as_object().into_iter().flat_map(|members| members.keys());
        closed.has_unreadable_protection = names.any(|name| fields::get(name).is_none_or(Field::protects));
        closed
    }
}
