//! What images expose that a manager does not have: it asks in the store, and a node that has the image answers.
//!
//! A question is `{}`, with its answer `{"ports":[80]}`. It stays as long as a service wants the image, so that whoever comes
//! to write routes finds the answer. An image without a digest may become another one under the same name: the node that starts
//! it answers anew.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use roo_docker::{Config, Exposed, Handle, Snapshot, Started, State, exposed_ports};
use roo_kv::{Entry, Error, Key, Op, Revision, Store, Txn, Watch};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::store::{as_seen, keys, mirror};

/// How often an open question is looked at when no container starts, and those that nobody asks are forgotten.
const TICK: Duration = Duration::from_secs(10);

/// Asks and answers for this node.
pub(super) struct Images {
    pub(super) store: Store,
    pub(super) config: Config,
    pub(super) snapshots: watch::Receiver<Arc<Snapshot>>,
    /// An image is there at the latest when a container of it starts.
    pub(super) started: watch::Receiver<Started>,
    /// What had started when answers were last compared.
    pub(super) compared: Started,
    pub(super) handle: Handle,
}

/// What the store has, by key.
type Questions = BTreeMap<Key, Question>;

#[derive(Debug, Clone, PartialEq, Eq)]
struct Question {
    revision: Revision,
    answer: Answer,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Answer {
    /// Sorted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    ports: Option<Vec<u16>>,
}

impl Images {
    /// Ends when the store or the watch of the engine does.
    pub(super) async fn run(mut self) {
        let mut watch: Watch = self.store.watch(keys::IMAGE_PREFIX);
        let mut tick = tokio::time::interval(TICK);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let (mut questions, mut is_new) = (None, true);
        loop {
            let mut due = false;
            tokio::select! {
                _ = tick.tick() => due = true,
                changed = self.snapshots.changed() => if changed.is_ok() { is_new = true } else { return },
                changed = self.started.changed() => if changed.is_err() { return },
                batch = watch.next() => match batch {
                    Ok(batch) => {
                        let questions = questions.get_or_insert_with(Questions::new);
                        mirror::apply(questions, batch, |_, entry| question(entry));
                        let answered = questions.iter().filter_map(|(key, question)| {
                            Some((image(key)?.to_owned(), question.answer.ports.clone()?))
                        });
                        self.handle.tell_images(answered.collect());
                    }
                    Err(_) => return,
                },
            }
            let Some(questions) = &questions else { continue };
            match self.settle(questions, due, is_new).await {
                Ok(()) => is_new = false,
                Err(error) => {
                    tracing::debug!(%error, "cannot look up or store the exposed ports of images; retrying");
                }
            }
        }
    }

    async fn settle(&mut self, questions: &Questions, due: bool, is_new: bool) -> Result<(), Error> {
        // Not whenever the store changes: managers may disagree, and would answer each other for ever.
        if due || is_new {
            let snapshot = self.snapshots.borrow().clone();
            for (key, op) in plan(&snapshot, questions, due) {
                self.write(questions, key, op).await?;
            }
        }
        let mut started = self.started.borrow_and_update().clone();
        for (key, question) in questions {
            let Some(image) = image(key) else { continue };
            let may_be_another = started.get(image) != self.compared.get(image);
            if question.answer.ports.is_some() && !may_be_another {
                continue;
            }
            let answer = Answer { ports: exposed_ports(&self.config, image).await };
            if answer.ports.is_none() {
                // The engine may tell the next time.
                started.remove(image);
            } else if answer != question.answer {
                let op = Op::Put { key: key.clone(), value: answer.to_json(), lease: None };
                self.write(questions, key.clone(), op).await?;
            }
        }
        self.compared = started;
        Ok(())
    }

    /// Writes unless somebody else has: their change wakes us.
    async fn write(&self, questions: &Questions, key: Key, op: Op) -> Result<(), Error> {
        let condition = as_seen(&key, questions.get(&key).map(|question| question.revision));
        self.store.txn(Txn { compare: vec![condition], success: vec![op], failure: Vec::new() }).await.map(drop)
    }
}

impl Answer {
    fn to_json(&self) -> Bytes {
        serde_json::to_vec(self).expect("a list of numbers is written").into()
    }
}

fn image(key: &Key) -> Option<&str> {
    key.as_str().strip_prefix(keys::IMAGE_PREFIX)
}

fn question(entry: Entry) -> Option<Question> {
    let answer = serde_json::from_slice(&entry.value).unwrap_or_default();
    Some(Question { revision: entry.mod_revision, answer })
}

/// What a manager asks anew, and if it is `due` what no service wants to know any more: another manager may have seen more.
fn plan(snapshot: &Snapshot, questions: &Questions, due: bool) -> Vec<(Key, Op)> {
    if snapshot.state != State::Watching {
        return Vec::new();
    }
    let unknown = snapshot.images.iter().filter(|(_, exposed)| matches!(exposed, Exposed::Unknown(_)));
    let asked = unknown.filter_map(|(image, _)| keys::image(image)).filter(|key| !questions.contains_key(key));
    let ask = |key: Key| (key.clone(), Op::Put { key, value: Answer::default().to_json(), lease: None });
    let is_wanted = |key: &&Key| image(key).is_some_and(|image| snapshot.images.contains_key(image));
    let forgotten = questions.keys().filter(|key| due && !is_wanted(key)).cloned();
    asked.map(ask).chain(forgotten.map(|key| (key.clone(), Op::Delete { key }))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_unknown_is_asked_once_and_forgotten_with_its_service() {
        let unknown = || Exposed::Unknown("not here".to_owned());
        let images = [("here:1", Exposed::Ports(vec![80])), ("there:1", unknown()), ("told:1", unknown())];
        let images = images.map(|(image, exposed)| (image.to_owned(), exposed)).into();
        let mut snapshot = Snapshot { state: State::Watching, images, ..Snapshot::default() };
        let question = |image: &str, ports| {
            let answer = Answer { ports };
            (keys::image(image).expect("a key"), Question { revision: Revision(3), answer })
        };
        let questions = Questions::from([question("told:1", Some(vec![80])), question("gone:1", None)]);
        assert_eq!(plan(&snapshot, &questions, false).len(), 1);
        let changes: Vec<(String, bool)> = plan(&snapshot, &questions, true)
            .into_iter()
            .map(|(key, op)| (key.to_string(), matches!(op, Op::Put { .. })))
            .collect();
        assert_eq!(changes, [("com.roo.image:there:1".to_owned(), true), ("com.roo.image:gone:1".to_owned(), false)]);
        snapshot.state = State::NotManager { message: String::new() };
        assert_eq!(plan(&snapshot, &questions, true).len(), 0, "who sees no services knows of no wishes");
        assert_eq!(
            (Answer::default().to_json(), Answer { ports: Some(vec![80]) }.to_json()),
            (Bytes::from_static(b"{}"), Bytes::from_static(br#"{"ports":[80]}"#),)
        );
    }
}
