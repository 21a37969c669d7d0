//! Changes to the headers of a request or a response.

use std::sync::Arc;

use bytes::BytesMut;
use http::header::HOST;
use http::{HeaderMap, HeaderName, HeaderValue};

use crate::codec::{Field, Fields, Kind, line_end, normalized, write_capitalized};
pub(crate) use roo_route::policy::is_reserved;

/// Headers to remove and to add. A removal also covers the name's spellings with another sign for `-`, which many servers
/// treat as the same header. Edits of [reserved](is_reserved) headers are ignored.
#[derive(Clone, Default)]
pub(crate) struct HeaderEdits {
    /// Stands for `own` as long as there are no other edits.
    shared: Option<SharedEdits>,
    own: Vec<Edit>,
    /// See [`HeaderEdits::append_last`].
    last: Option<&'static Field<'static>>,
}

/// Edits that are prepared once for all requests of a route.
#[derive(Clone)]
pub(crate) struct SharedEdits(Arc<[Edit]>);

#[derive(Clone)]
struct Edit {
    name: HeaderName,
    /// Whether the original values are removed.
    removes: bool,
    added: Option<HeaderValue>,
    /// The HTTP/1 line of `added`, in [`SharedEdits`]. It saves capitalizing the name for each message.
    line: Option<Arc<[u8]>>,
}

impl HeaderEdits {
    /// Replaces all values of a header.
    pub(crate) fn set(&mut self, name: HeaderName, value: HeaderValue) {
        if !is_reserved(&name) {
            self.push(Edit { name, removes: true, added: Some(value), line: None });
        }
    }

    /// Adds a value. `Host` is replaced, since a request has exactly one.
    pub(crate) fn append(&mut self, name: HeaderName, value: HeaderValue) {
        if !is_reserved(&name) {
            self.push(Edit { removes: name == HOST, name, added: Some(value), line: None });
        }
    }

    /// Removes a header, except `Host`.
    pub(crate) fn remove(&mut self, name: HeaderName) {
        if name != HOST && !is_reserved(&name) {
            self.push(Edit { name, removes: true, added: None, line: None });
        }
    }

    /// Adds a header to a response after all other edits, without an allocation. No other method sees that header, so
    /// only the last policy may call this.
    pub(crate) fn append_last(&mut self, field: &'static Field<'static>) {
        self.last = Some(field);
    }

    pub(crate) fn into_shared(self) -> SharedEdits {
        let mut edits = self.edits().to_vec();
        for edit in &mut edits {
            if let Some(value) = &edit.added {
                let mut line = BytesMut::new();
                write_capitalized(&mut line, edit.name.as_ref(), value.as_bytes());
                edit.line = Some(Arc::from(&*line));
            }
        }
        SharedEdits(edits.into())
    }

    /// Makes prepared edits after those so far.
    pub(crate) fn extend(&mut self, edits: &SharedEdits) {
        if self.edits().is_empty() && !edits.0.is_empty() {
            self.shared = Some(edits.clone());
        } else {
            edits.0.iter().for_each(|edit| self.push(edit.clone()));
        }
    }

    /// The values of a header after the edits.
    pub(crate) fn values<'a>(&'a self, fields: &'a Fields<'a>, name: &'a HeaderName) -> impl Iterator<Item = &'a [u8]> {
        let is_kept = |field: &&Field<'_>| field.name.eq_ignore_ascii_case(name.as_ref()) && !self.removes(field.name);
        let added = self.added().filter(move |(own, _)| *own == name).map(|(_, value)| value.as_bytes());
        fields.iter().filter(is_kept).map(|field| field.value).chain(added)
    }

    fn push(&mut self, edit: Edit) {
        if let Some(shared) = self.shared.take() {
            self.own.extend_from_slice(&shared.0);
        }
        if edit.removes {
            let replaced = self.own.iter_mut().filter(|own| is_same(&own.name, edit.name.as_ref()));
            replaced.for_each(|own| own.added = None);
        }
        self.own.push(edit);
    }

    fn edits(&self) -> &[Edit] {
        self.shared.as_ref().map_or(&self.own, |shared| &shared.0)
    }

    fn removed(&self) -> impl Iterator<Item = &HeaderName> + Clone {
        self.edits().iter().filter(|edit| edit.removes).map(|edit| &edit.name)
    }

    pub(crate) fn added(&self) -> impl Iterator<Item = (&HeaderName, &HeaderValue)> {
        self.edits().iter().filter_map(|edit| Some((&edit.name, edit.added.as_ref()?)))
    }
}

impl HeaderEdits {
    /// Every name that an edit touches.
    pub(crate) fn names(&self) -> impl Iterator<Item = &HeaderName> {
        self.edits().iter().map(|edit| &edit.name)
    }

