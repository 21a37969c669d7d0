//! The destinations `site:NAME` and `file:/PATH`.

use std::fmt;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::Arc;

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde_json::Value;

use crate::RouteError;
use crate::destination::{Destination, DestinationHost};
use crate::input::Input;
use crate::origin::Scheme;
use crate::parse::shortened;
use crate::parsed::Parsed;
use crate::shell_word::ShellWord;
use crate::view::View;

const NAME_BYTES_MAX: usize = 64;
const DIRECTORY_BYTES_MAX: usize = 2048;

/// Characters of a directory's name that have a meaning in a URL's path.
pub const SPECIAL: &AsciiSet = &CONTROLS.add(b' ').add(b'%').add(b'?').add(b'#').add(b';').add(b'\\');

/// The name of a site, in lower case. It starts with a letter, since `site:8080` is a host and a port.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct SiteName(Arc<str>);

/// A text is not a [`SiteName`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a valid site name: start with a letter, and use up to {NAME_BYTES_MAX} letters, digits and -_.")]
pub struct SiteNameError(String);

impl FromStr for SiteName {
    type Err = SiteNameError;

    fn from_str(text: &str) -> Result<SiteName, SiteNameError> {
        let is_valid = text.len() <= NAME_BYTES_MAX
            && text.starts_with(|first: char| first.is_ascii_alphabetic())
            && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
        if is_valid { Ok(SiteName(text.to_ascii_lowercase().into())) } else { Err(SiteNameError(shortened(text))) }
    }
}

impl fmt::Display for SiteName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Where the files of a route come from. `Display` gives the destination as it is written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileSource {
    /// Where the files are.
    pub location: Location,
    /// The same as an upstream with a path, by which the router finds rules that share files. Never connected to.
    pub as_upstream: Destination,
}

/// A site or a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Location {
    /// A published site.
    Site(SiteName),
    /// Absolute, without `.` and `..`.
    Directory(PathBuf),
}

impl FileSource {
    /// The site of `site:NAME`.
    pub fn site(&self) -> Option<&SiteName> {
        if let Location::Site(name) = &self.location { Some(name) } else { None }
    }

    /// The directory of `file:/PATH`.
    pub fn directory(&self) -> Option<&Path> {
        if let Location::Directory(path) = &self.location { Some(path) } else { None }
    }

    /// Reads `to`. `None` if it has only other destinations.
    pub(crate) fn read(to: &Value) -> Result<Option<FileSource>, RouteError> {
        match to {
            Value::String(text) => FileSource::parse(text),
            Value::Array(items) if items.len() == 1 => FileSource::read(&items[0]),
            _ => match to.as_array().map_or(std::slice::from_ref(to), Vec::as_slice).iter().find_map(named) {
                Some(text) => Err(invalid(text, "must be the only destination, without a weight")),
                None => Ok(None),
            },
        }
    }

    /// `None` if `text` is another kind of destination.
    pub(crate) fn parse(text: &str) -> Result<Option<FileSource>, RouteError> {
        let text = text.trim();
        let (location, host, path) = match split(text) {
            None if is_bare_path(text) => return Err(bare_path(text)),
            None => return Ok(None),
            Some(("site", name)) => {
                let name: SiteName = name.parse().map_err(|error| fault(format!("is not valid: {error}")))?;
                (Location::Site(name.clone()), format!("site:{name}"), String::new())
            }
            Some((_, path)) => {
                let names = directory_names(path).map_err(|why| invalid(text, why))?;
                let escaped = names.iter().map(|name| format!("/{}", utf8_percent_encode(name, SPECIAL))).collect();
                (Location::Directory(format!("/{}", names.join("/")).into()), "file:".to_owned(), escaped)
            }
        };
        let host = DestinationHost::Name(host.into());
        let as_upstream = Destination { scheme: Scheme::Http, is_h2c: false, host, port: None, path };
        Ok(Some(FileSource { location, as_upstream }))
    }
}

impl fmt::Display for FileSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.location {
            Location::Site(name) => write!(f, "site:{name}"),
            Location::Directory(path) => write!(f, "file:{}", path.display()),
        }
    }
}

/// As `files.root` has it: a directory without `file:`.
impl View for FileSource {
    fn read(parsed: &Parsed) -> Option<FileSource> {
        FileSource::parse(&format!("file:{}", parsed.as_str()?)).ok()?
    }

    fn write(&self) -> Parsed {
        self.directory().and_then(Path::to_str).map(Parsed::from).unwrap_or_default()
    }
}

/// `files.root`.
pub(crate) fn root(input: &Input<'_>) -> Result<Parsed, RouteError> {
    let fix =
        "write an absolute path of up to 2048 bytes without . and .. segments or commas, such as /srv/shop/public";
    let names = directory_names(input.text()?.trim()).map_err(|_| input.error(fix))?;
    Ok(format!("/{}", names.join("/")).into())
}

/// The scheme and the rest. Before a digit, `site` and `file` are host names.
fn split(text: &str) -> Option<(&str, &str)> {
    let (scheme, rest) = text.split_once(':')?;
    (matches!(scheme, "site" | "file") && !rest.starts_with(|first: char| first.is_ascii_digit()))
        .then_some((scheme, rest))
}

/// The text of an item of `to`, if it is a source of files.
fn named(item: &Value) -> Option<&str> {
    item.get("url").unwrap_or(item).as_str().filter(|text| split(text.trim()).is_some())
}

fn directory_names(path: &str) -> Result<Vec<&str>, &'static str> {
    let path = path.strip_prefix("//").unwrap_or(path);
    let names: Vec<&str> = path.split('/').filter(|name| !name.is_empty()).collect();
    if !path.starts_with('/') {
        Err("is not an absolute path: write for example file:/srv/www")
    } else if path.len() > DIRECTORY_BYTES_MAX {
        Err("is longer than 2048 bytes")
    } else if names.iter().any(|name| matches!(*name, "." | "..")) {
        Err("has . or .. as a segment: write the path without them")
    } else if path.contains(|c: char| c == ',' || c.is_control()) {
        Err("has a comma or a control character: a directory must be the only destination")
    } else {
        Ok(names)
    }
}

fn is_bare_path(text: &str) -> bool {
    ["/", "./", "../", "~/"].iter().any(|start| text.starts_with(start)) && !text.starts_with("//")
}

fn bare_path(text: &str) -> RouteError {
    let path = shortened(text).escape_debug().to_string();
    let absolute = ShellWord(if path.starts_with('/') { &path } else { "/srv/www" });
    let path = ShellWord(&path);
    invalid(
        text,
        &format!(
            "is a path. To serve its files from all nodes, run `roo site publish NAME {path}` and write site:NAME. To read \
             them from each node's disk, write file:{absolute} and start the nodes with --file-roots {absolute}. For a \
             socket write unix:PATH"
        ),
    )
}

fn invalid(text: &str, why: &str) -> RouteError {
    fault(format!("contains {:?}, which {why}", shortened(text)))
}

fn fault(fault: String) -> RouteError {
    RouteError::Setting { field: "to".to_owned(), fault }
}
