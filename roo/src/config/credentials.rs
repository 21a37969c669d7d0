//! What verbs know of the cluster's secret and its API: from their flags, the environment, and a data directory.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use roo_kv::{Secret, SecretError};

use super::package::Package;
use super::source::{Sources, Surroundings};
use super::{Process, Reader, boolean, read_file, secret, token};
use crate::input::text::ReadError;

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

/// The token that a person gave as such.
///
/// # Errors
/// A sentence that names what is wrong with it.
pub(crate) fn given_token(surroundings: &dyn Surroundings) -> Result<Option<String>, String> {
    let flags = BTreeMap::new();
    let mut reader = Reader::new(Sources { flags: &flags, surroundings, file: None });
    let given = reader.read("token", token);
    reader.mistakes.pop().map_or(Ok(given), Err)
}

/// Whether a person gave this command a secret, which may be invalid.
pub(crate) fn has_given_secret(flags: &BTreeMap<String, String>, surroundings: &dyn Surroundings) -> bool {
    !matches!(Sources { flags, surroundings, file: None }.find("secret"), Ok(None))
}

/// The data directories that a node on this machine may run on, most likely first.
pub(crate) fn local_data_dirs(flags: &BTreeMap<String, String>, surroundings: &dyn Surroundings) -> Vec<PathBuf> {
    let of = |flags: &BTreeMap<String, String>, surroundings: &dyn Surroundings| {
        let file = read_file(&BTreeMap::new(), surroundings).ok().flatten();
        secret::data_dir(&Sources { flags, surroundings, file: file.as_ref() })
    };
    let package = Package::find(surroundings).filter(|_| !names_data_dir(flags, surroundings));
    std::iter::once(of(flags, surroundings)).chain(package.map(|package| of(&BTreeMap::new(), &package))).collect()
}

fn names_data_dir(flags: &BTreeMap<String, String>, surroundings: &dyn Surroundings) -> bool {
    flags.contains_key("data-dir") || surroundings.env("ROO_DATA_DIR").is_some()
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

/// The root token of the node on this machine.
///
/// # Errors
/// A sentence when there is none.
pub(crate) fn data_dir_token(
    flags: &BTreeMap<String, String>,
    surroundings: &dyn Surroundings,
) -> Result<String, String> {
    with_local_node(flags, surroundings, |reader| match reader.read("token", token) {
        Some(token) => Ok(token),
        None => node_secret(reader).map(|secret| secret.api_token()),
    })
}

/// The secret of the node on this machine, if neither that node nor this command was given one.
pub(crate) fn generated_secret(flags: &BTreeMap<String, String>, surroundings: &dyn Surroundings) -> Option<Secret> {
    if has_given_secret(flags, surroundings) {
        return None;
    }

    let generated = with_local_node(flags, surroundings, |reader| {
        let has_own_file = secret_path(&secret::data_dir(&reader.sources)).exists();
        (has_own_file && matches!(reader.sources.find("secret"), Ok(None))).then(|| node_secret(reader)).transpose()
    });
    generated.ok().flatten()
}

/// The secret as a person gave it, or as a node keeps it in its data directory. If the environment has a secret that the node on
/// this machine has retired, the result is the node's new secret.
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
        (None, Some(secret)) if flags.contains_key("secret") => Ok(secret),
        (None, Some(secret)) => Ok(replacement_of(&secret, &local_data_dirs(flags, surroundings)).unwrap_or(secret)),
        (None, None) => data_dir_secret(flags, surroundings),
    }
}

/// The secret that a rotation has put in the place of `given`, in one of these data directories.
fn replacement_of(given: &Secret, data_dirs: &[PathBuf]) -> Option<Secret> {
    let mut keyrings = data_dirs.iter().filter_map(|dir| roo_kv::Keyring::open_in(dir, given.clone()).ok());
    Some(keyrings.find(|keyring| keyring.was_given_an_outdated_one())?.secrets().current().clone())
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
    with_local_node(flags, surroundings, node_secret)
}

/// Calls `read` with the settings of the node on this machine: its data directory, and the credentials in its configuration
/// file or in the package's settings. The command's own credentials are left out, since they may be for another cluster.
fn with_local_node<T>(
    flags: &BTreeMap<String, String>,
    surroundings: &dyn Surroundings,
    read: impl FnOnce(&mut Reader<'_>) -> Result<T, String>,
) -> Result<T, String> {
    let dir = secret::data_dir(&Sources { flags, surroundings, file: None });
    let is_named = names_data_dir(flags, surroundings);
    let no_flags = BTreeMap::new();

    if let Some(package) = Package::find(surroundings) {
        let file = read_file(&no_flags, &package).ok().flatten();
        let sources = Sources { flags: &no_flags, surroundings: &package, file: file.as_ref() };
        let is_packaged = if is_named { dir == secret::data_dir(&sources) } else { !dir.exists() };
        if is_packaged {
            return read(&mut Reader::new(sources));
        }
    }

    // In `docker exec`, ROO_CONFIG names the node's configuration file.
    let file = read_file(&no_flags, surroundings).ok().flatten();
    let dir = if is_named { dir } else { secret::data_dir(&Sources { flags, surroundings, file: file.as_ref() }) };
    let flags = BTreeMap::from([("data-dir".to_owned(), dir.display().to_string())]);
    read(&mut Reader::new(Sources {
        flags: &flags,
        surroundings: &WithoutVariables(surroundings),
        file: file.as_ref(),
    }))
}

/// The files of a machine, without the process's environment.
struct WithoutVariables<'a>(&'a dyn Surroundings);

impl Surroundings for WithoutVariables<'_> {
    fn env(&self, _name: &str) -> Option<String> {
        None
    }

    fn roo_names(&self) -> Vec<String> {
        Vec::new()
    }

    fn read(&self, path: &Path) -> io::Result<Option<String>> {
        self.0.read(path)
    }

    fn read_bytes(&self, path: &Path) -> Result<Vec<u8>, ReadError> {
        self.0.read_bytes(path)
    }
}

/// The secret that a node uses: the result of a rotation, or else the configured secret, or else the generated one.
fn node_secret(reader: &mut Reader<'_>) -> Result<Secret, String> {
    let dir = secret::data_dir(&reader.sources);
    if let Some(secret) = roo_kv::Keyring::current_in(&dir).map_err(|error| with_fix(&error))? {
        return Ok(secret);
    }
    if let Some(given) = secret::read(reader) {
        return Ok(given.secret);
    }
    if let Some(mistake) = reader.mistakes.pop() {
        return Err(mistake);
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
}
