//! What the service and the middlewares of a router amount to, and the labels for that.

use serde_json::{Value, json};

use super::super::{Fields, problem};
use super::budget::{self, Budget};
use super::declared::{Label, Options};
use super::transports::Transports;
use crate::labels::{guards, path};
use crate::snapshot::{Problem, Severity};

/// The reports about one router.
pub(super) const PROBLEMS_MAX: usize = 32;
const FORWARDED_PREFIX: &str = "headers.request.set.X-Forwarded-Prefix";

/// A change of the request path.
#[derive(Debug, Clone)]
pub(super) enum PathStep {
    /// Removes the first of these prefixes that matches.
    Strip(Vec<String>),
    Rewrite {
        from: String,
        to: String,
    },
}

/// The settings of a router for one scheme.
#[derive(Debug, Clone, Default)]
pub(super) struct Effects {
    /// The Docker service that has the router.
    pub(super) service: String,
    /// The router's name.
    pub(super) router: String,
    /// Whether clients use plain HTTP.
    pub(super) is_plain: bool,
    /// Whether these are the settings of a middleware alone, for routers with either scheme. `router` is its name then.
    pub(super) is_policy: bool,
    pub(super) fields: Fields,
    pub(super) redirects: Vec<Value>,
    pub(super) limits: Vec<Value>,
    /// The forward auth services before the last one.
    pub(super) auth_services: Vec<Value>,
    pub(super) transports: Transports,
    pub(super) steps: Vec<PathStep>,
    /// Why the router must not be served.
    pub(super) closed: Option<String>,
    /// Whether it leads to a part of Traefik itself, so that it only keeps other routers from its requests.
    pub(super) is_internal: bool,
    pub(super) problems: Vec<Problem>,
    /// That of the Docker service.
    pub(super) budget: Budget,
    /// What the options that were applied have cost.
    pub(super) cost: usize,
}

impl Effects {
    /// Charges the cost of `options` to the budget before they are applied.
    pub(super) fn charge_budget(&mut self, options: &Options<'_>) -> Option<()> {
        let cost = options.cost() + options.0.len() * self.fields.len() * budget::STEP;
        self.cost += options.0.values().map(|label| label.name.len() + label.value.len()).sum::<usize>();
        self.budget.spend(cost)
    }

    /// `message` continues a sentence that starts with the label.
    pub(super) fn report(&mut self, label: &str, severity: Severity, message: &str) {
        let same = self.problems.iter().filter(|problem| problem.severity == severity);
        if same.count() < PROBLEMS_MAX && self.budget.spend(budget::OBJECT + label.len() + message.len()).is_some() {
            self.problems.push(problem(&self.service, label, severity, message));
        }
    }

    pub(super) fn set(&mut self, name: &str, value: impl ToString) {
        self.fields.insert(name.to_owned(), value.to_string());
    }

    /// Adds an item to a comma-separated list.
    pub(super) fn append(&mut self, name: &str, item: &str) {
        let list = self.fields.entry(name.to_owned()).or_default();
        list.extend([if list.is_empty() { "" } else { ", " }, item]);
    }

    /// Sets a label from an option, if that is there.
    pub(super) fn copy(&mut self, options: &mut Options<'_>, option: &str, name: &str) {
        self.fields.extend(options.text(option).map(|value| (name.to_owned(), value.to_owned())));
    }

    /// `reason` continues a sentence that starts with the label.
    pub(super) fn close(&mut self, label: &str, reason: &str) {
        let message = match self.is_policy {
            true => format!("{reason}. Policy '{}' refuses all clients", self.router),
            false => format!("{reason}. Router '{}' is closed", self.router),
        };
        self.report(label, Severity::Error, &message);
        self.closed.get_or_insert_with(|| format!("{label} cannot be translated"));
    }

    pub(super) fn warn(&mut self, label: &str, message: &str) {
        self.report(label, Severity::Warning, message);
    }

    /// For options that are left over and may restrict access.
    pub(super) fn close_for(&mut self, unknown: &Options<'_>) {
        for Label { name, .. } in unknown.0.values() {
            self.close(
                name,
                "is invalid or not supported, and may restrict access: remove it, or use Roo's own settings",
            );
        }
    }

