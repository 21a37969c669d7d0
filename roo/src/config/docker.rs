//! The Docker engine: where it listens, how it is spoken to, and whose labels are read.

use std::path::PathBuf;
use std::str::FromStr;

use roo_docker::{DefaultRule, EntryPoints, LabelSources, Tls, Transports};
use serde::{Deserialize, Serialize};

use super::Reader;
use super::stored::Values;
use crate::input::boolean;

/// The engine that is asked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DockerAt {
    /// `None`: at the usual socket.
    pub(crate) host: Option<String>,
    /// `None`: in the clear, unless the host says otherwise.
    pub(crate) tls: Option<Tls>,
}

pub(super) fn read(reader: &mut Reader<'_>) -> DockerAt {
    let host = reader.read("docker-host", |text| Ok(text.to_owned()));
    let mut file = |name| reader.read(name, |text| Ok(PathBuf::from(text)));
    let (ca, certificate, key) = (file("docker-ca"), file("docker-cert"), file("docker-key"));
    let certificate = match (certificate, key) {
        (Some(certificate), Some(key)) => Some((certificate, key)),
        (None, None) => None,
        (Some(_), None) => return refused(reader, "--docker-cert without --docker-key: set both"),
        (None, Some(_)) => return refused(reader, "--docker-key without --docker-cert: set both"),
    };
    let tls = (ca.is_some() || certificate.is_some()).then_some(Tls { ca, certificate });
    let is_remote = host.as_ref().is_some_and(|host| host.starts_with("tcp://") || host.starts_with("https://"));
    if tls.is_some() && !is_remote {
        let mistake =
            "--docker-ca and --docker-cert are for a remote Docker daemon: give --docker-host tcp://host:2376";
        return refused(reader, mistake);
    }
    DockerAt { host, tls }
}

/// The settings about other proxies' labels, as they were written. Data of format 9 has them in this form.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct LabelSettings {
    pub(crate) labels_from: Option<String>,
    pub(crate) traefik_entrypoints: Option<String>,
    traefik_exposed_by_default: Option<bool>,
    traefik_default_rule: Option<String>,
    traefik_transports: Option<String>,
}

impl LabelSettings {
    pub(super) fn read(reader: &mut Reader<'_>) -> Self {
        Self {
            labels_from: reader.read("labels-from", checked::<LabelSources>),
            traefik_entrypoints: reader.read("traefik-entrypoints", checked::<EntryPoints>),
            traefik_exposed_by_default: reader.read("traefik-exposed-by-default", boolean),
            traefik_default_rule: reader.read("traefik-default-rule", checked::<DefaultRule>),
            traefik_transports: reader.read("traefik-transports", checked::<Transports>),
        }
    }

    /// Those among the cluster's settings.
    pub(crate) fn of_stored(values: &Values) -> Self {
        Self {
            labels_from: values.get("labels-from").cloned(),
            traefik_entrypoints: values.get("traefik-entrypoints").cloned(),
            traefik_exposed_by_default: values.get("traefik-exposed-by-default").and_then(|text| boolean(text).ok()),
            traefik_default_rule: values.get("traefik-default-rule").cloned(),
            traefik_transports: values.get("traefik-transports").cloned(),
        }
    }

    /// Replaces those among the cluster's settings.
    pub(crate) fn write_to(self, values: &mut Values) {
        for (name, value) in [
            ("labels-from", self.labels_from),
            ("traefik-entrypoints", self.traefik_entrypoints),
            ("traefik-exposed-by-default", self.traefik_exposed_by_default.map(|is_on| is_on.to_string())),
            ("traefik-default-rule", self.traefik_default_rule),
            ("traefik-transports", self.traefik_transports),
        ] {
            match value {
                Some(value) => values.insert(name.to_owned(), value),
                None => values.remove(name),
            };
        }
    }

    /// These settings, with the `stored` ones in place of those that a deployment has forgotten.
    pub(crate) fn or(&self, stored: &Self) -> Self {
        let own = self.clone();
        let traefik_entrypoints = own.traefik_entrypoints.or_else(|| stored.traefik_entrypoints.clone());
        // Beside --labels-from, a missing --traefik-exposed-by-default is meant, and must close those sites.
        let stored = if own.labels_from.is_some() { Self::default() } else { stored.clone() };
        Self {
            labels_from: own.labels_from.or(stored.labels_from),
            traefik_entrypoints,
            traefik_exposed_by_default: own.traefik_exposed_by_default.or(stored.traefik_exposed_by_default),
            traefik_default_rule: own.traefik_default_rule.or(stored.traefik_default_rule),
            traefik_transports: own.traefik_transports.or(stored.traefik_transports),
        }
    }

    /// # Errors
    /// If a later release has stored a value that this one does not know.
    pub(crate) fn sources(&self) -> Result<LabelSources, String> {
        let entry_points = parsed::<EntryPoints>(self.traefik_entrypoints.as_deref())?
            .unwrap_or_default()
            .exposed_by_default(self.traefik_exposed_by_default == Some(true))
            .with_default_rule(parsed(self.traefik_default_rule.as_deref())?)
            .with_transports(parsed(self.traefik_transports.as_deref())?.unwrap_or_default());
        Ok(LabelSources { entry_points, ..parsed(self.labels_from.as_deref())?.unwrap_or_default() })
    }
}

fn checked<T: FromStr<Err = String>>(text: &str) -> Result<String, String> {
    text.parse::<T>().map(|_| text.to_owned())
}

fn parsed<T: FromStr<Err = String>>(text: Option<&str>) -> Result<Option<T>, String> {
    text.map(str::parse).transpose()
}

fn refused(reader: &mut Reader<'_>, mistake: &str) -> DockerAt {
    reader.mistakes.push(mistake.to_owned());
    DockerAt::default()
}
