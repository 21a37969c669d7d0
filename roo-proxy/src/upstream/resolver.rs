//! Addresses of upstream names, kept fresh in the background.
//!
//! A request reads the last answer; it waits only for the very first one of a name. While a name is
//! used it is asked for again every two seconds, so that instances come and go without anybody noticing;
//! the time to live in the answer is not obeyed, because Docker's says ten minutes.
//!
//! An idle name is looked up once a minute, and at once by its next request. Containers stay at two seconds: their engine
//! answers without asking another server, and reassigns their addresses.
//!
//! The lookups run on a thread of their own, with `getaddrinfo` or at `--resolver`. An address of Swarm's `tasks.NAME.`
//! counts only if it is within one of the node's own networks.

mod lookup;

use std::cell::RefCell;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use tokio::runtime::Handle;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use self::lookup::{Answer, Resolver, Tasks};
pub(crate) use self::lookup::{is_localhost, name_to_resolve, resolver};

/// The names known to all workers, and the task that refreshes each.
pub(crate) struct Names {
    resolver: Resolver,
    /// Where refreshing runs: apart from the workers.
    runtime: Handle,
    known: Mutex<HashMap<Arc<str>, Arc<Name>>>,
}

/// The version of a name before its first answer.
pub(crate) const UNANSWERED: u64 = 0;

/// One name and its last answer.
pub(crate) struct Name {
    text: Arc<str>,
    /// Unset while no server has answered; empty if the name has no address.
    addresses: ArcSwapOption<Vec<IpAddr>>,
    /// Whether it was looked up, be it in vain. Unset again while an idle name has no address.
    answered: watch::Sender<bool>,
    used: AtomicBool,
    /// Ends the pause of an idle name.
    wake: Notify,
    /// Nobody refreshes it any more: ask [`Names`] for a new one.
    retired: AtomicBool,
    /// Changes with the addresses.
    version: AtomicU64,
}

impl Names {
    /// Must be called on `runtime`.
    pub(crate) fn new(resolver: Resolver, runtime: Handle) -> Names {
        Names { resolver, runtime, known: Mutex::default() }
    }

    /// Runs something else where names are refreshed, apart from the workers.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.runtime.spawn(task);
    }

    /// The name's record; starts to refresh it if nobody does. Takes a lock: workers keep what they got.
    pub(crate) fn name(self: &Arc<Self>, text: &Arc<str>) -> Arc<Name> {
        let mut known = self.known.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(name) = known.get(text) {
            return name.clone();
        }
        let name = Arc::new(Name::new(text.clone()));
        known.insert(text.clone(), name.clone());
        self.runtime.spawn(refresh(self.clone(), name.clone()));
        name
    }

    /// A name that nobody looks up.
    pub(crate) fn unknown(text: &Arc<str>) -> Arc<Name> {
        Arc::new(Name::new(text.clone()))
    }

    fn retire(&self, name: &Name) {
        self.known.lock().unwrap_or_else(PoisonError::into_inner).remove(&name.text);
        name.retired.store(true, Ordering::Relaxed);
    }
}

impl Name {
    fn new(text: Arc<str>) -> Name {
        Name {
            text,
            addresses: ArcSwapOption::empty(),
            answered: watch::Sender::new(false),
            used: AtomicBool::new(true),
            wake: Notify::new(),
            retired: AtomicBool::new(false),
            version: AtomicU64::new(UNANSWERED),
        }
    }

    /// The last answer; `None` while no server tells. Empty if the name has no address.
    pub(crate) fn addresses(&self) -> Option<Arc<Vec<IpAddr>>> {
        self.addresses.load_full()
    }

    /// Tells one answer from another.
    pub(crate) fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    /// Keeps the name fresh, and says whether what was read at this version still holds.
    pub(crate) fn is_used(&self, version: u64) -> bool {
        if !self.used.load(Ordering::Relaxed) {
            self.mark_used();
        }
        self.version() == version && !self.retired.load(Ordering::Relaxed)
    }

    #[cold]
    fn mark_used(&self) {
        self.used.store(true, Ordering::Relaxed);
        self.wake.notify_one();
    }

    /// Whether a request that has no other instance should wait for the next lookup.
    pub(crate) fn is_awaited(&self) -> bool {
        !*self.answered.borrow()
    }

    /// Returns after `pause`, or at the next request.
    async fn pause_while_idle(&self, pause: Duration) {
        if self.addresses().is_some_and(|addresses| addresses.is_empty()) {
            self.answered.send_replace(false);
        }
        let request = async {
            while !self.used.load(Ordering::Relaxed) {
                self.wake.notified().await;
            }
        };
        let _ = tokio::time::timeout(pause, request).await;
    }

    /// Waits for the first answer or the deadline. Dropping the future loses nothing.
    pub(crate) async fn answered(&self, deadline: Instant) {
        let mut answered = self.answered.subscribe();
        // Neither the deadline nor the end of the refresher changes what the caller does next: look.
        let _ = tokio::time::timeout_at(deadline, answered.wait_for(|answered| *answered)).await;
    }