    /// The size of the added headers, with `overhead` bytes for each.
    pub(crate) fn added_bytes(&self, overhead: usize) -> usize {
        self.added().map(|(name, value)| name.as_str().len() + value.len() + overhead).sum()
    }

    /// Edits a head that Roo has serialized, from its first line to its last header line.
    pub(crate) fn apply_to_head(&self, head: &mut BytesMut) {
        if self.removed().next().is_some() {
            self.remove_lines(head);
        }
        for edit in self.edits() {
            match (&edit.added, &edit.line) {
                (Some(_), Some(line)) => head.extend_from_slice(line),
                (Some(value), None) => write_capitalized(head, edit.name.as_ref(), value.as_bytes()),
                (None, _) => {}
            }
        }
    }

    fn remove_lines(&self, head: &mut BytesMut) {
        let mut kept = line_end(head, 0).unwrap_or(head.len());
        let mut start = kept;
        while let Some(end) = line_end(head, start) {
            let line = &head[start..end];
            let is_named = |name: &HeaderName| {
                let length = name.as_str().len();
                line.get(length) == Some(&b':') && is_same(name, &line[..length])
            };
            if !self.removed().any(is_named) {
                if kept < start {
                    head.copy_within(start..end, kept);
                }
                kept += end - start;
            }
            start = end;
        }
        head.truncate(kept);
    }

    /// Edits the parsed headers of a response. Their `Connection` header cannot remove what is added.
    pub(crate) fn apply_to_fields<'a>(&'a self, fields: &mut Fields<'a>) {
        fields.remove_nominated();
        if !self.edits().is_empty() {
            fields.retain(|field| !self.removes(field.name));
        }
        for edit in self.edits() {
            let Some(value) = &edit.added else { continue };
            let mut field = match &edit.line {
                Some(line) => Field::prepared(edit.name.as_ref(), value.as_bytes(), line),
                None => Field::added(edit.name.as_ref(), value.as_bytes()),
            };
            // Only the upstream's own ID is dropped when the head is written.
            if field.kind == Kind::XRequestId {
                field.kind = Kind::EndToEnd;
            }
            fields.push(field);
        }
        if let Some(last) = self.last {
            fields.push(*last);
        }
    }

    pub(crate) fn apply_to_map(&self, headers: &mut HeaderMap) {
        remove_all(headers, self.removed());
        for (name, value) in self.added() {
            headers.append(name, value.clone());
        }
        if let Some(last) = self.last
            && let (Ok(name), Ok(value)) = (HeaderName::from_bytes(last.name), HeaderValue::from_bytes(last.value))
        {
            headers.append(name, value);
        }
    }

    #[inline(always)]
    pub(crate) fn removes(&self, name: &[u8]) -> bool {
        self.removed().any(|removed| is_same(removed, name))
    }
}

/// Removes these headers, also in their spellings with another sign for `-`.
pub(crate) fn remove_all<'a>(headers: &mut HeaderMap, names: impl Iterator<Item = &'a HeaderName> + Clone) {
    let is_named = |own: &&HeaderName| names.clone().any(|name| is_same(name, own.as_ref()));
    let found: Vec<_> = headers.keys().filter(is_named).cloned().collect();
    for name in found {
        headers.remove(name);
    }
}

#[inline(always)]
fn is_same(name: &HeaderName, other: &[u8]) -> bool {
    let normal = |byte: &u8| normalized(*byte);
    let name: &[u8] = name.as_ref();
    name.len() == other.len() && name.iter().map(normal).eq(other.iter().map(normal))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(edits: &mut HeaderEdits, name: &'static str, value: &'static str) {
        edits.set(HeaderName::from_static(name), HeaderValue::from_static(value));
    }

    fn applied(edits: &HeaderEdits) -> BytesMut {
        let mut head = BytesMut::from("GET / HTTP/1.1\r\nX_A: old\r\nX-Ab: kept\r\nX: a: kept\r\nx-c: old\r\n");
        edits.apply_to_head(&mut head);
        head
    }

    #[test]
    fn the_later_edit_wins_whether_it_is_shared_or_not() {
        let mut shared = HeaderEdits::default();
        set(&mut shared, "x-a", "shared");
        shared.remove(HeaderName::from_static("x-c"));
        let shared = shared.into_shared();
        let kept = "GET / HTTP/1.1\r\nX-Ab: kept\r\nX: a: kept\r\n";

        let mut edits = HeaderEdits::default();
        edits.extend(&shared);
        assert_eq!(applied(&edits), format!("{kept}X-A: shared\r\n"));
        set(&mut edits, "x-a", "own");
        set(&mut edits, "x-c", "own");
        assert_eq!(applied(&edits), format!("{kept}X-A: own\r\nX-C: own\r\n"));
        edits.extend(&shared);
        assert_eq!(applied(&edits), format!("{kept}X-A: shared\r\n"));
    }
}
