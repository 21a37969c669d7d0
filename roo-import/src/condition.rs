//! Conditions on a request, what follows from them, and their form as a `match`. The converters of nginx, Caddy and Traefik
//! all read their matchers into this tree.

use serde_json::{Value, json};

use self::Condition::{All, Any, Field, Host, HostRegex, Not, Path, Regex, Unknown};
use super::host::HostPattern;
use super::pattern::{self, Pattern};
use super::{members, push};

/// A test of a request.
#[derive(Clone, Debug, PartialEq)]
pub enum Condition {
    /// The path is this one, or starts with it.
    Path(Literal),
    /// On the path.
    Regex(Pattern),
    /// Any other field of `match`.
    Field(&'static str, Value),
    /// A name in lower case, or `*.` and a name. Conditions on the host are decided for each origin.
    Host(String),
    /// On the host.
    HostRegex(HostPattern),
    /// A matcher that cannot be translated exactly. Its rule is closed: see [`Condition::widened`].
    Unknown(String),
    /// The condition does not hold.
    Not(Box<Condition>),
    /// Every condition holds; true if there is none.
    All(Vec<Condition>),
    /// One of the conditions holds; false if there is none.
    Any(Vec<Condition>),
}

/// A whole path, or its first characters.
#[derive(Clone, Debug, PartialEq)]
pub struct Literal {
    /// Percent-encoded.
    pub text: String,
    /// Whether the path must end after `text`.
    pub is_whole: bool,
    /// Whether `/Admin` matches `/admin`.
    pub ignores_case: bool,
}

pub(super) const ALWAYS: Condition = All(Vec::new());
pub(super) const NEVER: Condition = Any(Vec::new());

impl Literal {
    /// Whether its text covers that of `other`.
    fn covers(&self, other: &Literal, ignores_case: bool) -> bool {
        let start = other.text.get(..self.text.len()).unwrap_or_default();
        (start == self.text || ignores_case && start.eq_ignore_ascii_case(&self.text))
            && (!self.is_whole || other.is_whole && start == other.text)
    }

    fn overlaps(&self, other: &Literal) -> bool {
        let ignores_case = self.ignores_case || other.ignores_case;
        self.covers(other, ignores_case) || other.covers(self, ignores_case)
    }

    /// Whether `pattern` matches, if that is the same for all its paths.
    fn decides(&self, pattern: &Pattern) -> Option<bool> {
        let has_one_case = !self.ignores_case || pattern.as_str().starts_with("(?i)");
        (self.is_whole && has_one_case).then(|| pattern.matches(&self.text))
    }
}

impl From<bool> for Condition {
    fn from(holds: bool) -> Self {
        if holds { ALWAYS } else { NEVER }
    }
}

impl Condition {
    pub(super) fn path(text: &str, is_whole: bool, ignores_case: bool) -> Self {
        let ignores_case = ignores_case && text.contains(|c: char| c.is_ascii_alphabetic());
        match text {
            "" | "/" if !is_whole => ALWAYS,
            _ if !text.starts_with('/') => NEVER,
            _ => Path(Literal { text: text.to_owned(), is_whole, ignores_case }),
        }
    }

    pub(super) fn exact(path: &str) -> Self {
        Self::path(path, true, false)
    }

    pub(super) fn starts(path: &str) -> Self {
        Self::path(path, false, false)
    }

    /// This path, which has no final slash, and those below it.
    pub(super) fn below(path: &str) -> Self {
        Self::any([Self::exact(path), Self::starts(&format!("{path}/"))])
    }

    pub(super) fn regex(pattern: Pattern) -> Self {
        let (flag, text) = pattern::split_flag(pattern.as_str());
        let is_any = |rest: &str| matches!(rest.trim_end_matches('$'), ".*" | "(.*)" | "/?(.*)" | "(/?.*)");
        match pattern::literal_start(text) {
            Some((start, "$")) => Self::path(&start, true, !flag.is_empty()),
            Some((start, rest)) if rest.is_empty() || is_any(rest) => Self::path(&start, false, !flag.is_empty()),
            Some((start, "(/.*)" | "(/.*)$")) => Self::path(&(start + "/"), false, !flag.is_empty()),
            _ if text == "/" || is_any(text.strip_prefix('/').unwrap_or(text)) => ALWAYS,
            _ => Regex(pattern),
        }
    }

    /// For an expression that cannot be translated, only its literal start is known. Messages call it `name`.
    pub fn unknown_regex(text: &str, name: &str) -> Self {
        let (flag, rest) = pattern::split_flag(text);
        let start = pattern::literal_start(rest).unwrap_or_default().0;
        All(vec![Self::path(&start, false, !flag.is_empty()), Unknown(name.to_owned())])
    }

