//! Reads the regular expressions of PCRE and Go, for all converters, and adapts them to Roo's percent-encoded paths.

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::Rc;
use std::sync::LazyLock;

use regex::bytes::{Regex, RegexBuilder};

/// A valid expression. Two are equal if their text is.
#[derive(Clone, Debug)]
pub struct Pattern(pub(super) Rc<Regex>);

impl Pattern {
    pub(super) fn as_str(&self) -> &str {
        self.0.as_str()
    }

    pub(super) fn matches(&self, text: &str) -> bool {
        self.0.is_match(text.as_bytes())
    }

    fn has(&self, byte: u8) -> bool {
        self.0.is_match(&[byte])
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.as_str() == other.as_str()
    }
}

/// Compiles each expression once.
#[derive(Default)]
pub struct Patterns {
    known: RefCell<HashMap<String, Option<Pattern>>>,
    for_paths: RefCell<HashMap<(String, Unit), Option<Pattern>>>,
}

/// The limit of a route document.
pub(super) const BYTES_MAX: usize = 1024;
const COUNT_MAX: usize = 5000;

impl Patterns {
    /// `None` if Roo would not read it in the same way.
    pub fn get(&self, text: &str) -> Option<Pattern> {
        let mut known = self.known.borrow_mut();
        if text.len() > BYTES_MAX || known.len() >= COUNT_MAX && !known.contains_key(text) {
            return None;
        }
        let compile = || RegexBuilder::new(&portable(text)?).unicode(false).size_limit(256 << 10).build().ok();
        known.entry(text.to_owned()).or_insert_with(|| compile().map(|regex| Pattern(Rc::new(regex)))).clone()
    }

    /// As [`Patterns::get`], for an expression that the original matches against the decoded path.
    pub fn for_path(&self, text: &str, unit: Unit) -> Option<Pattern> {
        let original = self.get(text)?;
        let mut known = self.for_paths.borrow_mut();
        known.entry((text.to_owned(), unit)).or_insert_with(|| self.encoded(original.as_str(), unit)).clone()
    }

    fn encoded(&self, text: &str, unit: Unit) -> Option<Pattern> {
        let has_flag = |flag: char| atoms(text).filter_map(flags_of).any(|flags| flags.contains(flag));
        let is_exact = match unit {
            Unit::Byte => text.bytes().all(|byte| byte.is_ascii_graphic()),
            // `(?i)` does not reach a letter in escapes, and Go's `\xE9` is a character of two bytes.
            Unit::Character => {
                !(has_flag('i') && has_case_outside_ascii(text))
                    && text.split(r"\x").skip(1).all(|digits| matches!(digits.bytes().next(), Some(b'0'..=b'7')))
            }
        };

        let (flag, text) = split_flag(text);
        let mut atoms: Vec<_> = atoms(text).collect();
        // A path starts with a slash, so a character precedes each word.
        if matches!(atoms[..], [r"\b", next, ..] if next.starts_with(|c: char| c.is_ascii_alphabetic())) {
            atoms[0] = r"\W";
        }
        let is_short = !self.may_split_escape(&atoms, has_flag('i')).filter(|_| is_exact && !has_flag('x'))?;

        let mut encoded = String::new();
        for (at, atom) in atoms.iter().copied().enumerate() {
            match atom {
                _ if is_operator(atom) || is_short && self.takes_escapes_as_text(&atoms, at) => encoded += atom,
                r"\B" | r"\x" | r"\u" | r"\U" => return None,
                _ if atom.starts_with(['.', '[', '\\', '%', '#']) => encoded += &with_escapes(&self.get(atom)?, unit),
                _ if atom.bytes().all(|byte| byte.is_ascii_graphic()) => encoded += atom,
                _ => encoded += &format!("(?:{})", encode(atom)),
            }
        }

        if !is_short && literal_start(text).is_none() {
            encoded = format!("^(?:[^%]|%..)*?(?:{encoded})");
        }
        self.get(&format!("{flag}{encoded}"))
    }

