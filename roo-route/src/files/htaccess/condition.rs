//! What a section or a directive asks of a stranger's request. The answer is `None` where Roo cannot know it.

use std::sync::Arc;

use fancy_regex::{Regex, RegexBuilder};

use super::Visit;

/// Each worker compiles the patterns of a file, and tests them for each request.
const PATTERNS_MAX: usize = 256;
const PATTERN_BYTES_MAX: usize = 256 << 10;
const BACKTRACKS_MAX: usize = 10_000;

#[derive(Clone)]
pub(super) enum Condition {
    Known(bool),
    Unknown,
    /// The file has this name.
    Name(String),
    NameMatches(Arc<Regex>),
    Matches(Subject, Arc<Regex>),
    /// An [`Assignment`] has set this variable, whose name is in lower case.
    Variable(String),
    Not(Box<Condition>),
    All(Arc<[Condition]>),
    Any(Arc<[Condition]>),
}

/// What a directive tests.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Subject {
    /// With its first slash.
    Path,
    /// The `Host` header. It matches with or without its port, so that adding a port avoids no restriction.
    Host,
    /// The host without its port.
    ServerName,
    /// Such as `GET /a?b HTTP/1.1`.
    RequestLine,
    Method,
    /// What a stranger does not send, such as `Referer`. It is the empty text.
    Absent,
    /// What a stranger has and no file names, such as the address. It matches nothing.
    Unnamed,
    Unknown,
}

impl Subject {
    /// `name` is in lower case.
    pub(super) fn of_header(name: &str) -> Subject {
        match name {
            "host" => Subject::Host,
            "user-agent" | "accept" | "accept-encoding" | "accept-language" | "connection" => Subject::Unnamed,
            _ => Subject::Absent,
        }
    }
}

/// A variable that `SetEnvIf` or `SetEnvIfExpr` sets or removes.
pub(super) struct Assignment {
    pub(super) condition: Condition,
    /// In lower case.
    pub(super) variable: String,
    pub(super) is_set: bool,
}

pub(super) struct Request<'a> {
    /// Without the first slash.
    path: &'a str,
    visit: Visit<'a>,
    /// The last entry of a variable counts.
    variables: Vec<(&'a str, Option<bool>)>,
}

impl<'a> Request<'a> {
    pub(super) fn new(
        path: &'a str,
        visit: Visit<'a>,
        assignments: impl Iterator<Item = &'a Assignment>,
    ) -> Request<'a> {
        let mut request = Request { path, visit, variables: Vec::new() };
        for assignment in assignments {
            let applies = assignment.condition.holds(&request);
            if applies != Some(false) {
                request.variables.push((&assignment.variable, applies.map(|_| assignment.is_set)));
            }
        }
        request
    }

    fn name(&self) -> &str {
        self.path.rsplit('/').next().unwrap_or_default()
    }

    fn matches(&self, subject: Subject, pattern: &Regex) -> Option<bool> {
        let is_match = |text: &str| pattern.is_match(text).ok();
        match subject {
            Subject::Path => is_match(&["/", self.path].concat()),
            Subject::Host => match self.host()? {
                (name, Some(port)) => Some(is_match(&name)? || is_match(&format!("{name}:{port}"))?),
                (name, None) => is_match(&name),
            },
            Subject::ServerName => is_match(&self.host()?.0),
            Subject::RequestLine => match self.visit.target {
                Some(target) => is_match(&format!("GET {target} HTTP/1.1")),
                None => is_match(&format!("GET /{} HTTP/1.1", self.path)),
            },
            Subject::Method => is_match("GET"),
            Subject::Absent => is_match(""),
            Subject::Unnamed => Some(false),
            Subject::Unknown => None,
        }
    }

    /// The name in lower case and without a final dot, and the port.
    fn host(&self) -> Option<(String, Option<&'a str>)> {
        let host = std::str::from_utf8(self.visit.host?).ok()?;
        let (name, port) = match host.rsplit_once(':') {
            Some((name, port)) if !host.ends_with(']') => (name, Some(port)),
            _ => (host, None),
        };
        Some((name.trim_end_matches('.').to_ascii_lowercase(), port))
    }
}