    /// For options that are left over and harmless.
    pub(super) fn ignore<'a>(&mut self, unknown: impl IntoIterator<Item = Label<'a>>) {
        unknown.into_iter().for_each(|label| self.warn(label.name, "is not supported and is ignored"));
    }

    /// Redirects the requests that come by plain HTTP if `from_plain`, and otherwise those by HTTPS.
    pub(super) fn redirect_scheme(&mut self, from_plain: bool, to: &str, status: u16) {
        if self.is_policy {
            let from = if from_plain { "^http://" } else { "^https://" };
            self.redirects.push(json!({ "from": from, "to": to, "status": status }));
        } else if from_plain == self.is_plain {
            self.redirects.push(json!({ "to": to, "status": status }));
        }
    }

    /// Whether every request is redirected, so that later middlewares and the service do not matter.
    pub(super) fn always_redirects(&self) -> bool {
        self.redirects.iter().any(|redirect| redirect.get("from").is_none())
    }

    /// Whether both routers proxy a request to the same destination with the same path.
    pub(super) fn has_same_destination(&self, other: &Self) -> bool {
        let same = |name: &&str| self.fields.get(*name) == other.fields.get(*name);
        let keeps_url = self.steps.is_empty() && self.redirects.is_empty() && self.closed.is_none();
        keeps_url && self.service == other.service && ["to", "port"].iter().all(same)
    }

    pub(super) fn restricts_access(&self) -> bool {
        self.closed.is_some()
            || self.is_internal
            || self.fields.keys().any(|name| guards::protects(&format!("roo.{name}")))
    }

    /// The labels of the router's route at `prefix`.
    pub(super) fn to_fields(&self, prefix: &str) -> Fields {
        if let Some(reason) = &self.closed {
            return Fields::from([("closed".to_owned(), reason.clone())]);
        }
        let mut fields = self.fields.clone();
        let mut rewrites = Vec::new();
        for (place, step) in self.steps.iter().enumerate() {
            match step {
                PathStep::Rewrite { from, to } => rewrites.push(json!({ "from": from, "to": to })),
                PathStep::Strip(list) => rewrites.extend(strip(list, (place == 0).then_some(prefix), &mut fields)),
            }
        }
        // A policy does not know the prefix of its routes.
        if let (true, Some(PathStep::Strip(list))) = (self.is_policy, self.steps.first())
            && let [only] = &list[..]
            && only != "/"
        {
            fields.insert(FORWARDED_PREFIX.to_owned(), only.trim_end_matches('/').to_owned());
        }
        write(&mut fields, "rewrite", None, &rewrites);
        write(&mut fields, "redirect", Some("to"), &self.redirects);
        write(&mut fields, "limit", Some("rate"), &self.limits);
        if !self.auth_services.is_empty() {
            fields.insert("auth.forward-first".to_owned(), json!(self.auth_services).to_string());
        }
        fields
    }
}

/// Uses `roo.path.strip` if the route's own `prefix` is what gets stripped, and otherwise returns a rewrite.
fn strip(list: &[String], prefix: Option<&str>, fields: &mut Fields) -> Option<Value> {
    let applying = list.iter().find_map(|written| {
        let stripped = path::parse(written).ok()??;
        prefix?.starts_with(&stripped).then_some(stripped)
    });
    if let Some(stripped) = applying {
        if prefix == Some(&stripped) {
            fields.insert("path.strip".to_owned(), "true".to_owned());
            return None;
        }
        fields.insert(FORWARDED_PREFIX.to_owned(), stripped.trim_end_matches('/').to_owned());
    }
    let list = list.iter().filter(|written| *written != "/").map(|written| regex::escape(written));
    let alternatives = list.collect::<Vec<_>>().join("|");
    (!alternatives.is_empty()).then(|| json!({ "from": format!("^(?:{alternatives})/?"), "to": "/" }))
}

/// Writes one object as a label per member, with its `main` member in the label `name` itself, and several as a JSON array.
fn write(fields: &mut Fields, name: &str, main: Option<&str>, objects: &[Value]) {
    match objects {
        [] => {}
        [Value::Object(members)] if members.values().all(|value| value != "") => {
            for (member, value) in members {
                let label = if main == Some(member) { name.to_owned() } else { format!("{name}.{member}") };
                fields.insert(label, value.as_str().map_or_else(|| value.to_string(), str::to_owned));
            }
        }
        several => drop(fields.insert(name.to_owned(), json!(several).to_string())),
    }
}
