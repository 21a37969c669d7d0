//! The containers that Roo has served. They keep their routes while they are stopped, so their ids outlast a restart of Roo.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use roo_util::UnfinishedFile;

use crate::engine::model::container::Listed;
use crate::labels::guards;
use crate::labels::scale::RANGE;

#[derive(Default)]
pub(super) struct ServedContainers {
    ids: BTreeSet<String>,
    /// It has one id per line.
    file: Option<PathBuf>,
    has_write_failed: bool,
}

impl ServedContainers {
    pub(super) async fn load(file: Option<PathBuf>) -> Self {
        let Some(path) = &file else { return Self::default() };
        let text = tokio::fs::read_to_string(path).await.unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(%error, "cannot read {}; containers that are stopped now get no routes", path.display());
            }
            String::new()
        });
        Self { ids: text.lines().map(str::to_owned).collect(), file, has_write_failed: false }
    }

    /// Removes the stopped containers that were never served. The label `roo.scale` asks for a start by request, so it is enough.
    /// A container with a password that waits for its first start, as with `depends_on`, already protects its host.
    pub(super) fn retain(&self, listed: &mut Vec<Listed>) {
        listed.retain(|container| {
            let is_kept =
                || self.ids.contains(&container.id) || container.label(RANGE).is_some() || will_protect(container);
            !matches!(container.state.as_str(), "removing" | "dead") && (!container.is_stopped() || is_kept())
        });
    }

    /// Adds the containers that have routes now, and forgets those that are no longer `listed`.
    pub(super) async fn update(&mut self, listed: &BTreeSet<String>, routed: Vec<String>) {
        let ids = self.ids.intersection(listed).cloned().chain(routed).collect();
        let has_changed = std::mem::replace(&mut self.ids, ids) != self.ids;
        let Some(path) = self.file.as_ref().filter(|_| has_changed || self.has_write_failed) else { return };
        let written = write(path, &self.ids).await;
        if let (Err(error), false) = (&written, self.has_write_failed) {
            tracing::warn!(%error, "cannot write {}; a restart may drop the routes of stopped containers", path.display());
        }
        self.has_write_failed = written.is_err();
    }
}

fn will_protect(container: &Listed) -> bool {
    let mut labels = container.labels.iter().flatten();
    container.is_created() && labels.any(|(label, value)| guards::protects(label) && value.trim() != "none")
}

async fn write(path: &Path, ids: &BTreeSet<String>) -> io::Result<()> {
    let text: String = ids.iter().flat_map(|id| [id, "\n"]).collect();
    let path = path.to_owned();
    tokio::task::spawn_blocking(move || UnfinishedFile::write_whole(&path, 0o666, text.as_bytes())).await?
}