    /// Whether the atom can stay as it is, like the `.` of `.*`, although it then reads an escape as three characters.
    fn takes_escapes_as_text(&self, atoms: &[&str], at: usize) -> bool {
        let has_all =
            |atom: Pattern| (0..=u8::MAX).all(|it| !stays_encoded(it) && !it.is_ascii_hexdigit() || atom.has(it));
        match (atoms[at], atoms.get(at + 1).copied().unwrap_or_default()) {
            (".", next) => matches!(next, "*" | "+") || at == 0 && !next.starts_with('{'),
            (atom, next) => atom.len() > 1 && matches!(next, "*" | "+") && self.get(atom).is_some_and(has_all),
        }
    }

    /// Whether an atom could match a digit of an escape, as `\d$` would in `%20`. `None` for a `\b` that may follow an escape.
    fn may_split_escape(&self, atoms: &[&str], ignores_case: bool) -> Option<bool> {
        use Position::{AfterEscape, AfterRepeat, AfterText, Anywhere};

        let mut position = Anywhere;
        // For each open group: the position at its start, and at the ends of its alternatives.
        let mut groups = vec![(Anywhere, AfterText)];
        let mut may_split = false;

        for (at, atom) in atoms.iter().copied().enumerate() {
            let next = atoms.get(at + 1).copied().unwrap_or_default();
            let mut skipped = position;
            position = match atom {
                "|" => {
                    let (start, ends) = groups.last_mut()?;
                    *ends = position.max(*ends);
                    *start
                }
                ")" => {
                    let (start, ends) = groups.pop()?;
                    skipped = start;
                    may_split |= position.max(ends) >= Anywhere && next.starts_with(['*', '+', '{']);
                    position.max(ends)
                }
                "^" | "$" | r"\A" | r"\z" => AfterText,
                r"\b" if position > AfterText => return None,
                _ if is_operator(atom) => {
                    groups.extend(opens_group(atom).then_some((position, AfterText)));
                    continue;
                }
                _ if self.takes_escapes_as_text(atoms, at) => {
                    may_split |= position == AfterRepeat && next == "+";
                    AfterRepeat
                }
                _ => {
                    let class = if atom.starts_with(['.', '[', '\\']) { Some(self.get(atom)?) } else { None };
                    let has = |byte: u8| class.as_ref().map_or(atom.as_bytes()[0] == byte, |class| class.has(byte));
                    let is_digit = |byte: u8| byte.is_ascii_hexdigit() && (ignores_case || !byte.is_ascii_lowercase());
                    may_split |= position >= Anywhere && (0..128).any(|byte| is_digit(byte) && has(byte));
                    if (0..=u8::MAX).any(|byte| stays_encoded(byte) && has(byte)) { AfterEscape } else { AfterText }
                }
            };

            if matches!(next, "?" | "*") || next.starts_with("{0") {
                position = position.max(skipped);
            }
        }
        Some(may_split)
    }
}

/// Where in an encoded path a match may be. The last two may be inside an escape.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Position {
    AfterText,
    AfterEscape,
    Anywhere,
    AfterRepeat,
}

/// What a `.` matches.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Unit {
    /// In nginx.
    Byte,
    /// In Go: a character, or a byte that is not UTF-8.
    Character,
}

fn stays_encoded(byte: u8) -> bool {
    !byte.is_ascii_graphic() || b"%?#".contains(&byte)
}

/// An expression for the characters of `atom` in a percent-encoded path.
fn with_escapes(atom: &Pattern, unit: Unit) -> String {
    let has = |byte: u8| atom.has(byte);
    let encoded = || (0..=u8::MAX).filter(|byte| stays_encoded(*byte));
    let has_all = atom.as_str() == "." || encoded().all(has);
    if !encoded().any(has) {
        return atom.as_str().to_owned();
    }
    let is_negated = has(u8::MAX);
    let listed = (0..128).filter(|byte| !stays_encoded(*byte) && has(*byte) != is_negated);
    let plain = match regex::escape(&listed.map(char::from).collect::<String>()) {
        listed if is_negated => format!("[^%{listed}]|"),
        listed if listed.is_empty() => listed,
        listed => format!("[{listed}]|"),
    };
    let row = |high: u8| {
        let digits = (0..16).zip("0123456789ABCDEF".chars()).filter(|(low, _)| has(high * 16 + low));
        match digits.map(|(_, digit)| digit).collect::<String>() {
            all if all.len() == 16 => Some(format!("{high:X}.")),
            some => (!some.is_empty()).then(|| format!("{high:X}[{some}]")),
        }
    };
    let digits =
        if has_all { "..".into() } else { format!("(?:{})", Vec::from_iter((0..16).filter_map(row)).join("|")) };
    format!("(?:{plain}%{digits}{})", if is_negated && unit == Unit::Character { "(?:%[89AB].)*" } else { "" })
}

