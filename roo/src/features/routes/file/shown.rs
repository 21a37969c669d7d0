//! Recognises what `roo route show --json` and `roo policy show --json` print, so that it can be written back.

use serde_json::Value;

use crate::features::routes::apply::model::EntryKind;
use crate::input::yaml::Node;
use crate::store::keys::ROUTE_PREFIX;

/// For each kind: the member with its name, and that with its document. Neither is a field of a document.
const MEMBERS: [(EntryKind, &str, &str); 2] =
    [(EntryKind::Route, "key", "route"), (EntryKind::Policy, "name", "policy")];

/// The names and documents, if `root` is such output or a list of it.
pub(super) fn entries(root: &Node) -> Option<Vec<(EntryKind, &str, &Node)>> {
    let all: Option<Vec<_>> = root.items().iter().map(entry).collect();
    all.filter(|all| !all.is_empty())
}

fn entry(node: &Node) -> Option<(EntryKind, &str, &Node)> {
    MEMBERS.into_iter().find_map(|(kind, name, document)| {
        let name = node.get(name)?.text()?;
        Some((kind, name.strip_prefix(ROUTE_PREFIX).unwrap_or(name), node.get(document)?))
    })
}

/// The document in `text`, if that is such output for this `kind`.
pub(crate) fn document(kind: EntryKind, text: &[u8]) -> Option<String> {
    let (_, name, document) = MEMBERS.into_iter().find(|(own, ..)| *own == kind)?;
    let shown: Value = crate::input::json::parse_with_comments(text).ok()?;
    (shown[name].is_string() && shown[document].is_object()).then(|| shown[document].to_string())
}
