//! The manifest and the chunks of a version. A file that the site already has keeps its compressed variants.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;

use bytes::Bytes;
use roo_proxy::files::{is_precompressed, precompress};

use super::directory;
use super::selection::Content;
use crate::cli::progress;
use crate::error::Failure;
use crate::features::sites::manifest::{CHUNK_BYTES, IDENTITY};
use crate::features::sites::model::{Blob, Manifest};

type Codings = BTreeMap<String, Blob>;

#[derive(Default)]
pub(super) struct Bundle {
    pub(super) manifest: Manifest,
    /// By hash. Those of reused variants are only in the cluster.
    pub(super) chunks: HashMap<String, Bytes>,
    /// The paths and contents of the files that are not compressed yet. The manifest has placeholders for their variants.
    pending: Vec<(String, Bytes)>,
    /// The same for the files whose variants are those of the current version.
    reused: Vec<(String, Bytes)>,
}

impl Bundle {
    /// Reads and hashes the files, and compresses none.
    pub(super) fn read(files: Vec<(String, Content)>, current: &Manifest) -> Result<Bundle, Failure> {
        let compressed = current.files.values().filter(|codings| codings.len() > 1);
        let by_content: HashMap<&[String], &Codings> =
            compressed.filter_map(|codings| Some((codings.get(IDENTITY)?.chunks.as_slice(), codings))).collect();

        let mut bundle = Bundle::default();
        for (path, content) in files {
            let content: Bytes = match content {
                Content::OnDisk(file) => std::fs::read(&file).map_err(|it| directory::unreadable(&file, &it))?.into(),
                Content::InMemory(bytes) => bytes,
            };
            let identity = bundle.add(&content);

            let mut codings = if !is_precompressed(&path, content.len()) {
                Codings::new()
            } else if let Some(known) = by_content.get(identity.chunks.as_slice()) {
                bundle.reused.push((path.clone(), content));
                Codings::clone(known)
            } else {
                bundle.pending.push((path.clone(), content));
                placeholders()
            };
            codings.insert(IDENTITY.to_owned(), identity);
            bundle.manifest.files.insert(path, codings);
        }
        Ok(bundle)
    }

    /// Whether files wait for [`Bundle::compress`]. A node then checks the manifest against its limits, but cannot publish it.
    pub(super) fn has_placeholders(&self) -> bool {
        !self.pending.is_empty()
    }

    pub(super) fn compress(&mut self) -> Result<(), Failure> {
        let bar = progress::items("compressing", self.pending.len());
        for (path, content) in std::mem::take(&mut self.pending) {
            let variants = precompress(&path, &content).map_err(|it| directory::unreadable(Path::new(&path), &it))?;
            let variants: Codings =
                variants.into_iter().map(|(name, bytes)| (name.to_owned(), self.add(&Bytes::from(bytes)))).collect();

            let codings = self.manifest.files.entry(path).or_default();
            codings.retain(|name, _| name == IDENTITY);
            codings.extend(variants);
            bar.inc(1);
        }
        Ok(())
    }

    /// Compresses the files whose variants were reused, because another publish has removed some of those.
    pub(super) fn compress_reused(&mut self) -> Result<(), Failure> {
        self.pending.append(&mut self.reused);
        self.compress()
    }

    fn add(&mut self, bytes: &Bytes) -> Blob {
        let blob = Blob::of(bytes);
        self.chunks.extend(blob.chunks.iter().cloned().zip(bytes.chunks(CHUNK_BYTES).map(|it| bytes.slice_ref(it))));
        blob
    }
}

/// Variants that take as much of a manifest as real ones. No content has their hash, so a node always lacks their chunk.
fn placeholders() -> Codings {
    let blob = Blob { size: 100, chunks: vec!["0".repeat(64)] };
    ["br", "gzip"].map(|name| (name.to_owned(), blob.clone())).into()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::features::sites::manifest::{MANIFEST_BYTES_MAX, MANIFEST_VALUES_MAX};
    use crate::input::json;

    /// Text files with paths of 80 bytes.
    fn pages(numbers: std::ops::Range<usize>) -> Vec<(String, Content)> {
        let text = |number: usize| Content::InMemory(format!("page {number} ").repeat(200).into());
        numbers.map(|number| (format!("{number:075}.html"), text(number))).collect()
    }

    fn as_json(bundle: &Bundle) -> Vec<u8> {
        serde_json::to_vec(&bundle.manifest).unwrap()
    }

    #[test]
    fn only_new_files_are_compressed_and_the_version_is_the_same() {
        let mut first = Bundle::read(pages(0..20), &Manifest::default()).unwrap();
        assert_eq!(first.pending.len(), 20);
        first.compress().unwrap();

        let mut second = Bundle::read(pages(0..21), &first.manifest).unwrap();
        assert_eq!(second.pending.len(), 1);
        second.compress().unwrap();
        assert_eq!(second.chunks.len(), 21 + 2);
        let with_reuse = as_json(&second);

        second.compress_reused().unwrap();
        assert_eq!(second.chunks.len(), 21 * 3);
        assert_eq!(as_json(&second), with_reuse);
    }

    #[test]
    fn the_manifest_of_10_000_text_files_is_within_the_limits() {
        let body = as_json(&Bundle::read(pages(0..10_000), &Manifest::default()).unwrap());
        assert!(body.len() <= MANIFEST_BYTES_MAX, "{} bytes", body.len());
        let manifest: Manifest = json::parse_large(&body, MANIFEST_VALUES_MAX).unwrap();
        assert_eq!(manifest.parts().count(), 30_000);
        assert_eq!(manifest.check(), Ok(()));
    }
}
