//! The labels of the local host: those of `--labels`, of the files under `--labels-path`, and the run-time labels.
//!
//! Everything here blocks on the file system.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::{fs, io};

use roo_util::UnfinishedFile;

use crate::host::is_invalid_service;
use crate::{Label, Labels};

/// The size limit of a label file or request body: twice the most and longest labels of a host, for UTF-16.
pub const LABELS_BYTES_MAX: usize = 512 << 10;

/// Invalid lines that are reported per file.
const LINE_ERRORS_MAX: usize = 10;

/// Reads a text file of at most this many bytes. `None` if there is no such file. An error names the file.
pub type ReadText = fn(&Path, usize) -> Result<Option<String>, String>;

/// A change of the run-time labels.
pub enum Edit {
    /// Adds these.
    Add(Vec<Label>),
    /// Removes these.
    Remove(Vec<Label>),
}

/// Why run-time labels were not changed.
#[derive(Debug, thiserror::Error)]
pub enum EditError {
    /// The host would have too many labels.
    #[error("{0}")]
    Limit(String),
    /// Their file cannot be read or written.
    #[error("{0}")]
    File(String),
}

/// The sources of labels, with the last valid content of each file.
pub struct LabelFiles {
    fixed: Labels,
    directory: Option<PathBuf>,
    runtime: PathBuf,
    read_text: ReadText,
    files: BTreeMap<PathBuf, Vec<Label>>,
    current: Labels,
    /// The errors of the last scan, so that each is logged once.
    errors: BTreeSet<String>,
}

impl LabelFiles {
    /// The `fixed` labels, those of the files in `directory`, and those of the file `runtime`, which edits replace.
    pub fn new(fixed: Labels, directory: Option<PathBuf>, runtime: PathBuf, read_text: ReadText) -> Self {
        let (files, errors) = Default::default();
        Self { current: fixed.clone(), fixed, directory, runtime, read_text, files, errors }
    }

    pub(super) fn has_directory(&self) -> bool {
        self.directory.is_some()
    }

    /// A missing file has no labels.
    fn read(&self, path: &Path) -> Result<Vec<Label>, String> {
        let text = (self.read_text)(path, LABELS_BYTES_MAX)?.unwrap_or_default();
        parse_lines(&text).map_err(|error| format!("{}: {error}", path.display()))
    }

    /// Reads all files again. Invalid lines are skipped, and a file that cannot be read keeps its previous labels.
    pub(super) fn scan(&mut self) -> Labels {
        let mut errors = BTreeSet::new();
        let mut paths = self.list().unwrap_or_else(|error| {
            errors.insert(error);
            self.files.keys().cloned().collect()
        });
        paths.insert(self.runtime.clone());
        self.files.retain(|path, _| paths.contains(path));

        for path in paths {
            match (self.read_text)(&path, LABELS_BYTES_MAX) {
                Ok(text) => {
                    let text = text.unwrap_or_default();
                    let invalid = lines(&text).filter_map(Result::err).take(LINE_ERRORS_MAX);
                    errors.extend(invalid.map(|error| format!("{}: {error}; skipping this line", path.display())));
                    self.files.insert(path, lines(&text).flatten().collect());
                }
                Err(error) => drop(errors.insert(format!("{error}; keeping the previous labels"))),
            }
        }

        match self.merge(self.files.get(&self.runtime).map_or(&[], Vec::as_slice)) {
            Ok(labels) => {
                let is_new = |label: &&Label| self.current.iter().all(|known| known != *label);
                for label in labels.iter().filter(is_new).filter(|label| is_invalid_service(label)) {
                    tracing::warn!(
                        label = label.as_str(),
                        "the label names no service: write service:NAME or service:NAME:PORT, without a comment"
                    );
                }
                self.current = labels;
            }
            Err(error) => drop(errors.insert(format!("{error}; keeping the previous labels"))),
        }

        for error in errors.difference(&self.errors) {
            tracing::warn!(error, "cannot load all labels of the label files");
        }
        self.errors = errors;
        self.current.clone()
    }

    /// Changes the run-time labels on disk and returns all labels.
    pub(super) fn edit(&mut self, edit: Edit) -> Result<Labels, EditError> {
        self.scan();
        let before: BTreeSet<Label> = self.read(&self.runtime).map_err(EditError::File)?.into_iter().collect();
        let after: Vec<Label> = match &edit {
            Edit::Add(labels) => before.union(&labels.iter().cloned().collect()).cloned().collect(),
            Edit::Remove(labels) => before.difference(&labels.iter().cloned().collect()).cloned().collect(),
        };
        if after.len() > before.len() {
            self.merge(&after).map_err(EditError::Limit)?;
        }
        if after.len() != before.len() {
            write(&self.runtime, &after).map_err(|error| {
                let path = self.runtime.display();
                EditError::File(format!("cannot write {path}: {error}; name a writable file in --runtime-labels-file"))
            })?;
        }
        Ok(self.scan())
    }

