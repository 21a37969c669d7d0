//! Log lines about files and directories that are not used.

use std::path::{Path, PathBuf};

/// Why a path is not used.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Notice {
    pub(super) path: PathBuf,
    pub(super) reason: String,
    is_warning: bool,
}

impl Notice {
    /// Something that was probably meant to be used.
    pub(super) fn unused(path: &Path, reason: impl Into<String>) -> Self {
        Self { path: path.to_owned(), reason: reason.into(), is_warning: true }
    }

    /// Something that ACME clients keep beside certificates, such as their settings.
    pub(super) fn skipped(path: &Path, reason: &str) -> Self {
        Self { is_warning: false, ..Self::unused(path, reason) }
    }

    pub(super) fn log(&self) {
        let (path, reason) = (self.path.display().to_string(), &self.reason);
        match self.is_warning {
            true => tracing::warn!(path, reason, "--certs-dir: not used"),
            false => tracing::info!(path, reason, "--certs-dir: skipped"),
        }
    }
}
