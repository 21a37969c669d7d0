//! Keeps a result for each service from one pass over all services to the next, so that a pass parses only changed labels.

use std::collections::HashMap;

/// By the service's name, or by another name such as a host's.
#[derive(Debug)]
pub struct ServiceCache<T> {
    /// The results of the last pass that this pass has not asked for yet.
    former: HashMap<String, T>,
    current: HashMap<String, T>,
    misses: usize,
}

impl<T> Default for ServiceCache<T> {
    fn default() -> Self {
        Self { former: HashMap::new(), current: HashMap::new(), misses: 0 }
    }
}

impl<T> ServiceCache<T> {
    /// The result of the last pass if it `is_current`, and otherwise a new one. `is_current` must compare all that `compute` reads.
    pub fn get(&mut self, service: &str, is_current: impl FnOnce(&T) -> bool, compute: impl FnOnce() -> T) -> &T {
        let known = self.former.remove_entry(service).filter(|(_, result)| is_current(result));
        self.misses += usize::from(known.is_none());
        let (name, result) = known.unwrap_or_else(|| (service.to_owned(), compute()));
        self.current.entry(name).insert_entry(result).into_mut()
    }

    /// Forgets the services that this pass has not asked for.
    pub fn end_pass(&mut self) {
        self.former = std::mem::take(&mut self.current);
    }

    /// How many results all passes have computed.
    pub fn misses(&self) -> usize {
        self.misses
    }
}
