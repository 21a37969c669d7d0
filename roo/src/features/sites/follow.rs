//! From the store to the proxy. Files share their memory with the store's values.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use roo_kv::{Event, Revision};
use roo_proxy::Control;
use roo_proxy::files::{Content, Site, SiteFile, Sites};
use roo_route::files::SiteName;
use tokio::sync::watch;

use super::SiteError;
use super::contents::{Contents, Entries, Record};
use super::manifest::IDENTITY;
use crate::features::sites::model::{self as model, Blob, Manifest};
use crate::process::allocator;
use crate::store::keys;
use crate::store::loading::Tracked;

/// A chunk passes through buffers of several threads, and the allocator would keep their pages for seconds. They are returned
/// to the kernel after this many uploaded bytes.
const PURGE_BYTES: usize = 1 << 20;

/// What this node serves.
pub(super) struct Summary {
    pub(super) revision: Revision,
    pub(super) sites: Vec<model::Site>,
}

/// Ends when the store does.
pub(super) async fn run(mut watch: Tracked, control: Control, summary: watch::Sender<Option<Summary>>) {
    let mut contents = Contents::default();
    let mut served = BTreeMap::<SiteName, (Record, Arc<Site>)>::new();
    let mut received_bytes = 0;

    while let Ok(batch) = watch.next_all().await {
        let mut changed = BTreeSet::new();
        if batch.reset {
            changed.extend(std::mem::take(&mut contents).0.into_keys());
        }
        for event in batch.events {
            changed.extend(match event {
                Event::Put { key, entry, .. } => {
                    received_bytes += entry.value.len();
                    contents.apply(&key, Some(entry))
                }
                // A loaded site holds the chunks of expired versions in memory.
                Event::Delete { key, .. } => contents.apply(&key, None).or_else(|| Some(keys::site_part(&key)?.0)),
            });
        }

        for name in &changed {
            match contents.0.get(name).map_or(Ok(None), |entries| load(name, entries)) {
                Ok(Some(site)) => drop(served.insert(name.clone(), site)),
                Ok(None) => drop(served.remove(name)),
                Err(error) => {
                    served.remove(name);
                    tracing::error!(%error, "cannot serve a site; remove it and publish it again");
                }
            }
        }
        if !changed.is_empty() {
            control.set_sites(Sites::new(served.iter().map(|(name, (_, site))| (name.clone(), site.clone()))));
        }

        let row = |(name, entries): (&SiteName, &Entries)| {
            let record = served.get(name).map(|(record, _)| record);
            model::Site {
                name: name.to_string(),
                current: record.map(|record| record.current.facts.clone()),
                previous: record.and_then(|record| Some(record.previous.as_ref()?.facts.clone())),
                stored_bytes: entries.bytes,
            }
        };
        summary.send_replace(Some(Summary { revision: batch.revision, sites: contents.0.iter().map(row).collect() }));

        if received_bytes >= PURGE_BYTES {
            received_bytes = 0;
            allocator::purge();
        }
    }
}

fn load(name: &SiteName, entries: &Entries) -> Result<Option<(Record, Arc<Site>)>, SiteError> {
    let Some(record) = entries.read_record(name)? else { return Ok(None) };
    let current = entries.manifest(name, &record.current)?;
    let former: Vec<_> =
        record.unexpired_versions().iter().map(|it| (it.assets(entries, &current), it.until)).collect();
    let current: Option<Vec<_>> = files(entries, current).into_iter().collect();
    let mut site = Site::new(current.ok_or_else(|| SiteError::Unreadable(name.clone()))?);
    for (assets, until) in former {
        if let Some(until) = UNIX_EPOCH.checked_add(Duration::from_secs(until.unsigned_abs())) {
            site = site.with_previous(files(entries, assets).into_iter().flatten(), until);
        }
    }
    Ok(Some((record, Arc::new(site))))
}

/// `None` for a file that lacks a chunk.
fn files(entries: &Entries, manifest: Manifest) -> Vec<Option<(String, SiteFile)>> {
    let content = |blob: Blob| Some(Content::new(entries.chunks_of(&blob.chunks)?, blob.chunks.concat().as_bytes()));
    let file = |(path, mut codings): (String, BTreeMap<String, Blob>)| {
        let identity = content(codings.remove(IDENTITY)?)?;
        let variants = codings.into_iter().map(|(coding, blob)| Some((coding, content(blob)?)));
        Some((path, SiteFile::new(identity, variants.collect::<Option<Vec<_>>>()?)))
    };
    manifest.files.into_iter().map(file).collect()
}
