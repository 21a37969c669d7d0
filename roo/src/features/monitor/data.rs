//! Findings about data that may get lost: a second cluster, data that was set aside, and a deleted data directory.

use std::path::Path;

use roo_kv::Status;

use super::Monitor;
use super::calls::Node;
use super::finding::{Finding, Severity};
use crate::model::check::Check;

impl Monitor {
    pub(super) fn data_findings(&self, status: &Status) -> Vec<Finding> {
        let node = Node::own(status);
        let mut findings = self.set_aside_findings(&node);
        findings.extend(self.deleted_data_finding(&node));
        findings.extend(self.volume_findings());
        // Without a leader, the node's wait names the other cluster.
        if status.leader.is_some() {
            findings.extend(self.foreign_cluster_findings(&node));
        }
        if status.is_ready() {
            findings.extend(self.diverged_peer_findings(&node));
        }
        findings
    }

    fn diverged_peer_findings(&self, node: &Node) -> Vec<Finding> {
        let findings = self.store.diverged_peers().into_iter().map(|(peer, choice)| {
            Finding::new(Check::Quorum, Severity::Error, format!("{node} needs {}", choice.reason()), choice.fix())
                .about(peer)
        });
        findings.collect()
    }

    fn foreign_cluster_findings(&self, node: &Node) -> Vec<Finding> {
        let findings = self.store.foreign_clusters().into_iter().map(|(cluster, address)| {
            let comparison = self.store.foreign_cluster_comparison(&address);
            let message =
                format!("{node} has a peer at {address} that belongs to another cluster, {cluster}: {comparison}");
            Finding::new(Check::Quorum, Severity::Error, message, self.store.foreign_cluster_fix(&address))
                .about(cluster)
        });
        findings.collect()
    }

    fn set_aside_findings(&self, node: &Node) -> Vec<Finding> {
        let findings = self.store.set_aside_directories().into_iter().map(|path| {
            let message = format!(
                "{node} has set data aside in {}, after a rescue or because its history differed from the leader's; \
                 that directory may hold writes, such as passwords, that the cluster lacks",
                path.display()
            );
            let fix = format!(
                "check your routes and tokens, and write again what is missing; \"Data that was set aside\" in \
                 docs/reference/cluster.md says how to read the directory. Then delete it: run `{}` as root on that node's \
                 machine",
                delete_command(&path)
            );
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            Finding::new(Check::Disk, Severity::Warning, message, fix).about(format!("{}/{name}", node.id))
        });
        findings.collect()
    }

    fn deleted_data_finding(&self, node: &Node) -> Option<Finding> {
        self.store.is_data_deleted().then(|| {
            let message = format!(
                "the data of {node} in {} was deleted while the node runs; its next start finds nothing",
                self.settings.data_dir.display()
            );
            let fix = "run `roo backup FILE` now, before the node stops, and save its secret. Then restart the node with \
                       an empty data directory: a member joins its cluster again, and a single node needs `roo restore FILE`";
            Finding::new(Check::Disk, Severity::Error, message, fix).about(format!("{}/deleted", node.id))
        })
    }
}

/// Roo's image has no `rm`, so the host's `rm` deletes the directory there.
fn delete_command(directory: &Path) -> String {
    let root = if Path::new("/bin/rm").exists() { None } else { roo_docker::container_root() };
    let absolute = std::path::absolute(directory).unwrap_or_else(|_| directory.to_owned());
    let escaped = absolute.to_string_lossy().replace('\'', r"'\''");
    format!("rm -r {}'{escaped}'", root.unwrap_or_default())
}
