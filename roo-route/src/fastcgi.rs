//! The destinations `fastcgi://` and `fastcgi+unix:`, and the fields under `fastcgi`.
//!
//! A [`Destination`] holds only the address. [`To::FastCgi`](crate::To::FastCgi) says what is spoken there.

use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::defaulted::{Defaulted, group_defaults};
use crate::destination::{Destination, DestinationHost, split_list};
use crate::files::is_served;
use crate::input::{Input, Result};
use crate::origin::parse_port;
use crate::parse::shortened;
use crate::parsed::Parsed;
use crate::policy::{HealthProbe, Pattern};
use crate::protocol::Protocol;
use crate::view::view;
use crate::{Route, RouteError};

pub(crate) const TCP: &str = "fastcgi://";
pub(crate) const UNIX: &str = "fastcgi+unix:";

/// The end of a script's name.
pub const SCRIPT_SUFFIX: &str = ".php";

/// The fields under `fastcgi`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FastCgi {
    /// The directory of the scripts on the FastCGI server, if it is not `files.root`.
    pub root: Option<String>,
    /// The script of a directory.
    pub index: Defaulted<String>,
    /// The scripts that may run, by their path from the root.
    pub scripts: Option<Pattern>,
    /// Parameters to add or replace.
    pub params: Defaulted<Vec<(String, String)>>,
}

view!(FastCgi { root, index or "fastcgi.index", scripts, params });
group_defaults!(FastCgi);

/// What a FastCGI route runs, from `fastcgi` and `files` together.
pub struct Application {
    /// The directory of the scripts on the FastCGI server, without a final slash.
    pub root: String,
    /// The script of a directory.
    pub index: String,
    /// Parameters to add or replace.
    pub params: Vec<(String, String)>,
    scripts: Option<Pattern>,
    /// The same directory for Roo and for the FastCGI server, if the links below it are resolved for the server.
    bases: Option<(PathBuf, PathBuf)>,
}

impl Application {
    /// `None` if the route names no directory.
    pub fn of(route: &Route) -> Option<Application> {
        let own_root = || Some(route.files_root()?.directory()?.to_str()?.to_owned());
        let settings = &route.settings().fastcgi;
        Some(Application {
            root: settings.root.clone().or_else(own_root)?.trim_end_matches('/').to_owned(),
            index: settings.index.to_string(),
            params: settings.params.to_vec(),
            scripts: settings.scripts.clone(),
            bases: bases(route),
        })
    }

    /// Whether the server gets the root without links: see [`Application::root_for`].
    pub fn resolves_root(&self) -> bool {
        self.bases.is_some()
    }

    /// The server's path for `files.root` without links. PHP caches the target of a link, and would run an old release.
    pub fn root_for(&self, real: &Path) -> Option<String> {
        let (own, theirs) = self.bases.as_ref()?;
        Some(theirs.join(real.strip_prefix(own).ok()?).to_str()?.trim_end_matches('/').to_owned())
    }

    /// Whether `fastcgi.scripts` admits this path, which is relative to the root.
    pub fn may_run(&self, script: &str) -> bool {
        self.scripts.as_ref().is_none_or(|scripts| scripts.regex().is_match(["/", script].concat().as_bytes()))
    }
}

/// `/srv` and `/var/www` for the roots `/srv/current/public` and `/var/www/current/public`.
fn bases(route: &Route) -> Option<(PathBuf, PathBuf)> {
    let mut own = route.files_root()?.directory()?.to_owned();
    let Some(mut theirs) = route.settings().fastcgi.root.as_ref().map(PathBuf::from) else {
        return Some(("/".into(), "/".into()));
    };
    while own.file_name() == theirs.file_name() && own.pop() && theirs.pop() {}
    (*route.settings().files.follow_links && own != theirs).then_some((own, theirs))
}

/// Whether `to` has a FastCGI destination.
pub(crate) fn is_in(to: &Value) -> bool {
    match to {
        Value::String(urls) => is_in_list(urls),
        Value::Array(items) => items.iter().any(is_in),
        _ => to.get("url").is_some_and(is_in),
    }
}

pub(crate) fn is_in_list(urls: &str) -> bool {
    split_list(urls).into_iter().any(|url| as_http(url).is_some())
}

