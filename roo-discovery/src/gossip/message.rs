//! The message that members exchange, as JSON, and its limits.

use std::net::SocketAddr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::identity::{Claim, IPS_MAX, MemberId, Proof};
use crate::Record;
use crate::text::shortened;

/// The members in one table, including the dead, and so in one message.
pub(super) const MEMBERS_MAX: usize = 2048;
/// The records of one member, as JSON.
pub(super) const MEMBER_BYTES_MAX: usize = 4 << 20;
/// The records in one message. Those of further members follow in later exchanges.
pub(super) const RECORDS_BYTES_MAX: usize = 2 * MEMBER_BYTES_MAX;
pub(super) const MESSAGE_BYTES_MAX: usize = RECORDS_BYTES_MAX + (1 << 20);
const TTL_MS_MAX: u32 = 24 * 3600 * 1000;

/// What a member knows about the living members, itself included.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Message {
    pub(super) from: MemberId,
    pub(super) entries: Vec<Entry>,
}

/// The state of one member. Only that member raises the counters.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Entry {
    pub(super) id: MemberId,
    /// Its gossip listener. `None` once it has said goodbye.
    pub(super) address: Option<SocketAddr>,
    pub(super) heartbeat: u64,
    /// Raised when its records change.
    pub(super) version: u64,
    /// The time since the heartbeat. No message has a time of day.
    pub(super) age_ms: u32,
    pub(super) ttl_ms: u32,
    /// Left out unless the receiver is known to lack this version.
    pub(super) records: Option<Arc<Vec<Record>>>,
    /// An entry without it is ignored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) proof: Option<Arc<Proof>>,
}

impl Entry {
    pub(super) fn claim(&self) -> Claim {
        let Self { heartbeat, version, ttl_ms, address, .. } = *self;
        Claim { heartbeat, version, ttl_ms, port: address.map(|address| address.port()) }
    }
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Frame {
    State(Message),
    /// The last message was applied.
    Done,
    Error(String),
}

impl Frame {
    pub(super) fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("strings and numbers always serialize")
    }

    /// Checks the whole frame, so that none is applied in part.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let invalid = |cause: String| format!("invalid gossip message: {}", shortened(&cause));
        match serde_json::from_slice(bytes).map_err(|error| invalid(error.to_string()))? {
            Self::State(message) => message.check().map(|()| Self::State(message)).map_err(invalid),
            Self::Error(text) => Ok(Self::Error(shortened(&text))),
            Self::Done => Ok(Self::Done),
        }
    }
}

impl Message {
    /// The sender's own entry.
    pub(super) fn sender(&self) -> Option<&Entry> {
        self.entries.iter().find(|entry| entry.id == self.from)
    }

    fn check(&self) -> Result<(), String> {
        if self.entries.len() > MEMBERS_MAX {
            return Err(format!("it has {} members, and the limit is {MEMBERS_MAX}", self.entries.len()));
        }
        for Entry { id, ttl_ms, records, proof, .. } in &self.entries {
            if proof.as_ref().is_some_and(|proof| proof.ips.len() > IPS_MAX) {
                return Err(format!("member {id} has more than {IPS_MAX} addresses"));
            }
            if !(1..=TTL_MS_MAX).contains(ttl_ms) {
                return Err(format!("member {id} has a TTL of {ttl_ms} ms; expected 1 ms to 24 h"));
            }
            if records.as_ref().is_some_and(|records| size_of_all(records) > MEMBER_BYTES_MAX) {
                return Err(format!("the records of member {id} exceed {MEMBER_BYTES_MAX} bytes"));
            }
        }
        Ok(())
    }
}

/// The bytes that a record takes in a message.
pub(super) fn size(record: &Record) -> usize {
    serde_json::to_vec(record).map_or(0, |json| json.len() + 1)
}

pub(super) fn size_of_all(records: &[Record]) -> usize {
    records.iter().map(size).sum()
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn decode(entries: Vec<Value>) -> Result<Frame, String> {
        Frame::decode(json!({ "state": { "from": 1, "entries": entries } }).to_string().as_bytes())
    }

    #[test]
    fn a_message_beyond_a_limit_is_refused_whole() {
        let entry = |ttl: u32, records: Vec<Value>| json!({ "id": 1, "heartbeat": 1, "version": 1, "age_ms": 0, "ttl_ms": ttl, "records": records });
        let host =
            |name: &str, labels: &[String]| json!({ "host": { "name": name, "labels": labels, "source": "lobby" } });
        let long: Vec<String> = (0..256).map(|n| format!("{n:0500}")).collect();
        assert!(decode(vec![entry(1000, vec![host("web", &long)])]).is_ok());
        for (entries, cause) in [
            (vec![entry(0, vec![])], "TTL of 0 ms"),
            (vec![entry(1000, vec![]); MEMBERS_MAX + 1], "2049 members"),
            (vec![entry(1000, vec![host("web", &long); 40])], "exceed"),
            (vec![entry(1000, vec![host(&"a".repeat(254), &[])])], "invalid gossip message"),
            (vec![entry(1000, vec![host("web", &["a\nb".to_owned()])])], "invalid gossip message"),
            (vec![json!({ "id": 1 })], "missing field"),
        ] {
            let error = decode(entries).expect_err(cause);
            assert!(error.contains(cause) && !error.contains('\n'), "{error}");
        }
    }
}
