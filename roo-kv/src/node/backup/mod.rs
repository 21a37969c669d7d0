//! Backups of the running store, and putting one into a new cluster.
//!
//! A backup is a file of records (see `disk::record_file`) with the entries, the leases and which entries hang on which, as they were
//! at one revision. What concerns only the cluster it was taken of (members, the log, replies kept for repeats) is not in
//! it. Values are as they are stored: what was sealed stays sealed.
//!
//! A restore goes through the log, so that all nodes get it: the node that is asked first verifies the whole file, then
//! proposes it in parts, which the state keeps aside, and at last one entry that puts them in place of everything that was
//! there. Until that last entry nothing can be seen of it. If the leader dies, the next one is given what it did not
//! acknowledge; if the node dies that was asked, nothing has happened, and the restore can be asked for again.

#[cfg(any(test, feature = "fuzz"))]
pub(crate) mod fuzz;
mod policy;

use std::collections::HashSet;
use std::io::{self, Write};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use futures_util::stream::{self, Stream, StreamExt, TryStreamExt};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

use crate::disk::record_file::{Kind, RecordWriter, records_in, write_record};
use crate::node::Lifecycle;
use crate::node::propose::Proposer;
use crate::node::read_index::Reader;
use crate::peer::identity::Identity;
use crate::runtime::{blocking, random};
use crate::secret::seal::Sealer;
use crate::snapshot::{Shelf, SnapshotFile};
use crate::state;
use crate::types::command::{Command, Emptiness, Reply, RestoreReply};
use crate::types::error::{Error, RestoreError};
use crate::types::id::{ClusterId, Revision};
use crate::types::key::Key;
use crate::types::level::{FEATURE_LEVEL, FIRST_LEVEL, FeatureLevels, OLDEST_LEVEL, working_level};
use crate::types::txn::ReadLevel;
use crate::view::View;
pub use policy::{Existing, RestorePolicy};

/// A backup's format version is the feature level of its cluster, so that older releases refuse it.
const fn kind(level: u8) -> Kind {
    Kind { name: "backup", magic: MAGIC, version: level }
}

const MAGIC: &[u8; 8] = b"ROOBACK\n";

/// The store counts on from the revision and the last lease of a backup, which must leave room for that.
const COUNTER_MAX: u64 = u64::MAX / 2;

/// Pieces of a backup that wait for a slow reader.
const PIECES: usize = 4;
const PIECE_BYTES: usize = 64 << 10;

/// Parts of a restore that are proposed at once.
const PARTS_AT_ONCE: usize = 8;

/// How long a step of a restore is tried. Unlike other calls it has a person waiting who has nothing to lose by it, and
/// nothing to gain from an answer that comes before there is a leader again.
const STEP_PATIENCE: Duration = Duration::from_secs(60);

/// What a backup is of.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupHeader {
    /// The cluster it was taken of.
    pub cluster: ClusterId,
    /// The revision that it shows.
    pub revision: Revision,
    /// When it was taken, in milliseconds since 1970.
    pub taken_ms: u64,
    last_lease: u64,
}

/// How a backup is put into a cluster.
#[derive(Clone, Debug)]
pub struct RestoreOptions {
    /// Beginnings of keys that a cluster writes by itself: it counts as empty with them.
    pub own: Vec<String>,
    /// Those among them that people write.
    pub counted: Vec<String>,
    /// Beginnings of keys whose values are sealed.
    pub sealed: Vec<String>,
    /// With what they must be sealed to be of use.
    pub sealer: Sealer,
    /// Leave out what was sealed with another secret, instead of refusing the backup.
    pub without_sealed: bool,
}

/// What was put into the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreOutcome {
    /// What the backup says about itself.
    pub header: BackupHeader,
    /// The store's revision from here on; it is above that of the backup.
    pub revision: Revision,
    /// Entries put in place.
    pub entries: u64,
    /// Entries left out because they were sealed with another secret.
    pub left_out: u64,
}

