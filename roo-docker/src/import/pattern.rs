//! Adapts the regular expressions of PCRE and Go to Roo, which matches a percent-encoded path.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap};
use std::rc::Rc;
use std::sync::LazyLock;

use regex::bytes::{Regex, RegexBuilder};

/// A valid expression. Two are equal if their text is.
#[derive(Clone, Debug)]
pub(super) struct Pattern(pub(super) Rc<Regex>);

impl Pattern {
    pub(super) fn as_str(&self) -> &str {
        self.0.as_str()
    }

    pub(super) fn matches(&self, text: &str) -> bool {
        self.0.is_match(text.as_bytes())
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.as_str() == other.as_str()
    }
}

/// Compiles each expression once.
#[derive(Default)]
pub(super) struct Patterns {
    known: RefCell<HashMap<String, Option<Pattern>>>,
    for_paths: RefCell<HashMap<(String, Unit), Option<Pattern>>>,
}

/// The limit of a route document.
pub(super) const BYTES_MAX: usize = 1024;
const COUNT_MAX: usize = 5000;

impl Patterns {
    /// `None` if Roo would not read it in the same way.
    pub(super) fn get(&self, text: &str) -> Option<Pattern> {
        let mut known = self.known.borrow_mut();
        if text.len() > BYTES_MAX || known.len() >= COUNT_MAX && !known.contains_key(text) {
            return None;
        }
        let compile = || RegexBuilder::new(&portable(text)?).unicode(false).size_limit(256 << 10).build().ok();
        known.entry(text.to_owned()).or_insert_with(|| compile().map(|regex| Pattern(Rc::new(regex)))).clone()
    }

    /// As [`Patterns::get`], for an expression that the original matches against the decoded path.
    pub(super) fn for_path(&self, text: &str, unit: Unit) -> Option<Pattern> {
        let has_inner_flags = || split_flag(text).1.split("(?").skip(1).any(|it| !it.starts_with([':', 'P', '<']));
        let is_spelled = text.bytes().all(|it| it.is_ascii_graphic()) || unit == Unit::Character && !has_inner_flags();
        let original = self.get(text).filter(|_| is_spelled && !text.contains("[:"))?;
        let mut known = self.for_paths.borrow_mut();
        known.entry((text.to_owned(), unit)).or_insert_with(|| self.encoded(original.as_str(), unit)).clone()
    }

    fn encoded(&self, text: &str, unit: Unit) -> Option<Pattern> {
        let (atoms, mut encoded) = (atoms(text), String::new());
        for (at, atom) in atoms.iter().copied().enumerate() {
            let next = atoms.get(at + 1).copied().unwrap_or_default();
            match atom {
                // The last digit of an escape would count as part of the next word.
                r"\b" if !encoded.ends_with(|c: char| c.is_ascii_alphanumeric() || "/)".contains(c)) => return None,
                r"\B" | r"\x" | r"\p" | r"\P" | r"\u" | r"\U" => return None,
                // It matches the last digit of an escape.
                "." if split_flag(&encoded).1.is_empty() && next != "{" => encoded.push('.'),
                r"\b" | r"\A" | r"\z" => encoded.push_str(atom),
                _ if atom.starts_with(['.', '[', '\\', '%', '#']) => {
                    encoded += &with_escapes(&self.get(atom)?, matches!(next, "*" | "+"), unit);
                }
                _ if atom.bytes().all(|it| it.is_ascii_graphic()) => encoded.push_str(atom),
                _ if text.starts_with("(?i)") => encoded += &format!("(?:{})", in_any_case(atom.chars().next()?)),
                _ => encoded += &format!("(?:{})", encode(atom)),
            }
        }
        self.get(&encoded)
    }

    /// Expressions for the directories in which `text` matches the file `name`, but not the directory itself.
    pub(super) fn directories(&self, text: &str, name: &str) -> BTreeSet<String> {
        let (flag, text) = split_flag(text);
        let text = split_lookahead(text).map_or(text.to_owned(), |(before, _, after)| format!("{before}{after}"));
        let (mut cuts, mut at) = (vec![(0, 0)], 0);
        for token in tokens(&text) {
            at += token.text.len();
            cuts.extend((token.is("/") || token.is(r"\/")).then_some((at, token.depth)));
        }
        // What precedes a slash stays an expression, and what follows it is tested with the name.
        let directory = |(at, depth): (usize, usize)| {
            let (start, anchor, root) = if at == 0 { ("^/", "", "/") } else { (&text[..at], "^", "") };
            let end = text[at..].trim_start_matches(['?', '*', '+']);
            let end = self.get(&format!("{flag}{anchor}{}{end}", "(".repeat(depth)))?;
            let has_file = |it: &str| end.matches(&format!("{root}{it}{name}")) && !end.matches(&format!("{root}{it}"));
            let below = match (has_file(""), has_file("any/")) {
                (true, true) => "(.*/)?",
                (true, false) => "",
                (false, true) => ".*/",
                (false, false) => return None,
            };
            Some(format!("{flag}{start}{}{below}$", ")".repeat(depth)))
        };
        cuts.into_iter().filter_map(directory).collect()
    }
}

