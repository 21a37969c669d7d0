//! What a section or a directive asks of a stranger's request. The answer is `None` where Roo cannot know it.

use std::sync::Arc;

use fancy_regex::{Regex, RegexBuilder};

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
    /// The path has its first slash.
    PathMatches(Arc<Regex>),
    /// An [`Assignment`] has set this variable, whose name is in lower case.
    Variable(String),
    Not(Box<Condition>),
    All(Arc<[Condition]>),
    Any(Arc<[Condition]>),
}

/// `SetEnvIf Request_URI`. What other attributes set, such as `User-Agent`, is not set for a stranger.
pub(super) struct Assignment {
    pub(super) condition: Condition,
    /// In lower case.
    pub(super) variable: String,
    pub(super) is_set: bool,
}

pub(super) struct Request<'a> {
    /// Without the first slash.
    path: &'a str,
    /// The last entry of a variable counts.
    variables: Vec<(&'a str, Option<bool>)>,
}

impl<'a> Request<'a> {
    pub(super) fn new(path: &'a str, assignments: impl Iterator<Item = &'a Assignment>) -> Request<'a> {
        let mut request = Request { path, variables: Vec::new() };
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
}

impl Condition {
    pub(super) fn holds(&self, request: &Request<'_>) -> Option<bool> {
        match self {
            Condition::Known(holds) => Some(*holds),
            Condition::Unknown => None,
            Condition::Name(name) => Some(name == request.name()),
            Condition::NameMatches(pattern) => pattern.is_match(request.name()).ok(),
            Condition::PathMatches(pattern) => pattern.is_match(["/", request.path].concat().as_str()).ok(),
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

    pub(super) fn path(&mut self, pattern: &str, ignores_case: bool) -> Condition {
        self.compile(pattern, ignores_case).map_or(Condition::Unknown, Condition::PathMatches)
    }

    fn compile(&mut self, pattern: &str, ignores_case: bool) -> Option<Arc<Regex>> {
        self.count += 1;
        if self.count > PATTERNS_MAX {
            return None;
        }

        let mut builder = RegexBuilder::new(pattern);
        builder.case_insensitive(ignores_case).delegate_size_limit(PATTERN_BYTES_MAX).backtrack_limit(BACKTRACKS_MAX);
        builder.build().ok().map(Arc::new)
    }
}
