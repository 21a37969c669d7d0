//! Converts Traefik's dynamic files to policies and routes. The files are read as the labels of one service.

mod keys;

use std::collections::{BTreeMap, BTreeSet};

use roo_route::policy::NamedPolicy;
use roo_route::{Route, RuleKey};
use serde_json::{Map, Value, json};

use self::keys::{Key, Keys};
use super::super::{DraftRoute, Fields, LabelSources, Protocol, inheritance, problem};
use super::budget::Budget;
use super::declared::{All, Declared, Label, Options, bare_name};
use super::effects::Effects;
use super::middleware;
use super::transports::Transports;
use crate::labels::description::Description;
use crate::labels::{document, guards};
use crate::snapshot::{Problem, Severity};

/// The [`Problem::service`] of all reports.
const SERVICE: &str = "file";

/// The result of [`convert_traefik_files`].
#[derive(Debug)]
pub struct TraefikConversion {
    /// `{"policies": {name: fields}, "routes": {rule: fields}}`, as `roo apply` takes it. It may hold password hashes.
    pub document: Value,
    /// What cannot be converted. The label is the key in the file, such as `http.routers.web.rule`.
    pub problems: Vec<Problem>,
    /// The policies that refuse all clients, since their middleware cannot be expressed.
    pub closed_policies: BTreeSet<String>,
    /// For each route, the key of its router, such as `http.routers.web`, and then those of its service and its middlewares.
    /// They are in lower case.
    pub sources: BTreeMap<String, Vec<String>>,
}

/// Converts the dynamic configuration in `files`, of which the first definition of a name counts. Each middleware becomes the
/// policy that `name@file` means in labels, and routers become routes. What may restrict access and cannot be expressed is closed.
///
/// # Errors
/// If the files are no dynamic configuration, or exceed a limit.
pub fn convert_traefik_files(files: &[Value], sources: &LabelSources) -> Result<TraefikConversion, String> {
    let keys = Keys::of(files)?;
    let description = Description { name: SERVICE.to_owned(), ..Description::default() };
    let mut declared = Declared::of(&description, true);
    declared.is_file = true;
    declared.budget = Budget::of_files();

    let mut converter = Converter::default();
    let mut tls_options: BTreeMap<&str, Options<'_>> = BTreeMap::new();
    for Key { parts, name, value } in &keys.all {
        let parts = parts.each_ref().map(String::as_str);
        let label = Label { name, value };
        match parts {
            ["tls", "options", own, option] => {
                tls_options.entry(own).or_default().0.insert(option.to_owned(), label);
            }
            ["tls", ..] | ["tcp", "serverstransports", ..] => {
                converter.report(name, Severity::Warning, "is not supported and is ignored")
            }
            _ => declared.insert(&parts, label),
        }
    }
    keys.ignored.iter().for_each(|(key, message)| converter.report(key, Severity::Warning, message));

    let all = All::new(vec![declared]);
    for (name, options) in &all.declared[0].middlewares {
        let mut effects = policy(name, &all.declared[0].budget);
        middleware::apply(&all, options.any_label(), &[name], &mut effects);
        converter.add_policy(options.any_label(), effects);
    }
    for (name, options) in tls_options {
        converter.add_tls_options(name, options);
    }

    let unknown = all.declared[0].transports.iter().filter(|(name, _)| !sources.entry_points.transports().has(name));
    for (name, options) in unknown.filter(|(name, _)| *name != "default") {
        let values = options.0.iter().map(|(option, label)| (option.as_str(), label.value));
        if let Some(item) = Transports::item(name, values) {
            let message = format!("applies to labels that name this transport only with --traefik-transports {item}");
            converter.report(options.any_label(), Severity::Warning, &message);
        }
    }

    let mut drafts = super::attempt(&all, sources, &mut converter.problems);
    if all.declared[0].budget.is_used_up() {
        return Err("the routers, middlewares and services expand to too much: convert them in parts".to_owned());
    }
    inheritance::opt_out(drafts.values_mut().flat_map(|draft| &mut draft.routes));
    drafts.into_values().flat_map(|draft| draft.routes).for_each(|route| converter.add_route(&route, &all.declared[0]));

    let Converter { policies, routes, mut problems, closed_policies, sources, .. } = converter;
    problems.sort();
    problems.dedup();
    Ok(TraefikConversion {
        document: json!({ "policies": policies, "routes": routes }),
        problems,
        closed_policies,
        sources,
    })
}