/// Adapts one expression of Go for a decoded path. One that cannot be adapted stays as it is.
pub(crate) fn for_go_path(text: &str) -> String {
    Patterns::default().for_path(text, Unit::Character).as_ref().map_or(text, Pattern::as_str).to_owned()
}

/// What a `.` matches.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Unit {
    /// In nginx.
    Byte,
    /// In Go: a character, or a byte that is not UTF-8.
    Character,
}

fn stays_encoded(byte: u8) -> bool {
    !byte.is_ascii_graphic() || b"%?#".contains(&byte)
}

/// An expression for the characters of `atom` in a percent-encoded path.
fn with_escapes(atom: &Pattern, is_repeated: bool, unit: Unit) -> String {
    let has = |byte: u8| atom.0.is_match(&[byte]);
    let encoded = || (0..=u8::MAX).filter(|byte| stays_encoded(*byte));
    let has_all = atom.as_str() == "." || encoded().all(has);
    if !encoded().any(has) || has_all && is_repeated && (0..128).filter(u8::is_ascii_hexdigit).all(has) {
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
pub(super) fn for_header(pattern: &Pattern, unit: Unit) -> String {
    let is_wide =
        |atom: &str| matches!(atom, "." | r"\S" | r"\W" | r"\D") || atom.starts_with("[^") || !atom.is_ascii();
    let respelled = atoms(pattern.as_str()).into_iter().map(|atom| match unit {
        Unit::Character if is_wide(atom) => format!("(?:(?u:{atom})|{atom})"),
        _ => atom.to_owned(),
    });
    let flag = if pattern.as_str().contains(['.', '[', '\\']) { "(?-u)" } else { "" };
    format!("{flag}{}", respelled.collect::<String>())
}

/// Whether a match may end in this last segment of a path. True unless the end of each alternative rules it out.
pub(super) fn may_end_in(text: &str, name: &str) -> bool {
    let ends = ["(/|$)", "($|/)", "(?:/|$)", "(?:$|/)"];
    let text = ends.iter().fold(text.to_ascii_lowercase(), |text, end| text.replace(end, "$"));
    text.split('|').any(|alternative| {
        let atoms = atoms(alternative.trim_end_matches(['$', ')']).trim_end_matches(".*"));
        let is_text =
            |atom: &&&str| **atom == r"\." || atom.chars().all(|c| c.is_alphanumeric() || "/-_~^".contains(c));
        let end = atoms[atoms.len() - atoms.iter().rev().take_while(is_text).count()..].concat().replace('\\', "");
        let end = &end[end.rfind('/').unwrap_or(0)..];
        end != "/" && format!("/{}", name.to_ascii_lowercase()).contains(end)
    })
}

/// The tokens, with each class as one.
fn atoms(mut rest: &str) -> Vec<&str> {
    let all = tokens(rest);
    let take = |group: &[Token<'_>]| {
        let (atom, after) = rest.split_at(group.iter().map(|token| token.text.len()).sum());
        rest = after;
        atom
    };
    all.chunk_by(|_, next| next.in_class).map(take).collect()
}

/// A character, or an escape.
struct Token<'a> {
    text: &'a str,
    /// After the `[` of a class, up to its `]`.
    in_class: bool,
    /// Open groups after this token.
    depth: usize,
}

impl Token<'_> {
    fn is(&self, operator: &str) -> bool {
        !self.in_class && self.text == operator
    }
}

fn tokens(mut rest: &str) -> Vec<Token<'_>> {
    let (mut tokens, mut class, mut depth) = (Vec::<Token<'_>>::new(), None, 0_usize);
    while !rest.is_empty() {
        let length = rest.chars().take(if rest.starts_with('\\') { 2 } else { 1 }).map(char::len_utf8).sum();
        let (text, in_class) = (&rest[..length], class.is_some());
        match (text, class) {
            ("[", None) => class = Some(tokens.len() + 1 + usize::from(rest.starts_with("[^"))),
            ("]", Some(first)) if tokens.len() > first => class = None,
            ("(", None) => depth += 1,
            (")", None) => depth = depth.saturating_sub(1),
            _ => {}
        }
        tokens.push(Token { text, in_class, depth });
        rest = &rest[length..];
    }
    tokens
}