    /// Exactly these methods. In a `match`, `GET` includes `HEAD`.
    pub(super) fn methods(names: &[&str]) -> Self {
        let lacks_head = names.contains(&"GET") && !names.contains(&"HEAD");
        let head = if lacks_head { Field("methods", json!(["HEAD"])) } else { NEVER };
        Self::all([Field("methods", json!(names)), head.negated()])
    }

    pub(super) fn negated(self) -> Self {
        match self {
            Not(inner) => *inner,
            _ if self == ALWAYS || self == NEVER => (self == NEVER).into(),
            _ => Not(Box::new(self)),
        }
    }

    pub(super) fn all(parts: impl IntoIterator<Item = Self>) -> Self {
        let mut kept: Vec<Self> = Vec::new();
        for part in parts.into_iter().flat_map(|part| if let All(inner) = part { inner } else { vec![part] }) {
            if part == NEVER || kept.iter().any(|other| other.excludes(&part)) {
                return NEVER;
            }
            if !kept.iter().any(|other| other.implies(&part)) {
                kept.retain(|other| !part.implies(other));
                kept.push(part);
            }
        }
        if kept.len() == 1 { kept.remove(0) } else { All(kept) }
    }

    pub(super) fn any(parts: impl IntoIterator<Item = Self>) -> Self {
        let flat = parts.into_iter().flat_map(|part| if let Any(inner) = part { inner } else { vec![part] });
        match flat.collect::<Vec<_>>() {
            parts if parts.contains(&ALWAYS) => ALWAYS,
            mut parts if parts.len() == 1 => parts.remove(0),
            parts => Any(parts),
        }
    }

    /// Whether `other` holds whenever this does. False if that is not evident.
    pub(super) fn implies(&self, other: &Self) -> bool {
        match (self, other) {
            _ if self == other => true,
            (Any(parts), _) => parts.iter().all(|part| part.implies(other)),
            (_, All(parts)) => parts.iter().all(|part| self.implies(part)),
            (All(parts), _) => parts.iter().any(|part| part.implies(other)),
            (_, Any(parts)) => parts.iter().any(|part| self.implies(part)),
            (_, Not(inner)) => self.excludes(inner),
            (Path(own), Regex(pattern)) => own.decides(pattern) == Some(true),
            (_, Path(wider)) => self
                .literal()
                .is_some_and(|own| wider.covers(&own, wider.ignores_case) && (wider.ignores_case || !own.ignores_case)),
            _ => false,
        }
    }

    /// Whether the two never hold together. False if that is not evident.
    pub(super) fn excludes(&self, other: &Self) -> bool {
        match (self, other) {
            (Any(parts), one) | (one, Any(parts)) => parts.iter().all(|part| part.excludes(one)),
            (Not(inner), one) | (one, Not(inner)) => one.implies(inner),
            (All(parts), one) | (one, All(parts)) => parts.iter().any(|part| part.excludes(one)),
            (Path(own), Regex(pattern)) | (Regex(pattern), Path(own)) if own.decides(pattern) == Some(false) => true,
            _ => self.literal().zip(other.literal()).is_some_and(|(own, other)| !own.overlaps(&other)),
        }
    }

    /// A literal that covers all its paths.
    fn literal(&self) -> Option<Literal> {
        match self {
            Path(literal) => Some(literal.clone()),
            Regex(pattern) => {
                let (flag, text) = pattern::split_flag(pattern.as_str());
                Some(Literal { text: pattern::literal_start(text)?.0, is_whole: false, ignores_case: !flag.is_empty() })
            }
            _ => None,
        }
    }

    /// Replaces each condition that has no parts.
    pub(super) fn map(&self, change: &dyn Fn(&Self) -> Option<Self>) -> Option<Self> {
        let changed = |parts: &[Self]| parts.iter().map(|part| part.map(change)).collect::<Option<Vec<_>>>();
        match self {
            Not(inner) => inner.map(change).map(Self::negated),
            All(parts) => changed(parts).map(Self::all),
            Any(parts) => changed(parts).map(Self::any),
            _ => change(self),
        }
    }

    /// The first matcher in it that is not understood.
    pub fn unknown(&self) -> Option<&str> {
        self.leaves().into_iter().find_map(|leaf| if let Unknown(text) = leaf { Some(text.as_str()) } else { None })
    }

    /// A condition without [`Unknown`] that holds whenever this one may.
    pub fn widened(&self) -> Self {
        self.with_unknown(true)
    }

