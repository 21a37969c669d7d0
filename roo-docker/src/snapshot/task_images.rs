//! The image that each task or container runs. [`Task`] cannot grow, so [`Service::metadata`] carries them.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serializer;

use super::{Service, Task};

/// Begins the name of such an entry. The task's id follows.
const PREFIX: &str = "image:";

/// The entry with the images that a scaled service would start, separated by spaces.
const NEXT: &str = "image:next";

impl Service {
    /// The image of one of its tasks: an id or a digest, if Docker has one.
    #[must_use]
    pub fn image_of(&self, task: &Task) -> Option<&str> {
        self.metadata.get(&format!("{PREFIX}{}", task.id)).map(String::as_str)
    }

    /// If it is scaled, the images that a start would run: that of its spec, or those of its containers.
    pub fn next_images(&self) -> impl Iterator<Item = &str> {
        self.metadata.get(NEXT).into_iter().flat_map(|images| images.split_whitespace())
    }

    /// The metadata that its labels give all instances.
    pub fn label_metadata(&self) -> impl Iterator<Item = (&String, &String)> {
        from_labels(&self.metadata)
    }
}

fn from_labels(metadata: &BTreeMap<String, String>) -> impl Iterator<Item = (&String, &String)> {
    metadata.iter().filter(|(name, _)| !name.starts_with(PREFIX))
}

pub(super) fn lacks_labels(metadata: &BTreeMap<String, String>) -> bool {
    from_labels(metadata).next().is_none()
}

pub(super) fn serialize_labels<S: Serializer>(
    metadata: &BTreeMap<String, String>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_map(from_labels(metadata))
}

/// Replaces the images of all tasks. `image` looks one up by the task's id.
pub(crate) fn set<'a>(services: &mut [Service], image: impl Fn(&str) -> Option<&'a String>) {
    for service in services {
        service.metadata.retain(|name, _| !name.starts_with(PREFIX) || name == NEXT);
        for task in &service.tasks {
            let image = image(&task.id).filter(|image| !image.is_empty());
            service.metadata.extend(image.map(|image| (format!("{PREFIX}{}", task.id), image.clone())));
        }
    }
}

/// Replaces the [next images](Service::next_images). `images` is by the id of a container or of a Swarm service.
pub(crate) fn set_next(services: &mut [Service], images: &BTreeMap<String, String>) {
    for service in services {
        let Some(scale) = &service.scale else { continue };
        let ids = scale.containers.iter().map(|container| &container.id).chain([&service.id]);
        let next: BTreeSet<&str> = ids.filter_map(|id| images.get(id)).map(String::as_str).collect();
        service.metadata.insert(NEXT.to_owned(), Vec::from_iter(next).join(" "));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::Service;

    #[test]
    fn the_serialized_metadata_has_no_images() {
        let mut service = Service::default();
        service.metadata.insert("image:task1".to_owned(), "sha256:aa".to_owned());
        assert_eq!(json!(service).get("metadata"), None);
        service.metadata.insert("metrics.port".to_owned(), "9100".to_owned());
        assert_eq!(json!(service)["metadata"], json!({ "metrics.port": "9100" }));
    }
}
