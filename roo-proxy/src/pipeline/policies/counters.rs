//! The state of a limit, which a rule shares with the rules that its exceptions derive from it.

use std::any::Any;
use std::sync::{Arc, PoisonError};

use crate::router::Entry;

/// The rule's counter for `key`. It takes a lock, so call it only to compile a policy.
pub(super) fn shared<K, T>(entry: &Entry, key: K) -> Arc<T>
where
    K: Any + Send + PartialEq,
    T: Any + Send + Sync + Default,
{
    let mut all = entry.counters.lock().unwrap_or_else(PoisonError::into_inner);
    let known = all.iter().filter_map(|it| it.downcast_ref::<(K, Arc<T>)>()).find(|(own, _)| *own == key);
    let known = known.map(|(_, counter)| counter.clone());
    known.unwrap_or_else(|| {
        let counter = Arc::<T>::default();
        all.push(Box::new((key, counter.clone())));
        counter
    })
}