fn policy(name: &str, budget: &Budget) -> Effects {
    let (service, router) = (SERVICE.to_owned(), name.to_owned());
    Effects { service, router, is_policy: true, budget: budget.clone(), ..Effects::default() }
}

#[derive(Default)]
struct Converter {
    policies: Map<String, Value>,
    closed_policies: BTreeSet<String>,
    routes: Map<String, Value>,
    sources: BTreeMap<String, Vec<String>>,
    problems: Vec<Problem>,
    /// Whether the TLS options `default` require client certificates.
    closes_tls: bool,
}

impl Converter {
    fn report(&mut self, key: &str, severity: Severity, message: &str) {
        self.problems.push(problem(SERVICE, key, severity, message));
    }

    /// A policy that cannot be expressed is written too: an earlier version must not stay in use.
    fn add_policy(&mut self, key: &str, mut effects: Effects) {
        if effects.router.parse::<roo_route::policy::PolicyName>().is_err() {
            return self.report(
                key,
                Severity::Error,
                "belongs to a name that no policy can have: use letters, digits and -_.",
            );
        }
        let checked = |document: Value| match NamedPolicy::parse_new(document.to_string().as_bytes()) {
            Ok(_) => Ok(document),
            Err(error) => Err(error.to_string()),
        };
        let document = effects.closed.is_none().then(|| document::of("http", &effects.to_fields("")).and_then(checked));
        let document = document.and_then(|found| {
            found.map_err(|reason| effects.close(key, &format!("cannot be converted: {reason}"))).ok()
        });
        self.problems.append(&mut effects.problems);
        self.closed_policies.extend(document.is_none().then(|| effects.router.clone()));
        self.policies
            .insert(effects.router, document.unwrap_or_else(|| json!({ "deny_clients": ["0.0.0.0/0", "::/0"] })));
    }

    /// Routers with `tls.options` wait for the policy `tls-options.<name>`.
    fn add_tls_options(&mut self, name: &str, mut options: Options<'_>) {
        let key = options.any_label();
        let mut effects = policy(&format!("tls-options.{name}"), &Budget::default());
        let asks_none = options.0.get("clientauth.clientauthtype").is_some_and(|label| label.value == "NoClientCert");
        if let Some((_, label)) = options.take_all("clientauth").first().filter(|_| !asks_none) {
            let reason = "asks for client certificates: set `client_tls.ca` on the routes instead";
            if name == "default" {
                self.closes_tls = true;
                let effect = "The HTTPS routers of the files are closed, but those of labels are NOT protected";
                self.report(label.name, Severity::Error, &format!("{reason}. {effect}"));
            } else {
                effects.close(label.name, reason);
            }
        }
        if let Some(label) = options.take("minversion").filter(|label| label.value == "VersionTLS13") {
            effects.warn(label.name, "is ignored: set `client_tls.min_version` on the routes");
        }
        // Roo offers only AEAD ciphers with forward secrecy, and refuses names that it does not serve.
        for option in ["ciphersuites", "curvepreferences", "preferserverciphersuites", "snistrict"] {
            options.take_all(option);
        }
        effects.ignore(options.0.into_values());
        if name == "default" { self.problems.append(&mut effects.problems) } else { self.add_policy(key, effects) }
    }

