//! Published sites, as the proxy holds them in memory.

use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use http::HeaderValue;
use roo_route::files::{MediaType, SiteName};

use crate::map::Map;

/// Bytes of a digest that an entity tag shows.
const TAG_BYTES: usize = 16;

/// A snapshot of all sites.
#[derive(Clone, Default)]
pub struct Sites(Map<SiteName, Arc<Site>>);

impl Sites {
    /// Builds a snapshot.
    pub fn new(sites: impl IntoIterator<Item = (SiteName, Arc<Site>)>) -> Sites {
        Sites(sites.into_iter().collect())
    }

    pub(crate) fn get(&self, name: &SiteName) -> Option<&Site> {
        self.0.get(name).map(AsRef::as_ref)
    }
}

/// The files of one site, by their paths without a first slash.
pub struct Site {
    files: Map<String, SiteFile>,
    /// Files that only earlier versions have, and until when they are served.
    former: Map<String, (SiteFile, SystemTime)>,
}

impl Site {
    /// A site with these files.
    pub fn new(files: impl IntoIterator<Item = (String, SiteFile)>) -> Site {
        Site { files: files.into_iter().collect(), former: Map::default() }
    }

    /// Also keeps the files of the previous version for a while, since open pages may still load them. Its pages are left out.
    /// Further calls add the files of older versions.
    #[must_use]
    pub fn with_previous(mut self, files: impl IntoIterator<Item = (String, SiteFile)>, until: SystemTime) -> Site {
        for (path, file) in files {
            if !self.files.contains_key(&path) && Site::outlasts_version(&path) {
                self.former.entry(path).or_insert((file, until));
            }
        }
        self
    }

    /// Whether [`Site::with_previous`] keeps a deleted file with this path.
    pub fn outlasts_version(path: &str) -> bool {
        !MediaType::of(path).is_html()
    }

    pub(crate) fn file(&self, path: &str) -> Option<&SiteFile> {
        self.files.get(path)
    }

    /// A file that only an earlier version has. The route decides whether it is served.
    pub(crate) fn deleted_file(&self, path: &str) -> Option<&SiteFile> {
        self.former.get(path).filter(|(_, until)| SystemTime::now() < *until).map(|(file, _)| file)
    }

    /// The names and sizes of a directory's entries. `directory` is empty or ends with a slash, as do the names of directories.
    pub(crate) fn list(&self, directory: &str) -> Vec<(String, u64)> {
        let entries = self.files.iter().filter_map(|(path, file)| {
            let rest = path.strip_prefix(directory)?;
            Some(rest.find('/').map_or((rest, file.identity.length), |slash| (&rest[..=slash], 0)))
        });
        entries.collect::<Map<_, _>>().into_iter().map(|(name, size)| (name.to_owned(), size)).collect()
    }
}

/// One file with its compressed variants.
pub struct SiteFile {
    pub(crate) identity: Content,
    variants: Vec<(String, Content)>,
}

impl SiteFile {
    /// `variants` are by content coding, as [`precompress`](super::precompress()) returns them.
    pub fn new(identity: Content, variants: impl IntoIterator<Item = (String, Content)>) -> SiteFile {
        SiteFile { identity, variants: variants.into_iter().collect() }
    }

    pub(crate) fn variant(&self, coding: &str) -> Option<&Content> {
        self.variants.iter().find(|(name, _)| name == coding).map(|(_, content)| content)
    }
}

/// Bytes in memory, with their entity tag.
#[derive(Clone)]
pub struct Content {
    pub(crate) chunks: Arc<[Bytes]>,
    pub(crate) length: u64,
    pub(crate) tag: HeaderValue,
}

impl Content {
    /// `identifier` must differ for different bytes. The entity tag is its hash.
    pub fn new(chunks: Vec<Bytes>, identifier: &[u8]) -> Content {
        let length = chunks.iter().map(|chunk| chunk.len() as u64).sum();
        Content { chunks: chunks.into(), length, tag: entity_tag(identifier) }
    }
}

/// A strong entity tag: the start of the SHA-256 of `identifier`.
pub(crate) fn entity_tag(identifier: &[u8]) -> HeaderValue {
    let digest = aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, identifier);
    let tag = format!("\"{}\"", hex::encode(&digest.as_ref()[..TAG_BYTES]));
    HeaderValue::try_from(tag).expect("hexadecimal digits in quotes are a header value")
}
