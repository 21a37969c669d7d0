//! Findings about the backups of another cluster, beside which a new node waits. See `cluster::forgotten_volume`.

use std::path::PathBuf;

use parking_lot::Mutex;
use roo_kv::Store;
use roo_route::ShellWord;

use super::accepted::Acceptances;
use super::finding::{Finding, Severity};
use crate::model::check::Check;

/// Empty unless this node waits.
static AWAITED: Mutex<Vec<ForeignBackup>> = Mutex::new(Vec::new());

/// The newest backup of one cluster.
#[derive(Clone)]
pub(crate) struct ForeignBackup {
    /// As the file's name has it.
    pub(crate) cluster: String,
    pub(crate) path: PathBuf,
}

/// Reports those of `backups` whose findings no administrator has accepted. Returns whether there are any.
pub(crate) async fn report(store: &Store, mut backups: Vec<ForeignBackup>) -> bool {
    let acceptances = Acceptances::read(store).await;
    backups.retain(|backup| !acceptances.covers(&finding(backup)));

    let mut awaited = AWAITED.lock();
    *awaited = backups;
    !awaited.is_empty()
}

pub(super) fn findings() -> Vec<Finding> {
    AWAITED.lock().iter().map(finding).collect()
}

/// It names no node, so one acceptance holds for all nodes that have backups of that cluster.
fn finding(ForeignBackup { cluster, path }: &ForeignBackup) -> Finding {
    let message = format!(
        "--backup-dir has a backup of another cluster, {cluster}; it may hold policies, passwords and routes that this new \
         cluster lacks, so no site is served yet"
    );
    let fix = format!(
        "run `roo restore {}` on the node with that file. The node needs that cluster's secret: if it has another, first start \
         it with an empty data directory and the old secret. If Roo generated that, set ROO_SECRET_FILE={}. To start without \
         the backup's data, accept this finding, or move the backups away",
        ShellWord(path.display()),
        ShellWord(path.with_added_extension("secret").display())
    );
    super::volumes::with_id(
        Finding::new(Check::Docker, Severity::Warning, message, fix).about(format!("backup/{cluster}")),
    )
}
