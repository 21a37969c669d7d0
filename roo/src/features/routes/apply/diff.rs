//! The fields in which two documents differ.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::features::routes::apply::model::FieldChange;
use crate::features::routes::secrets;

/// Both documents have their secrets, and the result has none. Null stands for no document.
pub(crate) fn fields(old: &Value, new: &Value) -> Vec<FieldChange> {
    let redacted = [old, new].map(|document| secrets::redacted(document.clone()));
    let [old, new, from, to] = [old, new, &redacted[0], &redacted[1]].map(flatten);
    let names: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let shown = |fields: &BTreeMap<String, &Value>, name: &str| fields.get(name).copied().cloned().unwrap_or_default();
    let differing = names.into_iter().filter(|name| *name != "source" && old.get(*name) != new.get(*name));
    differing.map(|name| FieldChange { field: name.clone(), from: shown(&from, name), to: shown(&to, name) }).collect()
}

fn flatten(document: &Value) -> BTreeMap<String, &Value> {
    let mut open: Vec<_> =
        document.as_object().into_iter().flatten().map(|(name, value)| (name.clone(), value)).collect();
    let mut fields = BTreeMap::new();
    while let Some((path, value)) = open.pop() {
        match value.as_object().filter(|members| !members.is_empty()) {
            Some(members) => open.extend(members.iter().map(|(name, value)| (format!("{path}.{name}"), value))),
            None => drop(fields.insert(path, value)),
        }
    }
    fields
}