/// The same address in the form that [`Destination`] parses.
fn as_http(url: &str) -> Option<String> {
    [(TCP, "http://"), (UNIX, "unix:")].into_iter().find_map(|(scheme, plain)| {
        let (start, rest) = url.trim().split_at_checked(scheme.len())?;
        start.eq_ignore_ascii_case(scheme).then(|| format!("{plain}{rest}"))
    })
}

pub(crate) fn destination(url: &str) -> Result<Destination> {
    let invalid = |why: &str| {
        let fix = "write fastcgi://php:9000 or fastcgi+unix:/run/php/fpm.sock";
        error("to", &format!("contains {:?}, which {why}: {fix}", shortened(url)))
    };
    let plain = as_http(url).ok_or_else(|| invalid("is not FastCGI as the other destinations are"))?;
    let destination: Destination =
        plain.parse().map_err(|source| RouteError::Destination { url: shortened(url), source })?;
    let has_port = plain.trim_end_matches('/').rsplit_once(':').is_some_and(|(_, port)| parse_port(port).is_ok());
    match destination.host {
        _ if !destination.path.is_empty() => Err(invalid("has a path, whose place is fastcgi.root")),
        DestinationHost::Address(_) | DestinationHost::Name(_) if !has_port => Err(invalid("has no port")),
        _ => Ok(destination),
    }
}

pub(crate) fn url_of(destination: &Destination) -> String {
    match &destination.host {
        DestinationHost::Unix(path) => format!("{UNIX}{path}"),
        DestinationHost::Service(_) => format!("{TCP}{}", destination.authority()),
        host => format!("{TCP}{host}:{}", destination.port_or_default()),
    }
}

/// Checks the other fields of a FastCGI route.
pub(crate) fn check_route(route: &Route) -> Result<()> {
    let settings = route.settings();
    let health = settings.health.as_ref().filter(|health| health.port.is_none());
    if route.protocol == Protocol::Http2 {
        Err(error("protocol", "is h2, but the destination is FastCGI: remove it"))
    } else if health.is_some_and(|health| matches!(health.probe, HealthProbe::Grpc { .. })) {
        Err(error("health", "is a gRPC check, but the destination is FastCGI: check a path"))
    } else if Application::of(route).is_none() && settings.policies.is_empty() && settings.closed.is_none() {
        Err(missing_root())
    } else {
        Ok(())
    }
}

pub(crate) fn missing_root() -> RouteError {
    let fix = "set files.root, such as /srv/shop, or fastcgi.root if only the FastCGI server has the files";
    error("to", &format!("is FastCGI, which needs the directory of the scripts: {fix}"))
}

fn error(field: &str, fault: &str) -> RouteError {
    RouteError::Setting { field: field.to_owned(), fault: fault.to_owned() }
}

/// `fastcgi.root`.
pub(crate) fn root(input: &Input<'_>) -> Result<Parsed> {
    let path = input.text()?.trim();
    if !path.starts_with('/') || path.contains(char::is_control) {
        return Err(input.error("write an absolute path such as /var/www/html"));
    }
    Ok(format!("/{}", path.trim_matches('/')).into())
}

/// `fastcgi.index`.
pub(crate) fn index(input: &Input<'_>) -> Result<Parsed> {
    let name = input.text()?.trim().trim_start_matches('/');
    if !is_served(name) || name.contains('/') || !name.ends_with(SCRIPT_SUFFIX) {
        return Err(input.error("write a file name that ends in .php, without a directory"));
    }
    Ok(name.into())
}

/// A value of `fastcgi.params`.
pub(crate) fn param(input: &Input<'_>) -> Result<Parsed> {
    match input.value {
        Value::Bool(_) | Value::Number(_) => Ok(input.value.to_string().into()),
        _ => Ok(input.text()?.into()),
    }
}

/// Checks the names in `fastcgi.params`.
pub(crate) fn check(input: &Input<'_>, parsed: &Parsed) -> Result<()> {
    for (name, _) in parsed["params"].members() {
        let is_word = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte));
        let fix = match name {
            "CONTENT_LENGTH" => "remove it, since Roo sets the length of each body",
            _ if is_word && (1..=128).contains(&name.len()) => continue,
            _ => "write a name of up to 128 letters, digits and _-. such as APP_ENV",
        };
        return Err(input.fault(format!("has the parameter {:?}: {fix}", shortened(name))));
    }
    Ok(())
}
