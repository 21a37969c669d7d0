//! Application calls between members, over the peer connections. They write nothing and need no quorum.

use std::future::Future;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, join_all};
use tokio::runtime::Handle;

use super::Store;
use crate::node::topics::check_size;
use crate::peer::{Answer, Ask, Channel, LinkError};
use crate::types::call::CallError;
use crate::types::id::NodeId;
use crate::types::level::OLDEST_LEVEL;

impl Store {
    /// Answers the calls of `topic` on this node, in place of an earlier handler. The handler gets the caller and the
    /// request, and runs on the runtime that calls this. Its future is dropped when the caller gives up.
    ///
    /// # Panics
    /// Outside of a Tokio runtime.
    pub fn serve_calls<H, F>(&self, topic: &'static str, handler: H)
    where
        H: Fn(NodeId, Bytes) -> F + Send + Sync + 'static,
        F: Future<Output = Result<Bytes, String>> + Send + 'static,
    {
        let handler = Box::new(move |from: NodeId, request: Bytes| handler(from, request).boxed());
        self.node.topics.insert(topic, handler, Handle::current());
    }

    /// Calls the handler of `topic` on one member, which may be this node. The call is made at most once.
    ///
    /// # Errors
    /// [`CallError`] says why there is no response.
    pub async fn call(
        &self,
        member: NodeId,
        topic: &str,
        request: Bytes,
        timeout: Duration,
    ) -> Result<Bytes, CallError> {
        self.call_boxed(member, topic, request, timeout).await
    }

    fn call_boxed<'a>(
        &'a self,
        member: NodeId,
        topic: &'a str,
        request: Bytes,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Bytes, CallError>> {
        Box::pin(async move {
            let node = &self.node;
            check_size(&request)?;
            if member == node.id() {
                let answering = tokio::time::timeout(timeout, node.topics.answer(member, topic, request));
                return answering.await.unwrap_or(Err(CallError::Timeout { timeout }));
            }
            let peer = node.raft.member(member).ok_or(CallError::NotAMember)?;
            let ask = Ask::Call { topic: topic.to_owned(), request };
            let asking = node.call_links().ask_on(Channel::Calls, member, Some(&peer.address), ask);
            match tokio::time::timeout(timeout, asking).await.map_err(|_| CallError::Timeout { timeout })? {
                Ok(Answer::Called { response }) => Ok(response),
                Ok(Answer::CallFailed(error)) => Err(error),
                Ok(_) => Err(CallError::Unreachable { reason: "unexpected response".to_owned() }),
                Err(LinkError::Refused(_)) if node.levels.lacks(member, OLDEST_LEVEL) => Err(CallError::Unsupported),
                Err(error) => Err(CallError::Unreachable { reason: error.to_string() }),
            }
        })
    }

    /// [Calls](Self::call) all voters and learners at once, this node included. The results are sorted by ID.
    pub async fn call_all(
        &self,
        topic: &str,
        request: Bytes,
        timeout: Duration,
    ) -> Vec<(NodeId, Result<Bytes, CallError>)> {
        let mut members = self.node.raft.members();
        members.entry(self.node.id()).or_default();
        self.call_each(members.into_keys().collect(), topic, request, timeout).await
    }

    /// As [`call_all`](Self::call_all), without this node.
    pub async fn call_others(
        &self,
        topic: &str,
        request: Bytes,
        timeout: Duration,
    ) -> Vec<(NodeId, Result<Bytes, CallError>)> {
        let mut members = self.node.raft.members();
        members.remove(&self.node.id());
        self.call_each(members.into_keys().collect(), topic, request, timeout).await
    }

    async fn call_each(
        &self,
        members: Vec<NodeId>,
        topic: &str,
        request: Bytes,
        timeout: Duration,
    ) -> Vec<(NodeId, Result<Bytes, CallError>)> {
        let calls: Vec<_> = members.iter().map(|id| self.call(*id, topic, request.clone(), timeout)).collect();
        members.into_iter().zip(join_all(calls).await).collect()
    }
}
