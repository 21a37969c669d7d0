//! Parses the rule of a router, in the syntax of v2 or v3.

use roo_import::condition::{Condition, Literal};
use roo_import::pattern::{Patterns, Unit, for_header};
use serde_json::json;

use super::pattern;
use crate::labels::origin::HostPort;
use crate::labels::path;

const BYTES_MAX: usize = 16 * 1024;
const DEPTH_MAX: usize = 16;

/// A parsed rule. The text of a path is as it was written.
pub(super) type Rule = Condition;

/// The error completes "the rule is invalid: …".
pub(super) fn parse(text: &str) -> Result<Rule, String> {
    parse_with(text, matcher)
}

/// As Traefik reads a rule that [`parse`] refuses for a `Host` argument: that argument matches no request.
pub(super) fn parse_without_invalid_hosts(text: &str) -> Option<Rule> {
    let lenient: Matcher = |name, arguments| match name.to_ascii_lowercase().as_str() {
        "host" | "hostheader" if arguments.iter().all(|text| !text.is_empty() && text.is_ascii()) => {
            Ok(Rule::Any(arguments.iter().filter_map(|text| host(text).ok()).collect()))
        }
        _ => matcher(name, arguments),
    };
    parse_with(text, lenient).ok().filter(|rule| !hosts(rule).is_empty() && rule.unknown().is_none())
}

/// [`parse`] with other matchers than those of HTTP.
pub(super) fn parse_with(text: &str, matcher: Matcher) -> Result<Rule, String> {
    if text.len() > BYTES_MAX {
        return Err(format!("it is longer than {BYTES_MAX} bytes"));
    }
    let mut parser = Parser { rest: text, matcher };
    let rule = parser.any(0)?;
    if parser.rest.trim().is_empty() { Ok(rule) } else { Err(parser.expected("&& or ||")) }
}

/// The matchers that are not negated.
pub(super) fn matchers(rule: &Rule) -> Vec<&Rule> {
    match rule {
        Rule::All(rules) | Rule::Any(rules) => rules.iter().flat_map(matchers).collect(),
        Rule::Not(_) => Vec::new(),
        matcher => vec![matcher],
    }
}

/// The hosts and wildcards that it names.
pub(super) fn hosts(rule: &Rule) -> Vec<&str> {
    let hosts = matchers(rule).into_iter().flat_map(|matcher| match matcher {
        Rule::Host(host) => std::slice::from_ref(host),
        Rule::HostRegex(pattern) => pattern.hosts.as_slice(),
        _ => &[],
    });
    hosts.map(String::as_str).collect()
}

/// The warning for a host expression such as `^.+\.shop\.example$`, whose deeper names Roo does not serve.
pub(super) fn depth_warning(rule: &Rule) -> Option<String> {
    let wildcard = matchers(rule).into_iter().find_map(|matcher| match matcher {
        Rule::HostRegex(pattern) => pattern.shallow_wildcard(),
        _ => None,
    })?;
    let fix = "add the deeper names to the rule, or write `[^.]+` if there are none";
    Some(format!("becomes '{wildcard}', which covers one label: {fix}"))
}

/// A prefix that contains all paths that it matches.
pub(super) fn outer_prefix(rule: &Rule) -> String {
    let common = |mut outer: String, other: String| {
        while !other.starts_with(&outer) {
            outer.truncate(outer[..outer.len() - 1].rfind('/').map_or(0, |slash| slash + 1));
        }
        outer
    };
    let prefix = match rule {
        Rule::All(rules) => rules.iter().map(outer_prefix).max_by_key(String::len),
        Rule::Any(rules) => rules.iter().map(outer_prefix).reduce(common),
        Rule::Path(path) => prefix_of(path).flatten(),
        _ => None,
    };
    prefix.unwrap_or_else(|| "/".to_owned())
}

/// Whether it matches no other hosts than the exact names that it has.
pub(super) fn is_bound_to_names(rule: &Rule) -> bool {
    match rule {
        Rule::All(rules) => rules.iter().any(is_bound_to_names),
        Rule::Any(rules) => rules.iter().all(is_bound_to_names),
        Rule::Host(host) => !host.starts_with('*'),
        _ => false,
    }
}

/// The longest prefix that contains the path, as in [`crate::LabelRoute::path`]. `None` if no prefix can express it.
pub(super) fn prefix_of(path: &Literal) -> Option<Option<String>> {
    // A comma would split `roo.path`.
    path::parse(&path.text).ok().filter(|_| !path.ignores_case && !path.text.contains(','))
}

/// One rule stands for itself.
fn joined(mut rules: Vec<Rule>, join: fn(Vec<Rule>) -> Rule) -> Rule {
    if rules.len() == 1 { rules.remove(0) } else { join(rules) }
}

/// The arguments that are host names, in a rule that cannot be parsed.
pub(super) fn mentioned_hosts(text: &str) -> Vec<String> {
    let arguments = text.split(['`', '"']).skip(1).step_by(2).filter(|argument| argument.contains('.'));
    arguments.filter_map(|argument| Some(HostPort::parse(argument).ok()?.host)).collect()
}

/// Reads a matcher from its name and arguments.
pub(super) type Matcher = fn(&str, &[String]) -> Result<Rule, String>;

struct Parser<'a> {
    matcher: Matcher,
    rest: &'a str,
}

