//! Generates route tables from the examples in the field table.
//!
//! The fields for the TLS handshake, the upstream's protocol and health checks are left out.

use fastrand::Rng;
use roo_proxy::RouteTable;
use roo_route::fields::{self, Field, Section};
use roo_route::policy::NamedPolicy;
use roo_route::{Route, RuleKey};
use serde_json::{Value, json};

use super::requests::{HOST, MARKER, Outcome, Protocol, Request, Site};

/// Top-level fields that this test cannot use. Every other field of an HTTP route takes part.
const LEFT_OUT: &[&str] = &[
    // Chosen below.
    "to",
    // The upstream speaks only plain HTTP/1.1.
    "protocol",
    "send_proxy",
    "tls",
    // It acts on the handshake, which three connections share.
    "client_tls",
    // The outcome would depend on the time of the first check.
    "health",
    // Its example does not contain the upstream, which closes the rule.
    "allow_addresses",
];

const PREFIXES: &[&str] = &["", "/admin", "/admin", "/admin/public", "/api", "/app/admin", "/old", "/new"];
const BASES: &[&str] = &["", "", "", "/app"];

/// One top-level field with a valid value.
struct Setting {
    field: &'static Field,
    value: Value,
    /// Whether it is a guard that keeps the test's client out.
    refuses: bool,
}

pub(super) struct Generator(Vec<Setting>);

pub(super) struct Rule {
    pub(super) key: RuleKey,
    /// Without a final slash, as `base` and `area`.
    pub(super) prefix: String,
    pub(super) document: Value,
    /// The path of its destination.
    pub(super) base: String,
    /// Where its prefix leads at the upstream.
    pub(super) area: String,
    /// The header value by which the upstream knows the rule. One rule has none, so that it can be without policies.
    pub(super) marker: Option<String>,
    pub(super) refuses: bool,
    pub(super) is_closed: bool,
}

impl Rule {
    /// The rule that has forwarded a request.
    pub(super) fn of<'a>(rules: &'a [Rule], outcome: &Outcome) -> &'a Rule {
        rules.iter().find(|rule| rule.marker == outcome.marker).unwrap()
    }
}

impl Generator {
    /// Tries each example alone, to learn which of them refuse the client.
    pub(super) async fn new(site: &mut Site) -> Generator {
        let mut settings = Vec::new();
        for field in fields::all().iter().filter(|field| field.applies_to("http")) {
            let top = fields::get(field.path().split('.').next().unwrap()).unwrap();
            let examples = field.examples().into_iter().chain(field.keyword().map(Value::from));
            for example in examples.filter(|_| !LEFT_OUT.contains(&top.path())) {
                let mut document = field.example_document();
                *field.path().split('.').fold(&mut document, |place, name| &mut place[name]) = example;
                let mut value = document[top.name()].take();
                point_at(&mut value, &site.refusing.url());
                let document = json!({"to": site.upstream.url(), top.name(): value});
                let outcome = probe(site, "", &document).await;
                let refuses = top.protects() && outcome.target.is_none();
                assert!(refuses || !matches!(outcome.status, 401 | 403), "{document} does not count as a guard");
                settings.push(Setting { field: top, value, refuses });
            }
        }
        Generator(settings)
    }

