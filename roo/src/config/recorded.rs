//! The files that a node's settings were read from, as they were then.
//!
//! After a failed handover and after a restart of its own, a node continues as a new process. That process must have the former
//! settings and secret, although their files may have been changed or removed since.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io;
use std::path::Path;

use super::source::{Process, Surroundings, decoded_content};
use crate::input::text::{ReadCause, ReadError};

/// The content of each path. `None` if there was no such file.
type Files = BTreeMap<OsString, Option<Vec<u8>>>;

/// The process's surroundings, in which each file keeps the content that it had when it was first read.
#[derive(Default)]
pub(crate) struct Recorded(RefCell<Files>);

impl Recorded {
    /// Continues with the files of [`Recorded::to_bytes`]. If another release has written those differently, files are read again.
    pub(crate) fn from_bytes(bytes: &[u8]) -> Self {
        Self(RefCell::new(postcard::from_bytes(bytes).unwrap_or_default()))
    }

    /// The result contains secrets.
    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        postcard::to_vec(&*self.0.borrow()).unwrap_or_default()
    }
}

impl Surroundings for Recorded {
    fn env(&self, name: &str) -> Option<String> {
        Process.env(name)
    }

    fn roo_names(&self) -> Vec<String> {
        Process.roo_names()
    }

    fn read(&self, path: &Path) -> io::Result<Option<String>> {
        decoded_content(self.read_bytes(path))
    }

    fn read_bytes(&self, path: &Path) -> Result<Vec<u8>, ReadError> {
        let mut files = self.0.borrow_mut();
        if let Some(content) = files.get(path.as_os_str()) {
            return content.clone().ok_or_else(|| ReadError::new(path, ReadCause::NotFound));
        }

        let content = Process.read_bytes(path);
        if content.as_ref().err().is_none_or(ReadError::is_not_found) {
            files.insert(path.into(), content.as_ref().ok().cloned());
        }
        content
    }

    fn is_unreadable(&self, name: &str) -> bool {
        Process.is_unreadable(name)
    }
}