/// The expression for a header's value, which need not be UTF-8.
pub fn for_header(pattern: &Pattern, unit: Unit) -> String {
    let is_wide =
        |atom: &str| matches!(atom, "." | r"\S" | r"\W" | r"\D") || atom.starts_with("[^") || !atom.is_ascii();
    let respelled = atoms(pattern.as_str()).map(|atom| match unit {
        Unit::Character if is_wide(atom) => format!("(?:(?u:{atom})|{atom})"),
        _ => atom.to_owned(),
    });
    let flag = if pattern.as_str().contains(['.', '[', '\\']) { "(?-u)" } else { "" };
    format!("{flag}{}", respelled.collect::<String>())
}

const POSIX_CLASS: &str = r"\[:\^?[a-z]+:\]";

/// Splits an expression into characters, escapes, classes, counts and the starts of groups.
fn atoms(mut rest: &str) -> impl Iterator<Item = &str> {
    static COMPOUND: LazyLock<Option<regex::Regex>> = LazyLock::new(|| {
        let class = format!(r"\[\^?\]?(?:{POSIX_CLASS}|\\.|[^\]\\])*\]");
        let others = r"\(\?(?:P?<[0-9A-Za-z_]+>|[a-zA-Z-]*[:)])|\{[0-9]+,?[0-9]*\}|\\x[0-9A-Fa-f]{2}|\\.";
        regex::Regex::new(&format!("(?s)^(?:{class}|{others})")).ok()
    });
    std::iter::from_fn(move || {
        let first = rest.chars().next()?;
        let compound = COMPOUND.as_ref().filter(|_| "[({\\".contains(first)).and_then(|regex| regex.find(rest));
        let (atom, after) = rest.split_at(compound.map_or(first.len_utf8(), |found| found.end()));
        rest = after;
        Some(atom)
    })
}

/// Each atom with its offset, and the number of groups that are open after it.
fn nested(text: &str) -> impl Iterator<Item = (usize, &str, usize)> {
    atoms(text).scan((0, 0_usize), |(end, depth), atom| {
        *depth = (*depth + usize::from(opens_group(atom))).saturating_sub(usize::from(atom == ")"));
        *end += atom.len();
        Some((*end - atom.len(), atom, *depth))
    })
}

fn opens_group(atom: &str) -> bool {
    atom.starts_with('(') && !atom.ends_with(')')
}

/// Whether the atom matches no character.
fn is_operator(atom: &str) -> bool {
    atom.starts_with(['(', ')', '|', '^', '$', '*', '+', '?', '{']) || matches!(atom, r"\b" | r"\A" | r"\z")
}

/// The letters of `(?i)` or `(?s:`.
fn flags_of(atom: &str) -> Option<&str> {
    atom.strip_prefix("(?")?.strip_suffix([':', ')']).filter(|flags| !flags.is_empty())
}

pub(super) fn has_case_outside_ascii(text: &str) -> bool {
    text.contains(|c: char| !c.is_ascii() && (c.is_lowercase() || c.is_uppercase()))
}

/// Respells what is text in PCRE and an operator in Rust. `None` for a possessive quantifier.
fn portable(text: &str) -> Option<String> {
    static IN_CLASS: LazyLock<Option<regex::Regex>> =
        LazyLock::new(|| regex::Regex::new(&format!(r"{POSIX_CLASS}|\\.|[\[&~]")).ok());
    let in_class = |found: &regex::Captures<'_>| match &found[0] {
        sign @ (r"\<" | r"\>" | r"\/") => sign[1..].to_owned(),
        sign @ ("[" | "&" | "~") => format!(r"\{sign}"),
        r"\w" => "_0-9A-Za-z".to_owned(),
        other => other.to_owned(),
    };
    let (mut respelled, mut previous) = (String::new(), "");
    for atom in atoms(text) {
        match atom {
            "+" if previous.starts_with(['+', '*', '?', '{']) => return None,
            r"\<" | r"\>" | r"\/" => respelled += &atom[1..],
            // Roo's `\w` covers all of Unicode, and takes much of a document's budget.
            r"\w" => respelled += "[0-9A-Za-z_]",
            _ if atom.starts_with('[') => {
                respelled.extend(["[", &IN_CLASS.as_ref()?.replace_all(&atom[1..], in_class)])
            }
            _ => respelled += atom,
        }
        previous = atom;
    }
    Some(respelled)
}

