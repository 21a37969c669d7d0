//! The shared context of a test: a directory that goes when the test succeeds and stays when it fails.

use std::path::{Path, PathBuf};

use tempfile::TempDir;

pub use crate::binary::roo_bin;

/// A directory for data and logs. Kept, and named, when the test panics.
pub struct Context {
    dir: Option<TempDir>,
}

impl Default for Context {
    fn default() -> Self {
        Self::new()
    }
}

impl Context {
    pub fn new() -> Self {
        let dir = tempfile::Builder::new().prefix("roo-e2e-").tempdir().expect("a temporary directory");
        Self { dir: Some(dir) }
    }

    pub fn dir(&self) -> &Path {
        self.dir.as_ref().expect("present until dropped").path()
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir().join(name)
    }
}

impl Drop for Context {
    fn drop(&mut self) {
        if std::thread::panicking()
            && let Some(dir) = self.dir.take()
        {
            eprintln!("data and logs are kept in {}", dir.keep().display());
        }
    }
}
