//! One service of a Compose project, as far as routing goes. Each declaration is applied on top of the earlier ones.

use std::collections::{BTreeMap, BTreeSet};

use roo_docker::{Description, Exposed, Ports, is_proxy_variable};

use super::entry_points::Traefik;
use super::exposure::is_api_variable;
use super::labels::{self, LabelFinding};
use super::ports::{self, Port};
use super::scope::Scope;
use crate::error::Failure;
use crate::input::quote;
use crate::input::yaml::{Merge, Node, Value};

/// The variables of Traefik's static configuration that matter for routes.
fn is_traefik_variable(name: &str) -> bool {
    [
        "TRAEFIK_ENTRYPOINTS_",
        "TRAEFIK_PROVIDERS_DOCKER",
        "TRAEFIK_PROVIDERS_SWARM",
        "TRAEFIK_SERVERSTRANSPORT_",
        "TRAEFIK_CORE_",
    ]
    .iter()
    .any(|start| name.starts_with(start))
}

#[derive(Debug, Default)]
pub(super) struct Declared {
    image: String,
    container_name: Option<String>,
    /// The words of `command`.
    command: Vec<String>,
    labels: BTreeMap<String, String>,
    /// From `label_file`; `labels` override them.
    file_labels: BTreeMap<String, String>,
    deploy_labels: BTreeMap<String, String>,
    /// Only the variables that configure another proxy, or Roo's API.
    environment: BTreeMap<String, String>,
    pub(super) ports: Vec<Port>,
    pub(super) networks: BTreeSet<String>,
    pub(super) has_network_mode: bool,
    pub(super) findings: Vec<LabelFinding>,
}

impl Declared {
    /// Applies the declaration `node` of the service `name`.
    pub(super) fn apply(&mut self, name: &str, node: &Node, scope: &Scope<'_>) -> Result<(), Failure> {
        require_mapping(&format!("services.{name}"), node, scope)?;
        scope.count(node.expanded_bytes())?;
        self.findings.extend(labels::misplaced(node));

        if let Some(image) = merged(node.get("image"), &mut self.image) {
            self.image = scope.text(Some(image))?.unwrap_or_default();
        }
        if let Some(name) = merged(node.get("container_name"), &mut self.container_name) {
            self.container_name = scope.text(Some(name))?;
        }
        if let Some(command) = merged(node.get("command"), &mut self.command) {
            self.command.clear();
            for item in command.items() {
                let text = scope.text(Some(item))?.unwrap_or_default();
                let is_one_flag = command.text().is_none() && text.starts_with("--") && text.contains('=');
                self.command.extend(if is_one_flag { vec![text.trim().to_owned()] } else { words(&text) });
            }
        }

        if let Some(mode) = merged(node.get("network_mode"), &mut self.has_network_mode) {
            self.has_network_mode = scope.text(Some(mode))?.is_none_or(|mode| !mode.is_empty());
        }
        if let Some(networks) = merged(node.get("networks"), &mut self.networks) {
            self.join(networks, scope)?;
        }

        if let Some(environment) = merged(node.get("environment"), &mut self.environment) {
            self.set_environment(environment, scope)?;
        }

        if let Some(list) = merged(node.get("ports"), &mut self.ports) {
            if !matches!(list.value, Value::List(_)) {
                return Err(scope.wrong_type(&format!("services.{name}.ports"), list, "a list"));
            }
            for entry in list.items() {
                self.ports.extend(ports::parse(entry, scope)?);
            }
        }

        for file in merged(node.get("label_file"), &mut self.file_labels).map(Node::items).unwrap_or_default() {
            self.file_labels.extend(scope.read_assignments(&scope.path("label_file", file)?)?);
        }
        if let Some(given) = merged(node.get("labels"), &mut self.labels) {
            labels::apply("labels", given, scope, &mut self.labels, &mut self.findings)?;
        }
        if let Some(deploy) = merged(node.get("deploy"), &mut self.deploy_labels) {
            require_mapping(&format!("services.{name}.deploy"), deploy, scope)?;
            if let Some(given) = merged(deploy.get("labels"), &mut self.deploy_labels) {
                labels::apply("deploy.labels", given, scope, &mut self.deploy_labels, &mut self.findings)?;
            }
        }
        Ok(())
    }

