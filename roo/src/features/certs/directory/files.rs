//! The files in the certificate directories, and what each of them holds.

use std::collections::BTreeMap;
use std::fs::Metadata;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use roo_acme::{CertificateLinks, public_key_of};
use roo_route::parse::PemBundle;

use super::notice::Notice;
use crate::features::certs::import::read_pem;

/// The PEM files below some directories. A file is read again only when it has changed.
pub(super) struct Files {
    dirs: Vec<PathBuf>,
    /// Where Docker mounts secrets. It need not exist.
    secrets: PathBuf,
    pub(super) by_path: BTreeMap<PathBuf, File>,
}

/// One file. Holds no private key.
pub(super) struct File {
    pub(super) version: Version,
    pub(super) certificates: Vec<CertificateLinks>,
    /// The public half of its first private key, if that key can be used.
    pub(super) public_key: Option<Vec<u8>>,
    pub(super) has_private_key: bool,
    /// Why it could not be read or parsed.
    pub(super) error: Option<String>,
}

/// Changes with the content or the permissions of a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Version {
    inode: u64,
    bytes: u64,
    modified: [i64; 2],
    changed: [i64; 2],
}

#[derive(Default)]
struct Listing {
    files: Vec<(PathBuf, Version)>,
    notices: Vec<Notice>,
}

impl Files {
    pub(super) fn new(dirs: Vec<PathBuf>, secrets: PathBuf) -> Self {
        Self { dirs, secrets, by_path: BTreeMap::new() }
    }

    /// Lists the directories again and returns what was skipped. Blocks on the disk.
    pub(super) fn refresh(&mut self) -> Vec<Notice> {
        let mut listing = Listing::default();
        for dir in &self.dirs {
            listing.add(dir, LEVELS);
        }
        let mut secrets = Listing::default();
        secrets.add(&self.secrets, LEVELS);
        let is_ours = |path: &Path| name_of(path).starts_with(SECRET_PREFIX);
        listing.files.extend(secrets.files.into_iter().filter(|(path, _)| is_ours(path)));
        listing.notices.extend(secrets.notices.into_iter().filter(|notice| is_ours(&notice.path)));

        let mut before = std::mem::take(&mut self.by_path);
        for (path, version) in listing.files {
            let unchanged = before.remove(&path).filter(|file| file.version == version);
            self.by_path.entry(path).or_insert_with_key(|path| unchanged.unwrap_or_else(|| File::read(path, version)));
        }
        listing.notices
    }
}

impl Listing {
    /// Adds a file, or a directory and so many `levels` of directories, itself included.
    fn add(&mut self, path: &Path, levels: usize) {
        let metadata = match std::fs::metadata(path) {
            Ok(metadata) => metadata,
            Err(error) => return self.notices.push(unreadable(path, &error)),
        };
        if !metadata.is_dir() {
            return match metadata.is_file() && has_pem_name(path) {
                true => self.files.push((path.to_owned(), Version::of(&metadata))),
                false => self.notices.push(Notice::skipped(path, "it is not a .pem, .crt, .cer or .key file")),
            };
        }
        if levels == 0 {
            return self.notices.push(Notice::skipped(path, "it is nested too deeply; add it to --certs-dir"));
        }
        let entries = match std::fs::read_dir(path) {
            Ok(entries) => entries.filter_map(|entry| Some(entry.ok()?.path())),
            Err(error) => return self.notices.push(unreadable(path, &error)),
        };
        // Kubernetes keeps a second copy of mounted files in `..data`.
        for entry in entries.filter(|entry| !name_of(entry).starts_with("..")) {
            // Certbot's certificates are in `live/NAME`.
            let is_certbot = levels == LEVELS && name_of(path) != "live" && name_of(&entry) == "live";
            self.add(&entry, if is_certbot { levels } else { levels - 1 });
        }
    }
}

impl File {
    fn read(path: &Path, version: Version) -> Self {
        let (bundle, error) = match read_pem(path) {
            Ok(bundle) => (bundle, None),
            Err(error) => (PemBundle::default(), Some(error)),
        };
        Self {
            version,
            certificates: bundle.certificates.iter().filter_map(|der| CertificateLinks::of(der)).collect(),
            public_key: bundle.key_pem().as_deref().and_then(public_key_of),
            has_private_key: bundle.has_private_key(),
            error,
        }
    }
}

impl Version {
    fn of(file: &Metadata) -> Self {
        let (modified, changed) = ([file.mtime(), file.mtime_nsec()], [file.ctime(), file.ctime_nsec()]);
        Self { inode: file.ino(), bytes: file.len(), modified, changed }
    }
}

fn unreadable(path: &Path, error: &std::io::Error) -> Notice {
    let reason = match error.kind() {
        ErrorKind::NotFound if path.is_symlink() => {
            "it is a symbolic link to a missing file; for Certbot, mount all of /etc/letsencrypt".to_owned()
        }
        ErrorKind::NotFound => "it does not exist; create it or correct --certs-dir".to_owned(),
        ErrorKind::PermissionDenied => "permission denied; let Roo's user read it".to_owned(),
        _ => format!("it cannot be read: {error}"),
    };
    Notice::unused(path, reason)
}

/// Other extensions, such as `.bak`, are how people disable a file.
fn has_pem_name(path: &Path) -> bool {
    path.extension().is_none_or(|extension| EXTENSIONS.iter().any(|known| extension.eq_ignore_ascii_case(known)))
}

pub(super) fn name_of(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

/// `rsa` and `ecdsa` are HAProxy's.
const EXTENSIONS: [&str; 8] = ["pem", "crt", "cer", "cert", "der", "key", "rsa", "ecdsa"];

/// A directory and those directly in it.
const LEVELS: usize = 2;

/// The beginning of the names of Docker secrets that hold certificates.
const SECRET_PREFIX: &str = "roo_cert_";
