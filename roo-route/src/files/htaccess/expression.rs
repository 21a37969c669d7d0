//! The expressions of `<If>` and `Require expr`, as far as they test the client or the path. All others are unknown.

use std::sync::LazyLock;

use regex::Regex;

use super::condition::{Condition, Patterns};

/// A longer expression is unknown, which bounds the recursion.
const OPERATORS_MAX: usize = 64;

/// The variables in which a file may name clients. A stranger has none of the named values.
const CLIENT_VARIABLES: [&str; 7] = [
    "REMOTE_ADDR",
    "REMOTE_HOST",
    "CONN_REMOTE_ADDR",
    "HTTP_USER_AGENT",
    "HTTP_REFERER",
    "HTTP_COOKIE",
    "QUERY_STRING",
];

/// A test of one variable or of the address, at the start of a text.
static COMPARISON: LazyLock<Regex> = LazyLock::new(|| {
    let subject = r"-R|%\{(?<variable>[A-Za-z_:-]+)\} *(?<operator>[=!][=~]|-?(?:in|eq|ne)|-(?:ip|str|strc|fn)match)";
    let text = r#"'(?<single>[^']*)'|"(?<double>[^"]*)"|\{[^}]*\}"#;
    let pattern = r"(?:m?/(?<slashed>(?:[^/\\]|\\.)*)/|m#(?<hashed>[^#]*)#)(?<flag>i?)";
    Regex::new(&format!("^(?:{subject}) *(?:{text}|{pattern})")).expect("a valid expression")
});

pub(super) fn condition(text: &str, patterns: &mut Patterns) -> Condition {
    let mut parser = Parser { rest: text, patterns, operators: 0 };
    parser.any().filter(|_| parser.rest.trim().is_empty()).unwrap_or(Condition::Unknown)
}

struct Parser<'a> {
    rest: &'a str,
    patterns: &'a mut Patterns,
    operators: usize,
}

impl Parser<'_> {
    fn any(&mut self) -> Option<Condition> {
        let mut any = vec![self.all()?];
        while self.take("||") || self.take("or ") {
            any.push(self.all()?);
        }
        Some(Condition::Any(any.into()))
    }

    fn all(&mut self) -> Option<Condition> {
        let mut all = vec![self.operand()?];
        while self.take("&&") || self.take("and ") {
            all.push(self.operand()?);
        }
        Some(Condition::All(all.into()))
    }

    fn operand(&mut self) -> Option<Condition> {
        self.operators += 1;
        if self.operators > OPERATORS_MAX {
            None
        } else if self.take("!") || self.take("not ") {
            Some(self.operand()?.negated_if(true))
        } else if self.take("(") {
            self.any().filter(|_| self.take(")"))
        } else {
            self.comparison()
        }
    }

    fn comparison(&mut self) -> Option<Condition> {
        let found = COMPARISON.captures(self.rest)?;
        self.rest = &self.rest[found[0].len()..];

        let part = |name| found.name(name).map(|part| part.as_str());
        let operator = part("operator").unwrap_or_default();
        let variable = part("variable").unwrap_or("REMOTE_ADDR").to_ascii_uppercase();
        let text = part("single").or(part("double"));
        let pattern = part("slashed").or(part("hashed"));

        let is_equality = matches!(operator, "==" | "!=");
        let matches = match (variable.as_str(), text, pattern) {
            ("REQUEST_URI", _, Some(pattern)) => self.patterns.path(pattern, part("flag") == Some("i")),
            ("REQUEST_URI", Some(path), _) if is_equality => {
                self.patterns.path(&format!("^{}$", regex::escape(path)), false)
            }
            ("REQUEST_METHOD", ..) if !operator.ends_with("match") => Condition::Known(found[0].contains("GET")),
            // A stranger has an address and a browser, and may lack the rest.
            ("HTTP_REFERER" | "HTTP_COOKIE" | "QUERY_STRING", Some(""), _) => Condition::Unknown,
            (name, ..) if CLIENT_VARIABLES.contains(&name) || name.starts_with("HTTP:") => Condition::Known(false),
            _ => Condition::Unknown,
        };
        Some(matches.negated_if(operator.starts_with('!') || operator.ends_with("ne")))
    }

    fn take(&mut self, token: &str) -> bool {
        self.rest = self.rest.trim_start();
        self.rest.strip_prefix(token).inspect(|rest| self.rest = rest).is_some()
    }
}
