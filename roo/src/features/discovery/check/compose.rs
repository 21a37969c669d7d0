//! Loads a Compose project: several files, `include` and `extends`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use roo_docker::{Description, Problem};

use super::entry_points::Traefik;
use super::labels::{is_roo_label, misplaced};
use super::networks::Networks;
use super::ports::Port;
use super::scope::{Scope, Shared, directory_of};
use super::service::{Declared, merged, require_mapping};
use crate::error::Failure;
use crate::features::routes::file::Source;
use crate::input::quote;
use crate::input::text::{self, FILE_BYTES_MAX};
use crate::input::yaml::{self, Merge, Node, Value};

/// The longest chain of `include`, and of `extends`.
const CHAIN_MAX: usize = 32;

const TOP_LEVEL_KEYS: &[&str] =
    &["services", "include", "networks", "volumes", "secrets", "configs", "models", "name", "version"];

/// What the files declare together. Services have the names that they have in the files.
#[derive(Debug)]
pub(super) struct Project {
    /// The first `name` in the files.
    pub(super) name: Option<String>,
    pub(super) services: Vec<Description>,
    pub(super) ports: BTreeMap<String, Vec<Port>>,
    pub(super) networks: Networks,
    pub(super) traefiks: Vec<Traefik>,
    /// Mistakes in how labels are written.
    pub(super) problems: Vec<Problem>,
    pub(super) notes: Vec<String>,
}

/// Loads `files`, of which later ones override earlier ones; `-` is standard input. Only what routes need is read.
/// Those in `read` are not opened again.
pub(super) fn load(
    files: &[PathBuf],
    read: Vec<Source>,
    env_files: &[PathBuf],
    environment: &dyn Fn(&str) -> Option<String>,
) -> Result<Project, Failure> {
    let Some(first) = files.first() else { return Err(Failure::Usage("a FILE is required".to_owned())) };
    let shared = Shared::new(environment);
    let scope = Scope::new(&shared).project(&directory_of(first), env_files)?;
    let mut loader =
        Loader { texts: read.into_iter().map(|source| (source.path, source.text)).collect(), ..Loader::default() };
    for file in files {
        loader.file(file, &scope, &scope)?;
    }
    if !loader.has_services {
        return Err(scope.of_file(first).invalid("it has no `services`"));
    }
    Ok(loader.finish(shared.notes.take().into_iter().collect()))
}

#[derive(Default)]
struct Loader {
    name: Option<String>,
    has_services: bool,
    services: BTreeMap<String, Declared>,
    networks: Networks,
    /// Files that were read already.
    texts: BTreeMap<PathBuf, String>,
    /// Parsed files by their canonical path.
    documents: BTreeMap<PathBuf, Rc<[Node]>>,
    /// The chain of files that include the current one.
    including: Vec<PathBuf>,
    included: BTreeSet<Vec<PathBuf>>,
}

impl Loader {
    /// Applies the file `path` of `project`, which the file of `referrer` names.
    fn file(&mut self, path: &Path, project: &Scope<'_>, referrer: &Scope<'_>) -> Result<(), Failure> {
        let (scope, documents) = (project.of_file(path), self.parse(path, referrer)?);
        self.including.push(canonical(path));
        documents.iter().try_for_each(|document| self.document(document, &scope))?;
        self.including.pop();
        Ok(())
    }

    fn parse(&mut self, path: &Path, referrer: &Scope<'_>) -> Result<Rc<[Node]>, Failure> {
        let key = canonical(path);
        if let Some(documents) = self.documents.get(&key) {
            return Ok(Rc::clone(documents));
        }
        let invalid = |problem: &str| referrer.of_file(path).invalid(problem);
        let text = self.texts.remove(path).map_or_else(|| text::read_file_or_stdin(path, FILE_BYTES_MAX), Ok);
        let text = text.map_err(|error| referrer.unreadable(&error))?;
        let documents: Rc<[Node]> = yaml::parse(&text).map_err(|problem| invalid(&problem))?.into();
        self.documents.insert(key, Rc::clone(&documents));
        Ok(documents)
    }

