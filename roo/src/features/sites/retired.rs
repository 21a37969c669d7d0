//! Versions before the previous one. Open pages may still load their assets, so those are kept for the rest of their hour.

use std::collections::BTreeSet;

use roo_proxy::files::Site;
use serde::{Deserialize, Serialize};

use super::contents::{CHUNK_OVERHEAD, Entries, Record};
use crate::features::sites::model::Manifest;
use crate::store::clock;

/// How long after a publish the files that it deleted are still served.
const DELETED_FOR_SECONDS: i64 = 3600;

const VERSIONS_MAX: usize = 16;

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Retired {
    /// The chunks of its manifest.
    manifest: Vec<String>,
    /// In Unix seconds.
    pub(super) until: i64,
}

impl Record {
    /// The earlier versions whose retention period has not ended, the newest first.
    pub(super) fn unexpired_versions(&self) -> Vec<Retired> {
        let (now, until) = (clock::now().as_second(), self.switched.saturating_add(DELETED_FOR_SECONDS));
        let previous = self.previous.iter().map(|version| Retired { manifest: version.manifest.clone(), until });
        previous.chain(self.retired.iter().cloned()).filter(|version| now < version.until).collect()
    }

    /// Keeps the newest retired versions that fit into `free_bytes`. The chunks in `counted` cost nothing.
    pub(super) fn trim_retired(
        &mut self,
        entries: &Entries,
        current: &Manifest,
        mut counted: BTreeSet<String>,
        free_bytes: usize,
    ) {
        let mut bytes = 0;
        self.retired.truncate(VERSIONS_MAX);
        self.retired.retain(|version| {
            let added = version.chunks(entries, current).into_iter().filter(|hash| counted.insert(hash.clone()));
            bytes +=
                added.filter_map(|hash| entries.chunks.get(&hash)).map(|it| it.len() + CHUNK_OVERHEAD).sum::<usize>();
            bytes <= free_bytes
        });
    }
}

impl Retired {
    /// Its files that are served beside `current`. Their chunks may be gone, since earlier releases do not keep them.
    pub(super) fn assets(&self, entries: &Entries, current: &Manifest) -> Manifest {
        let mut manifest = entries.manifest_in(&self.manifest).unwrap_or_default();
        manifest.files.retain(|path, _| !current.files.contains_key(path) && Site::outlasts_version(path));
        manifest
    }

    /// The hashes of the chunks that it needs.
    pub(super) fn chunks(&self, entries: &Entries, current: &Manifest) -> Vec<String> {
        let assets = self.assets(entries, current);
        let own = self.manifest.iter().filter(|_| !assets.files.is_empty()).cloned();
        assets.parts().map(|(hash, _)| hash.to_owned()).chain(own).collect()
    }
}
