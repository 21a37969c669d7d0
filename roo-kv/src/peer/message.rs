//! What nodes say to each other: our own forms, postcard behind a version byte.

use std::io;
use std::net::IpAddr;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::peer::identity::{RescuesForm, Standing};
use crate::raft::{ActivityTimes, Position};
use crate::snapshot::SnapshotId;
use crate::state::Lineage;
use crate::types::call::CallError;
use crate::types::command::{Reply, Request};
use crate::types::id::{ClusterId, LeaseId, NodeId, Revision};
use crate::types::log::{EntryForm, LogIdForm, VoteForm};
use crate::types::membership::{ChangeAnswer, MemberChange, Placement};

const VERSION: u8 = 1;

/// The largest message in one piece: an entry may carry a whole transaction, a batch of them several.
pub(crate) const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// A question with the cluster of who asks.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Envelope {
    pub(crate) cluster: Option<ClusterId>,
    pub(crate) ask: Ask,
}

/// A question. New kinds go to the end: the position is the transmitted form.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Ask {
    Hello(Hello),
    Grant {
        cluster: ClusterId,
        attempt: u64,
        address: String,
    },
    /// Take this node in as a learner. Any member passes it on to the leader.
    Join {
        node: NodeId,
        address: String,
    },
    Vote(VoteAsk),
    PreVote(VoteAsk),
    Append(AppendForm),
    Transfer {
        from: VoteForm,
        to: u64,
        last: Option<LogIdForm>,
    },
    /// Have these written, in this order.
    Propose(Vec<Request>),
    /// Up to where must be applied for a read; `confirm`: after asking a quorum whether the leader still leads.
    ReadIndex {
        confirm: bool,
    },
    KeepAlive {
        lease: LeaseId,
    },
    /// Answer when this revision is applied, or after this time.
    Applied {
        revision: Revision,
        timeout_ms: u64,
    },
    /// How much of this snapshot the node has from an earlier attempt.
    SnapshotOffset {
        id: SnapshotId,
    },
    /// How long a lease lives yet; only the leader knows.
    LeaseLeft {
        lease: LeaseId,
    },
    /// Is there room on your disk?
    Room,
    /// Change the membership, if you lead.
    Change(MemberChange),
    /// Whether the leader counts this node among the members. A member passes it on to the leader once.
    IsMember {
        node: NodeId,
        passed_on: bool,
    },
    /// Where your log ends.
    LastLog,
    /// What your scheduler reports.
    Placement,
    /// Make your data directory refuse releases below this feature level, if you announce it.
    MarkLevel {
        level: u8,
    },
    /// Run the application's handler for this topic.
    Call {
        topic: String,
        #[serde(with = "crate::types::value_bytes")]
        request: Bytes,
    },
    /// Your [`Progress`] counters for the caller.
    Progress {
        /// The counters differed between the caller's last two requests.
        is_advancing: bool,
    },
    /// The [`Summary`] of your cluster, which need not be the caller's.
    Summary,
    /// Your [`History`], if you lead.
    History,
    /// The caller is stopping: give its vote to a learner, if you lead.
    HandOverVote,
    /// Your [`Availability`].
    Availability,
    /// You are the only voter, and the caller keeps another history of your cluster. Answer with your [`Summary`].
    Diverged(Box<Summary>),
    /// Whether a user has removed the caller. From feature level 10.
    WasRemoved,
}

/// Whether a member could take over a vote or the leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Availability {
    Available,
    /// The member is not current yet.
    CatchingUp,
    /// The member is stopping, or its disk is full.
    Unavailable,
}

/// What a node knows about its cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Summary {
    pub(crate) cluster: Option<ClusterId>,
    pub(crate) nodes: u64,
    /// The addresses of the first few nodes.
    pub(crate) addresses: Vec<String>,
    pub(crate) routes: Option<u64>,
    /// This node's state has a key that is not negligible.
    pub(crate) has_user_data: bool,
    /// This node has caught up with a leader.
    pub(crate) is_current: bool,
    /// The clusters that were rescued from this one, and to which it does not yield.
    pub(crate) refused_rescues: Vec<ClusterId>,
    pub(crate) timeline: Timeline,
    /// The number of voters.
    pub(crate) voters: Option<u64>,
}