impl Condition {
    pub(super) fn holds(&self, request: &Request<'_>) -> Option<bool> {
        match self {
            Condition::Known(holds) => Some(*holds),
            Condition::Unknown => None,
            Condition::Name(name) => Some(name == request.name()),
            Condition::NameMatches(pattern) => pattern.is_match(request.name()).ok(),
            Condition::Matches(subject, pattern) => request.matches(*subject, pattern),
            Condition::Variable(name) => {
                request.variables.iter().rfind(|(own, _)| own == name).map_or(Some(false), |(_, is_set)| *is_set)
            }
            Condition::Not(inner) => inner.holds(request).map(|holds| !holds),
            Condition::All(all) => has_result(all, false, request).map(|has_failed| !has_failed),
            Condition::Any(any) => has_result(any, true, request),
        }
    }

    pub(super) fn negated_if(self, is_negated: bool) -> Condition {
        if is_negated { Condition::Not(Box::new(self)) } else { self }
    }

    pub(super) fn and(&self, other: Condition) -> Condition {
        Condition::All([self.clone(), other].into())
    }

    /// For a test of a variable's value, which Roo does not keep: `self` if the variable is not set, and otherwise unknown.
    pub(super) fn unless_set(self, variable: &str) -> Condition {
        let is_set = Condition::Variable(variable.to_lowercase());
        let if_set = is_set.and(Condition::Unknown);
        Condition::Any([if_set, is_set.negated_if(true).and(self)].into())
    }
}

/// Whether any of `conditions` has the result `wanted`.
fn has_result(conditions: &[Condition], wanted: bool, request: &Request<'_>) -> Option<bool> {
    let mut found = Some(false);
    for condition in conditions {
        match condition.holds(request) {
            Some(result) if result == wanted => return Some(true),
            Some(_) => {}
            None => found = None,
        }
    }
    found
}

/// Compiles the patterns of one file. One that is invalid, too large or one too many gives [`Condition::Unknown`].
#[derive(Default)]
pub(super) struct Patterns {
    count: usize,
}

impl Patterns {
    /// `<FilesMatch>`.
    pub(super) fn name(&mut self, pattern: &str) -> Condition {
        self.compile(pattern, false).map_or(Condition::Unknown, Condition::NameMatches)
    }

    /// `<Files>`, which knows `*`, `?` and `[…]`.
    pub(super) fn wildcard(&mut self, wildcard: &str) -> Condition {
        if !wildcard.contains(['*', '?', '[']) {
            return Condition::Name(wildcard.to_owned());
        }

        let mut pattern = String::from("^");
        let mut signs = wildcard.chars();
        while let Some(sign) = signs.next() {
            match (sign, signs.as_str().split_once(']')) {
                ('*', _) => pattern += ".*",
                ('?', _) => pattern += ".",
                ('[', Some((class, rest))) => {
                    let negated = class.strip_prefix('!').map(|members| format!("[^{members}]"));
                    pattern += &negated.unwrap_or_else(|| format!("[{class}]"));
                    signs = rest.chars();
                }
                ('\\', _) => pattern += &regex::escape(&signs.next().unwrap_or(sign).to_string()),
                _ => pattern += &regex::escape(&sign.to_string()),
            }
        }
        self.name(&(pattern + "$"))
    }

    pub(super) fn test(&mut self, subject: Subject, pattern: &str, ignores_case: bool) -> Condition {
        match subject {
            // Lists of browsers and referrers have thousands of patterns, so these are not kept or counted.
            Subject::Unnamed => Condition::Known(false),
            Subject::Absent => Condition::Known(matches_empty_text(pattern)),
            _ => self.compile(pattern, ignores_case).map_or(Condition::Unknown, |it| Condition::Matches(subject, it)),
        }
    }

    fn compile(&mut self, pattern: &str, ignores_case: bool) -> Option<Arc<Regex>> {
        self.count += 1;
        if self.count > PATTERNS_MAX {
            return None;
        }
        regex_of(pattern, ignores_case).map(Arc::new)
    }
}

fn regex_of(pattern: &str, ignores_case: bool) -> Option<Regex> {
    let mut builder = RegexBuilder::new(pattern);
    builder.case_insensitive(ignores_case).delegate_size_limit(PATTERN_BYTES_MAX).backtrack_limit(BACKTRACKS_MAX);
    builder.build().ok()
}

/// A pattern that cannot be compiled, such as a very long list of referrers, does not name a stranger.
fn matches_empty_text(pattern: &str) -> bool {
    // Most patterns start with a word, and need not be compiled.
    let start = pattern.trim_start_matches('^').as_bytes().get(..2);
    if start.is_some_and(|start| start.iter().all(u8::is_ascii_alphanumeric)) && !pattern.contains('|') {
        return false;
    }
    regex_of(pattern, false).is_some_and(|regex| regex.is_match("").unwrap_or(false))
}
