//! Idle upstream connections of one worker, newest first.

use std::cell::RefCell;
use std::collections::HashMap;
use std::hash::{Hash, Hasher};
use std::net::SocketAddr;
use std::time::Duration;

use tokio::time::Instant;

use super::address::Address;
use super::backlog::CloseRequest;
use super::connection::{Connection, UpstreamStream};
use crate::config::machine::WorkerLimits;
use crate::map::Map;
use crate::net::deadline::Phase;

/// What makes two upstream connections interchangeable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Key {
    pub(crate) address: Address,
    /// The TLS profile's id; zero for a plain connection.
    pub(crate) profile: u64,
    /// The id of an upstream that shares with no other; zero for all others.
    pub(crate) apart: u64,
    /// The id of the client whose alone it is, as when the upstream was told of that one; zero if it is shared.
    pub(crate) client: u64,
}

impl Hash for Key {
    /// One word for the usual key.
    #[inline(always)]
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let ids = self.profile ^ self.apart ^ self.client;
        match &self.address {
            Address::Ip(SocketAddr::V4(address)) => {
                hasher.write_u64(u64::from(address.ip().to_bits()) << 32 ^ u64::from(address.port()) << 16 ^ ids);
            }
            other => (other, ids).hash(hasher),
        }
    }
}

/// The pool. Never shared between threads, hence without a lock.
#[expect(clippy::vec_box, reason = "connections are handed on often: only where they are is moved")]
pub(crate) struct Pool {
    idle: RefCell<Map<Key, Vec<Box<Connection>>>>,
    /// Those that are one client's alone, by its id.
    of_clients: RefCell<Map<u64, Vec<Box<Connection>>>>,
    /// The addresses whose next idle connection is closed. They have no list in `idle`.
    closing: RefCell<HashMap<Address, CloseRequest>>,
    per_key_max: usize,
}

/// Until the next sweep a key may have this many times its limit. HTTP/2 requests come and finish in bursts, and the next
/// burst would have to open again what the last one closed.
const BURST_FACTOR: usize = 16;

impl Pool {
    pub(crate) fn new(per_key_max: usize) -> Pool {
        let (idle, of_clients, closing) = Default::default();
        Pool { idle, of_clients, closing, per_key_max: per_key_max.max(1) }
    }

    /// The connection used last, if one is still good.
    #[inline(always)]
    pub(crate) fn take(&self, key: &Key) -> Option<Box<Connection>> {
        if key.client > 0 {
            return self.take_own(key);
        }
        let mut idle = self.idle.borrow_mut();
        let list = idle.get_mut(key)?;
        while let Some(mut connection) = list.pop() {
            if connection.is_quiet() {
                return Some(connection);
            }
        }
        None
    }

    fn take_own(&self, key: &Key) -> Option<Box<Connection>> {
        let mut of_clients = self.of_clients.borrow_mut();
        let list = of_clients.get_mut(&key.client)?;
        while let Some(index) = list.iter().rposition(|connection| connection.key == *key) {
            let mut connection = list.remove(index);
            if connection.is_quiet() {
                return Some(connection);
            }
        }
        None
    }

    /// Whether a connection to `address` is kept for this client alone.
    pub(crate) fn has_own(&self, client: u64, address: &Address) -> bool {
        let of_clients = self.of_clients.borrow();
        of_clients.get(&client).is_some_and(|list| list.iter().any(|connection| connection.key.address == *address))
    }

    /// Closes the shared connections to an address.
    pub(crate) fn discard(&self, address: &Address) {
        self.idle.borrow_mut().retain(|key, _| key.address != *address);
    }

    /// Closes the oldest shared connection to an address, or else the next one that becomes idle while that is needed.
    pub(crate) fn close_one(&self, address: Address, request: CloseRequest) {
        if !request.is_needed() {
            return;
        }
        let mut idle = self.idle.borrow_mut();
        idle.retain(|key, list| key.address != address || !list.is_empty());
        if let Some((_, list)) = idle.iter_mut().find(|(key, _)| key.address == address) {
            list.remove(0);
        } else {
            self.closing.borrow_mut().insert(address, request);
        }
    }

    /// Closes what was kept for a client that is gone.
    pub(crate) fn forget(&self, client: u64) {
        let mut of_clients = self.of_clients.borrow_mut();
        if !of_clients.is_empty() {
            of_clients.remove(&client);
        }
    }

