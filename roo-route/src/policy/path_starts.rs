//! What the paths that meet a condition start with. With that, a router need not test every condition of a host.
//!
//! The extractor of `regex-syntax` does not serve here. It lists each spelling of `(?i)^/section/`, and stops after a few letters.

use regex_syntax::ParserBuilder;
use regex_syntax::hir::{Class, Hir, HirKind, Look};

use super::Match;

/// Each `(a|b)` of an expression doubles its starts. They end before the group that would make more than this.
const STARTS_MAX: usize = 128;

impl Match {
    /// Texts in lower case, at least one. A path that meets the conditions starts with one of them, once it is in lower case
    /// and has a `/` appended. That also holds if the path is compared without case, or without its final slash.
    ///
    /// `^/(API|docs)/v[12]` gives `/api/v` and `/docs/v`. `\.php$` gives the empty text. A start ends before any `%`.
    pub fn path_starts(&self) -> Vec<String> {
        let of_path = |path: &str| vec![Start::of_text(format!("{}/", path.trim_end_matches('/')).as_bytes()).text];

        let mut required: Vec<Vec<String>> = self.all.iter().map(Match::path_starts).collect();
        required.extend(self.exact.as_deref().map(of_path));
        required.extend(self.prefix.as_ref().map(|prefix| of_path(prefix.as_str())));
        required.extend(self.regex.as_ref().map(|pattern| pattern.path_starts().to_vec()));
        if !self.any.is_empty() {
            required.push(self.any.iter().flat_map(Match::path_starts).collect());
        }

        let most_selective = required.into_iter().max_by_key(|starts| starts.iter().map(String::len).min());
        most_selective.unwrap_or_else(|| vec![String::new()])
    }
}

/// The starts of an expression as it is written, and of the same without case.
pub(super) fn of_regex(text: &str) -> Vec<String> {
    let mut starts = Vec::new();
    for ignores_case in [false, true] {
        let mut parser = ParserBuilder::new().utf8(false).case_insensitive(ignores_case).build();
        match parser.parse(text) {
            Ok(hir) if hir.properties().look_set_prefix().contains(Look::Start) => {
                starts.extend(of_hir(&hir).into_iter().map(|start| start.text));
            }
            _ => return vec![String::new()],
        }
    }

    starts.sort();
    starts.dedup_by(|longer, shorter| longer.starts_with(shorter.as_str()));
    starts
}

/// The start of what a part of an expression matches.
struct Start {
    text: String,
    /// Whether the part matches nothing after it, so that the next part continues it.
    is_whole: bool,
}

impl Start {
    const UNKNOWN: Start = Start { text: String::new(), is_whole: false };
    const EMPTY: Start = Start { text: String::new(), is_whole: true };

    /// An escape has several spellings, and one for a letter has another for its capital.
    fn of_text(bytes: &[u8]) -> Start {
        let plain = bytes.iter().take_while(|byte| byte.is_ascii_graphic() && **byte != b'%');
        let text: String = plain.map(|byte| char::from(byte.to_ascii_lowercase())).collect();
        Start { is_whole: text.len() == bytes.len(), text }
    }
}

fn of_hir(hir: &Hir) -> Vec<Start> {
    match hir.kind() {
        HirKind::Empty | HirKind::Look(_) => vec![Start::EMPTY],
        HirKind::Literal(literal) => vec![Start::of_text(&literal.0)],
        HirKind::Class(class) => vec![only_character(class).map_or(Start::UNKNOWN, |byte| Start::of_text(&[byte]))],
        HirKind::Capture(capture) => of_hir(&capture.sub),
        HirKind::Alternation(parts) => parts.iter().flat_map(of_hir).collect(),
        HirKind::Concat(parts) => of_sequence(parts),
        HirKind::Repetition(repetition) => {
            let mut starts = of_hir(&repetition.sub);
            for start in &mut starts {
                start.is_whole &= repetition.max == Some(1);
            }
            starts.extend((repetition.min == 0).then_some(Start::EMPTY));
            starts
        }
    }
}

fn of_sequence(parts: &[Hir]) -> Vec<Start> {
    let mut ended = Vec::new();
    let mut whole = vec![Start::EMPTY];
    for part in parts {
        let mut next = of_hir(part);
        if ended.len() + whole.len() * next.len() > STARTS_MAX {
            next = vec![Start::UNKNOWN];
        }

        for start in std::mem::take(&mut whole) {
            for rest in &next {
                let list = if rest.is_whole { &mut whole } else { &mut ended };
                list.push(Start { text: format!("{}{}", start.text, rest.text), is_whole: rest.is_whole });
            }
        }
    }

    ended.append(&mut whole);
    ended
}

/// The one character of a class such as `[Aa]`, in lower case. Paths are ASCII, so other characters do not count.
fn only_character(class: &Class) -> Option<u8> {
    let ranges: Vec<(u32, u32)> = match class {
        Class::Unicode(class) => class.iter().map(|range| (range.start().into(), range.end().into())).collect(),
        Class::Bytes(class) => class.iter().map(|range| (range.start().into(), range.end().into())).collect(),
    };
    let ascii = ranges.into_iter().flat_map(|(start, end)| start..=end.min(0x7f));
    let mut bytes = ascii.map(|code| (code as u8).to_ascii_lowercase());

    let first = bytes.next()?;
    bytes.all(|byte| byte == first).then_some(first)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use proptest::prelude::*;
    use regex::bytes::RegexBuilder;

    use super::*;

    #[test]
    fn an_anchored_expression_has_literal_starts() {
        for (pattern, starts) in [
            ("^/section1/", vec!["/section1/"]),
            (r"(?i)^/Kiosks/.*\.html$", vec!["/kiosks/"]),
            ("^/(API|docs)/v[12]", vec!["/api/v", "/docs/v"]),
            ("^/app$|^/app/", vec!["/app"]),
            ("^/news?/", vec!["/new/", "/news/"]),
            ("^/caf%C3%A9", vec!["/caf"]),
            (r"\.php$", vec![""]),
            ("^/a|/b", vec![""]),
            ("(?m)^/a", vec![""]),
        ] {
            assert_eq!(of_regex(pattern), starts, "{pattern}");
        }
    }

    proptest! {
        #[test]
        fn every_match_has_one_of_the_starts(
            pattern in r"\^(a|B|/|\.|\?|\*|\+|\||\^|\$|\[aB\]|\[aA\]|\(a\|/b\)|\(/a\)|\(\?i\)|\{2\}){0,6}",
            paths in proptest::collection::vec("[aAbB/]{0,5}", 64),
            ignores_case in any::<bool>(),
        ) {
            let starts = of_regex(&pattern);
            let regex = RegexBuilder::new(&pattern).case_insensitive(ignores_case).build().ok();
            for path in paths.iter().filter(|path| regex.as_ref().is_some_and(|it| it.is_match(path.as_bytes()))) {
                let lower = path.to_ascii_lowercase();
                prop_assert!(starts.iter().any(|start| lower.starts_with(start.as_str())), "{}: {:?}", path, starts);
            }
        }
    }
}
