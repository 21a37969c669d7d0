//! The fuzz target of backups.

#![allow(clippy::unwrap_used)]

use std::path::Path;
use std::sync::{Arc, LazyLock};

use super::{BackupHeader, Existing, Plan, RestoreOptions, RestorePolicy, kind};
use crate::disk::record_file::RecordWriter;
use crate::disk::{Disk, SimulatedDisk};
use crate::secret::Secret;
use crate::snapshot::SnapshotFile;
use crate::state::{self, Applier, Meta, Tree};
use crate::types::command::{Command, Emptiness, Request, Requests};
use crate::types::key::Key;
use crate::types::level::FEATURE_LEVEL;
use crate::types::log::LogIdForm;

static OPTIONS: LazyLock<RestoreOptions> = LazyLock::new(|| RestoreOptions {
    own: Vec::new(),
    counted: vec!["a".to_owned()],
    sealed: vec!["s".to_owned()],
    sealer: Secret::from_text("a secret for fuzzing").unwrap().sealer(),
    without_sealed: true,
});

struct CopyAll;

impl RestorePolicy for CopyAll {
    fn is_stale(&self, _: &Key, _: &[u8]) -> bool {
        false
    }

    fn existing(&self, _: &Key, _: &[u8], _: bool) -> Existing {
        Existing::Replace
    }
}

/// A backup is refused, or it restores to a state that can be read and changed.
///
/// The input is used as a file, and also as a header and records in postcard, which get valid checksums.
pub fn backup(input: &[u8]) {
    restore(input);
    let Ok((header, mut rest)) = postcard::take_from_bytes::<BackupHeader>(input) else { return };
    let mut writer = RecordWriter::begin(kind(FEATURE_LEVEL), Vec::new(), &header).unwrap();
    while let Ok(((key, value), after)) = postcard::take_from_bytes(rest) {
        writer.record(key, value).unwrap();
        rest = after;
    }
    restore(&writer.finish().unwrap());
}

fn restore(bytes: &[u8]) {
    let (disk, path) = (SimulatedDisk::new(), Path::new("/backups/file"));
    disk.create_dir(Path::new("/backups")).unwrap();
    disk.create(path).unwrap().write_all_at(bytes, 0).unwrap();
    let plan =
        Plan { file: SnapshotFile::open(&disk, path).unwrap(), options: OPTIONS.clone(), policy: Arc::new(CopyAll) };
    let Ok(survey) = plan.survey() else { return };

    let (id, emptiness) = (1, Emptiness { own: Vec::new(), counted: Vec::new() });
    let mut commands = vec![Command::RestoreBegin { id, emptiness: emptiness.clone() }];
    let mut add_part = |records: Vec<u8>| {
        commands.push(Command::RestorePart { id, number: commands.len() as u64 - 1, records: records.into() });
        Ok(())
    };
    plan.parts(&mut add_part).unwrap();
    let BackupHeader { revision, last_lease, .. } = survey.header;
    commands.push(Command::RestoreEnd { id, parts: survey.parts, revision, last_lease, emptiness });
    let (records, meta) = apply(&Tree::default(), Meta::default(), 1, commands);
    assert!(meta.revision > revision);
    assert!(state::all(&records, "").unwrap().len() as u64 <= survey.entries);

    let leases = state::leases_after(&records, None, usize::MAX).unwrap();
    let revoke = leases.into_iter().map(|(id, _)| Command::LeaseRevoke { id });
    apply(&records, meta, 2, revoke.chain([Command::LeaseGrant { ttl_ms: 1000 }]));
}

fn apply(records: &Tree, meta: Meta, index: u64, commands: impl IntoIterator<Item = Command>) -> (Tree, Meta) {
    let request = |(sequence, command)| Request { origin: index, sequence, settled_below: sequence, command };
    let mut applier = Applier::new(records, meta);
    applier
        .apply(&LogIdForm { term: 1, node: 1, index }, &Requests((1..).zip(commands).map(request).collect()))
        .unwrap();
    applier.finish().unwrap()
}