    fn document(&mut self, root: &Node, scope: &Scope<'_>) -> Result<(), Failure> {
        check_top_level(root, scope)?;
        self.has_services |= root.get("services").is_some();
        if self.name.is_none() && self.including.len() == 1 {
            self.name = scope.text(root.get("name"))?;
        }
        for entry in root.get("include").map(Node::items).unwrap_or_default() {
            self.include(entry, scope)?;
        }
        if let Some(networks) = merged(root.get("networks"), &mut self.networks) {
            require_mapping("networks", networks, scope)?;
            networks.entries().try_for_each(|(name, node)| self.networks.declare(name, node, scope))?;
        }
        let Some(services) = merged(root.get("services"), &mut self.services) else { return Ok(()) };
        require_mapping("services", services, scope)?;
        for (name, node) in services.entries() {
            let earlier = self.services.remove(name).filter(|_| node.merge == Merge::Add);
            if node.merge != Merge::Reset {
                let mut service = earlier.unwrap_or_default();
                self.apply(&mut service, (name, node), root, scope, 0)?;
                self.services.insert(name.to_owned(), service);
            }
        }
        Ok(())
    }

    /// An entry of `include`: a path, or a mapping with `path`, `project_directory` and `env_file`.
    fn include(&mut self, entry: &Node, scope: &Scope<'_>) -> Result<(), Failure> {
        let paths = |key: &str, node: Option<&Node>| -> Result<Vec<PathBuf>, Failure> {
            node.map(Node::items).unwrap_or_default().iter().map(|item| scope.path(key, item)).collect()
        };
        let files = paths("include", entry.get("path").or(Some(entry)))?;
        let canonical_files: Vec<PathBuf> = files.iter().map(|file| canonical(file)).collect();
        if let Some(file) = canonical_files.iter().find(|file| self.including.contains(file)) {
            return Err(scope.invalid(&format!(
                "line {}: `include` forms a cycle with {}",
                entry.line,
                file.display()
            )));
        }
        if self.including.len() > CHAIN_MAX {
            return Err(
                scope.invalid(&format!("line {}: `include` is nested more than {CHAIN_MAX} levels deep", entry.line))
            );
        }
        let Some(first) = files.first().filter(|_| self.included.insert(canonical_files)) else { return Ok(()) };
        let dir =
            paths("project_directory", entry.get("project_directory"))?.pop().unwrap_or_else(|| directory_of(first));
        let project = scope.project(&dir, &paths("env_file", entry.get("env_file"))?)?;
        files.iter().try_for_each(|file| self.file(file, &project, scope))
    }

    /// Applies a declaration in the document `root`, after the one that it extends.
    fn apply(
        &mut self,
        service: &mut Declared,
        (name, node): (&str, &Node),
        root: &Node,
        scope: &Scope<'_>,
        depth: usize,
    ) -> Result<(), Failure> {
        if let Some(extends) = node.get("extends").filter(|extends| !matches!(extends.value, Value::Null)) {
            let invalid = |problem: &str| {
                scope.invalid(&format!("line {}: `extends` of {} {problem}", extends.line, quote(name)))
            };
            if depth == CHAIN_MAX {
                return Err(invalid(&format!("forms a cycle, or a chain of more than {CHAIN_MAX} services")));
            }
            let base =
                scope.text(extends.get("service").or(Some(extends)))?.ok_or_else(|| invalid("names no `service`"))?;
            let (documents, base_scope) =
                match extends.get("file").map(|file| scope.path("extends.file", file)).transpose()? {
                    Some(file) => (self.parse(&file, scope)?, scope.of_extended(&file)),
                    None => (Rc::from([root.clone()]), scope.clone()),
                };
            let found = documents.iter().find_map(|root| Some((root, root.get("services")?.get(&base)?)));
            let (root, node) = found.ok_or_else(|| {
                invalid(&format!("names {}, which is not a service in {}", quote(&base), base_scope.file.display()))
            })?;
            self.apply(service, (&base, node), root, &base_scope, depth + 1)?;
        }
        service.apply(name, node, scope)
    }

    fn finish(self, notes: Vec<String>) -> Project {
        let (mut services, mut ports, mut problems) = (Vec::new(), BTreeMap::new(), Vec::new());
        let (mut networks, mut traefiks) = (self.networks, Vec::new());
        for (name, mut service) in self.services {
            problems.extend(service.findings.drain(..).map(|finding| finding.of(&name)));
            problems.extend(super::exposure::unlocked_api(&name, &service));
            networks.join(&name, &service);
            traefiks.extend(service.traefik(&name));
            ports.insert(name.clone(), service.ports.clone());
            services.push(service.describe(name));
        }
        Project { name: self.name, services, ports, networks, traefiks, problems, notes }
    }
}

