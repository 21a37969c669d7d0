//! What is known of a request at one point of a configuration.

mod index;

use serde_json::{Value, json};

use super::condition::Condition;
use super::pattern::{self, Pattern, Patterns};
use super::template::{Piece, Template, WHOLE_PATH};
use super::text;

#[derive(Clone, Default)]
pub(super) struct Request {
    /// What holds for the request as the client sent it.
    known: Vec<Condition>,
    pub(super) rewrites: Vec<Value>,
    path: Path,
}

/// The path after the rewrites.
#[derive(Clone, Default)]
enum Path {
    #[default]
    Original,
    /// The original without this prefix.
    Stripped(String),
    Fixed(String),
    /// Only its start is known.
    Starts(String),
    /// The original, followed by `.php`.
    Script,
    /// A directory's path, followed by this name.
    Index(Box<Path>, String),
}

pub(super) const AFTER_REWRITE: &str = "tests a URL that was rewritten before, which Roo cannot do; test the original URL, or proxy it where it is rewritten";

impl Request {
    pub(super) fn stage(&self) -> usize {
        self.rewrites.len()
    }

    pub(super) fn fixed_path(&self) -> Option<&str> {
        if let Path::Fixed(path) = &self.path { Some(path) } else { None }
    }

    pub(super) fn is_index(&self) -> bool {
        matches!(self.path, Path::Index(..))
    }

    /// Whether the path starts with a fixed script's, and goes on with a `PATH_INFO`.
    pub(super) fn has_fixed_script(&self) -> bool {
        matches!(&self.path, Path::Starts(start) if start.ends_with(".php/"))
    }

    /// Whether the path may end with a slash.
    pub(super) fn may_be_directory(&self) -> bool {
        match &self.path {
            Path::Fixed(path) => path.ends_with('/'),
            Path::Original => self.known.iter().all(index::admits_directory),
            _ => true,
        }
    }

    /// What the rewrites put before the path. `None` if they do more than remove and add a start.
    pub(super) fn added_segments(&self) -> Option<String> {
        let added = |rewrite: &Value| match (text(&rewrite["from"]), text(&rewrite["to"])) {
            (from, "/") if from.starts_with("(?i)^") => Some(String::new()),
            (WHOLE_PATH, to) => {
                to.split('?').next()?.strip_suffix("$1").filter(|it| !it.contains(['$', '%'])).map(str::to_owned)
            }
            _ => None,
        };
        self.rewrites.iter().rev().map(added).collect()
    }

    pub(super) fn assume(&mut self, condition: Condition) {
        match condition {
            Condition::All(parts) => self.known.extend(parts),
            _ => self.known.push(condition),
        }
    }

    /// The work of one [`Request::test`].
    pub(super) fn cost(&self, condition: &Condition) -> usize {
        1 + condition.leaves().len() * self.known.iter().map(|known| known.leaves().len()).sum::<usize>() / 8
    }

    /// Turns a condition on the current request into one on the original, without what is known. `None` if there is none.
    pub(super) fn test(&self, condition: &Condition, patterns: &Patterns) -> Option<Condition> {
        let reduced = |original: Condition| decided(&self.known, &original).unwrap_or(original);
        // One matcher may become several, as for an index file.
        let original = |leaf: &Condition| self.path.original(leaf, patterns)?.map(&|part| Some(reduced(part.clone())));
        condition.map(&|leaf| original(leaf).map(reduced)).map(reduced)
    }

    /// Whether a condition on the original request is known to hold, or known not to.
    pub(super) fn decides(&self, condition: &Condition) -> Option<Condition> {
        decided(&self.known, condition)
    }

    /// Appends the name of an index file to the path of a directory.
    pub(super) fn add_index(&mut self, name: &str) {
        self.rewrites.push(json!({ "from": WHOLE_PATH, "to": format!("${{1}}{name}") }));
        self.path = Path::Index(Box::new(std::mem::take(&mut self.path)), name.to_owned());
    }

    /// Replaces the path and the query.
    pub(super) fn rewrite(&mut self, to: &Template) -> Result<(), String> {
        // The client's path replaces the result of all earlier rewrites.
        if to.0.contains(&Piece::path(0)) {
            (self.rewrites, self.path) = Default::default();
        }
        if to.0 == [Piece::path(self.stage()), Piece::Query] {
            return Ok(());
        }
        let has_slash = to.0.get(1) == Some(&Piece::path(self.stage())) && !to.start().ends_with('/');
        let step = to.rewrite(self.stage())?;
        let adds_extension = matches!(self.path, Path::Original)
            && matches!((text(&step["from"]), text(&step["to"])), (WHOLE_PATH, "$1.php") | ("^/(.*)$", "/$1.php"));
        self.rewrites.push(step);
        let start = to.start().split('?').next().unwrap_or_default();
        let is_fixed = start != to.start() || matches!(to.0[..], [_] | [_, Piece::Query]);
        self.path = match start {
            _ if adds_extension => Path::Script,
            _ if !start.starts_with('/')
                || start.contains(['%', ' '])
                || start.split('/').any(|segment| matches!(segment, "." | ".."))
                || start.contains("//") =>
            {
                Path::Starts(String::new())
            }
            _ if is_fixed => Path::Fixed(start.to_owned()),
            _ => Path::Starts(format!("{start}{}", if has_slash { "/" } else { "" })),
        };
        Ok(())
    }

