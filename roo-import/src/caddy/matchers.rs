//! Caddy's request matchers as conditions.

use serde_json::{Value, json};

use super::routes::State;
use crate::condition::{ALWAYS, Condition};
use crate::template::Piece;
use crate::{items, members, pattern, text, texts};

/// The hosts that a route itself matches.
pub(super) fn own_hosts(route: &Value) -> impl Iterator<Item = &str> {
    items(&route["match"]).iter().flat_map(|set| texts(&set["host"]))
}

/// Whether a host matcher covers a name or a wildcard. An exact name has rules of its own. `None` if that is not known.
pub(super) fn covers(matcher: &str, host: &str) -> Option<bool> {
    let labels = || matcher.split('.').zip(host.split('.'));
    let covers = matcher.split('.').count() == host.split('.').count()
        && labels().all(|(own, label)| own == "*" || own.eq_ignore_ascii_case(label));
    let is_unusual = matcher.contains('{') || !matcher.is_ascii() || host.starts_with('*') && matcher.contains(".*");
    (covers || !is_unusual).then_some(covers)
}

/// The `file` matcher of a route with one set of matchers, and whether the file must exist.
pub(super) fn file(route: &Value) -> Option<(&Value, bool)> {
    let [set] = items(&route["match"]) else { return None };
    let negated = || items(&set["not"]).iter().filter(|not| members(not).count() == 1).find_map(|not| not.get("file"));
    set.get("file").map(|file| (file, true)).or_else(|| negated().map(|file| (file, false)))
}

/// `Condition::all` compares each part with all others.
const PARTS_MAX: usize = 64;

impl State<'_> {
    /// The condition of a route without its [`file()`]. With a matcher that is not understood, a wider one and the fault.
    pub(super) fn condition(&self, route: &Value) -> (Condition, Option<String>) {
        let sets = items(&route["match"]);
        let written =
            if sets.is_empty() { ALWAYS } else { self.any_set(sets, file(route).map(|(file, _)| file), false) };
        let fault = |matcher| match matcher {
            "path" | "path_regexp" => {
                let fix = "use no placeholder, and write `.` in `path_regexp` for a letter outside ASCII";
                self.site.fault(matcher, format!("has a pattern that Roo cannot match exactly; {fix}"))
            }
            _ => self.site.fault(matcher, why_unknown(&route["match"], matcher)),
        };
        (written.widened().map(&|leaf| Some(leaf.clone())).unwrap_or(ALWAYS), written.unknown().map(fault))
    }

    /// Without the matcher `file`, or the set in a `not` that has it.
    fn any_set(&self, sets: &[Value], file: Option<&Value>, is_negated: bool) -> Condition {
        let is_file = |value: &Value| file.is_some_and(|file| std::ptr::eq(file, value));
        let matcher = |(name, value): (&str, &Value)| match (name, value) {
            ("file", _) if is_file(value) => ALWAYS,
            ("not", Value::Array(sets)) => self.any_set(sets, file, true).negated(),
            _ => self.matcher(name, value).unwrap_or_else(|| Condition::Unknown(name.to_owned())),
        };
        let all = |set| match members(set).count() {
            ..=PARTS_MAX => Condition::All(members(set).map(matcher).collect()),
            _ => Condition::Unknown("match".into()),
        };
        let is_tested = |set: &&Value| !is_negated || !is_file(&set["file"]);
        Condition::Any(sets.iter().filter(is_tested).map(all).collect())
    }

    fn matcher(&self, name: &str, value: &Value) -> Option<Condition> {
        let origin = self.site.origin;
        let patterns = &self.site.context.patterns;

        match name {
            "host" => any(value.as_array()?.iter().map(|own| covers(text(own), &origin.host).map(Condition::from))),
            "path" => any(value
                .as_array()
                .filter(|all| all.len() < 1000)?
                .iter()
                .map(|path| path.as_str().map(|it| self.path(it)))),
            "path_regexp" => Some(self.regex(name, value["pattern"].as_str()?)),
            "method" => Some(Condition::methods(&texts(value).collect::<Vec<_>>())),
            "protocol" if value == "grpc" => self.header("Content-Type", json!({ "regex": "^application/grpc" })),
            "protocol" => matches!(text(value), "http" | "https").then(|| (value == origin.scheme()).into()),
            // Roo knows only the client behind a trusted proxy.
            "remote_ip" if self.site.server.get("trusted_proxies").is_some() => None,
            "remote_ip" | "client_ip" if members(value).count() == 1 => {
                let network =
                    |range: &str| range.parse::<ipnet::IpNet>().map_or(range.to_owned(), |it| it.trunc().to_string());
                Some(Condition::Field("clients", texts(&value["ranges"]).map(network).collect()))
            }
            "header" => all(members(value).map(|(name, values)| match items(values) {
                [] => self.header(name, (!values.is_null()).into()),
                _ => any(texts(values).map(|value| self.header(name, with_wildcards(value)?))),
            })),
            "header_regexp" => all(members(value).map(|(name, own)| {
                let regex = pattern::for_header(&patterns.get(own["pattern"].as_str()?)?, pattern::Unit::Character);
                self.header(name, json!({ "regex": regex }))
            })),
            "query" if members(value).next().is_some() => all(members(value).map(|(name, values)| {
                let wanted = |value: &str| if value == "*" { true.into() } else { Value::from(value) };
                any(texts(values).map(|value| {
                    (!value.contains('{')).then(|| Condition::Field("query", json!({ name: wanted(value) })))
                }))
            })),
            _ => None,
        }
    }

    /// Roo tests the headers as the client sent them.
    fn header(&self, name: &str, wanted: Value) -> Option<Condition> {
        let edited = format!("\"host\"{}{}", self.fields["headers"]["request"], self.guards["auth"]["forward"]);
        let is_edited = edited.to_ascii_lowercase().contains(&format!("\"{}\"", name.to_ascii_lowercase()));
        (!is_edited).then(|| Condition::Field("headers", json!({ name: wanted })))
    }

    /// Caddy ignores case. A `*` crosses slashes only at an end.
    fn path(&self, path: &str) -> Condition {
        let special = path.find(['{', '%', '?', '[', '\\']).into_iter().chain(path.find("//")).min();
        if let Some(special) = special {
            let start = path[..special].split(|c: char| c == '*' || !c.is_ascii()).next().unwrap_or_default();
            return Condition::All(vec![
                Condition::path(&pattern::encode(start), false, true),
                Condition::Unknown("path".into()),
            ]);
        }
        let parts: Vec<_> = path.split('*').collect();
        let regex = match parts[..] {
            [start] | [start, ""] if !pattern::has_case_outside_ascii(path) => {
                return Condition::path(&pattern::encode(start), parts.len() == 1, true);
            }
            [start, ""] => format!("^{}", pattern::escape(start)),
            ["", end] => format!("{}$", pattern::escape(end)),
            ["", middle, ""] => pattern::escape(middle),
            _ => format!("^{}$", parts.into_iter().map(pattern::escape).collect::<Vec<_>>().join("[^/]*")),
        };
        self.regex("path", &format!("(?i){regex}"))
    }

    fn regex(&self, matcher: &str, text: &str) -> Condition {
        let patterns = &self.site.context.patterns;
        let unknown = || Condition::unknown_regex(text, matcher);
        patterns.for_path(text, pattern::Unit::Character).map_or_else(unknown, Condition::regex)
    }

    /// Sets the placeholders of the route's `path_regexp`.
    pub(super) fn capture(&mut self, route: &Value) {
        let [set] = items(&route["match"]) else { return };
        let own = &set["path_regexp"];
        let Some(pattern) = own["pattern"]
            .as_str()
            .and_then(|text| self.site.context.patterns.for_path(text, pattern::Unit::Character))
        else {
            return;
        };
        for (number, name) in pattern.0.capture_names().enumerate().skip(1) {
            let group = Piece::group(pattern.as_str(), number, self.request.stage());
            for name in name.into_iter().chain([number.to_string().as_str()]) {
                self.captures.insert(format!("http.regexp.{}.{name}", text(&own["name"])), group.clone());
                self.captures.insert(format!("http.regexp.{name}"), group.clone());
            }
        }
    }
}