    fn merge(&self, runtime: &[Label]) -> Result<Labels, String> {
        let from_files = self.files.iter().filter(|(path, _)| **path != self.runtime).flat_map(|(_, labels)| labels);
        Labels::try_new(self.fixed.iter().chain(from_files).chain(runtime).cloned()).map_err(|error| error.to_string())
    }

    /// The regular files of the directory, except hidden ones such as an editor's swap file.
    fn list(&self) -> Result<BTreeSet<PathBuf>, String> {
        let Some(directory) = &self.directory else { return Ok(BTreeSet::new()) };
        let paths = fs::read_dir(directory).and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
        let mut paths: BTreeSet<PathBuf> = match paths {
            Ok(paths) => paths,
            Err(error) if error.kind() == io::ErrorKind::NotFound => BTreeSet::new(),
            Err(error) => return Err(format!("cannot list the directory {}: {error}", directory.display())),
        };
        let is_hidden = |path: &Path| path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."));
        paths.retain(|path| !is_hidden(path) && path.is_file());
        Ok(paths)
    }
}

/// Parses one label per line. Blank lines are skipped.
pub fn parse_lines(text: &str) -> Result<Vec<Label>, String> {
    lines(text).collect()
}

fn lines(text: &str) -> impl Iterator<Item = Result<Label, String>> {
    let lines = text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty());
    lines.map(|(index, line)| line.parse().map_err(|error| format!("line {}: {error}", index + 1)))
}

/// Replaces the file atomically.
fn write(path: &Path, labels: &[Label]) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    let text: String = labels.iter().flat_map(|label| [label.as_str(), "\n"]).collect();
    UnfinishedFile::write_whole(path, 0o666, text.as_bytes())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn files(directory: &Path) -> LabelFiles {
        let read_text = |path: &Path, _| match fs::read_to_string(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            read => read.map(Some).map_err(|error| error.to_string()),
        };
        let fixed = Labels::try_new(parse_lines("fixed").unwrap()).unwrap();
        LabelFiles::new(fixed, Some(directory.to_owned()), directory.join("_runtime"), read_text)
    }

    fn joined(labels: &Labels) -> String {
        labels.iter().map(Label::as_str).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn an_unreadable_file_keeps_its_labels_and_a_removed_one_loses_them() {
        let directory = tempfile::tempdir().unwrap();
        let (mut files, path) = (files(directory.path()), directory.path().join("labels"));
        fs::write(&path, "a").unwrap();
        fs::write(directory.path().join(".labels.swp"), "hidden").unwrap();
        fs::create_dir(directory.path().join("nested")).unwrap();
        assert_eq!(joined(&files.scan()), "a fixed");
        assert!(files.errors.is_empty());
        fs::write(&path, b"b\n\xff").unwrap();
        assert_eq!(joined(&files.scan()), "a fixed");
        assert!(files.errors.first().unwrap().contains("previous labels"));
        fs::remove_file(&path).unwrap();
        assert_eq!(joined(&files.scan()), "fixed");
    }

    #[test]
    fn an_invalid_line_is_reported_and_the_others_count() {
        for (name, invalid) in [("labels", "x".repeat(567)), ("_runtime", "c\u{7}d".to_owned())] {
            let directory = tempfile::tempdir().unwrap();
            let mut files = files(directory.path());
            for last in ["b", "c"] {
                fs::write(directory.path().join(name), format!("a\n{invalid}\n{last}")).unwrap();
                assert_eq!(joined(&files.scan()), format!("a {last} fixed"));
                assert!(files.errors.first().unwrap().contains(&format!("{name}: line 2")));
            }
        }
    }

    #[test]
    fn a_refused_edit_leaves_the_file_as_it_is() {
        let directory = tempfile::tempdir().unwrap();
        let mut files = files(&directory.path().join("absent"));
        assert_eq!(joined(&files.edit(Edit::Add(parse_lines("a").unwrap())).unwrap()), "a fixed");
        let many = (0..255).map(|k| k.to_string().parse().unwrap()).collect();
        assert!(matches!(files.edit(Edit::Add(many)), Err(EditError::Limit(_))));
        assert_eq!(fs::read(&files.runtime).unwrap(), b"a\n");
        fs::write(&files.runtime, b"a\n\xff\n").unwrap();
        assert!(matches!(files.edit(Edit::Add(parse_lines("b").unwrap())), Err(EditError::File(_))));
        assert_eq!(fs::read(&files.runtime).unwrap(), b"a\n\xff\n");
    }
}