/// A leading `(?i)`, and the rest.
pub(super) fn split_flag(text: &str) -> (&str, &str) {
    text.split_at(if text.starts_with("(?i)") { 4 } else { 0 })
}

/// The parts between each `|` that is in no group.
pub(super) fn alternatives(text: &str) -> Vec<&str> {
    let ends = nested(text).filter(|(_, atom, depth)| *atom == "|" && *depth == 0).map(|(at, ..)| at);
    ends.chain([text.len()]).scan(0, |start, end| Some(&text[std::mem::replace(start, end + 1)..end])).collect()
}

fn has_alternatives(text: &str) -> bool {
    text.contains('|') && alternatives(text).len() > 1
}

/// The text that every match starts the path with, and the rest of the expression. It must have no flag.
pub(super) fn literal_start(text: &str) -> Option<(String, &str)> {
    let mut rest = text.strip_prefix('^').filter(|_| !has_alternatives(text))?;
    let mut literal = String::new();
    for atom in atoms(rest) {
        let is_text =
            matches!(atom, "/" | "-" | "_" | r"\." | r"\-") || atom.chars().all(|c| c.is_ascii_alphanumeric());
        if !is_text || rest[atom.len()..].starts_with(['?', '*', '+', '{']) {
            break;
        }
        literal.push_str(atom.trim_start_matches('\\'));
        rest = &rest[atom.len()..];
    }
    Some((literal, rest))
}

/// An expression with the same groups whose match is the whole path, from `^` to `$`.
pub(super) fn whole(text: &str) -> String {
    let (flag, text) = split_flag(text);
    if has_alternatives(text) {
        return format!("{flag}^.*?(?:{text}).*$");
    }
    let end = match atoms(text).last() {
        Some("$") => "",
        _ if text.ends_with("(.*)") => "$",
        _ => ".*$",
    };
    format!("{flag}{}{text}{end}", if text.starts_with('^') { "" } else { "^.*?" })
}

/// The expression for a path that still has `prefix` in front.
pub(super) fn after(prefix: &str, text: &str) -> Option<String> {
    let whole = whole(text);
    let (flag, whole) = split_flag(&whole);
    let has_anchor = atoms(&whole[1..]).any(|atom| matches!(atom, "^" | r"\A"));
    (!has_anchor).then(|| format!("{flag}^(?i:{}){}", escape(prefix), &whole[1..]))
}

/// The expression for `redirect.from`, which also sees the query. That becomes the group `query`.
pub(super) fn with_query(text: &str) -> String {
    let whole = whole(text);
    let (flag, whole) = split_flag(&whole);
    let without_query = |atom: &str| match atom.strip_prefix("[^") {
        Some(rest) => format!("[^?{}{rest}", if rest.starts_with(['-', ']']) { r"\" } else { "" }),
        None => (if atom == "." { "[^?]" } else { atom }).to_owned(),
    };
    let path: String = atoms(&whole[1..whole.len() - 1]).map(without_query).collect();
    format!(r"{flag}^{}{path}(?<query>\?.*)?$", if path.starts_with('/') { "" } else { "https?://[^/]+" })
}

/// The parts before, in and after the first `(?!…)`, if that applies to every match.
pub(super) fn split_lookahead(text: &str) -> Option<(&str, &str, &str)> {
    let (before, rest) = text.split_at(text.find("(?!").filter(|_| !has_alternatives(text))?);
    let (length, ..) = nested(rest).find(|(.., depth)| *depth == 0)?;
    let is_outermost = nested(before).last().is_none_or(|(.., depth)| depth == 0);
    is_outermost.then_some((before, rest.get(3..length)?, rest.get(length + 1..)?))
}

/// An expression for this text.
pub(super) fn escape(text: &str) -> String {
    regex::escape(text).replace(r"\-", "-")
}

/// A decoded path as Roo matches it.
pub(super) fn encode(path: &str) -> String {
    let encoded = |byte: u8| match !stays_encoded(byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    path.bytes().map(encoded).collect()
}
