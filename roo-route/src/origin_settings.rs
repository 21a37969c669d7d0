//! The settings that belong to an origin and are stored on its root rule.
//!
//! The table marks their rows with [`PerOrigin`]. All code that checks, merges or keeps them goes through this module.

use std::sync::LazyLock;

use crate::Route;
use crate::fields::{self, Field, PerOrigin};
use crate::key::RuleKey;
use crate::origin::Scheme;
use crate::parsed::Parsed;
use crate::view::View;

/// The values of the fields that the root rule sets for its origin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OriginSettings(Parsed);

/// A setting of an origin on a rule that cannot have it.
#[derive(Clone, Debug, PartialEq, Eq)]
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
    pub fn as_clause(&self) -> String {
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
    pub fn of_rules<'a>(rules: impl Iterator<Item = (&'a RuleKey, &'a OriginSettings)>) -> OriginSettings {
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
    pub fn conflict_with(&self, origin: &OriginSettings) -> Option<&'static Field> {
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

impl Route {
    /// The settings of its origin that it has.
    pub fn origin_settings(&self) -> OriginSettings {
        let values = [
            ("client_tls", self.client_tls.member()),
            ("certificate_key", self.certificate_key.member()),
            ("certificate_issuer", self.certificate_issuer.member()),
            ("clean_paths", self.clean_paths.member()),
        ];
        OriginSettings(Parsed::object(values.into_iter().filter(|(_, value)| value.is_on())))
    }

    /// Whether other rules rely on one of its fields, because it is a setting of its origin or host.
    pub fn has_shared_settings(&self) -> bool {
        self.origin_settings() != OriginSettings::default() || self.settings().domains.member().is_on()
    }

    /// Replaces all settings of its origin.
    pub fn set_origin_settings(&mut self, OriginSettings(values): &OriginSettings) {
        self.client_tls = values.get("client_tls").unwrap_or_default();
        self.certificate_key = values.get("certificate_key").unwrap_or_default();
        self.certificate_issuer = values.get("certificate_issuer").unwrap_or_default();
        self.clean_paths = values.get("clean_paths").unwrap_or_default();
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
}
