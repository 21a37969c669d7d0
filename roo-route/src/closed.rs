//! Closed rules. They answer 503 `route-not-understood`, and keep their requests from wildcards and shorter prefixes.

use std::fmt;
use std::ops::Deref;

use serde_json::{Map, Value};

use crate::fields::{self, Field};
use crate::parsed::Parsed;
use crate::policy::Settings;
use crate::view::View;
use crate::{OriginSettings, Route, json};

const REASON_CHARS_MAX: usize = 2000;

/// The field `closed`. It dereferences to the reason, which clients never see.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Closed {
    reason: String,
    /// A setting that protects the rule's whole origin is invalid.
    closes_origin: bool,
    /// The stored value is invalid, and it may restrict access.
    pub(crate) may_hide_protection: bool,
}

impl Closed {
    pub(crate) fn with_reason(&self, reason: String) -> Closed {
        Closed { reason, ..*self }
    }
}

impl From<String> for Closed {
    fn from(reason: String) -> Closed {
        Closed { reason, ..Closed::default() }
    }
}

impl Deref for Closed {
    type Target = str;

    fn deref(&self) -> &str {
        &self.reason
    }
}

impl fmt::Display for Closed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason)
    }
}

impl View for Closed {
    fn read(parsed: &Parsed) -> Option<Closed> {
        String::read(parsed).map(Closed::from)
    }

    fn write(&self) -> Parsed {
        self.reason.write()
    }
}

impl Route {
    /// A closed rule that takes all requests of its key.
    pub fn closed(reason: impl Into<String>) -> Route {
        Route::default().to_closed(reason)
    }

    /// The closed rule that takes the same requests as this one, and has the same settings of its origin.
    #[must_use]
    pub fn to_closed(&self, reason: impl Into<String>) -> Route {
        let own = self.settings();
        let reason = reason.into().chars().take(REASON_CHARS_MAX).collect();
        let settings = Settings {
            closed: Some(own.closed.clone().unwrap_or_default().with_reason(reason)),
            matching: own.matching.clone(),
            priority: own.priority,
            weight: own.weight,
            ..Settings::default()
        };

        let mut closed = Route { source: self.source.clone(), settings: settings.boxed(), ..Route::default() };
        closed.set_origin_settings(&self.origin_settings());
        closed
    }

    /// The closed rule for a stored value that does not parse.
    ///
    /// It keeps the valid fields that say which requests the rule takes, and the valid settings of its origin. On a root
    /// rule, an invalid setting that protects the origin, such as `client_tls`, closes the other rules too.
    pub fn closed_from(stored: &[u8], reason: impl Into<String>) -> Route {
        let document = json::salvaged(stored);
        let mut closed = Closed::from(reason.into());

        let mut origin = OriginSettings::default();
        for field in OriginSettings::all_fields().filter(|field| !document[field.name()].is_null()) {
            match valid_part(&document, &[field.name()]) {
                Some(part) => origin.copy_from(&part.origin_settings(), field),
                None if field.protects() => {
                    let name = field.path();
                    closed.reason =
                        format!("the whole origin is closed, since its main rule has an invalid {name}: {closed}");
                    closed.closes_origin = true;
                }
                None => {}
            }
        }

        // A field of a later release may restrict access too.
        let mut names = document.as_object().into_iter().flat_map(Map::keys);
        closed.may_hide_protection = names.any(|name| fields::get(name).is_none_or(Field::protects));

        let mut route = valid_part(&document, &["match", "priority", "weight"]).unwrap_or_default();
        route.source = valid_part(&document, &["source"]).and_then(|part| part.source);
        route.set_origin_settings(&origin);
        route.settings_mut().closed = Some(closed.clone());
        route.to_closed(closed.reason)
    }

    /// Why all rules of its origin are closed, if it is a root rule whose protection of the origin could not be read.
    pub fn origin_closed_reason(&self) -> Option<&str> {
        self.settings().closed.as_ref().filter(|closed| closed.closes_origin).map(Deref::deref)
    }
}

/// A route with only these fields of `document`. `None` if one of them is invalid.
fn valid_part(document: &Value, names: &[&str]) -> Option<Route> {
    let fields = names.iter().filter_map(|name| Some(((*name).to_owned(), document.get(name)?.clone())));
    let mut part: Map<String, Value> = fields.collect();
    // Without it, the document would need a `to`.
    part.insert("closed".to_owned(), "".into());
    Value::Object(part).to_string().parse().ok()
}