impl Parser<'_> {
    fn any(&mut self, depth: usize) -> Result<Rule, String> {
        let mut rules = vec![self.all(depth)?];
        while self.accept("||") {
            rules.push(self.all(depth)?);
        }
        Ok(joined(rules, Rule::Any))
    }

    fn all(&mut self, depth: usize) -> Result<Rule, String> {
        let mut rules = vec![self.operand(depth)?];
        while self.accept("&&") {
            rules.push(self.operand(depth)?);
        }
        Ok(joined(rules, Rule::All))
    }

    fn operand(&mut self, depth: usize) -> Result<Rule, String> {
        if depth > DEPTH_MAX {
            return Err(format!("it is nested more than {DEPTH_MAX} levels deep"));
        }
        if self.accept("!") {
            return Ok(Rule::Not(Box::new(self.operand(depth + 1)?)));
        }
        if self.accept("(") {
            let rule = self.any(depth + 1)?;
            return if self.accept(")") { Ok(rule) } else { Err(self.expected(")")) };
        }
        let (name, rest) =
            self.rest.split_at(self.rest.find(|c: char| !c.is_ascii_alphabetic()).unwrap_or(self.rest.len()));
        self.rest = rest;
        if name.is_empty() || !self.accept("(") {
            return Err(self.expected("a matcher such as Host(`shop.example`)"));
        }
        let mut arguments = vec![self.string()?];
        while self.accept(",") && !self.rest.trim_start().starts_with(')') {
            arguments.push(self.string()?);
        }
        if self.accept(")") { (self.matcher)(name, &arguments) } else { Err(self.expected(")")) }
    }

    /// A Go string in backticks or double quotes.
    fn string(&mut self) -> Result<String, String> {
        if self.accept("`") {
            let (text, rest) = self.rest.split_once('`').ok_or_else(|| self.expected("a closing backtick"))?;
            self.rest = rest;
            return Ok(text.to_owned());
        }
        let mut strings = serde_json::Deserializer::from_str(self.rest).into_iter::<String>();
        let text = strings.next().and_then(Result::ok).ok_or_else(|| self.expected("a value in backticks"))?;
        self.rest = &self.rest[strings.byte_offset()..];
        Ok(text)
    }

    fn accept(&mut self, token: &str) -> bool {
        self.rest = self.rest.trim_start();
        self.rest.strip_prefix(token).map(|rest| self.rest = rest).is_some()
    }

    fn expected(&self, what: &str) -> String {
        match self.rest.trim_start() {
            "" => format!("expected {what} at its end"),
            rest => format!("expected {what} at '{}'", rest.chars().take(20).collect::<String>()),
        }
    }
}

fn matcher(name: &str, arguments: &[String]) -> Result<Rule, String> {
    let each = |one: fn(&str) -> Result<Rule, String>| arguments.iter().map(|text| one(text)).collect::<Result<_, _>>();
    let field = |name, value| Ok(Rule::Field(name, value));
    match (name.to_ascii_lowercase().as_str(), arguments) {
        ("host" | "hostheader", _) => each(host).map(|hosts| joined(hosts, Rule::Any)),
        ("hostregexp", _) => each(|text| pattern::host(text).map(Rule::HostRegex)).map(Rule::Any),
        ("path", _) => each(|text| path(text, true)).map(Rule::Any),
        ("pathprefix", _) => each(|text| path(text, false)).map(Rule::Any),
        ("pathregexp", [regex]) => Ok(path_regex(regex)),
        ("method", methods) => field("methods", json!(methods)),
        ("clientip", networks) => field("clients", json!(networks)),
        ("header" | "headers", [name, value]) => field("headers", json!({ name: value })),
        ("headerregexp" | "headersregexp", [name, regex]) => {
            // Roo reads a class with characters outside ASCII as Go does, so that needs no change.
            let adapted = Patterns::default().get(regex).map(|regex| for_header(&regex, Unit::Character));
            field("headers", json!({ name: { "regex": adapted.as_ref().unwrap_or(regex) } }))
        }
        ("query", [name, value]) if !name.contains('=') => field("query", json!({ name: value })),
        ("query", _) => each(query).map(Rule::All),
        ("queryregexp", [name]) => field("query", json!({ name: true })),
        ("queryregexp", [name, regex]) => field("query", json!({ name: { "regex": regex } })),
        _ => Err(format!("there is no matcher {name} with {} arguments", arguments.len())),
    }
}

pub(super) fn host(text: &str) -> Result<Rule, String> {
    match HostPort::parse(text) {
        Ok(HostPort { host, port: None, .. }) => Ok(Rule::Host(host)),
        _ => Err(format!("'{text}' is not a host")),
    }
}

/// `name` of v3, or `name=value` of v2.
fn query(text: &str) -> Result<Rule, String> {
    let (name, value) = text.split_once('=').unwrap_or((text, ""));
    let value =
        pattern::from_template(value, "[^&]*")?.map_or(json!(value), |regex| json!({ "regex": format!("^{regex}$") }));
    Ok(Rule::Field("query", json!({ name: value })))
}

fn path(text: &str, is_whole: bool) -> Result<Rule, String> {
    if !text.starts_with('/') {
        return Err(format!("the path '{text}' does not start with /"));
    }
    let literal = Literal { text: text.to_owned(), is_whole, ignores_case: false };
    let anchored = |regex: &str| format!("^{regex}{}", if is_whole { "$" } else { "" });
    Ok(match pattern::from_template(text, "[^/]+")? {
        Some(regex) => path_regex(&anchored(&regex)),
        None if prefix_of(&literal).is_some() => Rule::Path(literal),
        None => Rule::Field("regex", anchored(&regex::escape(text)).into()),
    })
}

/// Traefik serves no router with an invalid expression, so that stays as it is, and makes the route invalid.
fn path_regex(text: &str) -> Rule {
    let is_invalid = || matches!(regex::RegexBuilder::new(text).size_limit(0).build(), Err(regex::Error::Syntax(_)));
    match Patterns::default().for_path(text, Unit::Character) {
        Some(regex) => Rule::Regex(regex),
        None if is_invalid() => Rule::Field("regex", text.into()),
        None => Rule::unknown_regex(text, text),
    }
}
