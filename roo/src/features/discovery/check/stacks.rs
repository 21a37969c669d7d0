//! The stacks of one check, with their services named as the engine names them.

use std::path::{Path, PathBuf};

use roo_docker::Description;

use super::compose::{self, Project};
use super::{Args, files};
use crate::error::Failure;
use crate::features::routes::file::Source;

/// One project of all files, or with `--separate` one for each.
pub(super) fn load(args: &Args, mut read: Vec<Source>) -> Result<Vec<Project>, Failure> {
    let all = [&args.files[..], &args.flagged_files].concat();
    let groups: Vec<&[PathBuf]> = if args.separate && !all.is_empty() { all.chunks(1).collect() } else { vec![&all] };
    let mut projects: Vec<Project> = Vec::new();
    for given in groups {
        let files = files::resolve(given).map_err(Failure::Usage)?;
        let own = read.extract_if(.., |source| files.contains(&source.path)).collect();
        let mut project = compose::load(&files, own, &args.env_file, &|name| std::env::var(name).ok())?;
        if files != given {
            let names: Vec<String> = files.iter().map(|file| file.display().to_string()).collect();
            project.notes.insert(0, format!("checking {}", names.join(", ")));
        }
        let by_file = files.first().filter(|_| args.separate).and_then(|file| default_name(file));
        project.name = args.stack.clone().or(project.name).or(by_file);
        if projects.iter().any(|other| other.name == project.name) {
            let name = project.name.unwrap_or_default();
            return Err(Failure::Usage(format!("two stacks are called '{name}': set `name` in one of the files")));
        }
        projects.push(project);
    }
    Ok(projects)
}

/// The name of the file, or of its directory if that says nothing.
fn default_name(file: &Path) -> Option<String> {
    let file = std::path::absolute(file).ok()?;
    let stem = file.file_stem().filter(|stem| ["compose", "docker-compose", "stack"].iter().all(|usual| stem != usual));
    let name = stem.or_else(|| file.parent()?.file_name())?;
    Some(name.to_string_lossy().to_lowercase().replace(|c: char| !c.is_ascii_alphanumeric() && c != '_', "-"))
}

impl Project {
    pub(super) fn full_name(&self, name: &str) -> String {
        self.name.as_ref().map_or_else(|| name.to_owned(), |stack| format!("{stack}_{name}"))
    }

    /// Its services, with the names and labels that they get when they are deployed.
    pub(super) fn deployed(&self) -> impl Iterator<Item = Description> {
        self.services.iter().map(|written| {
            let mut service =
                Description { name: self.full_name(&written.name), stack: self.name.clone(), ..written.clone() };
            if service.service_labels.is_empty() {
                let labels = [("service", Some(&written.name)), ("project", self.name.as_ref())];
                let label = |(part, value): (&str, Option<&String>)| {
                    Some((format!("com.docker.compose.{part}"), value?.clone()))
                };
                service.container_labels.extend(labels.into_iter().filter_map(label));
                if let Some(project) = &self.name {
                    service.container_name.get_or_insert_with(|| format!("{project}-{}-1", written.name));
                }
            }
            service
        })
    }
}