/// When a cluster was active and when it was rescued, in milliseconds since 1970 by the sender's clock.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Timeline {
    pub(crate) now: u64,
    pub(crate) activity: ActivityTimes,
    pub(crate) rescues: RescuesForm,
    /// The position of `activity`.
    pub(crate) position: Option<Position>,
}

/// What a follower compares its own history with.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct History {
    pub(crate) vote: VoteForm,
    /// The end of the leader's log.
    pub(crate) last: Option<LogIdForm>,
    pub(crate) lineage: Lineage,
    pub(crate) timeline: Timeline,
}

/// Counters that show whether a large message is advancing.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Progress {
    /// The bytes of entries, snapshots and forwarded writes that have arrived from one peer.
    pub(crate) received_bytes: u64,
    /// How often this node has seen its own slow transfers of writes advance.
    pub(crate) write_steps: u64,
}

/// What comes before the chunks of a snapshot.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SnapshotHead {
    pub(crate) vote: VoteForm,
    pub(crate) id: SnapshotId,
    /// Where in the file the chunks begin.
    pub(crate) offset: u64,
}

/// An answer. New kinds go to the end.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Answer {
    Hello(HelloAnswer),
    Grant(GrantAnswer),
    Joined,
    Vote {
        vote: VoteForm,
        granted: bool,
        last: Option<LogIdForm>,
    },
    Append(AppendAnswer),
    Transfer(TransferAnswer),
    /// Of each request.
    Propose(Vec<Proposed>),
    Read(ReadAnswer),
    Lease(LeaseAnswer),
    Applied(bool),
    Refused(Refusal),
    /// The leader's vote as the receiver of a snapshot knows it.
    Snapshot {
        vote: VoteForm,
    },
    SnapshotOffset {
        offset: u64,
    },
    Room(bool),
    Changed(ChangeAnswer),
    IsMember(bool),
    LastLog(Option<LogIdForm>),
    Placement(Option<Placement>),
    Marked,
    Called {
        #[serde(with = "crate::types::value_bytes")]
        response: Bytes,
    },
    CallFailed(CallError),
    Progress(Progress),
    Summary(Summary),
    History(Option<History>),
    Availability(Availability),
    WasRemoved(bool),
}

impl Answer {
    /// The cluster of the answering node, for the answers that other clusters get too.
    pub(super) fn cluster(&self) -> Option<ClusterId> {
        match self {
            Self::Hello(HelloAnswer { hello: Hello { standing: StandingForm::Member { cluster }, .. }, .. }) => {
                Some(*cluster)
            }
            Self::Summary(summary) => summary.cluster,
            _ => None,
        }
    }
}

/// Why a question was not answered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("the peer belongs to another cluster ({})", match cluster {
        Some(cluster) => cluster.to_string(),
        None => "none yet".to_owned(),
    })]
    OtherCluster { cluster: Option<ClusterId> },
    #[error("the peer refused the request: {reason}")]
    Unable { reason: String },
    /// For a node that asks to join.
    #[error("the peer refused the request: the cluster has no leader now")]
    NoLeader,
}

impl Refusal {
    /// For a node whose release does not understand the cluster's feature level.
    pub(crate) fn below_level(node: NodeId, level: u8) -> Self {
        Self::Unable { reason: format!("the cluster is at feature level {level}; upgrade node {node}") }
    }
}

/// Who speaks, and where it can be reached.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Hello {
    pub(crate) node: NodeId,
    pub(crate) standing: StandingForm,
    /// Where to dial it, if it knows; otherwise: where it comes from, at `port`.
    pub(crate) advertise: Option<String>,
    pub(crate) port: u16,
    /// The clusters that its own one was before it was rescued.
    pub(crate) former: Vec<ClusterId>,
    /// Its cluster has more nodes than this one, or holds something that somebody would miss.
    pub(crate) settled: bool,
    /// The index of the last entry in its log.
    pub(crate) stored: Option<u64>,
}

