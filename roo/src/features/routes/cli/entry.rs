//! API calls on entries of the store, shared by `roo kv`, `roo route` and `roo txn`.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use http::response::Parts;
use http::{Method, StatusCode};

use crate::cli::cause;
use crate::cli::client::{ClientArgs, escape};
use crate::cli::prompt::Confirmation;
use crate::error::Failure;
use crate::model::store::{Entry, KeyPage, Listed};

/// What a key holds before a write.
pub(crate) enum Previous {
    Absent,
    Present {
        value: Bytes,
        revision: Option<u64>,
    },
    /// The node did not say, usually because the token may write the key but not read it.
    Unknown,
}

impl Previous {
    /// As `prev_revision` takes it; `None` if it is not known.
    pub(crate) fn revision(&self) -> Option<u64> {
        match self {
            Self::Absent => Some(0),
            Self::Present { revision, .. } => *revision,
            Self::Unknown => None,
        }
    }
}

/// The options of a write.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct WriteOptions<'a> {
    /// Write only if the key was last modified at this revision; 0 means that it must not exist.
    pub(crate) if_revision: Option<u64>,
    pub(crate) lease: Option<&'a str>,
}

pub(crate) fn path(key: &str) -> String {
    format!("/roo/v1/kv/{}", escape(key))
}

pub(crate) async fn previous(client: &ClientArgs, key: &str) -> Result<Previous, Failure> {
    let (head, value) = client.request(Method::GET, &path(key), Bytes::new()).await?;
    Ok(match head.status {
        StatusCode::OK => Previous::Present { value, revision: number(&head, "mod-revision") },
        StatusCode::NOT_FOUND => Previous::Absent,
        // The write would wait just as long for the same error.
        StatusCode::SERVICE_UNAVAILABLE => return Err(cause::refusal(head.status, &value)),
        _ => Previous::Unknown,
    })
}

/// Puts `value`, or deletes the key if there is none. Returns the response body.
pub(crate) async fn write(
    client: &ClientArgs,
    key: &str,
    value: Option<Bytes>,
    options: WriteOptions<'_>,
    mut confirmation: Confirmation,
) -> Result<Bytes, Failure> {
    let condition = options.if_revision.map(|revision| format!("prev_revision={revision}"));
    let lease = options.lease.map(|id| format!("lease={}", escape(id)));
    let query: Vec<String> = condition.into_iter().chain(lease).collect();
    let path = if query.is_empty() { path(key) } else { format!("{}?{}", path(key), query.join("&")) };
    match value {
        Some(value) => confirmation.send(client, Method::PUT, &path, value).await,
        None => confirmation.send(client, Method::DELETE, &path, Bytes::new()).await,
    }
}

/// All entries under `prefix`, with their values in base64. `level` is the read consistency level.
pub(crate) async fn scan(client: &ClientArgs, prefix: &str, level: &str) -> Result<BTreeMap<String, String>, Failure> {
    let values =
        scan_pages(client, prefix, &format!("level={level}")).await?.into_iter().map(|(key, listed)| match listed {
            Listed::Value(value) => (key, value),
            Listed::Entry(entry) => (key, entry.value),
        });
    Ok(values.collect())
}

/// As [`scan`], with the revisions.
pub(crate) async fn scan_entries(client: &ClientArgs, prefix: &str, level: &str) -> Result<Vec<Entry>, Failure> {
    let all = scan_pages(client, prefix, &format!("level={level}&meta=true")).await?;
    Ok(all
        .into_values()
        .filter_map(|listed| if let Listed::Entry(entry) = listed { Some(entry) } else { None })
        .collect())
}

async fn scan_pages(client: &ClientArgs, prefix: &str, query: &str) -> Result<BTreeMap<String, Listed>, Failure> {
    let mut all = BTreeMap::new();
    let mut cursor = Some(String::new());
    while let Some(after) = cursor {
        let path = format!("/roo/v1/kvs/{}?limit=1000&{query}&cursor={}", escape(prefix), escape(&after));
        let page: KeyPage = client.json(&path).await?;
        all.extend(page.results);
        cursor = page.cursor;
    }
    Ok(all)
}

/// The bytes of a value that the API returned in base64.
pub(crate) fn decoded(base64: &str) -> Vec<u8> {
    STANDARD.decode(base64).unwrap_or_default()
}

/// The number in the response header `x-roo-{name}`.
pub(crate) fn number(head: &Parts, name: &str) -> Option<u64> {
    head.headers.get(format!("x-roo-{name}"))?.to_str().ok()?.parse().ok()
}
