//! Header maps of recent HTTP/2 messages. A peer mostly sends the same names in the same order, and cloning a map
//! costs far less than parsing, hashing and allocating every header again.

use std::cell::RefCell;

use http::{HeaderMap, HeaderName, HeaderValue};

/// The headers of one message, which can be listed more than once.
pub(crate) trait HeaderList {
    /// Equal for lists with the same names, and preferably different for others.
    fn key(&self) -> usize;

    fn for_each(&self, header: impl FnMut(&[u8], &[u8]));

    /// Whether a header is kept out of the HPACK table.
    fn is_sensitive(_: &HeaderName) -> bool {
        false
    }
}

/// Every name and value is compared before it is reused, so no header can reach another message.
#[derive(Default)]
pub(crate) struct HeaderCache(RefCell<[Option<Box<Entry>>; SLOTS]>);

const SLOTS: usize = 31;

/// Larger lists are not cached. Each header counts as in HPACK: its name, its value and 32 bytes.
const LIST_BYTES_MAX: usize = 4 * 1024;
const HEADER_OVERHEAD_BYTES: usize = 32;

struct Entry {
    /// As the upstream spelled them, in the order in which `map` iterates.
    names: Vec<Box<[u8]>>,
    /// Starts with the extra header of [`HeaderCache::map`], if there is one. Its value is a placeholder.
    map: HeaderMap,
}

impl HeaderCache {
    /// The map of `list` and of one more header, whose value differs in every response and whose name is not in `list`.
    /// That name, or its absence, must be the same in all calls.
    #[inline(always)]
    pub(crate) fn map(&self, list: &impl HeaderList, extra: Option<(HeaderName, HeaderValue)>) -> HeaderMap {
        let slot = &mut self.0.borrow_mut()[list.key() % SLOTS];
        let Some(mut map) = slot.as_mut().and_then(|entry| entry.reuse(list, extra.is_some())) else {
            return build(list, extra, slot);
        };
        if let Some(((_, value), first)) = extra.zip(map.values_mut().next()) {
            *first = value;
        }
        map
    }
}

impl Entry {
    /// Updates the values that differ. `None` if the names differ.
    #[inline(always)]
    fn reuse(&mut self, list: &impl HeaderList, has_extra: bool) -> Option<HeaderMap> {
        let (mut names, mut values) = (self.names.iter(), self.map.values_mut());
        if has_extra {
            values.next();
        }
        let (mut is_same, mut bytes) = (true, 0);
        list.for_each(|name, value| {
            bytes += name.len() + value.len() + HEADER_OVERHEAD_BYTES;
            is_same = is_same
                && bytes <= LIST_BYTES_MAX
                && names.next().is_some_and(|own| **own == *name)
                && values.next().is_some_and(|own| own == value || replace(own, value));
        });
        (is_same && names.next().is_none()).then(|| self.map.clone())
    }
}

/// Returns whether `bytes` are a valid value.
fn replace(own: &mut HeaderValue, bytes: &[u8]) -> bool {
    let Ok(mut value) = HeaderValue::from_bytes(bytes) else { return false };
    value.set_sensitive(own.is_sensitive());
    *own = value;
    true
}

/// Builds a map, and caches it in `slot` if it can be reused.
#[inline(never)]
fn build<L: HeaderList>(
    list: &L,
    extra: Option<(HeaderName, HeaderValue)>,
    slot: &mut Option<Box<Entry>>,
) -> HeaderMap {
    let (mut names, mut bytes) = (Vec::<Box<[u8]>>::new(), 0);
    list.for_each(|name, value| {
        names.push(name.into());
        bytes += name.len() + value.len() + HEADER_OVERHEAD_BYTES;
    });
    let mut map = HeaderMap::with_capacity(names.len() + 1);
    map.extend(extra.as_ref().map(|(name, _)| (name.clone(), HeaderValue::from_static(""))));
    let extras = map.len();
    list.for_each(|name, value| {
        // Both were checked when the head was parsed.
        if let (Ok(name), Ok(mut value)) = (HeaderName::from_bytes(name), HeaderValue::from_bytes(value)) {
            value.set_sensitive(L::is_sensitive(&name));
            map.append(name, value);
        }
    });
    // A map groups the values of a repeated name.
    let is_in_order = map.len() == names.len() + extras
        && extra.as_ref().is_none_or(|(name, _)| map.keys().next() == Some(name))
        && map.iter().skip(extras).zip(&names).all(|((own, _), name)| name.eq_ignore_ascii_case(own.as_ref()));
    *slot = (is_in_order && bytes <= LIST_BYTES_MAX).then(|| Box::new(Entry { names, map: map.clone() }));
    if let Some((name, value)) = extra {
        map.insert(name, value);
    }
    map
}
