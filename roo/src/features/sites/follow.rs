//! From the store to the proxy. Files share their memory with the store's values.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use roo_kv::{Event, Revision};
use roo_proxy::Control;
use roo_proxy::files::{Content, Site, SiteFile, SiteName, Sites};
use tokio::sync::watch;

use super::SiteError;
use super::contents::{Contents, Entries, Record, Version};
use super::manifest::IDENTITY;
use crate::features::sites::model::{self as model, Blob};
use crate::store::loading::Tracked;

/// How long after a switch the files of the previous version are still served.
const PREVIOUS_FOR: Duration = Duration::from_hours(1);

/// What this node serves.
pub(super) struct Summary {
    pub(super) revision: Revision,
    pub(super) sites: Vec<model::Site>,
}

/// Ends when the store does.
pub(super) async fn run(mut watch: Tracked, control: Control, summary: watch::Sender<Option<Summary>>) {
    let (mut contents, mut served) = (Contents::default(), BTreeMap::<SiteName, (Record, Arc<Site>)>::new());
    while let Ok(batch) = watch.next_all().await {
        let mut changed = BTreeSet::new();
        if batch.reset {
            changed.extend(std::mem::take(&mut contents).0.into_keys());
        }
        for event in batch.events {
            changed.extend(match event {
                Event::Put { key, entry, .. } => contents.apply(&key, Some(entry)),
                Event::Delete { key, .. } => contents.apply(&key, None),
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
    }
}

fn load(name: &SiteName, entries: &Entries) -> Result<Option<(Record, Arc<Site>)>, SiteError> {
    let Some(record) = entries.read_record(name)? else { return Ok(None) };
    let mut site = Site::new(files(name, entries, &record.current)?);
    let until = UNIX_EPOCH.checked_add(Duration::from_secs(record.switched.unsigned_abs()) + PREVIOUS_FOR);
    if let (Some(previous), Some(until)) = (&record.previous, until) {
        site = site.with_previous(files(name, entries, previous)?, until);
    }
    Ok(Some((record, Arc::new(site))))
}

fn files(name: &SiteName, entries: &Entries, version: &Version) -> Result<Vec<(String, SiteFile)>, SiteError> {
    let content = |blob: Blob| Some(Content::new(entries.chunks_of(&blob.chunks)?, blob.chunks.concat().as_bytes()));
    let file = |(path, mut codings): (String, BTreeMap<String, Blob>)| {
        let identity = content(codings.remove(IDENTITY)?)?;
        let variants = codings.into_iter().map(|(coding, blob)| Some((coding, content(blob)?)));
        Some((path, SiteFile::new(identity, variants.collect::<Option<Vec<_>>>()?)))
    };
    let files: Option<_> = entries.manifest(name, version)?.files.into_iter().map(file).collect();
    files.ok_or_else(|| SiteError::Unreadable(name.clone()))
}
