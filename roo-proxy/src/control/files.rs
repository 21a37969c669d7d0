//! What `site:` and `file:` destinations may serve.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::Control;
use crate::route::files::source::Location;
use crate::route::files::{FileSource, Sites};

impl Control {
    /// Swaps the sites; the next request sees them. A response that has begun ends with the file that it began with.
    pub fn set_sites(&self, sites: Sites) {
        self.0.sites.store(Arc::new(sites));
    }

    /// Sets the directories below which `file:` destinations may be. Until the first call there is none.
    pub fn set_file_roots(&self, roots: Vec<PathBuf>) {
        self.0.file_roots.store(Arc::new(roots));
    }

    /// Has `file:` destinations treat a file as missing if `is_private` holds for it. The function gets the path without
    /// links, and may block. Only the first call counts.
    pub fn hide_files(&self, is_private: fn(&Path, &File) -> bool) {
        self.0.is_private_file.get_or_init(|| is_private);
    }

    /// Whether the site is published, or the directory is below a root. It does not touch the disk.
    pub fn has_files(&self, source: &FileSource) -> bool {
        match &source.location {
            Location::Site(name) => self.0.sites.load().get(name).is_some(),
            Location::Directory(path) => self.0.file_roots.load().iter().any(|root| path.starts_with(root)),
        }
    }
}