    /// Keeps a connection whose exchange is complete in both directions.
    pub(crate) fn put(&self, mut connection: Box<Connection>) {
        if connection.is_irregular || matches!(connection.stream, UpstreamStream::FastCgi(_)) {
            return;
        }
        if let Some(timeout) = connection.idle_timeout {
            connection.expires = Instant::now().checked_add(timeout);
        }
        connection.set_socket_options();
        connection.in_flight = None;
        connection.activity.enter(Phase::Untimed);
        if connection.key.client > 0 {
            let mut of_clients = self.of_clients.borrow_mut();
            let list = of_clients.entry(connection.key.client).or_default();
            if list.len() < self.per_key_max {
                list.push(connection);
            }
            return;
        }
        let mut idle = self.idle.borrow_mut();
        match idle.get_mut(&connection.key) {
            Some(list) if list.len() < self.per_key_max.saturating_mul(BURST_FACTOR) => list.push(connection),
            Some(_) => {}
            None if self.closing.borrow_mut().remove(&connection.key.address).is_some_and(|it| it.is_needed()) => {}
            None => {
                idle.insert(connection.key.clone(), vec![connection]);
            }
        }
    }

    /// How many connections wait, by their address.
    pub(crate) fn idle(&self) -> HashMap<Address, usize> {
        let mut counts = HashMap::new();
        let (idle, of_clients) = (self.idle.borrow(), self.of_clients.borrow());
        for idle in idle.values().chain(of_clients.values()).flatten() {
            *counts.entry(idle.key.address.clone()).or_default() += 1;
        }
        counts
    }

    /// Closes what was unused for `age` or was closed from the other side, and the oldest beyond the limit.
    pub(crate) fn sweep(&self, age: Duration) {
        let keep = |list: &mut Vec<Box<Connection>>| {
            list.retain_mut(|connection| {
                // Not on the way of every request: whoever used it last is soon back as a rule.
                !connection.is_unused_for(age) && connection.rests()
            });
            list.drain(..list.len().saturating_sub(self.per_key_max));
            !list.is_empty()
        };
        self.closing.borrow_mut().clear();
        self.idle.borrow_mut().retain(|_, list| keep(list));
        self.of_clients.borrow_mut().retain(|_, list| keep(list));
        self.trim(WorkerLimits::current().idle_upstream_connections);
    }

    /// Closes shared connections beyond `total_max`. Each key loses its oldest ones, in proportion to its number.
    fn trim(&self, total_max: usize) {
        let mut idle = self.idle.borrow_mut();
        let total: usize = idle.values().map(Vec::len).sum();
        let excess = total.saturating_sub(total_max);
        if excess == 0 {
            return;
        }

        let mut left = excess;
        for list in idle.values_mut() {
            let closed = (list.len() * excess).div_ceil(total).min(left);
            list.drain(..closed);
            left -= closed;
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::pin::Pin;
    use std::sync::Arc;
    use std::task::{Context, Wake, Waker};

    use tokio::io::{AsyncRead, ReadBuf};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;
    use crate::net::deadline::Sweep;
    use crate::net::stream::Stream;
    use crate::upstream::connection::UpstreamStream;

    struct Task;

    #[expect(clippy::manual_noop_waker, reason = "the test counts the references to this waker")]
    impl Wake for Task {
        fn wake(self: Arc<Self>) {}
    }

    #[tokio::test]
    async fn an_idle_connection_keeps_no_task() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (socket, _server) = tokio::try_join!(TcpStream::connect(address), listener.accept()).unwrap();
        let activity = Sweep::new().activity();
        let mut stream = UpstreamStream::Plain(Stream::new(socket, activity.clone()));

        let task = Arc::new(Task);
        let waker = Waker::from(task.clone());
        let mut context = Context::from_waker(&waker);
        let mut byte = [0];
        assert!(Pin::new(&mut stream).poll_read(&mut context, &mut ReadBuf::new(&mut byte)).is_pending());
        assert!(activity.poll_expired(&context).is_pending());
        drop(waker);
        assert!(Arc::strong_count(&task) > 1);

        let (pool, key) = (Pool::new(1), Key { address: Address::Ip(address), profile: 0, apart: 0, client: 0 });
        pool.put(Box::new(Connection::new(stream, activity, key.clone())));
        pool.sweep(Duration::from_secs(60));
        assert_eq!(Arc::strong_count(&task), 1);
        assert!(pool.take(&key).is_some());
    }
}
