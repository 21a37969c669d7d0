//! Regular expressions in a route.

use std::cell::Cell;
use std::collections::HashMap;
use std::hash::{Hash, Hasher};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, OnceLock, PoisonError, Weak};

use regex::bytes::{Regex, RegexBuilder};
use regex_automata::meta;
use regex_automata::util::syntax;

use crate::document::Source;
use crate::input::{Input, Result};

/// A compiled regular expression. Matching takes time linear in the input. Two are equal if their text is.
#[derive(Clone, Debug)]
pub struct Pattern(Arc<Compiled>);

/// Shared by all routes and policies that have its text.
#[derive(Debug)]
struct Compiled {
    regex: Regex,
    /// The bytes that each document with this expression is charged.
    cost: usize,
    ignoring_case: OnceLock<Option<Regex>>,
    path_starts: OnceLock<Vec<String>>,
}

type ByText = HashMap<Box<str>, Weak<Compiled>>;

const TEXT_BYTES_MAX: usize = 1024;
const COMPILED_BYTES_MAX: usize = 1 << 20;
/// The least that an expression is charged: each thread that uses it also builds a cache.
const COST_MIN: usize = 8 << 10;
/// Charged for each class that may span all of Unicode, since folding its case takes milliseconds.
const WIDE_CLASS_COST: usize = 64 << 10;

/// The memory that the regular expressions of one document may still take.
pub(crate) struct RegexBudget {
    pub(crate) source: Source,
    total: usize,
    left: Cell<usize>,
}

impl RegexBudget {
    /// Earlier releases had no budget, so a stored document is refused only if it endangers the node.
    pub(crate) fn new(source: Source) -> RegexBudget {
        let total = if source == Source::New { 8 << 20 } else { 32 << 20 };
        RegexBudget { source, total, left: Cell::new(total) }
    }

    pub(crate) fn spent(&self) -> usize {
        self.total - self.left.get()
    }

    fn charge(&self, input: &Input<'_>, bytes: usize) -> Result<()> {
        let left = self.left.get().checked_sub(bytes).ok_or_else(|| {
            input.error(format!(
                "the regular expressions of the document need more than {} MiB together; use fewer, smaller repetition \
                 counts, or ASCII classes such as [0-9a-z_] instead of \\w",
                self.total >> 20
            ))
        })?;
        self.left.set(left);
        Ok(())
    }
}

impl Pattern {
    /// The expression as written.
    pub fn as_str(&self) -> &str {
        self.0.regex.as_str()
    }

    /// The compiled expression.
    pub fn regex(&self) -> &Regex {
        &self.0.regex
    }

    /// For the value of a header or a query parameter. `.` matches only characters, so a value that is not UTF-8 is also
    /// read as Latin-1.
    pub fn matches_value(&self, value: &[u8]) -> bool {
        let latin_1 = || value.iter().copied().map(char::from).collect::<String>();
        self.regex().is_match(value) || str::from_utf8(value).is_err() && self.regex().is_match(latin_1().as_bytes())
    }

    /// Also true if that cannot be known, because the expression is too large without case.
    pub fn is_match_ignoring_case(&self, text: &[u8]) -> bool {
        let compile = || builder(self.as_str(), self.0.cost).case_insensitive(true).build().ok();
        self.0.ignoring_case.get_or_init(compile).as_ref().is_none_or(|regex| regex.is_match(text))
    }

    /// See [`Match::path_starts`](super::Match::path_starts).
    pub(super) fn path_starts(&self) -> &[String] {
        self.0.path_starts.get_or_init(|| super::path_starts::of_regex(self.as_str()))
    }

    pub(crate) fn compile(input: &Input<'_>) -> Result<Pattern> {
        let text = input.text()?;
        if text.len() > TEXT_BYTES_MAX {
            return Err(input.error(format!("write a regular expression of at most {TEXT_BYTES_MAX} bytes")));
        }
        input.budget.charge(input, wide_classes(text) * WIDE_CLASS_COST)?;

        let shared = in_use().get(text).and_then(Weak::upgrade);
        let cost = shared.as_ref().map_or_else(|| compiled_bytes(text).max(COST_MIN), |shared| shared.cost);
        input.budget.charge(input, cost)?;
        if let Some(shared) = shared {
            return Ok(Pattern(shared));
        }

        match builder(text, cost).size_limit(COMPILED_BYTES_MAX).build() {
            Ok(regex) => Ok(Pattern::share(regex, cost)),
            Err(regex::Error::Syntax(report)) => {
                let cause = report.lines().last().unwrap_or_default().trim_start_matches("error: ");
                Err(input.error(format!("write a valid regular expression ({cause})")))
            }
            Err(_) => Err(input.error("the regular expression is too large; use smaller repetition counts")),
        }
    }

