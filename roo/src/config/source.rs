//! Where values come from: flag over environment over file over default, with the origin of each value kept.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use super::file::ConfigFile;
use super::setting::{Setting, by_name};
use super::spelling::meaning;
use crate::input::text::{self, ReadCause, ReadError};
use crate::input::{printable, quote};

/// Where Docker mounts secrets.
pub(super) const SECRETS_DIR: &str = "/run/secrets/";

/// A secret that starts like this is a path even if the file is missing, so that a typo cannot become the secret.
pub(super) const PATH_PREFIXES: &[&str] = &[
    "./",
    "../",
    "~/",
    "file://",
    "/data/",
    "/etc/",
    "/home/",
    "/mnt/",
    "/opt/",
    "/root/",
    "/run/",
    "/secrets/",
    "/srv/",
    "/tmp/",
    "/usr/",
    "/var/",
];

/// The size limit for the configuration file and the files that settings name.
const FILE_BYTES_MAX: usize = 4 << 20;

/// A text that somebody gave for a setting, and where.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Given {
    pub(crate) text: String,
    pub(crate) origin: Origin,
}

/// A value as it was written, before it is decoded.
pub(super) struct Written {
    pub(super) text: String,
    pub(super) origin: Origin,
    /// `text` is the path of a file that holds the value.
    pub(super) is_file: bool,
    /// Set for an array in the configuration file. `text` has them joined by commas.
    pub(super) items: Option<Vec<String>>,
}

/// Where a value was given, as it is named in messages.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Origin {
    Flag(String),
    Env(String),
    SecretFile(PathBuf),
    File { path: PathBuf, key: String },
    Stored(&'static str),
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Flag(name) => write!(f, "--{name}"),
            Self::Env(name) => f.write_str(&printable(name)),
            Self::SecretFile(path) => write!(f, "{}", path.display()),
            Self::File { path, key } => write!(f, "{} in {}", quote(key), path.display()),
            Self::Stored(name) => f.write_str(name),
        }
    }
}

/// The surroundings of the process, so that tests can hand in a map.
pub(crate) trait Surroundings {
    /// The environment variable `name`.
    fn env(&self, name: &str) -> Option<String>;
    /// Every `ROO_` name that is set.
    fn roo_names(&self) -> Vec<String>;
    /// The decoded text of a file, `None` if there is none.
    fn read(&self, path: &Path) -> io::Result<Option<String>>;

    /// The content of a file, not decoded.
    fn read_bytes(&self, path: &Path) -> Result<Vec<u8>, ReadError> {
        let content = self.read(path).map_err(ReadCause::from).and_then(|text| text.ok_or(ReadCause::NotFound));
        content.map(String::into_bytes).map_err(|cause| ReadError::new(path, cause))
    }

    /// Whether the variable `name` is set to something that is not UTF-8.
    fn is_unreadable(&self, _name: &str) -> bool {
        false
    }

    /// The cluster's value of a setting or of a DNS provider's variable, if it applies to this node.
    fn stored(&self, _name: &str) -> Option<&str> {
        None
    }
}

/// The real environment and file system.
pub(crate) struct Process;

impl Surroundings for Process {
    fn env(&self, name: &str) -> Option<String> {
        std::env::var(name).ok()
    }

    fn roo_names(&self) -> Vec<String> {
        std::env::vars_os().filter_map(|(name, _)| name.into_string().ok()).filter(|name| is_roo_name(name)).collect()
    }

    fn read(&self, path: &Path) -> io::Result<Option<String>> {
        decoded_content(self.read_bytes(path))
    }

    fn read_bytes(&self, path: &Path) -> Result<Vec<u8>, ReadError> {
        text::read_bytes(path, FILE_BYTES_MAX)
    }

    fn is_unreadable(&self, name: &str) -> bool {
        std::env::var_os(name).is_some_and(|value| value.to_str().is_none())
    }
}

/// The result of [`Surroundings::read`] from that of [`Surroundings::read_bytes`].
pub(super) fn decoded_content(content: Result<Vec<u8>, ReadError>) -> io::Result<Option<String>> {
    match content {
        Ok(bytes) => Ok(Some(text::decode_lossy(&bytes).into_owned() + "\n")),
        Err(error) if error.is_not_found() => Ok(None),
        Err(error) => Err(io::Error::other(error.cause)),
    }
}

/// The first name in an `--env-file` may carry the file's byte order mark.
pub(super) fn is_roo_name(name: &str) -> bool {
    let start = name.trim_start_matches('\u{feff}').get(..4).unwrap_or_default();
    start.eq_ignore_ascii_case("ROO_") || start.eq_ignore_ascii_case("ROO-")
}

/// All places where a value may stand, in order of precedence.
#[derive(Clone, Copy)]
pub(crate) struct Sources<'a> {
    pub(crate) flags: &'a BTreeMap<String, String>,
    pub(crate) surroundings: &'a dyn Surroundings,
    pub(crate) file: Option<&'a ConfigFile>,
}

