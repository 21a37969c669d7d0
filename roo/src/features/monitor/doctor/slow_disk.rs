//! The check for a disk whose syncs are slow enough to disturb elections.

use crate::features::monitor::Monitor;
use crate::features::monitor::calls::Node;
use crate::features::monitor::finding::{Finding, Severity};
use crate::model::check::Check;

pub(super) fn check(monitor: &Monitor) -> Option<Finding> {
    let sync_time = monitor.store.slow_sync_time()?;
    let node = Node::own(&monitor.store.status());

    let message = format!(
        "{node} has a slow disk: its last syncs in {} took about {} ms each, which delays writes and can make elections fail",
        monitor.settings.data_dir.display(),
        sync_time.as_millis()
    );
    let fix = "move --data-dir to a faster disk, or reduce other I/O on this one; three fast writes clear this warning";
    Some(Finding::new(Check::Disk, Severity::Warning, message, fix).about(node.id))
}