    /// `environment` is a list of `NAME=value` or a mapping. A name without a value takes that of the shell.
    fn set_environment(&mut self, environment: &Node, scope: &Scope<'_>) -> Result<(), Failure> {
        let listed = environment.items().iter().filter_map(Node::text);
        let listed = listed.map(|item| item.split_once('=').map_or((item, None), |(name, value)| (name, Some(value))));
        let mapped = environment.entries().map(|(name, node)| match node.value {
            Value::Bool(flag) if is_api_variable(name) => (name, Some(if flag { "true" } else { "false" })),
            _ => (name, node.text()),
        });
        for (name, written) in listed
            .chain(mapped)
            .filter(|(name, _)| is_proxy_variable(name) || is_traefik_variable(name) || is_api_variable(name))
        {
            let value = match written {
                Some(text) => scope.expand(text, &mut |_| {})?.ok(),
                None => scope.variable(name),
            };
            self.environment.extend(value.map(|value| (name.to_owned(), value)));
        }
        Ok(())
    }

    /// `networks` is a list of names or a mapping.
    fn join(&mut self, networks: &Node, scope: &Scope<'_>) -> Result<(), Failure> {
        for item in networks.items() {
            self.networks.extend(scope.text(Some(item))?);
        }
        for (name, node) in networks.entries() {
            match node.merge {
                Merge::Reset => self.networks.remove(name),
                _ => self.networks.insert(name.to_owned()),
            };
        }
        Ok(())
    }

    /// Whether this is a node of Roo: its image, with any registry and tag, and no other command than `run`.
    pub(super) fn runs_roo(&self) -> bool {
        self.image_name() == "roo" && self.command.first().is_none_or(|word| word == "run")
    }

    /// A setting of Roo, from `command` or else from `environment`. A flag without a value is `true`.
    pub(super) fn setting(&self, flag: &str, variable: &str) -> Option<&str> {
        let Some(place) = self.command.iter().rposition(|word| word.split('=').next() == Some(flag)) else {
            return self.environment.get(variable).map(String::as_str);
        };

        let attached = self.command[place].split_once('=').map(|(_, value)| value);
        let next = self.command.get(place + 1).map(String::as_str).filter(|word| !word.starts_with('-'));
        attached.or(next).or(Some("true"))
    }

    /// The entry points, if this is Traefik: by its image, or by its arguments.
    pub(super) fn traefik(&self, name: &str) -> Option<Traefik> {
        let has_flags = self.command.iter().any(|word| word.to_ascii_lowercase().starts_with("--entrypoints."));
        let has_variables = self.environment.keys().any(|name| is_traefik_variable(name));
        (self.image_name() == "traefik" || has_flags || has_variables)
            .then(|| Traefik::new(name, &self.command, &self.environment, &self.ports).with_image(&self.image))
    }

    /// The image without registry and tag.
    fn image_name(&self) -> &str {
        self.image.rsplit('/').next().and_then(|last| last.split([':', '@']).next()).unwrap_or_default()
    }

    pub(super) fn describe(self, name: String) -> Description {
        let published: BTreeSet<u16> = self.ports.iter().map(|port| port.target).collect();
        let mut container_labels = self.file_labels;
        container_labels.extend(self.labels);
        let mut environment = self.environment;
        environment.retain(|name, _| is_proxy_variable(name));
        Description {
            name,
            service_labels: self.deploy_labels,
            container_labels,
            environment,
            container_name: self.container_name,
            image: self.image,
            ports: Ports { published: published.into_iter().collect(), exposed: Exposed::Unseen },
            ..Description::default()
        }
    }
}

/// Splits at spaces, except within a Go template.
fn words(command: &str) -> Vec<String> {
    let mut words: Vec<String> = Vec::new();
    let mut is_in_template = false;
    for word in command.split_whitespace() {
        match words.last_mut().filter(|_| is_in_template) {
            Some(last) => last.extend([" ", word]),
            None => words.push(word.to_owned()),
        }
        is_in_template = word.rfind("{{") > word.rfind("}}") || is_in_template && !word.contains("}}");
    }
    words
}

/// Clears `earlier` if `node` is tagged `!reset` or `!override`. Returns `node` if it has a value to apply.
pub(super) fn merged<'n, T: Default>(node: Option<&'n Node>, earlier: &mut T) -> Option<&'n Node> {
    let node = node?;
    if node.merge != Merge::Add {
        *earlier = T::default();
    }
    (node.merge != Merge::Reset && !matches!(node.value, Value::Null)).then_some(node)
}

/// Fails unless `node`, the value of `key`, is empty or a mapping without repeated keys.
pub(super) fn require_mapping(key: &str, node: &Node, scope: &Scope<'_>) -> Result<(), Failure> {
    match &node.value {
        Value::Null => Ok(()),
        Value::Map(map) => map.repeated.first().map_or(Ok(()), |(repeated, line)| {
            Err(scope.invalid(&format!("line {line}: the key {} appears twice; merge the two", quote(repeated))))
        }),
        _ => Err(scope.wrong_type(key, node, "a mapping (check the indentation)")),
    }
}