/// Respells what is text in PCRE and an operator in Rust. `None` for a possessive quantifier or a POSIX class.
fn portable(text: &str) -> Option<String> {
    let tokens = tokens(text);
    let is_possessive = |pair: &[Token<'_>]| ["+", "*", "?", "}"].iter().any(|one| pair[0].is(one)) && pair[1].is("+");
    let respelled = tokens.iter().map(|token| match (token.text, token.in_class) {
        (r"\<" | r"\>" | r"\/", _) => &token.text[1..],
        ("[", true) => r"\[",
        ("&", true) => r"\&",
        ("~", true) => r"\~",
        // Roo's `\w` covers all of Unicode, and takes much of a document's budget.
        (r"\w", false) => "[0-9A-Za-z_]",
        (r"\w", true) => "_0-9A-Za-z",
        (text, _) => text,
    });
    (!tokens.windows(2).any(is_possessive) && !text.contains("[[:")).then(|| respelled.collect())
}

/// A leading `(?i)`, and the rest.
pub(super) fn split_flag(text: &str) -> (&str, &str) {
    text.split_at(if text.starts_with("(?i)") { 4 } else { 0 })
}

fn has_alternatives(text: &str) -> bool {
    tokens(text).iter().any(|token| token.is("|") && token.depth == 0)
}

/// The text that every match starts the path with, and the rest of the expression. It must have no flag.
pub(super) fn literal_start(text: &str) -> Option<(String, &str)> {
    let mut rest = text.strip_prefix('^').filter(|_| !has_alternatives(text))?;
    let mut literal = String::new();
    for Token { text, .. } in tokens(rest) {
        let is_text =
            matches!(text, "/" | "-" | "_" | r"\." | r"\-") || text.chars().all(|c| c.is_ascii_alphanumeric());
        if !is_text || rest[text.len()..].starts_with(['?', '*', '+', '{']) {
            break;
        }
        literal.push_str(text.trim_start_matches('\\'));
        rest = &rest[text.len()..];
    }
    Some((literal, rest))
}

/// An expression with the same groups whose match is the whole path, from `^` to `$`.
pub(super) fn whole(text: &str) -> String {
    let (flag, text) = split_flag(text);
    if has_alternatives(text) {
        return format!("{flag}^.*?(?:{text}).*$");
    }
    let end = match tokens(text).last() {
        Some(last) if last.is("$") => "",
        _ if text.ends_with("(.*)") => "$",
        _ => ".*$",
    };
    format!("{flag}{}{text}{end}", if text.starts_with('^') { "" } else { "^.*?" })
}

/// The expression for a path that still has `prefix` in front.
pub(super) fn after(prefix: &str, text: &str) -> Option<String> {
    let whole = whole(text);
    let (flag, whole) = split_flag(&whole);
    let has_anchor = tokens(&whole[1..]).iter().any(|token| token.is("^") || token.is(r"\A"));
    (!has_anchor).then(|| format!("{flag}^(?i:{}){}", escape(prefix), &whole[1..]))
}

/// The expression for `redirect.from`, which also sees the query. That becomes the group `query`.
pub(super) fn with_query(text: &str) -> String {
    let whole = whole(text);
    let (flag, whole) = split_flag(&whole);
    let mut path = String::new();
    for token in tokens(&whole[1..whole.len() - 1]) {
        path.push_str(match token.text {
            "." if !token.in_class => "[^?]",
            "^" if token.in_class && path.ends_with('[') => "^?",
            "-" if token.in_class && path.ends_with("[^?") => r"\-",
            text => text,
        });
    }
    format!(r"{flag}^{}{path}(?<query>\?.*)?$", if path.starts_with('/') { "" } else { "https?://[^/]+" })
}

/// The parts before, in and after the first `(?!…)`, if that applies to every match.
pub(super) fn split_lookahead(text: &str) -> Option<(&str, &str, &str)> {
    let (before, rest) = text.split_at(text.find("(?!").filter(|_| !has_alternatives(text))?);
    let length: usize = tokens(rest).iter().take_while(|token| token.depth > 0).map(|token| token.text.len()).sum();
    let is_outermost = tokens(before).last().is_none_or(|token| token.depth == 0);
    Some((before, rest.get(3..length)?, rest.get(length + 1..)?)).filter(|_| is_outermost)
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

/// An expression for a character of a path after `(?i)`, which does not reach the letters in escapes.
pub(super) fn in_any_case(letter: char) -> String {
    fn folded(letter: char) -> char {
        let upper = letter.to_uppercase();
        let upper = if upper.len() == 1 { upper.last() } else { None };
        upper.unwrap_or(letter).to_lowercase().next().unwrap_or(letter)
    }
    static CASES: LazyLock<HashMap<char, Vec<char>>> = LazyLock::new(|| {
        let mut cases = HashMap::<char, Vec<char>>::new();
        for other in ('\u{80}'..'\u{1F000}').filter(|other| folded(*other) != *other) {
            cases.entry(folded(other)).or_insert_with_key(|lower| vec![*lower]).push(other);
        }
        cases
    });
    let spelled = |one: &char| escape(&encode(&one.to_string()));
    // The dotless i has the capital I, but Go does not take it for an i.
    match (!letter.is_ascii() && letter != 'ı').then(|| CASES.get(&folded(letter))).flatten() {
        Some(cases) => format!("(?:{})", Vec::from_iter(cases.iter().filter(|it| **it != 'ı').map(spelled)).join("|")),
        None => spelled(&letter),
    }
}
