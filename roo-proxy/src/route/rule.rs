//! A route as one rule of its origin: its settings, and the closed form.

use serde_json::{Map, Value};

use super::policy::Settings;
use super::{Route, json};

impl Route {
    /// A rule that answers 503 `route-not-understood`. It keeps its requests from wildcards and shorter prefixes. Clients
    /// never see the reason.
    pub fn closed(reason: impl Into<String>) -> Route {
        let mut route = Route::default();
        route.settings_mut().closed = Some(reason.into().chars().take(REASON_CHARS_MAX).collect());
        route
    }

    /// The closed rule for a stored value that does not parse. It keeps the fields that say which requests the rule takes,
    /// if they are valid, and those that belong to the origin.
    pub fn closed_from(stored: &[u8], reason: impl Into<String>) -> Route {
        let document = json::salvaged(stored);
        let part = |names: &[&str]| {
            let fields = names.iter().filter_map(|name| Some(((*name).to_owned(), document.get(name)?.clone())));
            let mut part: Map<String, Value> = fields.collect();
            part.insert("closed".to_owned(), "".into());
            Route::parse(Value::Object(part).to_string().as_bytes()).unwrap_or_default()
        };
        Route {
            client_tls: part(&["client_tls"]).client_tls,
            certificate_key: part(&["certificate_key"]).certificate_key,
            source: part(&["source"]).source,
            ..part(&["match", "priority", "weight"])
        }
        .to_closed(reason)
    }

    /// The closed rule that takes the same requests as this one.
    #[must_use]
    pub fn to_closed(&self, reason: impl Into<String>) -> Route {
        let (mut closed, own) = (Route::closed(reason), self.settings());
        let settings = closed.settings_mut();
        (settings.matching, settings.priority, settings.weight) = (own.matching.clone(), own.priority, own.weight);
        Route {
            client_tls: self.client_tls.clone(),
            certificate_key: self.certificate_key.clone(),
            source: self.source.clone(),
            ..closed
        }
    }

    /// Its conditions and policies.
    pub fn settings(&self) -> &Settings {
        self.settings.as_deref().unwrap_or_else(|| Settings::none())
    }

    /// Its conditions and policies, to change them.
    pub fn settings_mut(&mut self) -> &mut Settings {
        self.settings.get_or_insert_default()
    }

    /// Whether a node of feature level 1 would not understand [`Route::to_json`].
    pub fn needs_level_2(&self) -> bool {
        self.settings() != Settings::none()
    }

    /// See [`Settings::restricts_access`].
    pub fn restricts_access(&self) -> bool {
        self.settings.as_ref().is_some_and(|settings| settings.restricts_access())
    }
}

impl Settings {
    pub(crate) fn changes_path(&self) -> bool {
        self.strip_prefix.is_some() || !self.rewrites.is_empty()
    }
}

const REASON_CHARS_MAX: usize = 2000;
