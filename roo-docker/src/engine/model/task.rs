//! A task in the response to `GET /tasks`.

use serde::Deserialize;

use crate::labels::description::fingerprint;

/// A task as the engine lists it.
#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Listed {
    #[serde(rename = "ID")]
    pub(crate) id: String,
    #[serde(rename = "ServiceID", default)]
    pub(crate) service: String,
    #[serde(rename = "NodeID", default)]
    pub(crate) node: String,
    /// Zero in a global service.
    #[serde(default)]
    pub(crate) slot: u64,
    #[serde(rename = "Spec", default)]
    pub(crate) image: TaskImage,
    #[serde(default)]
    pub(crate) status: Status,
    #[serde(default)]
    pub(crate) desired_state: String,
    /// RFC 3339.
    #[serde(default)]
    pub(crate) created_at: String,
    /// RFC 3339. Changes with the desired state and with the status.
    #[serde(default)]
    pub(crate) updated_at: String,
    #[serde(default)]
    pub(crate) networks_attachments: Option<Vec<ListedAttachment>>,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Status {
    #[serde(default)]
    pub(crate) state: String,
    #[serde(default)]
    pub(crate) err: String,
    /// RFC 3339 in UTC, so later times sort last.
    #[serde(default)]
    pub(crate) timestamp: String,
    #[serde(default)]
    pub(crate) container_status: Option<ContainerStatus>,
}

#[derive(Debug, Clone, Deserialize)]
pub(crate) struct ContainerStatus {
    #[serde(rename = "ContainerID", default)]
    pub(crate) id: String,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct ListedAttachment {
    pub(crate) network: Network,
    #[serde(default)]
    pub(crate) addresses: Option<Vec<String>>,
}

#[derive(Debug, Clone, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Network {
    #[serde(default)]
    pub(crate) spec: NetworkSpec,
}

#[derive(Debug, Clone, Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct NetworkSpec {
    #[serde(default)]
    pub(crate) name: String,
    #[serde(default)]
    pub(crate) ingress: bool,
}

/// What tells the image of a task from others; empty if its spec names none.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(from = "serde_json::Value")]
pub(crate) struct TaskImage(pub(crate) String);

impl From<serde_json::Value> for TaskImage {
    /// A tag without a digest may name another image after each change of the template.
    fn from(spec: serde_json::Value) -> Self {
        let name = spec["ContainerSpec"]["Image"].as_str().unwrap_or_default();
        Self(match name.split_once('@') {
            Some((_, digest)) => digest.to_owned(),
            None if name.is_empty() => String::new(),
            None => format!("{name}#{:x}", fingerprint(&spec)),
        })
    }
}
