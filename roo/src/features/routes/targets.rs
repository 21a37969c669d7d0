//! The sites, directories and upstreams that routes lead to, in a form that shows when two routes share one.

use std::fmt;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use roo_route::files::FileSource;
use roo_route::policy::{ErrorPage, NamedPolicy, ServiceUrl, Settings};
use roo_route::{Destination, DestinationHost, Route, Transport};

/// A site, a directory or an upstream, with all that is below its path.
#[derive(Debug, PartialEq)]
pub(crate) struct Target {
    /// Such as `web:80/` or `file::80/srv/shop/`. It is the same for `web` and `tasks.web`, and for `localhost` and `127.0.0.1`.
    pub(super) id: String,
    /// As the user wrote it.
    name: String,
    is_standby: bool,
    /// Set if it is a directory of this node.
    directory: Option<PathBuf>,
}

impl Target {
    pub(super) fn of_route(route: &Route) -> Vec<Self> {
        // One PHP-FPM runs many applications, so it counts only together with the directory of the scripts.
        let scripts = route.settings().fastcgi.root.as_deref().or_else(|| route.directory()?.to_str());
        let is_udp = route.settings().stream.is_some_and(|stream| stream.transport == Transport::Udp);

        let of_destination = |destination: &Destination| {
            let path = scripts.filter(|_| route.is_fastcgi()).unwrap_or(&destination.path);
            let id = format!("{}{}", if is_udp { "udp:" } else { "" }, id(destination, path));
            Self { id, name: route.url_of(destination), is_standby: route.is_standby(destination), directory: None }
        };
        route.destinations().map(of_destination).chain(route.file_source().map(Self::of_files)).collect()
    }

    pub(super) fn of_policy(policy: &NamedPolicy) -> Vec<Self> {
        let settings = policy.settings();
        settings.files.root.as_deref().map(Self::of_files).into_iter().chain(Self::of_error_pages(settings)).collect()
    }

    /// A route sends the response of that URL to its visitors too.
    pub(super) fn of_error_pages(settings: &Settings) -> Option<Self> {
        let ErrorPage::Url(name) = &settings.error_pages.as_ref()?.page else { return None };
        let url: ServiceUrl = name.replace("{status}", "500").parse().ok()?;
        let path = url.path_and_query.split('?').next().unwrap_or_default();
        Some(Self { id: id(&url.destination, path), name: name.clone(), is_standby: false, directory: None })
    }

    fn of_files(files: &FileSource) -> Self {
        let directory = files.directory().map(Path::to_path_buf);
        Self {
            id: id(&files.as_upstream, &files.as_upstream.path),
            name: files.to_string(),
            is_standby: false,
            directory,
        }
    }

    /// The same without its path. For a directory, that contains all directories.
    pub(super) fn root(&self) -> Self {
        let id = format!("{}/", self.id.split('/').next().unwrap_or_default());
        Self { id, name: String::new(), is_standby: false, directory: None }
    }

    /// Its directory without symbolic links, as far as the path exists on this node. This reads the disk.
    pub(super) fn real_directory(&self) -> Option<PathBuf> {
        let directory = self.directory.as_deref()?;
        directory.ancestors().find_map(|parent| {
            let rest = directory.strip_prefix(parent).ok()?;
            Some(parent.canonicalize().ok()?.join(rest))
        })
    }

    /// Whether its real directory contains the directory `real`, or is in it.
    pub(super) fn overlaps_on_disk(&self, real: &Path) -> bool {
        self.real_directory().is_some_and(|own| own.starts_with(real) || real.starts_with(&own))
    }

    /// Whether one has content of the other. Different applications may have the same standby, such as an apology page.
    pub(super) fn overlaps(&self, other: &Self) -> bool {
        (self.id.starts_with(&other.id) || other.id.starts_with(&self.id)) && !(self.is_standby && other.is_standby)
    }

    /// The IDs of the targets that contain this one.
    pub(super) fn parents(&self) -> impl Iterator<Item = &str> {
        self.id.match_indices('/').map(|(end, _)| &self.id[..=end]).filter(|parent| *parent != self.id)
    }
}

fn id(destination: &Destination, path: &str) -> String {
    let host = match &destination.host {
        DestinationHost::Address(address) if *address == Ipv4Addr::LOCALHOST => "localhost".to_owned(),
        DestinationHost::Address(address) if address.is_ipv6() && address.is_loopback() => "localhost".to_owned(),
        DestinationHost::Address(address) => address.to_canonical().to_string(),
        DestinationHost::Name(name) => name.trim_end_matches('.').trim_start_matches("tasks.").to_owned(),
        DestinationHost::Service(name) | DestinationHost::Unix(name) => name.to_string(),
    };

    // An upstream reads `/a//b/../c` as `/a/c`.
    let mut segments = Vec::new();
    for segment in path.split('/').filter(|segment| !matches!(*segment, "" | ".")) {
        if segment == ".." {
            segments.pop();
        } else {
            segments.push(segment);
        }
    }
    let path: String = segments.iter().flat_map(|segment| [*segment, "/"]).collect();
    format!("{host}:{}/{path}", destination.port_or_default())
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}