    /// Replaces the first match in the path.
    pub(super) fn replace(&mut self, from: &str, to: &str) {
        self.rewrites.push(json!({ "from": from, "to": to }));
        self.path = Path::Starts(String::new());
    }

    /// Replaces the start of the path.
    pub(super) fn replace_start(&mut self, start: &str, to: &str) {
        if start == to {
            return;
        }
        let fixed = self.fixed_path().and_then(|path| Some(format!("{to}{}", path.strip_prefix(start)?)));
        if fixed.is_none_or(|path| self.rewrite(&Template::of(&path).with_query()).is_err()) {
            self.replace(&format!("^{}", pattern::escape(start)), &to.replace('$', "$$"));
        }
    }

    /// Removes a prefix in any case, if the path has it.
    pub(super) fn strip(&mut self, prefix: &str) {
        let whole = match &self.path {
            Path::Original => Some(prefix.to_owned()),
            Path::Stripped(first) => Some(format!("{first}{prefix}")),
            _ => None,
        };
        self.replace(&format!("(?i)^{}/*", pattern::escape(prefix)), "/");
        let is_below = |whole: &String| {
            self.known.iter().any(|known| known.implies(&Condition::path(&format!("{whole}/"), false, true)))
        };
        if let Some(whole) = whole.filter(is_below) {
            self.path = Path::Stripped(whole);
        }
    }

    /// `document` with the rewrites.
    pub(super) fn sent_to(&self, mut document: Value) -> Value {
        match &self.rewrites[..] {
            [] => {}
            [only] => document["rewrite"] = only.clone(),
            all => document["rewrite"] = all.into(),
        }
        document
    }
}

impl Path {
    fn original(&self, leaf: &Condition, patterns: &Patterns) -> Option<Condition> {
        match (self, leaf) {
            (Path::Index(directory, _), Condition::Field(..)) => directory.original(leaf, patterns),
            (Path::Index(directory, name), _) => {
                index::directories(leaf, name, patterns)?.map(&|leaf| directory.original(leaf, patterns))
            }
            (Path::Fixed(_) | Path::Starts(_), Condition::Field("query", _)) => None,
            (Path::Original, _) | (_, Condition::Field(..)) => Some(leaf.clone()),
            (Path::Script, Condition::Path(path)) if path.is_whole => {
                Some(Condition::path(path.text.strip_suffix(".php").unwrap_or_default(), true, path.ignores_case))
            }
            (Path::Script, Condition::Path(path)) => {
                (![".", ".p", ".ph", ".php"].iter().any(|end| path.text.ends_with(end))).then(|| leaf.clone())
            }
            (Path::Script, Condition::Regex(own)) => without_extension(own, patterns),
            (Path::Fixed(path), _) => decided(&[Condition::exact(&pattern::encode(path))], leaf),
            // The script's name decides, unless the expression is about what follows it.
            (Path::Starts(start), Condition::Regex(own))
                if start.ends_with(".php/") && !own.as_str().replace('\\', "").contains("php/") =>
            {
                Some(own.matches(&pattern::encode(&format!("{start}page"))).into())
            }
            (Path::Starts(start), _) => decided(&[Condition::starts(&pattern::encode(start))], leaf),
            (Path::Stripped(prefix), Condition::Path(path)) if path.ignores_case || path.text == "/" => {
                Some(Condition::path(&format!("{prefix}{}", path.text), path.is_whole, true))
            }
            (Path::Stripped(prefix), Condition::Path(path)) => {
                let own = format!("^{}{}", pattern::escape(&path.text), if path.is_whole { "$" } else { "" });
                patterns.get(&pattern::after(prefix, &own)?).map(Condition::Regex)
            }
            (Path::Stripped(prefix), Condition::Regex(own)) => {
                patterns.get(&pattern::after(prefix, own.as_str())?).map(Condition::Regex)
            }
            _ => None,
        }
    }
}

/// The paths that `own` matches once `.php` is appended. It errs towards a match, and Roo checks a script's own path too.
fn without_extension(own: &Pattern, patterns: &Patterns) -> Option<Condition> {
    let (source, ends) = (own.as_str(), [r"\.php$", r"\.php(/|$)", r"\.php($|/)", r"\.php(?:$|/)"]);
    match ends.iter().find_map(|end| source.strip_suffix(end)) {
        Some("" | "(?i)") => Some(true.into()),
        Some(start) => patterns.get(&format!("{start}$")).map(Condition::Regex),
        None if source.contains("ph") || own.matches("/a.php") != own.matches("/a") => None,
        None => Some(Condition::Regex(own.clone())),
    }
}

fn decided(known: &[Condition], condition: &Condition) -> Option<Condition> {
    let holds = known.iter().any(|known| known.implies(condition));
    (holds || known.iter().any(|known| known.excludes(condition))).then(|| holds.into())
}
