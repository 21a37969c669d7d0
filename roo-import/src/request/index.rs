//! Turns a condition on the path of an index file into one on the path of its directory.

use regex_syntax::ParserBuilder;
use regex_syntax::hir::{Class, Hir, HirKind, Look, Repetition};

use crate::condition::{ALWAYS, Condition};
use crate::pattern::{self, Patterns};

/// A set of positions in a file's name, one bit each.
type Positions = u64;

const DIRECTORIES_MAX: usize = 16;

/// The directories, with or without their final slash, whose file `name` meets `leaf`. `None` if no condition says that.
pub(super) fn directories(leaf: &Condition, name: &str, patterns: &Patterns) -> Option<Condition> {
    let hir = parse(leaf).filter(|_| name.len() < 60)?;
    let (starts, mut found) = match_backwards(&hir, name.as_bytes(), (2 << name.len()) - 1);
    if starts != 0 {
        return Some(ALWAYS);
    }
    // Where it can, the result keeps `leaf`, because it is often known whether that holds for the directory.
    let (own, is_anchored) = (match_backwards(&hir, b"", 1).1, is_anchored(&hir));
    let keeps_leaf = own.iter().all(|it| found.contains(it)) && !(is_anchored && own.is_empty());
    found.retain(|it| !keeps_leaf || !own.contains(it));
    if !keeps_leaf && !is_anchored || found.len() > DIRECTORIES_MAX {
        return None;
    }
    let others = found.iter().map(|it| condition(it, patterns));
    Some(Condition::any(keeps_leaf.then(|| Some(leaf.clone())).into_iter().chain(others).collect::<Option<Vec<_>>>()?))
}

/// Whether a path with a final slash may meet `leaf`.
pub(super) fn admits_directory(leaf: &Condition) -> bool {
    parse(leaf).is_none_or(|hir| !is_anchored(&hir) || match_backwards(&hir, b"", 1) != (0, Vec::new()))
}

fn parse(leaf: &Condition) -> Option<Hir> {
    let text = match leaf {
        Condition::Path(path) => {
            let (flag, end) = (if path.ignores_case { "(?i)" } else { "" }, if path.is_whole { "$" } else { "" });
            format!("{flag}^{}{end}", pattern::escape(&path.text))
        }
        Condition::Regex(own) => own.as_str().to_owned(),
        _ => return None,
    };
    // The work grows exponentially with nested repetitions.
    ParserBuilder::new().unicode(false).utf8(false).nest_limit(16).build().parse(&text).ok()
}

fn is_anchored(hir: &Hir) -> bool {
    hir.properties().look_set_suffix().contains(Look::End)
}

/// For the matches of `hir` that end at one of `ends`: where those start that lie within `name`, and for the others,
/// expressions for their part before the slash that precedes `name`.
fn match_backwards(hir: &Hir, name: &[u8], mut ends: Positions) -> (Positions, Vec<Hir>) {
    let mut starts = 0;
    let mut before = Vec::new();
    let positions = (0..=name.len()).filter(move |at| ends >> at & 1 == 1);
    let mut add = |start: &[Hir], rests: Vec<Hir>| {
        for whole in rests.into_iter().map(|rest| Hir::concat([start, &[rest]].concat())) {
            if before.len() <= DIRECTORIES_MAX && !before.contains(&whole) {
                before.push(whole);
            }
        }
    };

    match hir.kind() {
        HirKind::Empty => starts = ends,
        HirKind::Look(Look::Start) => {}
        HirKind::Look(Look::End) => starts = ends & 1 << name.len(),
        HirKind::Look(_) => starts = positions.filter(|at| is_word_boundary(name, *at)).map(|at| 1 << at).sum(),
        HirKind::Literal(text) => positions.for_each(|at| match text.0.strip_suffix(&name[..at]) {
            Some([start @ .., b'/']) => add(&[], vec![Hir::literal(start)]),
            _ if name[..at].ends_with(&text.0) => starts |= 1 << (at - text.0.len()),
            _ => {}
        }),
        HirKind::Class(class) => positions.for_each(|at| match at.checked_sub(1) {
            Some(last) => starts |= Positions::from(has(class, name[last])) << last,
            None => add(&[], Vec::from_iter(has(class, b'/').then(Hir::empty))),
        }),
        HirKind::Capture(group) => return match_backwards(&group.sub, name, ends),
        HirKind::Alternation(parts) => {
            for (own, rests) in parts.iter().map(|part| match_backwards(part, name, ends)) {
                starts |= own;
                add(&[], rests);
            }
        }
        HirKind::Concat(parts) => {
            starts = ends;
            for (at, part) in parts.iter().enumerate().rev() {
                let (own, rests) = match_backwards(part, name, starts);
                starts = own;
                add(&parts[..at], rests);
            }
        }
        HirKind::Repetition(all @ Repetition { min, max, sub, .. }) => {
            starts = if *min == 0 { ends } else { 0 };
            for count in 1..=max.unwrap_or(u32::MAX).min(64) {
                let (own, rests) = match_backwards(sub, name, ends);
                let remaining =
                    Repetition { min: min.saturating_sub(count), max: max.map(|max| max - count), ..all.clone() };
                add(&[Hir::repetition(remaining)], rests);
                starts |= if count >= *min { own } else { 0 };
                if own == 0 || own == ends && count >= *min {
                    break;
                }
                ends = own;
            }
        }
    }
    (starts, before)
}

fn is_word_boundary(name: &[u8], at: usize) -> bool {
    let is_word = |at: usize| name.get(at).is_some_and(|byte| byte.is_ascii_alphanumeric() || *byte == b'_');
    is_word(at.wrapping_sub(1)) != is_word(at)
}

fn has(class: &Class, byte: u8) -> bool {
    match class {
        Class::Bytes(class) => class.iter().any(|range| (range.start()..=range.end()).contains(&byte)),
        Class::Unicode(class) => class.iter().any(|range| (range.start()..=range.end()).contains(&char::from(byte))),
    }
}

/// The paths that end with a match of `directory`, or with that and a slash.
fn condition(directory: &Hir, patterns: &Patterns) -> Option<Condition> {
    let is_anything = |kind: &HirKind| match kind {
        // A `%` may be matched only as the start of an escape.
        HirKind::Repetition(Repetition { min: 0, max: None, sub, .. }) => {
            (b'!'..=b'~').all(|byte| byte == b'%' || match_backwards(sub, &[byte], 2).0 & 1 == 1)
        }
        _ => false,
    };
    let parts = if let HirKind::Concat(parts) = directory.kind() { parts } else { std::slice::from_ref(directory) };
    let (text, rest) = match &parts.iter().map(Hir::kind).collect::<Vec<_>>()[..] {
        [HirKind::Empty] => return Some(ALWAYS),
        [only] if is_anything(only) => return Some(ALWAYS),
        [HirKind::Look(Look::Start), HirKind::Literal(text), ..] => (std::str::from_utf8(&text.0).ok()?, &parts[2..]),
        [HirKind::Look(Look::Start), ..] => ("", &parts[1..]),
        _ => ("", parts),
    };
    match rest {
        [] => Some(Condition::any([Condition::exact(text), Condition::exact(&format!("{text}/"))])),
        [only] if is_anything(only.kind()) => Some(Condition::starts(text)),
        _ => {
            let text = directory.to_string().replace(r"(?-u:[\x00-\x09\x0B-\xFF])", ".");
            patterns.get(&format!("{text}/?$")).map(Condition::Regex)
        }
    }
}