/// What reading a whole backup shows.
struct Survey {
    header: BackupHeader,
    /// The feature level that it needs.
    level: u8,
    parts: u64,
    entries: u64,
    left_out: u64,
    /// Its keys under the prefixes that people write to.
    counted: HashSet<Key>,
}

/// Takes backups and restores them.
pub(crate) struct Backups {
    pub(crate) lifecycle: Arc<Lifecycle>,
    pub(crate) reader: Arc<Reader>,
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) identity: Arc<Identity>,
    pub(crate) view: Arc<View>,
    pub(crate) shelf: Arc<Shelf>,
}

impl Backups {
    /// The state as of now, as a file, piece by piece.
    pub(crate) async fn backup(
        &self,
    ) -> Result<(BackupHeader, impl Stream<Item = io::Result<Bytes>> + Send + use<>), Error> {
        self.reader.catch_up(ReadLevel::Linearizable).await?;
        let state = self.view.state();
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let header = BackupHeader {
            cluster: self.identity.cluster().unwrap_or(ClusterId(0)),
            revision: state.meta.revision,
            taken_ms: u64::try_from(since.as_millis()).unwrap_or(u64::MAX),
            last_lease: state.meta.last_lease,
        };
        let (sender, receiver) = mpsc::channel(PIECES);
        let written = header.clone();
        let writing = blocking(move || {
            let kind = kind(working_level(state::feature_level(&state.records)));
            let mut writer = RecordWriter::begin(kind, Pieces { sender, piece: Vec::new() }, &written)?;
            for (key, value) in state.records.range(&[]).filter(|(key, _)| state::is_backed_up(key)) {
                writer.record(key, value)?;
            }
            writer.finish().map(drop)
        });
        let pieces = stream::unfold(receiver, |mut receiver| async { Some((Ok(receiver.recv().await?), receiver)) });
        let fault = stream::once(writing).filter_map(|written| std::future::ready(written.err().map(Err)));
        Ok((header, pieces.chain(fault)))
    }

    /// Puts a backup in place of an empty state. `levels` reports the cluster's present feature levels.
    pub(crate) async fn restore(
        &self,
        pieces: impl Stream<Item = io::Result<Bytes>> + Send,
        options: RestoreOptions,
        policy: Arc<dyn RestorePolicy>,
        levels: impl FnOnce() -> FeatureLevels + Send,
    ) -> Result<RestoreOutcome, RestoreError> {
        self.lifecycle.check_running()?;
        let file = self.spool(pieces, &*policy).await?;
        let plan = Arc::new(Plan { file, options, policy });
        let surveyed = Arc::clone(&plan);
        let survey = Arc::new(blocking(move || Ok(surveyed.survey())).await??);
        if survey.level > OLDEST_LEVEL {
            self.reader.catch_up(ReadLevel::Linearizable).await?;
            levels().require(survey.level)?;
        }
        // Refuses a cluster in use before anything is written.
        self.kept_parts(&plan, &survey).await?;
        let id = random()?;
        match self.propose_all(id, &survey, &plan).await {
            Ok(revision) => {
                let (header, entries, left_out) = (survey.header.clone(), survey.entries, survey.left_out);
                Ok(RestoreOutcome { header, revision, entries, left_out })
            }
            Err(error) => {
                // If this is lost too, the parts stay aside until the next restore begins.
                let aborted = self.proposer.write(Command::RestoreAbort { id }).await;
                Err(match (error, aborted) {
                    // The last step had not happened, and what is still on its way comes too late.
                    (RestoreError::Store(Error::OutcomeUnknown), Ok(Reply::Restore(RestoreReply::Taken))) => {
                        Error::NoLeader { waited: STEP_PATIENCE }.into()
                    }
                    (error, _) => error,
                })
            }
        }
    }