impl Sources<'_> {
    /// The text given for the setting `name`, if any. An empty text counts as not given.
    ///
    /// # Errors
    /// If it has the wrong type, or a file that should hold a secret can't be read or is empty.
    pub(crate) fn find(&self, name: &str) -> Result<Option<Given>, String> {
        let setting = by_name(name);
        if let Some(text) = self.surroundings.stored(name) {
            return Ok(Some(Given { text: text.to_owned(), origin: Origin::Stored(setting.name) }));
        }
        let Some(Written { text, origin, is_file, .. }) = self.written(setting)? else { return Ok(None) };
        let text = text::decode_lossy(text.as_bytes());
        let text = text.trim();
        if is_file || (setting.secret && self.is_path(text)) {
            return self.secret_in(Path::new(unquoted(text)), &origin).map(Some);
        }
        if setting.secret && is_variable(text) {
            return Err(format!(
                "{origin}: variables are not expanded here, so {} would be the value itself; give the value, or name a file in {}_FILE",
                quote(text),
                setting.env()
            ));
        }
        // Quotes around a secret or the data directory have always been part of the value.
        let text = if setting.secret || name == "data-dir" { text } else { unquoted(text) };
        Ok((!text.is_empty()).then(|| Given { text: text.to_owned(), origin }))
    }

    /// The items of `name`, if its value is an array in the configuration file.
    pub(super) fn array(&self, name: &str) -> Option<Vec<String>> {
        // The array may name a file that holds the secret.
        let is_in_file = matches!(self.find(name).ok()??.origin, Origin::File { .. });
        self.written(by_name(name)).ok()??.items.filter(|_| is_in_file)
    }

    /// The value of `name` without decoding and without following a path, as earlier releases read it.
    pub(super) fn verbatim(&self, name: &str) -> Option<Given> {
        let Written { mut text, origin, is_file, .. } = self.written(by_name(name)).ok()??;
        if is_file {
            text = String::from_utf8(self.surroundings.read_bytes(Path::new(&text)).ok()?).ok()?;
        }
        Some(Given { text: text.trim().to_owned(), origin })
    }

    pub(super) fn written(&self, setting: &Setting) -> Result<Option<Written>, String> {
        // A value of the wrong type is an error even where it is overridden.
        let in_file = self.file.map(|file| file.find(setting)).transpose()?.flatten();
        if let Some(text) = self.flags.get(setting.name) {
            return Ok(Some(Written {
                text: text.clone(),
                origin: Origin::Flag(setting.name.to_owned()),
                is_file: false,
                items: None,
            }));
        }
        for (name, is_file) in self.variables_of(setting) {
            if self.surroundings.is_unreadable(&name) {
                return Err(format!("{}: the value is not UTF-8 text", Origin::Env(name)));
            }
            if let Some(text) = self.surroundings.env(&name).filter(|text| !text.trim().is_empty()) {
                return Ok(Some(Written { text, origin: Origin::Env(name), is_file, items: None }));
            }
        }
        let mounted = format!("{SECRETS_DIR}roo_{}", setting.file_key());
        if setting.secret && !self.surroundings.read_bytes(Path::new(&mounted)).is_err_and(|error| error.is_not_found())
        {
            return Ok(Some(Written {
                origin: Origin::SecretFile(mounted.clone().into()),
                text: mounted,
                is_file: true,
                items: None,
            }));
        }
        Ok(in_file)
    }

    /// The variables that set `setting` in order of precedence, and whether each names a file.
    pub(super) fn variables_of(&self, setting: &Setting) -> Vec<(String, bool)> {
        let of_setting = |name: String| {
            let meaning = meaning(&name).filter(|meaning| meaning.setting.name == setting.name)?;
            Some((name, meaning.is_file))
        };
        let mut names: Vec<_> = self.surroundings.roo_names().into_iter().filter_map(of_setting).collect();
        let (own, file) = (setting.env(), format!("{}_FILE", setting.env()));
        names.sort_by_key(|(name, _)| (*name != own, *name != file, name.clone()));
        names
    }

    /// Whether the value of a secret is the path of its file. A secret in base64 may begin with a slash too.
    fn is_path(&self, text: &str) -> bool {
        let text = unquoted(text);
        let exists = || match self.surroundings.read_bytes(Path::new(text)) {
            Ok(_) => true,
            Err(error) => !matches!(error.cause, ReadCause::NotFound | ReadCause::Io(_)),
        };
        PATH_PREFIXES.iter().any(|prefix| text.starts_with(prefix)) || (text.contains('/') && exists())
    }

    /// An empty file is an error: without the secret the API would be open.
    fn secret_in(&self, path: &Path, named_by: &Origin) -> Result<Given, String> {
        let text = self.surroundings.read_bytes(path).and_then(|bytes| text::decoded(path, &bytes));
        let text = text.map_err(|error| match named_by {
            Origin::SecretFile(_) => error.to_string(),
            origin => format!("{origin}: {error}"),
        })?;
        match text.trim() {
            "" => Err(format!("{} is empty: write the secret into it, or remove it", path.display())),
            text => Ok(Given { text: text.to_owned(), origin: Origin::SecretFile(path.to_owned()) }),
        }
    }
}

/// `text` without the quotes that `docker run --env-file` and Compose's list syntax leave around a value.
pub(super) fn unquoted(text: &str) -> &str {
    ['"', '\''].iter().find_map(|quote| text.strip_prefix(*quote)?.strip_suffix(*quote)).unwrap_or(text)
}

/// Whether all of `text` is `${NAME}`, `${NAME:-default}`, `$NAME`, `%NAME%` or `$(command)`.
pub(super) fn is_variable(text: &str) -> bool {
    let is_name =
        |name: &str| name.contains('_') && name.bytes().all(|byte| matches!(byte, b'A'..=b'Z' | b'0'..=b'9' | b'_'));
    let between = |open: &str, close: char| text.strip_prefix(open)?.strip_suffix(close);
    between("${", '}').or(between("$(", ')')).is_some()
        || text.strip_prefix('$').or(between("%", '%')).is_some_and(is_name)
}