/// The same of the one greeted, and how it sees the greeter.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct HelloAnswer {
    pub(crate) hello: Hello,
    pub(crate) you_are_at: IpAddr,
}

/// What others may know of a node's standing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum StandingForm {
    Pristine,
    Founding { cluster: ClusterId },
    Promised { initiator: NodeId, cluster: ClusterId },
    Member { cluster: ClusterId },
    Superseded { by: ClusterId },
}

impl From<&Standing> for StandingForm {
    fn from(standing: &Standing) -> Self {
        match standing {
            Standing::Pristine => Self::Pristine,
            Standing::Founding { cluster, .. } => Self::Founding { cluster: *cluster },
            Standing::Promised { initiator, cluster, .. } => {
                Self::Promised { initiator: *initiator, cluster: *cluster }
            }
            Standing::Member { cluster, .. } => Self::Member { cluster: *cluster },
            Standing::Superseded { by, .. } => Self::Superseded { by: *by },
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct GrantAnswer {
    pub(crate) granted: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct VoteAsk {
    pub(crate) vote: VoteForm,
    pub(crate) last: Option<LogIdForm>,
    pub(crate) transfer: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct AppendForm {
    pub(crate) vote: VoteForm,
    pub(crate) previous: Option<LogIdForm>,
    pub(crate) entries: Vec<EntryForm>,
    pub(crate) committed: Option<LogIdForm>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum AppendAnswer {
    Success,
    Partial(Option<LogIdForm>),
    Conflict,
    HigherVote(VoteForm),
}

/// One answer in a stream of appends.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum StreamAnswer {
    Stored(Option<LogIdForm>),
    Conflict(LogIdForm),
    HigherVote(VoteForm),
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum TransferAnswer {
    Accepted,
    VoteChanged { expected: VoteForm, actual: VoteForm },
    LogNotFlushed { expected: Option<LogIdForm>, actual: Option<LogIdForm> },
}

/// What became of a write that was handed to a supposed leader.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Proposed {
    Done(Reply),
    /// Certainly not written: try elsewhere.
    NotLeader,
    /// May or may not come to be written; sending it again is safe.
    Unknown,
    /// Certainly not written: the leader's disk is full.
    DiskFull,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum ReadAnswer {
    /// Read when this is applied.
    At(Option<u64>),
    NotLeader,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum LeaseAnswer {
    NotLeader,
    /// It never was, has ended, or is about to.
    Ended,
    Lives {
        ttl_ms: u64,
        left_ms: u64,
    },
}

/// Encodes a message.
pub(crate) fn encode<T: Serialize>(message: &T) -> io::Result<Vec<u8>> {
    encode_behind(Vec::new(), message)
}

/// Encodes a message behind other bytes.
pub(crate) fn encode_behind<T: Serialize>(mut bytes: Vec<u8>, message: &T) -> io::Result<Vec<u8>> {
    // Few are longer, and none of these is moved.
    bytes.reserve(MESSAGE_BYTES_USUAL);
    bytes.push(VERSION);
    postcard::to_extend(message, &mut bytes).map_err(io::Error::other)?;
    Ok(bytes)
}

/// Of a message between peers.
const MESSAGE_BYTES_USUAL: usize = 512;

/// Decodes a message.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    let fault =
        |fault: String| io::Error::new(io::ErrorKind::InvalidData, format!("invalid message from a peer: {fault}"));
    match bytes.split_first() {
        Some((&VERSION, body)) => postcard::from_bytes(body).map_err(|e| fault(e.to_string())),
        Some((version, _)) => Err(fault(format!("unknown format {version}"))),
        None => Err(fault("empty".to_owned())),
    }
}