    /// Keeps what comes in on disk: it is looked at as a whole before anything is done.
    async fn spool(
        &self,
        pieces: impl Stream<Item = io::Result<Bytes>> + Send,
        policy: &dyn RestorePolicy,
    ) -> Result<SnapshotFile, RestoreError> {
        let shelf = Arc::clone(&self.shelf);
        let unfinished = Arc::new(blocking(move || shelf.begin()).await?);
        let (mut pieces, mut bytes) = (std::pin::pin!(pieces), 0);
        while let Some(piece) = pieces.next().await {
            let piece = piece.map_err(|error| RestoreError::Interrupted { reason: error.to_string() })?;
            bytes += piece.len();
            check_size(bytes, policy)?;
            let file = Arc::clone(&unfinished);
            blocking(move || file.append(&piece)).await?;
        }
        Ok(blocking(move || unfinished.finish()).await?)
    }

    /// The records of the present state that the policy keeps.
    async fn kept_parts(&self, plan: &Arc<Plan>, survey: &Arc<Survey>) -> Result<Vec<Vec<u8>>, RestoreError> {
        self.reader.catch_up(ReadLevel::Linearizable).await?;
        let (state, plan, survey) = (self.view.state(), Arc::clone(plan), Arc::clone(survey));
        blocking(move || Ok(policy::kept_parts(&*plan.policy, &state.records, &plan.options.counted, &survey.counted)))
            .await?
    }

    async fn propose_all(&self, id: u64, survey: &Arc<Survey>, plan: &Arc<Plan>) -> Result<Revision, RestoreError> {
        // The state machine knows prefixes only, so `kept_parts` checks the counted keys instead.
        let emptiness = Emptiness { own: plan.options.own.clone(), counted: Vec::new() };
        self.propose_step(Command::RestoreBegin { id, emptiness: emptiness.clone() }).await?;
        let (sender, receiver) = mpsc::channel(PARTS_AT_ONCE);
        let read = Arc::clone(plan);
        let reading = blocking(move || {
            read.parts(&mut |records| sender.blocking_send(records).map_err(io::Error::other)).map_err(io::Error::other)
        });
        stream::unfold(receiver, |mut receiver| async { Some((receiver.recv().await?, receiver)) })
            .zip(stream::iter(0..))
            .map(|(records, number)| self.propose_step(Command::RestorePart { id, number, records: records.into() }))
            .buffer_unordered(PARTS_AT_ONCE)
            .try_for_each(|_| std::future::ready(Ok(())))
            .await?;
        reading.await?;
        let mut parts = survey.parts;
        // Later parts overwrite earlier ones.
        for records in self.kept_parts(plan, survey).await? {
            self.propose_step(Command::RestorePart { id, number: parts, records: records.into() }).await?;
            parts += 1;
        }
        let (revision, last_lease) = (survey.header.revision, survey.header.last_lease);
        match self.propose_step(Command::RestoreEnd { id, parts, revision, last_lease, emptiness }).await? {
            RestoreReply::Done { revision } => Ok(revision),
            _ => Err(RestoreError::Superseded),
        }
    }

    async fn propose_step(&self, command: Command) -> Result<RestoreReply, RestoreError> {
        match self.proposer.write_within(command, STEP_PATIENCE).await? {
            Reply::Restore(RestoreReply::InUse { key }) => Err(RestoreError::NotEmpty { key }),
            Reply::Restore(RestoreReply::Superseded) => Err(RestoreError::Superseded),
            Reply::Restore(reply) => Ok(reply),
            _ => Err(Error::OutcomeUnknown.into()),
        }
    }
}

fn check_size(bytes: usize, policy: &dyn RestorePolicy) -> Result<(), RestoreError> {
    let max = policy.bytes_max();
    if bytes > max { Err(Error::TooLarge { what: "the start of the backup", bytes, max }.into()) } else { Ok(()) }
}

/// A file to be restored, and how.
struct Plan {
    file: SnapshotFile,
    options: RestoreOptions,
    policy: Arc<dyn RestorePolicy>,
}