    fn add_route(&mut self, route: &DraftRoute, declared: &Declared<'_>) {
        let transport = route.protocol.unwrap_or(Protocol::Http).as_str();
        let name = route.fields.contains_key("match").then(|| format!(";{}", route.name.to_ascii_lowercase()));
        let path = route.path.as_deref().unwrap_or(if name.is_some() { "/" } else { "" });
        let (document, sources) = (self.document(route, transport), sources(route, declared));
        for origin in &route.origins {
            let rule = format!("{origin}{path}{}", name.as_deref().unwrap_or_default());
            self.sources.insert(rule.clone(), sources.clone());
            let ends_tls = origin.starts_with("https:") || route.fields.contains_key("tcp.tls");
            let document = match self.closes_tls && ends_tls {
                true => Err("the TLS options `default` ask for client certificates".to_owned()),
                false => document.clone().and_then(|document| checked(&rule, document)),
            };
            let Some(document) = document.map_or_else(|reason| self.closed(route, &rule, &reason), Some) else {
                continue;
            };
            if self.routes.contains_key(&rule) {
                self.report(
                    &route.source,
                    Severity::Error,
                    &format!("is not the only router for {rule}, so that is closed: remove one"),
                );
                self.routes.insert(rule, json!({ "closed": "several routers have this rule" }));
            } else {
                self.routes.insert(rule, document);
            }
        }
    }

    fn document(&self, route: &DraftRoute, transport: &str) -> Result<Value, String> {
        let mut policies = route.fields.get("policies").into_iter().flat_map(|list| super::super::items(list));
        if let Some(name) =
            policies.find(|name| !self.policies.contains_key(*name) || self.closed_policies.contains(*name))
        {
            return Err(format!("the policy {name} is closed, or is not in the files"));
        }
        // Only a closed TCP or UDP router has no destination.
        match transport == "http" || route.fields.contains_key(&format!("{transport}.to")) {
            true => document::of(transport, &route.fields),
            false => Ok(json!({ "closed": format!("{} cannot be translated", route.source) })),
        }
    }

    /// The document that keeps the place of a route. `None` for an open route whose conditions are invalid: without them it
    /// would take the requests of other routes.
    fn closed(&mut self, route: &DraftRoute, rule: &str, reason: &str) -> Option<Value> {
        let mut fields: Fields = route.fields.clone();
        fields.retain(|name, _| name == "match" || name == "priority");
        let closed = format!("{} cannot be converted", route.source);
        fields.insert("closed".to_owned(), closed.clone());
        let restricts_access = route.fields.keys().any(|name| guards::protects(&format!("roo.{name}")));
        let document = document::of("http", &fields).and_then(|document| checked(rule, document)).ok();
        let document =
            document.or_else(|| checked(rule, json!({ "closed": closed })).ok().filter(|_| restricts_access));
        let effect = if document.is_some() { "is closed" } else { "is not served" };
        self.report(
            &route.source,
            Severity::Error,
            &format!("belongs to a router that cannot be converted: {reason}. Router '{}' {effect}", route.router),
        );
        document
    }
}

/// See [`TraefikConversion::sources`].
fn sources(route: &DraftRoute, declared: &Declared<'_>) -> Vec<String> {
    let source = route.source.to_ascii_lowercase();
    let router = source.rsplit_once('.').map_or(&*source, |(router, _)| router);
    let list = |options: Option<&Options<'_>>, option: &str| {
        Vec::from_iter(options.into_iter().flat_map(|it| it.clone().list(option)).map(bare_name))
    };
    let options = router.strip_prefix("http.routers.").and_then(|name| declared.routers.get(name));
    let (mut open, mut middlewares) = (list(options, "middlewares"), BTreeSet::new());
    while let Some(name) = open.pop() {
        if middlewares.insert(format!("http.middlewares.{name}")) {
            open.extend(list(declared.middlewares.get(&name), "chain.middlewares"));
        }
    }
    let services = list(options, "service").into_iter().map(|name| format!("http.services.{name}"));
    [router.to_owned()].into_iter().chain(services).chain(middlewares).collect()
}

/// The document, if it is valid for `rule`, which is written as a URL.
fn checked(rule: &str, document: Value) -> Result<Value, String> {
    let (scheme, rest) = rule.split_once("://").unwrap_or_default();
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let key = format!("{authority}:{scheme}{path}").parse::<RuleKey>().map_err(|error| error.to_string())?;
    let route = Route::parse_new(document.to_string().as_bytes()).and_then(|route| route.check(&key));
    route.map(|()| document).map_err(|error| error.to_string())
}
