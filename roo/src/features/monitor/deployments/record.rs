//! What is stored about one service, and which changes of it are deployments. Pure; times are Unix seconds.

use std::collections::BTreeMap;

use roo_docker::Release;
use serde::{Deserialize, Serialize};

use crate::model::deployment::Deployment;

const DEPLOYMENTS_MAX: usize = 50;
const NAME_BYTES_MAX: usize = 255;
/// As `docker images` shortens an ID.
const ID_CHARS: usize = 12;

/// It is stored, so new fields need a default.
#[derive(Debug, Default, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct DeploymentHistory {
    /// When Roo first saw the service.
    pub(super) since: u64,
    /// The current image by source: the swarm, or the node that has the containers.
    images: BTreeMap<String, Image>,
    /// What the last deployment has replaced, and with what.
    last_change: Option<(Image, Image)>,
    /// Oldest first.
    pub(super) deployments: Vec<Deployment>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct Image {
    name: String,
    id: Option<String>,
}

/// A service as one source reports it now.
pub(super) struct Observation<'a> {
    pub(super) service: &'a str,
    pub(super) source: &'a str,
    pub(super) release: &'a Release,
    /// Whether this process has seen the service with other settings just before.
    pub(super) has_new_settings: bool,
    /// Whether no task of another release is running.
    pub(super) is_rolled_out: bool,
    pub(super) rules: Vec<String>,
}

impl DeploymentHistory {
    pub(super) fn decode(value: &[u8]) -> Option<Self> {
        serde_json::from_slice(value).ok()
    }

    /// Adds a deployment if the service has changed, and notes when a rollback has finished. The first start is no deployment.
    pub(super) fn observe(&mut self, seen: Observation<'_>, now: u64) {
        let is_rolled_out = seen.is_rolled_out;
        let is_new = self.add_deployment(seen, now);

        if let Some(rollback) = self.deployments.last_mut().filter(|last| last.unfinished && is_rolled_out) {
            rollback.unfinished = false;
            // The nodes divide their traffic at both times, so a later end needs a second of its own.
            rollback.finished = Some(if is_new { rollback.time } else { now.max(rollback.time + 1) });
        }
    }

    /// Returns whether it has added one.
    fn add_deployment(&mut self, seen: Observation<'_>, now: u64) -> bool {
        if self.images.is_empty() {
            self.since = now;
        }

        let image = Image::of(seen.release);
        let former = self.images.entry(seen.source.to_owned()).or_insert_with(|| image.clone());
        if former.is_same(&image) && !seen.has_new_settings {
            return false;
        }
        let former = std::mem::replace(former, image.clone());

        // Containers of one service on several machines are updated one machine after the other.
        let is_new_image = !former.is_same(&image);
        let last_change = self.last_change.as_ref().filter(|_| is_new_image);
        if last_change.is_some_and(|(from, to)| from.is_same(&former) && to.is_same(&image)) {
            return false;
        }

        // After a rollback, a return to the replaced image is a second attempt.
        let last = self.deployments.last();
        let is_return =
            last_change.is_some_and(|(from, _)| from.is_same(&image)) && last.is_some_and(|it| !it.rollback);
        let has_tag_moved = is_new_image && former.name == image.name;
        let rollback = seen.release.is_rollback || is_return;
        self.deployments.push(Deployment {
            service: seen.service.to_owned(),
            // The time identifies a deployment in the nodes' traffic.
            time: now.max(last.map_or(0, |it| it.time + 1)),
            rollback,
            from: former.describe(has_tag_moved),
            to: image.describe(has_tag_moved),
            rules: seen.rules,
            unfinished: rollback,
            finished: None,
        });

        self.last_change = Some((former, image));
        if self.deployments.len() > DEPLOYMENTS_MAX {
            self.deployments.remove(0);
        }
        true
    }
}

impl Image {
    fn of(release: &Release) -> Self {
        let short = |text: &str| text[..text.floor_char_boundary(NAME_BYTES_MAX)].to_owned();
        Self { name: short(&release.image), id: release.image_id.as_deref().map(short) }
    }

    /// Docker lists a container by its image's ID once the tag has moved, so the ID decides where both have one.
    fn is_same(&self, other: &Self) -> bool {
        match (&self.id, &other.id) {
            (Some(own), Some(other)) => own == other,
            _ => self.name == other.name,
        }
    }

    /// `shop:2`, or `with_id` `shop:latest@3f57d9401f8d`.
    fn describe(&self, with_id: bool) -> String {
        let short = |id: &str| id.trim_start_matches("sha256:").chars().take(ID_CHARS).collect::<String>();
        match &self.id {
            Some(id) if *id == self.name => short(id),
            Some(id) if with_id => format!("{}@{}", self.name, short(id)),
            _ => self.name.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each step is `SOURCE NAME ID`, with `-` for no ID, and then perhaps `settings` or `rollback`.
    fn deployments(steps: &[&str]) -> Vec<String> {
        let mut record = DeploymentHistory::default();
        for step in steps {
            let words: Vec<&str> = step.split(' ').collect();
            let release = Release {
                image: words[1].to_owned(),
                image_id: Some(words[2].to_owned()).filter(|id| id != "-"),
                settings: 0,
                is_rollback: words.contains(&"rollback"),
            };
            let has_new_settings = words.contains(&"settings");
            let seen = Observation {
                service: "web",
                source: words[0],
                release: &release,
                has_new_settings,
                is_rolled_out: true,
                rules: Vec::new(),
            };
            record.observe(seen, 1000);
        }

        assert!(record.deployments.is_sorted_by(|a, b| a.time < b.time));
        let line = |it: &Deployment| format!("{} {} {}", it.from, if it.rollback { "back" } else { "to" }, it.to);
        record.deployments.iter().map(line).collect()
    }

    #[test]
    fn changes_of_the_image_or_the_settings_are_deployments() {
        let cases: [(&[&str], &[&str]); 7] = [
            (&["a s:1 -", "a s:1 -", "b s:2 -"], &[]),
            (&["a s:1 -", "a s:2 -", "a s:1 -", "a s:2 -"], &["s:1 to s:2", "s:2 back s:1", "s:1 to s:2"]),
            (&["a s:1 -", "a s:1 - settings", "a s:1 - settings rollback"], &["s:1 to s:1", "s:1 back s:1"]),
            (&["a s sha256:11", "a sha256:11 sha256:11", "a s sha256:22"], &["s@11 to s@22"]),
            (&["a sha256:11 sha256:11", "a s sha256:22"], &["11 to s"]),
            (&["a s:1 -", "b s:1 -", "a s:2 -", "b s:2 -"], &["s:1 to s:2"]),
            (&["a s:1 -", "a s:1 sha256:11"], &[]),
        ];
        for (steps, expected) in cases {
            assert_eq!(deployments(steps), expected, "{steps:?}");
        }
    }
}
