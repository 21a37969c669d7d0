//! The shared context of a test: a directory that goes when the test succeeds and stays when it fails.

use std::path::{Path, PathBuf};

use tempfile::TempDir;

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

/// The binary under test: `ROO_BIN`, or the one that was built with this very program, which lies in `deps` beside it.
pub fn roo_bin() -> PathBuf {
    if let Some(path) = std::env::var_os("ROO_BIN") {
        return path.into();
    }
    let own = std::env::current_exe().expect("a program has a path");
    let path = own.ancestors().nth(2).expect("a program of cargo's lies in a folder of its target").join("roo");
    assert!(path.exists(), "there is no {}; build it with `cargo build`, or name another by ROO_BIN", path.display());
    path
}