/// Why Roo cannot convert the matcher `name` in `sets`, and the fix.
fn why_unknown(sets: &Value, name: &str) -> String {
    let placeholder = matches!(name, "header" | "query" | "host").then(|| placeholder_in(sets, name)).flatten();
    let Some(placeholder) = placeholder else {
        return "is a matcher that Roo lacks in this form; match by path, method, header, query or client address"
            .into();
    };
    let fix = match placeholder.strip_prefix("env.") {
        Some(variable) => format!("write {{${variable}}}, which Caddy replaces when it reads the Caddyfile"),
        None => "write the value itself".to_owned(),
    };
    format!("has the placeholder {{{placeholder}}}, which Roo cannot compare with a request; {fix}")
}

/// The first placeholder, without its braces, in a matcher `name` of `sets`, also inside a `not`.
fn placeholder_in<'a>(sets: &'a Value, name: &str) -> Option<&'a str> {
    items(sets).iter().find_map(|set| {
        let matcher = &set[name];
        let mut values = texts(matcher).chain(members(matcher).flat_map(|(_, values)| texts(values)));
        let own = values.find_map(|value| Some(value.split_once('{')?.1.split_once('}')?.0));
        own.or_else(|| placeholder_in(&set["not"], name))
    })
}

fn with_wildcards(value: &str) -> Option<Value> {
    let (start, rest) = value.strip_prefix('*').map_or(("^", value), |rest| ("", rest));
    let (rest, end) = rest.strip_suffix('*').map_or((rest, "$"), |rest| (rest, ""));
    match value {
        _ if value.contains('{') => None,
        "*" => Some(true.into()),
        _ if rest == value => Some(value.into()),
        _ => Some(json!({ "regex": format!("{start}{}{end}", pattern::escape(rest)) })),
    }
}

fn all(parts: impl Iterator<Item = Option<Condition>>) -> Option<Condition> {
    parts.collect::<Option<Vec<_>>>().filter(|parts| parts.len() <= PARTS_MAX).map(Condition::all)
}

fn any(parts: impl Iterator<Item = Option<Condition>>) -> Option<Condition> {
    parts.collect::<Option<Vec<_>>>().map(Condition::any)
}
