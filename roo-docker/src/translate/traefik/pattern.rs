//! Regular expressions in rules: v2's `{name:regex}` templates, and `HostRegexp`.

use std::iter::Peekable;
use std::str::Chars;

use regex::bytes::{Regex, RegexBuilder};

use super::budget;
use crate::labels::origin::HostPort;

/// The argument of `HostRegexp`.
#[derive(Debug, Clone)]
pub(super) struct HostPattern {
    regex: Regex,
    /// The host or wildcard that it amounts to, if there is one.
    pub(super) host: Option<String>,
    /// That one, or the hosts that its alternatives spell out.
    pub(super) hosts: Vec<String>,
}

impl HostPattern {
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let source = from_template(text, "[^.]+")?.map_or_else(|| text.to_owned(), |regex| format!("^{regex}$"));
        let mut builder = RegexBuilder::new(&source);
        let regex = builder
            .unicode(false)
            .case_insensitive(true)
            .size_limit(budget::REGEX)
            .dfa_size_limit(budget::REGEX)
            .build();
        let regex = regex.map_err(|_| format!("'{text}' is not a valid regular expression"))?;
        let host = host_of(&source);
        let listed = || {
            let texts = alternatives(&mut source.replace("(?i)", "").replace("(?:", "(").chars().peekable());
            let hosts = texts.into_iter().flatten().filter_map(|text| host_of(&text));
            hosts.filter(|host| regex.is_match(host.as_bytes())).collect()
        };
        let hosts = host.clone().map_or_else(listed, |host| vec![host]);
        Ok(Self { regex, host, hosts })
    }

    /// Whether it matches a host, or all hosts of a wildcard.
    pub(super) fn matches(&self, host: &str) -> bool {
        match host.strip_prefix('*') {
            Some(parent) => self.host.as_deref() == Some(host) || self.matches_all(parent),
            None => self.regex.is_match(host.as_bytes()),
        }
    }

    /// Whether it is neither a host, a wildcard nor a catch-all.
    pub(super) fn is_partial(&self) -> bool {
        self.host.is_none() && !self.matches_all(".example")
    }

    fn matches_all(&self, parent: &str) -> bool {
        ["a", "some-name"].iter().all(|label| self.regex.is_match(format!("{label}{parent}").as_bytes()))
    }
}

/// Recognizes `^[a-z]+\.shop\.example$` and its variants as a wildcard, and `^shop\.example$` as a host.
fn host_of(regex: &str) -> Option<String> {
    let regex = regex.trim_start_matches("(?i)").trim_start_matches('^').trim_end_matches('$');
    let regex = regex.replace("(?:", "").replace(['(', ')'], "");
    let after_class = match regex.strip_prefix('[').and_then(|class| class.split_once(']')) {
        Some((class, rest)) => {
            (class.contains("a-z") || class.contains("\\w") || class.starts_with('^')).then_some(rest)
        }
        None => regex.strip_prefix('.').or_else(|| regex.strip_prefix("\\w")),
    };
    let host = match after_class {
        Some(rest) => format!("*{}", rest.strip_prefix(['+', '*'])?),
        None => regex,
    };
    let host = HostPort::parse(&host.replace("\\.", ".").replace("\\-", "-")).ok()?;
    (host.port.is_none() && host.host.contains('.')).then_some(host.host)
}

const ALTERNATIVES_MAX: usize = 16;

/// The texts of a valid expression with only groups, `|` and `?`, up to the end of the current group.
fn alternatives(rest: &mut Peekable<Chars<'_>>) -> Option<Vec<String>> {
    let (mut all, mut starts) = (Vec::new(), vec![String::new()]);
    while let Some(c) = rest.next().filter(|c| *c != ')') {
        let mut ends = match c {
            '^' | '$' => continue,
            '|' => {
                all.extend(std::mem::replace(&mut starts, vec![String::new()]));
                vec![String::new()]
            }
            '(' => alternatives(rest)?,
            '\\' => vec![rest.next_if(|c| matches!(c, '.' | '-'))?.to_string()],
            _ if c.is_ascii_alphanumeric() || matches!(c, '.' | '-') => vec![c.to_string()],
            _ => return None,
        };
        ends.extend(rest.next_if_eq(&'?').map(|_| String::new()));
        if all.len() + starts.len() * ends.len() > ALTERNATIVES_MAX || starts.iter().any(|start| start.len() > 253) {
            return None;
        }
        starts = starts.iter().flat_map(|start| ends.iter().map(move |end| format!("{start}{end}"))).collect();
    }
    all.extend(starts);
    Some(all)
}

/// The regular expression of a v2 template; `None` for text without a `{name}` or `{name:regex}`.
pub(super) fn from_template(text: &str, default: &str) -> Result<Option<String>, String> {
    let is_variable = |rest: &str| rest.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_');
    let (mut regex, mut rest) = (String::new(), text);
    while let Some((literal, after)) = rest.split_once('{').filter(|(_, after)| is_variable(after)) {
        let mut depth = 1;
        let closes = |c: char| {
            depth += i32::from(c == '{') - i32::from(c == '}');
            depth == 0
        };
        let (variable, after) = after.split_once(closes).ok_or_else(|| format!("'{text}' lacks a closing brace"))?;
        let inner = variable.split_once(':').map_or(default, |(_, inner)| inner);
        regex.extend([&regex::escape(literal), "(?:", inner, ")"]);
        rest = after;
    }
    Ok((rest.len() < text.len()).then(|| regex + &regex::escape(rest)))
}

/// Go's `ReplaceAllString` keeps the text around a match, while a Roo redirect consists of its `to` alone. Returns a `from` and
/// a `to` that capture and restore that text.
pub(super) fn whole_url(regex: &str, replacement: &str) -> (String, String) {
    if ["^", "(^", "http", "(http", ".*", "(.*"].iter().any(|start| regex.starts_with(start)) {
        // Roo would match an expression that starts with `^/` against the path.
        let is_whole =
            ["$", "$)", ".*", ".*)", ".+)"].iter().any(|end| regex.ends_with(end)) && !regex.starts_with("^/");
        return match is_whole {
            true => (regex.to_owned(), replacement.to_owned()),
            false => (format!("(?:{regex})(?P<after>.*)"), format!("{replacement}${{after}}")),
        };
    }
    let mut to = "${1}".to_owned();
    let mut rest = replacement;
    while let Some((literal, after)) = rest.split_once('$') {
        let inner = after.strip_prefix('{').unwrap_or(after);
        let digits = inner.find(|c: char| !c.is_ascii_digit()).unwrap_or(inner.len());
        let kept = if after.starts_with('$') { 1 } else { after.len() - inner.len() };
        to.extend([literal, "$", &after[..kept]]);
        rest = &after[kept..];
        if let Ok(group) = inner[..digits].parse::<u16>() {
            to.push_str(&(u32::from(group) + 2).to_string());
            rest = &inner[digits..];
        }
    }
    (format!("^(.*?)({regex})(?P<after>.*)$"), format!("{to}{rest}${{after}}"))
}
