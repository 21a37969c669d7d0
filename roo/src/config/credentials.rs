//! What verbs know of the cluster's secret and its API: from their flags, the environment, and a data directory.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use roo_kv::{Secret, SecretError};

use super::source::{Sources, Surroundings};
use super::{Process, Reader, boolean, secret, token};

/// The API's token as a person gave it: the token itself, or derived from the secret.
///
/// # Errors
/// A sentence that names what is wrong with what was given.
pub(crate) fn api_token(
    flags: &BTreeMap<String, String>,
    surroundings: &dyn Surroundings,
) -> Result<Option<String>, String> {
    let mut reader = Reader::new(Sources { flags, surroundings, file: None });
    let given = reader.read("token", token);
    let secret = secret::read(&mut reader).map(|given| given.secret);
    match reader.mistakes.pop() {
        Some(mistake) => Err(mistake),
        None => Ok(given.or_else(|| secret.map(|secret| secret.api_token()))),
    }
}

/// The secret that `--secret TEXT` stands for.
///
/// # Errors
/// A sentence that names what is wrong with it.
pub(crate) fn secret_from_flag(text: &str) -> Result<Secret, String> {
    let flags = BTreeMap::from([("secret".to_owned(), text.to_owned())]);
    let mut reader = Reader::new(Sources { flags: &flags, surroundings: &Process, file: None });
    let given = secret::read(&mut reader).map(|given| given.secret);
    given.ok_or_else(|| reader.mistakes.pop().unwrap_or_else(|| "--secret is empty".to_owned()))
}

/// The token derived from the secret that a node made for itself.
///
/// # Errors
/// A sentence when there is none.
pub(crate) fn data_dir_token(
    flags: &BTreeMap<String, String>,
    surroundings: &dyn Surroundings,
) -> Result<String, String> {
    data_dir_secret(flags, surroundings).map(|secret| secret.api_token())
}

/// The secret as a person gave it, or as a node keeps it in its data directory.
///
/// # Errors
/// A sentence when there is none.
pub(crate) fn present_secret(
    flags: &BTreeMap<String, String>,
    surroundings: &dyn Surroundings,
) -> Result<Secret, String> {
    let mut reader = Reader::new(Sources { flags, surroundings, file: None });
    // A node that was told of a newer one knows better than its surroundings.
    if flags.contains_key("data-dir") {
        return data_dir_secret(flags, surroundings);
    }
    let given = secret::read(&mut reader).map(|given| given.secret);
    match (reader.mistakes.pop(), given) {
        (Some(mistake), _) => Err(mistake),
        (None, Some(secret)) => Ok(secret),
        (None, None) => data_dir_secret(flags, surroundings),
    }
}

/// The secrets of which one should be the cluster's: the one that a person gave, and the one in the data directory.
/// They differ where a node goes by a newer one than it was given. May be empty.
///
/// # Errors
/// A sentence that names what is wrong with what was given.
pub(crate) fn known_secrets(
    flags: &BTreeMap<String, String>,
    surroundings: &dyn Surroundings,
) -> Result<Vec<Secret>, String> {
    let mut reader = Reader::new(Sources { flags, surroundings, file: None });
    let given = secret::read(&mut reader).map(|given| given.secret);
    if let Some(mistake) = reader.mistakes.pop() {
        return Err(mistake);
    }
    // The cluster may have been bootstrapped with a byte order mark in the secret.
    let given = given.iter().flat_map(Secret::spellings);
    match data_dir_secret(flags, surroundings) {
        Err(mistake) if flags.contains_key("data-dir") => Err(mistake),
        // Elsewhere than on a node's machine there is no such directory.
        kept => Ok(given.chain(kept.ok()).collect()),
    }
}

/// Whether the surroundings tell that the API speaks TLS.
///
/// # Errors
/// A sentence that names what is wrong with what was given.
pub(crate) fn api_tls(surroundings: &dyn Surroundings) -> Result<bool, String> {
    let flags = BTreeMap::new();
    let mut reader = Reader::new(Sources { flags: &flags, surroundings, file: None });
    let told = reader.value("api-tls", boolean);
    reader.mistakes.pop().map_or(Ok(told), Err)
}

fn data_dir_secret(flags: &BTreeMap<String, String>, surroundings: &dyn Surroundings) -> Result<Secret, String> {
    let dir = secret::data_dir(&Sources { flags, surroundings, file: None });
    let is_named = flags.contains_key("data-dir") || surroundings.env("ROO_DATA_DIR").is_some();
    let dir = if is_named { dir } else { or_packaged(dir, Path::new(PACKAGED_DATA_DIR)) };
    if let Some(secret) = roo_kv::Keyring::current_in(&dir).map_err(|error| with_fix(&error))? {
        return Ok(secret);
    }
    let path = secret_path(&dir);
    if !path.exists() {
        return Err(format!(
            "no secret was given, and there is none in {}; give --secret or --data-dir",
            dir.display()
        ));
    }
    Secret::load_or_create(&path).map_err(|error| with_fix(&error))
}

/// Only the node's user can read its data directory.
fn with_fix(error: &SecretError) -> String {
    match error {
        SecretError::Io { source, .. } if source.kind() == io::ErrorKind::PermissionDenied => {
            format!("{error}\nrun the command with sudo, or as the user that runs the node")
        }
        _ => error.to_string(),
    }
}

/// The data directory of the systemd unit, whose environment the CLI does not have.
const PACKAGED_DATA_DIR: &str = "/var/lib/roo";

/// The default data directory, or that of the package if only this one exists.
fn or_packaged(default: PathBuf, packaged: &Path) -> PathBuf {
    if !default.exists() && packaged.is_dir() { packaged.to_owned() } else { default }
}

/// Where a node keeps the secret that it made for itself.
pub(crate) fn secret_path(data_dir: &Path) -> PathBuf {
    data_dir.join("secret")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_denied_secret_suggests_sudo() {
        let message = |kind: io::ErrorKind| with_fix(&SecretError::Io { path: "secret".into(), source: kind.into() });
        assert!(message(io::ErrorKind::PermissionDenied).contains("with sudo"));
        assert!(!message(io::ErrorKind::InvalidData).contains("sudo"));
    }

    #[test]
    fn the_directory_of_the_package_is_used_only_if_the_default_one_is_missing() -> io::Result<()> {
        let root = tempfile::tempdir()?;
        let (default, packaged) = (root.path().join("roo-data"), root.path().join("roo"));
        assert_eq!(or_packaged(default.clone(), &packaged), default);
        std::fs::create_dir(&packaged)?;
        assert_eq!(or_packaged(default.clone(), &packaged), packaged);
        std::fs::create_dir(&default)?;
        assert_eq!(or_packaged(default.clone(), &packaged), default);
        Ok(())
    }
}