/// Refuses a file that is something else, and labels or services that have lost their indentation.
fn check_top_level(root: &Node, scope: &Scope<'_>) -> Result<(), Failure> {
    if !matches!(root.value, Value::Null | Value::Map(_)) {
        return Err(scope.invalid(&format!("it must be a mapping with `services`, but it is {}", root.kind())));
    }
    require_mapping("", root, scope)?;
    let is_known = |key: &str| TOP_LEVEL_KEYS.contains(&key) || key.starts_with("x-");
    if root.entries().next().is_some() && !root.entries().any(|(key, _)| is_known(key)) {
        return Err(scope.invalid("it has no `services`"));
    }
    let has_labels = |node: &Node| {
        let labels = [node.get("labels"), node.get("deploy").and_then(|deploy| deploy.get("labels"))];
        !misplaced(node).is_empty() || labels.into_iter().flatten().any(|labels| !misplaced(labels).is_empty())
    };
    match root.entries().find(|(key, node)| !is_known(key) && (is_roo_label(key) || has_labels(node))) {
        Some((key, node)) => Err(scope.invalid(&format!(
            "line {}: {} is outside `services`; check its indentation",
            node.line,
            quote(key)
        ))),
        None => Ok(()),
    }
}

fn canonical(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| path.to_owned())
}

/// Loads a project of one file with this content.
#[cfg(test)]
pub(super) fn read(text: &str, environment: &dyn Fn(&str) -> Option<String>) -> Result<Project, Failure> {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("compose.yml");
    std::fs::write(&path, text).expect("written");
    load(&[path], Vec::new(), &[], environment)
}

#[cfg(test)]
mod tests {
    use roo_docker::Severity;

    use super::*;

    fn declared(text: &str) -> Project {
        read(text, &|name| (name == "DOMAIN").then(|| "shop.example".to_owned())).expect("a stack file")
    }

    fn labels(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        pairs.iter().map(|(label, value)| ((*label).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn labels_are_read_in_either_form_and_at_both_places() {
        let file = declared(
            r#"
version: "3.8"
name: shop
x-labels: &more
  roo.balance: latency
services:
  list:
    image: "shop:${TAG:-1}"
    labels:
      - roo.host=www.$DOMAIN
      - "roo.port=80"
      - flag
    deploy: {replicas: 2, labels: ["a=b=c"]}
    ports: ["8080:80", "127.0.0.1:53:53/udp", "9000-9002:9000-9002"]
  map:
    deploy:
      labels:
        <<: *more
        roo.port: 8080
        roo.client-tls.min-version: 1.3
        other.empty:
    ports:
      - {target: 443, published: 443, mode: host}
      - {target: 443, published: 443, protocol: udp}
  none:
volumes: {}
"#,
        );
        assert_eq!((file.name.as_deref(), &file.problems[..]), (Some("shop"), &[][..]));
        let [list, map, none] = &file.services[..] else { panic!("three services: {file:?}") };
        assert_eq!(list.image, "shop:1");
        assert_eq!(
            list.container_labels,
            labels(&[("roo.host", "www.shop.example"), ("roo.port", "80"), ("flag", "")])
        );
        assert_eq!(list.service_labels, labels(&[("a", "b=c")]));
        assert_eq!(list.ports.published, [80, 9000, 9002]);
        assert_eq!(
            map.service_labels,
            labels(&[
                ("roo.balance", "latency"),
                ("roo.port", "8080"),
                ("roo.client-tls.min-version", "1.3"),
                ("other.empty", "")
            ])
        );
        assert_eq!(map.ports.published, [443]);
        assert_eq!(none.name, "none");
    }

    #[test]
    fn what_is_written_wrongly_is_told_by_service_and_label() {
        let file = declared(
            r#"
services:
  web:
    labels:
      roo.enable: true
      roo.host: $NONE
      roo.port: [80]
      roo.to: "${NONE:?name it}"
      traefik.enable: true
    deploy:
      labels: 5
"#,
        );
        let told: Vec<(&str, Severity)> = file.problems.iter().map(|p| (p.label.as_str(), p.severity)).collect();
        assert_eq!(
            told,
            [
                ("roo.enable", Severity::Warning),
                ("roo.host", Severity::Warning),
                ("roo.port", Severity::Error),
                ("roo.to", Severity::Error),
                ("traefik.enable", Severity::Warning),
                ("deploy.labels", Severity::Error)
            ]
        );
        assert!(file.problems.iter().all(|problem| problem.service == "web"));
    }

    #[test]
    fn what_is_no_stack_file_is_told() {
        for text in ["", "services: [a]", "a: b", "services: {a: {labels: {x: 1", "services:\n  a: {}\n  a: {}\n"] {
            assert!(read(text, &|_| None).is_err(), "{text}");
        }
    }
}