    /// Generates the rules of one host, and gives them to the proxy.
    pub(super) async fn rules(&self, site: &mut Site, random: &mut Rng) -> Vec<Rule> {
        let mut rules: Vec<Rule> = Vec::new();
        for number in 0..random.usize(3..8) {
            let prefix = if number == 0 { "" } else { *random.choice(PREFIXES).unwrap() };
            let is_named = rules.iter().any(|rule| rule.prefix == prefix);
            let name = if is_named { format!(";r{number}") } else { String::new() };
            let base = *random.choice(BASES).unwrap();
            let mut document = json!({"to": format!("{}{base}", site.upstream.url())});
            let chosen = self.choose(random, &mut document, is_named, number > 0);
            // A rule can strip only the start of its own prefix.
            if document.pointer("/strip_prefix/path").is_some() {
                let first = prefix.split('/').find(|segment| !segment.is_empty());
                document["strip_prefix"] = first.map_or(json!(true), |first| json!({"path": first}));
            }
            let marker = (number > 0).then(|| number.to_string());
            if let Some(marker) = &marker {
                document["headers"]["request"]["set"][MARKER] = marker.as_str().into();
            }
            let mut forwarding = document.clone();
            for Setting { field, .. } in &chosen {
                if field.protects() || field.replaces_to() || field.section() == Section::Rule {
                    forwarding.as_object_mut().unwrap().remove(field.name());
                }
            }
            let area = probe(site, prefix, &forwarding)
                .await
                .target
                .unwrap_or_else(|| panic!("{forwarding} forwards nothing"));
            rules.push(Rule {
                key: format!("{HOST}:https{prefix}/{name}").parse().unwrap(),
                prefix: prefix.to_owned(),
                document,
                base: base.to_owned(),
                area: area.trim_end_matches('/').to_owned(),
                marker,
                refuses: chosen.iter().any(|setting| setting.refuses),
                is_closed: false,
            });
        }
        let table = table(rules.iter().map(|rule| (&rule.key, &rule.document)));
        for rule in &mut rules {
            rule.is_closed = table.rule(&rule.key).unwrap().settings().closed.is_some();
        }
        site.bench.control.set_routes(table);
        rules
    }

    /// Adds settings to a document. Guards, changes of the path and shares are more likely than the rest.
    fn choose(&self, random: &mut Rng, document: &mut Value, is_named: bool, is_below_root: bool) -> Vec<&Setting> {
        type Filter = fn(&Setting) -> bool;
        let if_named = |percent| if is_named { percent } else { 0 };
        let kinds: [(u8, Filter); 7] = [
            (if is_below_root { 45 } else { 15 }, |it| it.field.protects()),
            (25, |it| matches!(it.field.path(), "strip_prefix" | "rewrite")),
            (if_named(50), |it| it.field.path() == "weight"),
            (if_named(50), |it| it.field.section() == Section::Rule && !it.field.protects()),
            (40, |it| it.field.section() == Section::Policy && !it.field.protects()),
            (30, |it| it.field.section() != Section::Rule),
            (10, |_| true),
        ];
        let mut chosen = Vec::new();
        for (percent, is_of_kind) in kinds {
            let setting = random.choice(self.0.iter().filter(|it| is_of_kind(it)).collect::<Vec<_>>()).unwrap();
            let mut with = document.clone();
            with[setting.field.name()] = setting.value.clone();
            let is_valid = || Route::parse(with.to_string().as_bytes()).is_ok();
            if random.u8(..100) < percent && document.get(setting.field.name()).is_none() && is_valid() {
                *document = with;
                chosen.push(setting);
            }
        }
        chosen
    }
}

/// Makes the plain HTTP URLs of an example lead to a service of the test. No request fetches the others.
fn point_at(value: &mut Value, service: &str) {
    match value {
        Value::String(text) => {
            if let Some(rest) = text.strip_prefix("http://") {
                *text = format!("{service}/{}", rest.split_once('/').unwrap_or_default().1);
            }
        }
        Value::Array(items) => items.iter_mut().for_each(|item| point_at(item, service)),
        Value::Object(members) => members.values_mut().for_each(|member| point_at(member, service)),
        _ => {}
    }
}

fn table<'a>(rules: impl IntoIterator<Item = (&'a RuleKey, &'a Value)>) -> RouteTable {
    let mut table = RouteTable::default();
    let name = &fields::get("policies").unwrap().examples()[0][0];
    let policy = fields::get("auth.basic").unwrap().example_document().to_string();
    table.set_policy(&name.as_str().unwrap().parse().unwrap(), NamedPolicy::parse(policy.as_bytes()).unwrap());
    for (key, document) in rules {
        let parsed = Route::parse(document.to_string().as_bytes());
        table.set_rule(key, parsed.unwrap_or_else(|error| panic!("{document}: {error}")));
    }
    table
}

/// What becomes of a request for the prefix of a rule that is alone.
async fn probe(site: &mut Site, prefix: &str, document: &Value) -> Outcome {
    let key: RuleKey = format!("{HOST}:https{prefix}/").parse().unwrap();
    site.bench.control.set_routes(table([(&key, document)]));
    site.send(Protocol::Http1, &Request { method: "GET", target: format!("{prefix}/"), headers: Vec::new() }).await
}