    /// No server has answered for this long. Addresses that it had still count, unless they are those of containers, which
    /// Docker reassigns; that it had none does not.
    fn fail(&self, unconfirmed_for: Duration, resolver: &Resolver) {
        let are_expired = |addresses: &[IpAddr]| {
            unconfirmed_for >= CONTAINER_ADDRESS_AGE_MAX && resolver.are_containers(&self.text, addresses)
        };
        if self.addresses.load().as_ref().is_some_and(|addresses| addresses.is_empty() || are_expired(addresses)) {
            self.addresses.store(None);
            self.version.fetch_add(1, Ordering::Release);
        }
        self.answered.send_replace(true);
    }

    fn publish(&self, addresses: Vec<IpAddr>) {
        if self.addresses.load().as_deref() != Some(&addresses) {
            self.addresses.store(Some(Arc::new(addresses)));
            self.version.fetch_add(1, Ordering::Release);
        }
        self.answered.send_replace(true);
    }
}

/// A worker's own view of [`Names`], without a lock.
pub(crate) struct NameCache {
    names: Arc<Names>,
    own: RefCell<HashMap<Arc<str>, Arc<Name>>>,
}

impl NameCache {
    pub(crate) fn new(names: Arc<Names>) -> NameCache {
        NameCache { names, own: RefCell::default() }
    }

    pub(crate) fn name(&self, text: &Arc<str>) -> Arc<Name> {
        let mut own = self.own.borrow_mut();
        match own.get(text) {
            Some(name) if !name.retired.load(Ordering::Relaxed) => name.clone(),
            _ => {
                let name = self.names.name(text);
                own.insert(text.clone(), name.clone());
                name
            }
        }
    }

    /// Forgets what nobody refreshes.
    pub(crate) fn sweep(&self) {
        self.own.borrow_mut().retain(|_, name| !name.retired.load(Ordering::Relaxed));
    }
}

const REFRESH_EVERY: Duration = Duration::from_secs(2);
const IDLE_REFRESH_EVERY: Duration = Duration::from_mins(1);
/// A name without a request for this long is no longer refreshed.
const UNUSED_MAX: Duration = Duration::from_mins(5);
/// Answers "no such name" in a row before the last addresses are given up: names of a service vanish
/// for a moment while its tasks are replaced.
const NOTHING_MAX: u32 = 3;
/// How long the addresses of a container name are kept while look-ups fail. Docker's DNS forwards the name of a service
/// without tasks to outside servers, so a failure may well mean that the tasks are gone.
const CONTAINER_ADDRESS_AGE_MAX: Duration = Duration::from_secs(10);

async fn refresh(names: Arc<Names>, name: Arc<Name>) {
    let (mut used_at, mut tasks) = (Instant::now(), Tasks::Ask);
    let mut nothing = 0;
    let mut confirmed_at = Instant::now();
    while used_at.elapsed() < UNUSED_MAX {
        if name.used.swap(false, Ordering::Relaxed) {
            tasks = Tasks::Ask;
        }
        match names.resolver.look_up(&name.text, &mut tasks).await {
            Answer::Addresses(addresses) => {
                nothing = 0;
                confirmed_at = Instant::now();
                name.publish(addresses);
            }
            Answer::Nothing => {
                nothing += 1;
                if nothing >= NOTHING_MAX || name.addresses().is_none_or(|addresses| addresses.is_empty()) {
                    name.publish(Vec::new());
                }
            }
            // A server that does not answer says nothing about the name: keep what is known.
            Answer::Failed => name.fail(confirmed_at.elapsed(), &names.resolver),
        }
        // Spread, so that names first used together are not asked for together for ever.
        let spread = 0.9 + 0.1 * fastrand::f64();
        tokio::time::sleep(REFRESH_EVERY.mul_f64(spread)).await;
        let is_answered_locally =
            |addresses: Arc<Vec<IpAddr>>| names.resolver.is_from_engine(&name.text, &addresses, tasks);
        if !name.used.load(Ordering::Relaxed) && !name.addresses().is_some_and(is_answered_locally) {
            name.pause_while_idle(IDLE_REFRESH_EVERY.mul_f64(spread)).await;
        }
        if name.used.load(Ordering::Relaxed) {
            used_at = Instant::now();
        }
    }
    names.retire(&name);
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[tokio::test]
    async fn container_addresses_expire_while_the_dns_fails() {
        let resolver = resolver(Some(([127, 0, 0, 1], 9).into())).unwrap();
        let (own, routed) = ([127, 0, 1, 9], [198, 51, 100, 9]);
        for (text, address, is_kept) in [
            ("tasks.shop_web", own, false),
            ("tasks.web.", own, false),
            ("web", own, false),
            ("db.example", own, true),
            ("nas", routed, true),
        ] {
            let name = Name::new(text.into());
            name.publish(vec![address.into()]);
            let version = name.version();
            name.fail(REFRESH_EVERY, &resolver);
            assert!(name.addresses().is_some() && name.is_used(version), "{text}");
            name.fail(CONTAINER_ADDRESS_AGE_MAX, &resolver);
            assert_eq!((name.addresses().is_some(), name.is_used(version)), (is_kept, is_kept), "{text}");
        }
    }

    #[tokio::test]
    async fn localhost_needs_no_server() {
        let nowhere = resolver(Some(([127, 0, 0, 1], 9).into())).unwrap();
        for name in ["localhost", "localhost.", "demo.localhost"] {
            let Answer::Addresses(addresses) = nowhere.look_up(name, &mut Tasks::Ask).await else {
                panic!("{name} has no address");
            };
            assert_eq!(addresses[0], IpAddr::from([127, 0, 0, 1]));
        }
    }
}
