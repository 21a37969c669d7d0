//! What the values of a Compose file refer to: variables and relative paths.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use super::dotenv;
use super::interpolate::{check_depth, interpolate};
use crate::error::Failure;
use crate::input::quote;
use crate::input::text::{self, FILE_BYTES_MAX, ReadError};
use crate::input::yaml::{EXPANDED_BYTES_MAX, NODE_BYTES, Node};

/// What all files of one check share.
pub(super) struct Shared<'a> {
    environment: &'a dyn Fn(&str) -> Option<String>,
    /// The bytes read so far. `extends`, aliases and variables can each multiply a small file.
    bytes: Cell<usize>,
    pub(super) notes: RefCell<BTreeSet<String>>,
}

impl<'a> Shared<'a> {
    pub(super) fn new(environment: &'a dyn Fn(&str) -> Option<String>) -> Self {
        Self { environment, bytes: Cell::new(0), notes: RefCell::default() }
    }
}

/// The surroundings of one file.
#[derive(Clone)]
pub(super) struct Scope<'a> {
    shared: &'a Shared<'a>,
    pub(super) file: PathBuf,
    /// The project directory.
    dir: PathBuf,
    /// In order of precedence, after the environment.
    env_files: Vec<Rc<EnvFile>>,
}

struct EnvFile {
    path: PathBuf,
    values: BTreeMap<String, String>,
}

impl<'a> Scope<'a> {
    pub(super) fn new(shared: &'a Shared<'a>) -> Self {
        Self { shared, file: PathBuf::new(), dir: PathBuf::new(), env_files: Vec::new() }
    }

    /// The scope of a project in `dir`, with the variables of `env_files`, or of its `.env` if there are none.
    pub(super) fn project(&self, dir: &Path, env_files: &[PathBuf]) -> Result<Self, Failure> {
        let mut scope = Self { dir: dir.to_owned(), ..self.clone() };
        let first = scope.env_files.len();
        for path in env_files {
            let values = scope.read_assignments(path)?;
            scope.env_files.insert(first, Rc::new(EnvFile { path: path.clone(), values }));
        }
        let default = dir.join(".env");
        if env_files.is_empty() && default.is_file() {
            match scope.read_assignments(&default) {
                Ok(values) => scope.env_files.push(Rc::new(EnvFile { path: default, values })),
                // `docker stack deploy` does not read it, so it must not fail the check.
                Err(failure) => self.note(format!("{failure}; its variables are not used")),
            }
        }
        Ok(scope)
    }

    /// The scope of another file of the same project.
    pub(super) fn of_file(&self, file: &Path) -> Self {
        Self { file: file.to_owned(), ..self.clone() }
    }

    /// The scope of a file that `extends` names: its paths are relative to its own directory.
    pub(super) fn of_extended(&self, file: &Path) -> Self {
        Self { dir: directory_of(file), ..self.of_file(file) }
    }

    pub(super) fn variable(&self, name: &str) -> Option<String> {
        (self.shared.environment)(name).or_else(|| self.in_env_file(name).map(|(_, value)| value.clone()))
    }

    fn in_env_file(&self, name: &str) -> Option<(&Path, &String)> {
        self.env_files.iter().find_map(|file| Some((file.path.as_path(), file.values.get(name)?)))
    }

    /// `text` with its variables expanded, or why they cannot be. Variables without a value go to `unset`.
    ///
    /// # Errors
    /// If a limit is exceeded.
    pub(super) fn expand(&self, text: &str, unset: &mut dyn FnMut(&str)) -> Result<Result<String, String>, Failure> {
        check_depth(text).map_err(|problem| self.invalid(&problem))?;
        let variable = |name: &str| {
            (self.shared.environment)(name).or_else(|| {
                let (path, value) = self.in_env_file(name)?;
                let path = path.display();
                self.note(format!("variables are read from {path}, as by `docker compose`; `docker stack deploy` does not read that file"));
                Some(value.clone())
            })
        };
        let expanded = interpolate(text, &variable, unset);
        self.count(NODE_BYTES + expanded.as_ref().map_or(0, String::len))?;
        Ok(expanded)
    }

    /// The text of `node` with its variables expanded; `None` if it is not text or cannot be expanded.
    pub(super) fn text(&self, node: Option<&Node>) -> Result<Option<String>, Failure> {
        let Some(text) = node.and_then(Node::text) else { return Ok(None) };
        Ok(self.expand(text, &mut |_| {})?.ok())
    }

    /// The path that `node`, the value of `key`, names: relative to the project, or else to this file.
    pub(super) fn path(&self, key: &str, node: &Node) -> Result<PathBuf, Failure> {
        let text = node.text().ok_or_else(|| self.wrong_type(key, node, "a path"))?;
        let path = self
            .expand(text, &mut |_| {})?
            .map_err(|problem| self.invalid(&format!("line {}: {problem}", node.line)))?;
        if path.contains("://") || path.starts_with("git@") {
            let advice = "check the output of `docker compose config` instead: docker compose config | roo check -";
            return Err(Failure::Failed(format!(
                "{}: `{key}` names the remote file {}; {advice}",
                self.name(),
                quote(&path)
            )));
        }
        let (in_project, beside_file) = (self.dir.join(&path), directory_of(&self.file).join(&path));
        Ok(if !in_project.exists() && beside_file.exists() { beside_file } else { in_project })
    }

    /// Reads a file of `NAME=value` lines.
    pub(super) fn read_assignments(&self, path: &Path) -> Result<BTreeMap<String, String>, Failure> {
        let bytes = text::read_bytes(path, FILE_BYTES_MAX).map_err(|error| self.unreadable(&error))?;
        let values = dotenv::parse(&text::decode_lossy(&bytes), &|name| self.variable(name));
        let values = values.map_err(|problem| Failure::Failed(format!("{}: {problem}", path.display())))?;
        self.count(bytes.len() + values.values().map(String::len).sum::<usize>())?;
        Ok(values)
    }

    pub(super) fn count(&self, bytes: usize) -> Result<(), Failure> {
        self.shared.bytes.set(self.shared.bytes.get() + bytes);
        if self.shared.bytes.get() > EXPANDED_BYTES_MAX {
            return Err(self.invalid(&format!("the project expands to more than {} MiB", EXPANDED_BYTES_MAX >> 20)));
        }
        Ok(())
    }

    fn note(&self, note: String) {
        self.shared.notes.borrow_mut().insert(note);
    }

    /// The failure for a file that this one refers to, or that was named on the command line.
    pub(super) fn unreadable(&self, error: &ReadError) -> Failure {
        match self.file.as_os_str().is_empty() {
            true => Failure::Usage(error.to_string()),
            false => Failure::Usage(format!("{}: {error}", self.name())),
        }
    }

    pub(super) fn invalid(&self, problem: &str) -> Failure {
        Failure::Failed(format!("{} is not a valid Compose file: {problem}", self.name()))
    }

    pub(super) fn wrong_type(&self, key: &str, node: &Node, expected: &str) -> Failure {
        self.invalid(&format!("line {}: {} must be {expected}, but it is {}", node.line, quote(key), node.kind()))
    }

    fn name(&self) -> String {
        if self.file == Path::new("-") { "standard input".to_owned() } else { self.file.display().to_string() }
    }
}

pub(super) fn directory_of(file: &Path) -> PathBuf {
    file.parent().map(Path::to_owned).unwrap_or_default()
}
