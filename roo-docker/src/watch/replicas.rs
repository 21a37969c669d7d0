//! Groups containers into services. A container gets requests only under its own labels.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use crate::engine::model::ContainerEvent;
use crate::engine::model::container::Listed;
use crate::labels;
use crate::snapshot::{Problem, ProblemKind, Release, Severity};
use crate::translate::LabelSources;
use crate::watch::container_services::SWARM_TASK;
use crate::watch::events::Stopping;

const SERVICE: &str = "com.docker.compose.service";
const NUMBER: &str = "com.docker.compose.container-number";

impl Listed {
    /// The name of its service; `None` for a Swarm task and for a container of `docker compose run`.
    pub(super) fn service(&self) -> Option<String> {
        let runs_once = self.label("com.docker.compose.oneoff").is_some_and(|text| text.eq_ignore_ascii_case("true"));
        if self.label(SWARM_TASK).is_some() || runs_once {
            return None;
        }
        compose_service(|label| self.label(label)).or_else(|| self.name().map(without_dots))
    }

    pub(super) fn name(&self) -> Option<&str> {
        self.names.first().map(|name| name.trim_start_matches('/'))
    }

    /// The labels and variables that Roo reads, misspelled ones included.
    pub(super) fn routing(&self, sources: &LabelSources) -> Vec<(&String, &String)> {
        let is_read =
            |label: &str| match label.to_ascii_lowercase().trim_start_matches("com.").split(['.', '-', '_']).next() {
                Some("roo") => true,
                Some("traefik") => sources.traefik,
                _ => labels::is_known(label),
            };
        self.labels.iter().flatten().filter(|(label, _)| is_read(label)).chain(&self.environment).collect()
    }
}

/// The instance that the container of an event is, if it is no Swarm task.
pub(super) fn instance(event: &ContainerEvent) -> Option<Stopping> {
    let label = |name: &str| event.attributes.get(name).map(String::as_str);
    let service = compose_service(label).or_else(|| label("name").map(without_dots))?;
    Some(Stopping { service, task: event.container.clone() })
}

/// The containers of each service, by id.
pub(super) fn group(mut listed: Vec<Listed>) -> BTreeMap<String, Vec<Listed>> {
    listed.sort_by(|a, b| a.id.cmp(&b.id));
    let is_replica = |container: &Listed| is_created_by_compose(|label| container.label(label));
    let of_compose: BTreeSet<String> =
        listed.iter().filter(|one| is_replica(one)).filter_map(Listed::service).collect();
    let mut services: BTreeMap<String, Vec<Listed>> = BTreeMap::new();
    for container in listed {
        let service = match container.service() {
            Some(name) if of_compose.contains(&name) && !is_replica(&container) => container.name().map(without_dots),
            name => name,
        };
        if let Some(service) = service {
            services.entry(service).or_default().push(container);
        }
    }
    services
}

/// Keeps the containers that have the labels of the newest one that `serves`, or else of the newest one. Returns a warning
/// about the other labelled containers.
pub(super) fn retain_current(
    service: &str,
    containers: &mut Vec<Listed>,
    sources: &LabelSources,
    serves: impl Fn(&Listed) -> bool,
) -> Option<Problem> {
    let is_labelled = |one: &&Listed| !one.routing(sources).is_empty();
    let number = |one: &Listed| one.label(NUMBER).and_then(|number| number.parse::<u64>().ok());
    let rank = |one: &&Listed| (!one.is_stopped(), serves(one), one.created, number(one));
    let current = containers.iter().filter(is_labelled).max_by_key(rank)?.clone();
    let routing = current.routing(sources);
    let others: Vec<Listed> = containers.extract_if(.., |one| one.routing(sources) != routing).collect();
    let names: Vec<&str> =
        others.iter().filter(is_labelled).filter(|one| !one.is_stopped()).filter_map(Listed::name).collect();
    (!names.is_empty()).then(|| Problem {
        service: service.to_owned(),
        label: SERVICE.to_owned(),
        message: format!(
            "no requests go to {}, because its labels differ from those of {}; remove the outdated containers",
            names.join(", "),
            current.name().unwrap_or(&current.id)
        ),
        severity: Severity::Warning,
        kind: ProblemKind::Plain,
    })
}

/// The release of the newest container that is not stopped, or else of the newest one.
pub(super) fn release(containers: &[Listed]) -> Option<Release> {
    let newest = containers.iter().max_by_key(|container| (!container.is_stopped(), container.created))?;
    let image = newest.image.split('@').next().filter(|image| !image.is_empty())?;
    Some(Release {
        image: image.to_owned(),
        image_id: Some(newest.image_id.clone()).filter(|id| !id.is_empty()),
        settings: BuildHasherDefault::<DefaultHasher>::new().hash_one(newest.label("com.docker.compose.config-hash")),
        is_rollback: false,
    })
}

/// `project_service`, as in a stack.
fn compose_service<'a>(label: impl Fn(&str) -> Option<&'a str>) -> Option<String> {
    // An image that Compose built has the project, the service and the version, and all its containers inherit them.
    if label("com.docker.compose.version").is_some() && !is_created_by_compose(&label) {
        return None;
    }
    let parts: Vec<&str> = label("com.docker.compose.project").into_iter().chain([label(SERVICE)?]).collect();
    Some(without_dots(&parts.join("_")))
}

fn is_created_by_compose<'a>(label: impl Fn(&str) -> Option<&'a str>) -> bool {
    label("com.docker.compose.config-hash").or_else(|| label(NUMBER)).is_some()
}

fn without_dots(name: &str) -> String {
    name.replace('.', "-")
}
