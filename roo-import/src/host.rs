//! Regular expressions for a host, and the names or the wildcard that they amount to.

use std::iter::Peekable;
use std::str::Chars;

use regex::bytes::{Regex, RegexBuilder};

/// A regular expression for hosts.
#[derive(Debug, Clone)]
pub struct HostPattern {
    regex: Regex,
    /// The host or wildcard that it amounts to, if there is one.
    pub host: Option<String>,
    /// That one, or the hosts that its alternatives spell out.
    pub hosts: Vec<String>,
}

impl PartialEq for HostPattern {
    fn eq(&self, other: &Self) -> bool {
        self.regex.as_str() == other.regex.as_str()
    }
}

impl HostPattern {
    /// `None` if it is invalid, or takes more than `bytes_max` when it is compiled.
    pub fn new(source: &str, bytes_max: usize) -> Option<Self> {
        let mut builder = RegexBuilder::new(source);
        let regex = builder.unicode(false).case_insensitive(true).size_limit(bytes_max).dfa_size_limit(bytes_max);
        let regex = regex.build().ok()?;
        let host = host_of(source);
        let listed = || {
            let texts = alternatives(&mut source.replace("(?i)", "").replace("(?:", "(").chars().peekable());
            let hosts = texts.into_iter().flatten().filter_map(|text| host_of(&text));
            hosts.filter(|host| regex.is_match(host.as_bytes())).collect()
        };
        let hosts = host.clone().map_or_else(listed, |host| vec![host]);
        Some(Self { regex, host, hosts })
    }

    /// Whether it matches a host, or all hosts of a wildcard.
    pub fn matches(&self, host: &str) -> bool {
        match host.strip_prefix('*') {
            Some("") => self.host.is_none() && !self.is_partial(),
            Some(parent) => self.host.as_deref() == Some(host) || self.matches_all(parent),
            None => self.regex.is_match(host.as_bytes()),
        }
    }

    /// Whether it is neither a host, a wildcard nor a catch-all.
    pub fn is_partial(&self) -> bool {
        self.host.is_none() && !self.matches_all(".example")
    }

    /// The wildcard that it amounts to, if it also matches deeper names, which that wildcard does not cover.
    pub fn shallow_wildcard(&self) -> Option<&str> {
        let host = self.host.as_deref()?;
        self.regex.is_match(format!("a.b{}", host.strip_prefix('*')?).as_bytes()).then_some(host)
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
    let host = roo_route::HostPattern::parse(&host.replace("\\.", ".").replace("\\-", "-")).ok()?;
    Some(host.to_string()).filter(|host| host.contains('.'))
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
