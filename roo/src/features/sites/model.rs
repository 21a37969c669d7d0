//! Published sites.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::model::Time;

/// One version of a site.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "SiteManifest")]
pub(crate) struct Manifest {
    /// By path without a first slash, then by content coding: `identity`, and any of `br`, `gzip` and `zstd`.
    pub(crate) files: BTreeMap<String, BTreeMap<String, Blob>>,
}

/// A file in one content coding.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "SiteBlob")]
pub(crate) struct Blob {
    pub(crate) size: usize,
    /// The SHA-256 of every 262,144 bytes and of the rest, in lower-case hexadecimal.
    pub(crate) chunks: Vec<String>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct SiteList {
    pub(crate) sites: Vec<Site>,
    /// What all sites take in the store.
    pub(crate) stored_bytes: usize,
    /// `--site-bytes`.
    pub(crate) bytes_max: usize,
}

#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Site {
    pub(crate) name: String,
    /// `null` until a publish has finished.
    pub(crate) current: Option<SiteVersion>,
    pub(crate) previous: Option<SiteVersion>,
    /// Both versions with their compressed variants, recently deleted files, and unfinished uploads.
    pub(crate) stored_bytes: usize,
}

#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub(crate) struct SiteVersion {
    /// The same for the same files.
    pub(crate) id: String,
    pub(crate) published: Time,
    /// The name of the token.
    pub(crate) by: String,
    pub(crate) files: usize,
    /// Bytes of the files without their compressed variants.
    pub(crate) size: usize,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct SitePublished {
    /// The chunks to upload before the same request can succeed. Empty if the version is published.
    pub(crate) missing: Vec<String>,
    /// The `id` of the version.
    pub(crate) version: String,
    /// Whether this request changed the site.
    pub(crate) changed: bool,
    /// Set if the new version lacks the `index.html` of the one that it replaced.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) warnings: Vec<String>,
}