    /// Adds it to the expressions [in use](in_use).
    fn share(regex: Regex, cost: usize) -> Pattern {
        let compiled = Arc::new(Compiled { regex, cost, ignoring_case: OnceLock::new(), path_starts: OnceLock::new() });
        let mut all = in_use();
        if all.len() == all.capacity() {
            all.retain(|_, compiled| compiled.strong_count() > 0);
            // Otherwise a map that stays almost full would be searched for each new expression.
            let remaining = all.len();
            all.reserve(remaining);
        }
        all.insert(compiled.regex.as_str().into(), Arc::downgrade(&compiled));
        Pattern(compiled)
    }
}

/// The compiled expressions by their text. One write parses its route several times, and many routes have the same
/// expression, such as `\.php$`. Only the parser takes this lock.
fn in_use() -> MutexGuard<'static, ByText> {
    static IN_USE: LazyLock<Mutex<ByText>> = LazyLock::new(Mutex::default);
    IN_USE.lock().unwrap_or_else(PoisonError::into_inner)
}

fn builder(text: &str, cost: usize) -> RegexBuilder {
    let mut builder = RegexBuilder::new(text);
    // A decoded query parameter may have a line feed.
    builder.dfa_size_limit((4 * cost).min(2 << 20)).dot_matches_new_line(true);
    builder
}

/// `regex` does not tell its size, so this compiles the expression with the engine behind it. 0 if it is invalid.
fn compiled_bytes(text: &str) -> usize {
    let config = meta::Config::new().nfa_size_limit(Some(COMPILED_BYTES_MAX)).utf8_empty(false);
    let regex = meta::Builder::new().configure(config).syntax(syntax::Config::new().utf8(false)).build(text);
    regex.map_or(0, |regex| regex.memory_usage())
}

/// An upper bound of the classes with many letters: negated ones inside brackets, Unicode properties, and ranges beyond ASCII.
fn wide_classes(text: &str) -> usize {
    let (mut count, mut depth, mut previous) = (0, 0_usize, ' ');
    for c in text.chars() {
        match (previous, c) {
            ('\\', 'p' | 'P') => count += 1,
            ('\\', 'S' | 'D' | 'W' | 'w' | 'x' | 'u' | 'U') if depth > 0 => count += 1,
            ('\\', _) => {}
            ('[' | ':', '^') if depth > 1 => count += 1,
            ('-', _) if depth > 0 && !c.is_ascii() => count += 1,
            (_, '[') => depth += 1,
            // At the start of a class, `]` is a literal.
            (_, ']') if !matches!(previous, '[' | '^') => depth = depth.saturating_sub(1),
            _ => {}
        }
        previous = if previous == '\\' { ' ' } else { c };
    }
    count
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Pattern) -> bool {
        self.as_str() == other.as_str()
    }
}

impl Eq for Pattern {}

impl Hash for Pattern {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_str().hash(state);
    }
}

/// Checks that each `$1` or `${name}` in the value of `input` is a group of `pattern`. An unknown one would be empty.
pub(super) fn check_groups(input: &Input<'_>, pattern: &Pattern) -> Result<()> {
    for after in input.text()?.replace("$$", "").split('$').skip(1) {
        let name = match after.strip_prefix('{').and_then(|rest| rest.split_once('}')) {
            Some((name, _)) => name,
            None => after.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').next().unwrap_or_default(),
        };
        let is_known = match name.parse::<usize>() {
            Ok(number) => number < pattern.regex().captures_len(),
            Err(_) => name.is_empty() || pattern.regex().capture_names().any(|known| known == Some(name)),
        };
        if !is_known {
            let fix = "write ${1} if a letter follows the number, and $$ for a dollar sign";
            return Err(input.error(format!("\"from\" has no group {name:?}; {fix}")));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::Route;

    /// The expression of a parsed route, and what that route was charged.
    fn parsed(from: &str) -> (Pattern, usize) {
        let document = json!({ "to": "http://a", "rewrite": { "from": from, "to": "/" } });
        let (route, cost) = Route::parse_measured(document.to_string().as_bytes());
        (route.expect("a route").settings().rewrites[0].from.clone(), cost)
    }

    #[test]
    fn an_expression_in_use_is_not_compiled_again_but_is_charged_again() {
        let (first, first_cost) = parsed(r"^/shared/\w");
        let (second, second_cost) = parsed(r"^/shared/\w");
        assert!(Arc::ptr_eq(&first.0, &second.0));
        assert!(first_cost > COST_MIN && second_cost == first_cost, "{first_cost}, {second_cost}");
        assert!(!parsed(r"^/shared/\d").0.regex().is_match(b"/shared/a"));
    }

    #[test]
    fn unused_expressions_are_freed() {
        const COUNT: usize = 2000;
        for number in 0..COUNT {
            let unused = Arc::downgrade(&parsed(&format!("^/unused/{number}")).0.0);
            assert_eq!(unused.strong_count(), 0);
        }
        let kept = in_use().keys().filter(|text| text.starts_with("^/unused/")).count();
        assert!(kept < COUNT / 2, "{kept}");
    }
}