    fn with_unknown(&self, holds: bool) -> Self {
        let each = |parts: &[Self]| parts.iter().map(|part| part.with_unknown(holds)).collect();
        match self {
            Unknown(_) => holds.into(),
            Not(inner) => Not(Box::new(inner.with_unknown(!holds))),
            All(parts) => All(each(parts)),
            Any(parts) => Any(each(parts)),
            _ => self.clone(),
        }
    }

    pub(super) fn tests_path(&self) -> bool {
        self.leaves().iter().any(|leaf| matches!(leaf, Path(_) | Regex(_)))
    }

    /// The path of any file that it takes only with a final slash, as `^/uploads/(.*/)?$` does for `/uploads/a.png`.
    ///
    /// Many applications ignore a final slash, so Roo lets the guards of such a condition cover the file too.
    pub fn file_taken_as_directory(&self) -> Option<String> {
        let start = |leaf: &Self| {
            let Regex(own) = leaf else { return None };
            let anchored = format!("^{}", pattern::split_flag(own.as_str()).1.trim_start_matches('^'));
            Some(pattern::literal_start(&anchored).unwrap_or_default().0.trim_end_matches('/').to_owned())
        };
        let starts = self.leaves().into_iter().filter_map(start).filter(|it| it.is_empty() || it.starts_with('/'));
        let mut files = starts.flat_map(|start| ["a.png", "a/a.png", "a", "1"].map(|name| format!("{start}/{name}")));
        files.find(|file| !self.may_take(&[file]) && self.may_take(&[file, &format!("{file}/")]))
    }

    /// Whether it may hold for a request with the first of these paths. The others count as its spellings, except in a negation.
    pub(super) fn may_take(&self, paths: &[&str]) -> bool {
        match self {
            All(parts) => parts.iter().all(|part| part.may_take(paths)),
            Any(parts) => parts.iter().any(|part| part.may_take(paths)),
            Path(_) | Regex(_) => paths.iter().any(|path| Self::exact(path).implies(self)),
            Not(inner) => !Self::exact(paths[0]).implies(inner),
            Field(..) | Host(_) | HostRegex(_) | Unknown(_) => true,
        }
    }

    /// The conditions in it that have no parts.
    pub(super) fn leaves(&self) -> Vec<&Self> {
        match self {
            Not(inner) => inner.leaves(),
            All(parts) | Any(parts) => parts.iter().flat_map(Self::leaves).collect(),
            _ => vec![self],
        }
    }

    /// The value of a route's `match`.
    pub fn to_match(&self) -> Value {
        let is_plain = |path: &Literal| !path.ignores_case && !path.text.contains(['*', ';', '%', '\\']);
        match self {
            Path(path) if path.is_whole && is_plain(path) => json!({ "exact": path.text }),
            Path(_) => json!({ "regex": one_regex(std::slice::from_ref(self)) }),
            Regex(pattern) => json!({ "regex": pattern.as_str() }),
            Field(name, value) => json!({ *name: value }),
            // Not valid, so the rule would be closed.
            Host(_) | HostRegex(_) | Unknown(_) => json!({}),
            Not(inner) => json!({ "not": inner.to_match() }),
            Any(parts) => match (parts.first(), one_regex(parts)) {
                (Some(Path(path)), _) if is_plain(path) && *self == Self::below(&path.text) => {
                    json!({ "prefix": path.text })
                }
                (_, Some(regex)) => json!({ "regex": regex }),
                _ => json!({ "any": parts.iter().map(Self::to_match).collect::<Vec<_>>() }),
            },
            All(parts) => {
                let mut all = json!({});
                for part in parts.iter().map(Self::to_match) {
                    match members(&part).next() {
                        Some((name, value)) if all.get(name).is_none() => all[name] = value.clone(),
                        _ => push(&mut all["all"], part.clone()),
                    }
                }
                all
            }
        }
    }
}

/// An expression for any of these, if all are literals, or expressions without groups that ignore case.
fn one_regex(parts: &[Condition]) -> Option<String> {
    let ignores_case = !matches!(parts.first()?, Path(Literal { ignores_case: false, .. }));
    let alternative = |part: &Condition| match part {
        Path(path) if path.ignores_case == ignores_case => {
            Some(format!("^{}{}", pattern::escape(&path.text), if path.is_whole { "$" } else { "" }))
        }
        Regex(own) => {
            own.as_str().strip_prefix("(?i)").filter(|it| ignores_case && !it.contains('(')).map(str::to_owned)
        }
        _ => None,
    };
    let alternatives = parts.iter().map(alternative).collect::<Option<Vec<_>>>()?.join("|");
    let regex = format!("{}{alternatives}", if ignores_case { "(?i)" } else { "" });
    (parts.len() == 1 || regex.len() <= pattern::BYTES_MAX).then_some(regex)
}
