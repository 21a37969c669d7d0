//! The image of a task or container travels in its instance's metadata to each node's response cache.

use std::collections::BTreeMap;

use roo_discovery::{Instance, Metadata};
use roo_docker::Task;

const IMAGE: &str = "image";

/// Adds the task's image, if it fits.
pub(super) fn with_image(metadata: Metadata, task: Option<&Task>) -> Metadata {
    let Some(image) = task.and_then(|task| task.image.as_deref()) else { return metadata };
    let mut pairs = BTreeMap::from(metadata.clone());
    pairs.insert(IMAGE.to_owned(), image.to_owned());
    Metadata::try_new(pairs).unwrap_or(metadata)
}

pub(crate) fn image(instance: &Instance) -> Option<&str> {
    instance.metadata.value(IMAGE).filter(|_| super::writes(instance.source.as_str()))
}

/// The instance's metadata without what [`with_image`] has added.
pub(crate) fn without_image(instance: &Instance) -> BTreeMap<String, String> {
    let mut pairs = BTreeMap::from(instance.metadata.clone());
    if image(instance).is_some() {
        pairs.remove(IMAGE);
    }
    pairs
}
