//! The handlers of application calls, by topic.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio_util::task::AbortOnDropHandle;

use crate::types::call::{CALL_BYTES_MAX, CallError};
use crate::types::id::NodeId;

/// Most calls of one topic in flight on a node.
const IN_FLIGHT_MAX: usize = 256;

pub(crate) type CallHandler = Box<dyn Fn(NodeId, Bytes) -> BoxFuture<'static, Result<Bytes, String>> + Send + Sync>;

struct Topic {
    handler: CallHandler,
    /// Handlers do not run on the store's thread, where they would delay heartbeats.
    runtime: Handle,
    permits: Arc<Semaphore>,
}

/// The topics that this node serves.
#[derive(Default)]
pub(crate) struct Topics(Mutex<BTreeMap<&'static str, Arc<Topic>>>);

impl Topics {
    pub(crate) fn insert(&self, topic: &'static str, handler: CallHandler, runtime: Handle) {
        let permits = Arc::new(Semaphore::new(IN_FLIGHT_MAX));
        self.0.lock().insert(topic, Arc::new(Topic { handler, runtime, permits }));
    }

    /// Drops all handlers, which may hold the store.
    pub(crate) fn clear(&self) {
        let topics = std::mem::take(&mut *self.0.lock());
        drop(topics);
    }

    /// Runs the handler of a topic. Dropping the future cancels it.
    pub(crate) async fn answer(&self, from: NodeId, topic: &str, request: Bytes) -> Result<Bytes, CallError> {
        check_size(&request)?;
        let found = self.0.lock().get(topic).cloned();
        let topic = found.ok_or_else(|| CallError::UnknownTopic { topic: topic.to_owned() })?;
        let permit = Arc::clone(&topic.permits).try_acquire_owned().map_err(|_| CallError::Busy)?;
        let runtime = topic.runtime.clone();
        let task = runtime.spawn(async move {
            let _permit = permit;
            (topic.handler)(from, request).await
        });
        let outcome = AbortOnDropHandle::new(task).await.unwrap_or_else(|error| Err(error.to_string()));
        let response = outcome.map_err(|reason| CallError::Failed { reason })?;
        check_size(&response)?;
        Ok(response)
    }
}

pub(crate) fn check_size(message: &[u8]) -> Result<(), CallError> {
    if message.len() > CALL_BYTES_MAX {
        return Err(CallError::TooLarge { bytes: message.len(), max: CALL_BYTES_MAX });
    }
    Ok(())
}
