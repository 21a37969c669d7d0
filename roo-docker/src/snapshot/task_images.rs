//! The image that each task or container runs. [`Task`] cannot grow, so [`Service::metadata`] carries them.

use super::{Service, Task};

/// Begins the name of such an entry. The task's id follows.
const PREFIX: &str = "image:";

impl Service {
    /// The image of one of its tasks: an id or a digest, if Docker has one.
    #[must_use]
    pub fn image_of(&self, task: &Task) -> Option<&str> {
        self.metadata.get(&format!("{PREFIX}{}", task.id)).map(String::as_str)
    }

    /// The metadata that its labels give all instances.
    pub fn label_metadata(&self) -> impl Iterator<Item = (&String, &String)> {
        self.metadata.iter().filter(|(name, _)| !name.starts_with(PREFIX))
    }
}

/// Replaces the images of all tasks. `image` looks one up by the task's id.
pub(crate) fn set<'a>(services: &mut [Service], image: impl Fn(&str) -> Option<&'a String>) {
    for service in services {
        service.metadata.retain(|name, _| !name.starts_with(PREFIX));
        for task in &service.tasks {
            let image = image(&task.id).filter(|image| !image.is_empty());
            service.metadata.extend(image.map(|image| (format!("{PREFIX}{}", task.id), image.clone())));
        }
    }
}
