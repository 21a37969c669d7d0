//! What the store holds of each site.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use bytes::Bytes;
use roo_kv::{Entry, Key, Revision};
use roo_route::files::SiteName;
use serde::{Deserialize, Serialize};

use super::SiteError;
use super::retired::Retired;
use crate::features::sites::model::{Manifest, SiteVersion};
use crate::store::keys;

/// What a chunk takes in the store besides its bytes, roughly.
pub(super) const CHUNK_OVERHEAD: usize = 128;

/// The stored form of a site's versions, as JSON.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Record {
    pub(super) current: Version,
    pub(super) previous: Option<Version>,
    /// When `current` was published, in Unix seconds. After a rollback it is 0, so no file of `previous` is served.
    pub(super) switched: i64,
    /// What the chunks of both versions take.
    pub(super) bytes: usize,
    /// The newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) retired: Vec<Retired>,
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Version {
    /// The chunks of its manifest, which is JSON.
    pub(super) manifest: Vec<String>,
    pub(super) facts: SiteVersion,
}

/// The entries of one site.
#[derive(Default)]
pub(super) struct Entries {
    pub(super) record: Option<Bytes>,
    /// By hash.
    pub(super) chunks: HashMap<String, Bytes>,
    /// What `chunks` take.
    pub(super) bytes: usize,
    /// Of the last write.
    pub(super) revision: Revision,
}

#[derive(Default)]
pub(super) struct Contents(pub(super) BTreeMap<SiteName, Entries>);

impl Contents {
    /// Applies a write or a deletion. Returns the site if the key is its record.
    pub(super) fn apply(&mut self, key: &Key, entry: Option<Entry>) -> Option<SiteName> {
        let (name, hash) = keys::site_part(key)?;
        let site = self.0.entry(name.clone()).or_default();
        site.revision = site.revision.max(entry.as_ref().map(|entry| entry.mod_revision).unwrap_or_default());
        let value = entry.map(|entry| entry.value);
        match hash {
            Some(hash) => site.set_chunk(hash, value),
            None => site.record = value,
        }
        if site.record.is_none() && site.chunks.is_empty() {
            self.0.remove(&name);
        }
        hash.is_none().then_some(name)
    }
}

impl Entries {
    fn set_chunk(&mut self, hash: &str, chunk: Option<Bytes>) {
        self.bytes -= self.chunks.remove(hash).map_or(0, |former| former.len() + CHUNK_OVERHEAD);
        if let Some(chunk) = chunk {
            self.bytes += chunk.len() + CHUNK_OVERHEAD;
            self.chunks.insert(hash.to_owned(), chunk);
        }
    }

    /// `None` if no publish has finished.
    pub(super) fn read_record(&self, name: &SiteName) -> Result<Option<Record>, SiteError> {
        self.record.as_deref().map(serde_json::from_slice).transpose().map_err(|_| SiteError::Unreadable(name.clone()))
    }

    /// `None` if one is missing.
    pub(super) fn chunks_of(&self, hashes: &[String]) -> Option<Vec<Bytes>> {
        hashes.iter().map(|hash| self.chunks.get(hash).cloned()).collect()
    }

    pub(super) fn manifest(&self, name: &SiteName, version: &Version) -> Result<Manifest, SiteError> {
        self.manifest_in(&version.manifest).ok_or_else(|| SiteError::Unreadable(name.clone()))
    }

    pub(super) fn manifest_in(&self, hashes: &[String]) -> Option<Manifest> {
        serde_json::from_slice(&self.chunks_of(hashes)?.concat()).ok()
    }

    /// The hashes of the chunks that a version needs, with those of its manifest.
    pub(super) fn used_by(&self, name: &SiteName, version: &Version) -> Result<BTreeSet<String>, SiteError> {
        let manifest = self.manifest(name, version)?;
        Ok(manifest.parts().map(|(hash, _)| hash.to_owned()).chain(version.manifest.iter().cloned()).collect())
    }
}
