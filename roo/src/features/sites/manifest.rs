//! Chunks, and the checks of a manifest.

use aws_lc_rs::digest::{SHA256, digest};
use roo_route::files::is_served;

use crate::features::sites::model::{Blob, Manifest};
use crate::input::quote;

/// Small, so that a route's write never waits long behind one.
pub(crate) const CHUNK_BYTES: usize = 256 * 1024;

/// It is written in one transaction, which holds 4 MiB. Enough for 10,000 text files with paths of 80 bytes.
pub(crate) const MANIFEST_BYTES_MAX: usize = 15 * CHUNK_BYTES;

/// The most JSON keys and values. A text file takes 23 of them, and over 300 bytes.
pub(super) const MANIFEST_VALUES_MAX: usize = 400_000;

/// The coding of a file itself.
pub(crate) const IDENTITY: &str = "identity";
const CODINGS: [&str; 4] = [IDENTITY, "br", "gzip", "zstd"];

pub(crate) fn hash(bytes: &[u8]) -> String {
    hex::encode(digest(&SHA256, bytes))
}

pub(super) fn is_hash(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'))
}

impl Blob {
    pub(crate) fn of(bytes: &[u8]) -> Blob {
        Blob { size: bytes.len(), chunks: bytes.chunks(CHUNK_BYTES).map(hash).collect() }
    }

    /// The hash and the size of each chunk.
    pub(super) fn parts(&self) -> impl Iterator<Item = (&str, usize)> {
        let size = |place: usize| self.size.saturating_sub(place * CHUNK_BYTES).min(CHUNK_BYTES);
        self.chunks.iter().enumerate().map(move |(place, hash)| (hash.as_str(), size(place)))
    }

    fn is_valid(&self) -> bool {
        self.chunks.len() == self.size.div_ceil(CHUNK_BYTES) && self.chunks.iter().all(|hash| is_hash(hash))
    }
}

impl Manifest {
    /// The hash and the size of each chunk of its files, with repetitions.
    pub(super) fn parts(&self) -> impl Iterator<Item = (&str, usize)> {
        self.files.values().flat_map(|codings| codings.values()).flat_map(Blob::parts)
    }

    /// Bytes of the files without their variants.
    pub(crate) fn size(&self) -> usize {
        self.files.values().filter_map(|codings| codings.get(IDENTITY)).map(|blob| blob.size).sum()
    }

    pub(super) fn check(&self) -> Result<(), String> {
        if self.files.is_empty() {
            return Err("the manifest has no files".to_owned());
        }
        for (path, codings) in &self.files {
            let fault = if !is_served(path) {
                "cannot be served: write a relative path without empty or hidden names, backslashes or control characters"
            } else if !codings.contains_key(IDENTITY) || codings.keys().any(|name| !CODINGS.contains(&name.as_str())) {
                "must have the coding `identity`, and may have `br`, `gzip` and `zstd`"
            } else if !codings.values().all(Blob::is_valid) {
                "must have a SHA-256 in lower-case hexadecimal for every 262144 bytes of its size"
            } else {
                continue;
            };
            return Err(format!("the file {} {fault}", quote(path)));
        }
        Ok(())
    }
}
