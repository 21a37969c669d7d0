//! Writes to a route: the confirmation before, and the report after.

use bytes::Bytes;
use roo_route::{Route, RouteError, RuleKey};

use super::document::Document;
use super::not_found;
use crate::cli::client::ClientArgs;
use crate::cli::output;
use crate::cli::prompt::Confirmation;
use crate::error::Failure;
use crate::features::routes::apply::model::EntryKind;
use crate::features::routes::cli::entry::{self, Previous, WriteOptions};
use crate::features::routes::file::shown;
use crate::features::routes::literals;
use crate::input;
use crate::store::keys;

/// Stores `value` as the route of `rule`, or removes the route if there is no value.
pub(crate) async fn write(
    client: &ClientArgs,
    rule: &RuleKey,
    value: Option<Bytes>,
    options: WriteOptions<'_>,
    confirmation: Confirmation,
) -> Result<(), Failure> {
    let value = value.map(|value| shown::document(EntryKind::Route, &value).map_or(value, Bytes::from));
    value.as_deref().map_or(Ok(()), refuse_private_key)?;

    let key = keys::rule(rule);
    let previous = entry::previous(client, key.as_str()).await?;
    if matches!((&previous, &value, options.if_revision), (Previous::Absent, None, None)) {
        return Err(not_found(rule));
    }

    let change = Change::new(rule, &previous, value.as_deref());
    let confirmation = confirmation.for_revision(previous.revision().filter(|_| options.if_revision.is_none()));
    let response = entry::write(client, key.as_str(), value, options, confirmation).await?;
    client.done(&response, "")?;
    change.report(client);
    print_warnings(&response);
    Ok(())
}

/// Prints the `warnings` of a response on stderr.
pub(crate) fn print_warnings(response: &[u8]) {
    /// The field that several responses have.
    #[derive(serde::Deserialize)]
    struct ResponseWarnings {
        warnings: Vec<String>,
    }
    serde_json::from_slice(response)
        .into_iter()
        .flat_map(|ResponseWarnings { warnings }| warnings)
        .for_each(output::warn);
}

/// Keeps a private key in a route document from being sent. The node would refuse it, but the API may be plain HTTP.
pub(crate) fn refuse_private_key(value: &[u8]) -> Result<(), Failure> {
    match Route::parse_new(input::text::decode_lossy(value).as_bytes()) {
        Err(error @ RouteError::PrivateKey { .. }) => Err(Failure::Usage(error.to_string())),
        _ => Ok(()),
    }
}

/// What a write does to a route.
pub(crate) struct Change {
    rule: RuleKey,
    kind: Kind,
}

enum Kind {
    Add(Document),
    Replace {
        old: Document,
        new: Document,
    },
    Remove(Document),
    /// The previous route could not be read, or the new value is not a route that this version knows.
    Unknown,
    /// A delete of a route that does not exist.
    Nothing,
}

impl Change {
    /// `value` is `None` for a delete.
    pub(crate) fn new(rule: &RuleKey, previous: &Previous, value: Option<&[u8]>) -> Self {
        let old = |value: &[u8]| Document::parse(value).unwrap_or_default();
        let kind = match (previous, value.map(Document::parse)) {
            (Previous::Absent, None) => Kind::Nothing,
            (Previous::Absent, Some(Some(new))) => Kind::Add(new),
            (Previous::Present { value, .. }, Some(Some(new))) => Kind::Replace { old: old(value), new },
            (Previous::Present { value, .. }, None) => Kind::Remove(old(value)),
            (Previous::Unknown, None) => Kind::Remove(Document::default()),
            (Previous::Unknown, Some(_)) | (_, Some(None)) => Kind::Unknown,
        };
        Self { rule: rule.clone(), kind }
    }

    /// Reports on stderr what the write did. The node's warnings name the protections that it has dropped.
    pub(crate) fn report(&self, client: &ClientArgs) {
        let rule = &self.rule;
        match &self.kind {
            Kind::Add(new) => client.report(format_args!("added route {rule} -> {}{}", new.target(), suffix(new))),
            Kind::Replace { old, new } if old == new => client.report(format_args!("route {rule} is unchanged")),
            Kind::Replace { old, new } => {
                client.report(format_args!("replaced route {rule} -> {}{}", new.target(), suffix(new)));
                old.differences_in(new).iter().for_each(|line| client.report(line));
            }
            Kind::Remove(old) => client.report(format_args!("removed route {rule}{}", suffix(old))),
            Kind::Unknown => client.report(format_args!(
                "wrote route {rule}; it replaces any previous settings, which could not be compared"
            )),
            Kind::Nothing => {}
        }

        // For some ports the node has a warning with the same text.
        if matches!(self.kind, Kind::Add(_))
            && literals::in_rule(rule).is_none()
            && let Some(note) = literals::needs_sni(rule)
        {
            client.report(format_args!("  it {note}"));
        }
    }
}

/// ` (mTLS)`, or nothing for a route without protection.
fn suffix(document: &Document) -> String {
    let protections = document.protections();
    if protections.is_empty() { String::new() } else { format!(" ({})", protections.join(", ")) }
}