impl Plan {
    /// Reads and verifies everything.
    fn survey(&self) -> Result<Survey, RestoreError> {
        let (mut parts, mut entries, mut foreign, mut bytes) = (0, 0, 0, 0);
        let (mut first_foreign, mut counted) = (None, HashSet::new());
        let header = self.blocks(&mut |raw| {
            parts += 1;
            bytes += raw.len();
            check_size(bytes, &*self.policy)?;
            for (key, value) in records_in(&raw) {
                if !state::is_backed_up(key) {
                    return Err(RestoreError::Damaged {
                        fault: "the file contains records that do not belong in a backup".to_owned(),
                    });
                }

                let found = state::entry_of(key, value)?;
                if let Some((name, entry)) = &found {
                    self.policy.inspect(name, &entry.value);
                }
                match found {
                    Some((name, value)) if self.is_foreign(name.as_str(), &value.value) => {
                        foreign += 1;
                        first_foreign.get_or_insert(name);
                    }
                    Some((name, entry)) if self.is_stale(&name, &entry.value) => {}
                    Some((name, _)) => {
                        entries += 1;
                        if self.options.counted.iter().any(|prefix| name.as_str().starts_with(prefix.as_str())) {
                            counted.insert(name);
                        }
                    }
                    None => state::check_lease_record(key, value)?,
                }
            }
            Ok(())
        })?;
        let counter = header.revision.0.max(header.last_lease);
        if counter > COUNTER_MAX {
            let fault = format!("damaged backup: the revision or lease number {counter} is out of range");
            return Err(RestoreError::Damaged { fault });
        }
        match first_foreign {
            Some(key) if !self.options.without_sealed => Err(RestoreError::OtherSecret { key, count: foreign }),
            _ => Ok(Survey { header, level: self.level()?, parts, entries, left_out: foreign, counted }),
        }
    }

    /// Hands over the records that are to be put in place, in parts.
    fn parts(&self, hand: &mut dyn FnMut(Vec<u8>) -> io::Result<()>) -> Result<(), RestoreError> {
        // Entries come before the records that attach them to leases.
        let mut left_out = HashSet::new();
        self.blocks(&mut |raw| {
            let mut part = Vec::with_capacity(raw.len());
            for (key, value) in records_in(&raw) {
                match state::entry_of(key, value)? {
                    Some((name, entry))
                        if self.is_foreign(name.as_str(), &entry.value) || self.is_stale(&name, &entry.value) =>
                    {
                        left_out.insert(name);
                    }
                    None if state::attached_in(key).is_some_and(|name| left_out.contains(&name)) => {}
                    _ => write_record(&mut part, key, value)?,
                }
            }
            Ok(hand(part)?)
        })
        .map(drop)
    }

    /// The file's format version, if this release knows it; otherwise one that reading the file then refuses.
    fn level(&self) -> io::Result<u8> {
        let version = self.file.read_at(MAGIC.len() as u64, 1)?.first().copied();
        Ok(version.unwrap_or_default().clamp(FIRST_LEVEL, FEATURE_LEVEL))
    }

    fn is_stale(&self, key: &Key, value: &[u8]) -> bool {
        self.policy.is_stale(key, value)
    }

    fn is_foreign(&self, key: &str, value: &[u8]) -> bool {
        let options = &self.options;
        options.sealed.iter().any(|prefix| key.starts_with(prefix.as_str())) && !options.sealer.has_key_of(value)
    }

    fn blocks(&self, each: &mut dyn FnMut(Vec<u8>) -> Result<(), RestoreError>) -> Result<BackupHeader, RestoreError> {
        let mut reader = self.file.records(kind(self.level()?))?;
        let header = reader.header()?;
        while let Some(raw) = reader.block()? {
            each(raw)?;
        }
        Ok(header)
    }
}

/// Hands a file over in pieces, and waits while there are too many.
struct Pieces {
    sender: mpsc::Sender<Bytes>,
    piece: Vec<u8>,
}

impl Write for Pieces {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.piece.extend_from_slice(bytes);
        if self.piece.len() >= PIECE_BYTES {
            self.flush()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        let piece = std::mem::take(&mut self.piece);
        self.sender.blocking_send(piece.into()).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}
