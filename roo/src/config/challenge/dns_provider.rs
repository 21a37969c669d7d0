//! Reads the variables of a built-in DNS provider from the environment, from files, from Docker secrets and from the store.

use std::path::{Path, PathBuf};

use roo_acme::{DnsProvider, DnsWriter};

use crate::config::source::{SECRETS_DIR, Surroundings, is_variable, unquoted};
use crate::input::quote;
use crate::input::text::{decode_lossy, decoded};

/// Configures the provider called `name`, the value of `--acme-dns`.
pub(super) fn read(name: &str, surroundings: &dyn Surroundings) -> Result<DnsWriter, String> {
    if let Some(refusal) = DnsProvider::why_unsupported(name) {
        return Err(refusal);
    }
    if !DnsProvider::names().any(|known| known.eq_ignore_ascii_case(name)) {
        let (name, names) = (quote(name), DnsProvider::names().collect::<Vec<_>>().join(", "));
        return Err(format!(
            "invalid value {name}: expected rfc2136:SERVER, acme-dns:URL, hook:PROGRAM or one of {names}"
        ));
    }
    DnsProvider::configure(name, &|name: &str| variable(name, surroundings)).map(DnsWriter::Provider)
}

fn variable(name: &str, surroundings: &dyn Surroundings) -> Result<Option<String>, String> {
    match surroundings.stored(name) {
        Some(value) => Ok(Some(value.to_owned())),
        None => own_variable(name, surroundings),
    }
}

/// The value of `name`, else the content of the file in `name_FILE`, else that of the Docker secret of this name.
pub(in crate::config) fn own_variable(name: &str, surroundings: &dyn Surroundings) -> Result<Option<String>, String> {
    if let Some(value) = environment(name, surroundings)? {
        return Ok(Some(value));
    }
    // lego names the files of private keys with `_PATH`.
    let path_variable = name.ends_with("_PRIVATE_KEY").then(|| format!("{name}_PATH"));
    for file_variable in [format!("{name}_FILE")].into_iter().chain(path_variable) {
        let Some(path) = environment(&file_variable, surroundings)? else { continue };
        // The path stays out of the message, in case it is the credential itself.
        let bytes = surroundings.read_bytes(Path::new(&path));
        let bytes = bytes.map_err(|error| format!("{file_variable}: cannot read the file: {}", error.cause))?;
        return content(name, Path::new(&path), &bytes).map(Some);
    }
    for secret in [name.to_ascii_lowercase(), name.to_owned()] {
        let path = PathBuf::from(SECRETS_DIR).join(secret);
        match surroundings.read_bytes(&path) {
            Ok(bytes) => return content(name, &path, &bytes).map(Some),
            Err(error) if error.is_not_found() => {}
            Err(error) => return Err(format!("{name}: {error}")),
        }
    }
    Ok(None)
}

fn environment(name: &str, surroundings: &dyn Surroundings) -> Result<Option<String>, String> {
    if surroundings.is_unreadable(name) {
        return Err(format!("{name}: the value is not UTF-8 text"));
    }
    let text = surroundings.env(name).unwrap_or_default();
    let text = decode_lossy(text.as_bytes());
    match unquoted(text.trim()) {
        "" => Ok(None),
        text if is_variable(text) => Err(format!("{name}: variables are not expanded here; give the value itself")),
        text => Ok(Some(text.to_owned())),
    }
}

fn content(name: &str, path: &Path, bytes: &[u8]) -> Result<String, String> {
    let text = decoded(path, bytes).map_err(|error| format!("{name}: {error}"))?;
    match unquoted(text.trim()) {
        "" => Err(format!("{} is empty: write the value of {name} into it", path.display())),
        text => Ok(text.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Has `DESEC_TOKEN_FILE` if it is given, and files whose content is their name.
    struct Mounts(Option<&'static str>, &'static [&'static str]);

    impl Surroundings for Mounts {
        fn env(&self, name: &str) -> Option<String> {
            self.0.filter(|_| name == "DESEC_TOKEN_FILE").map(str::to_owned)
        }

        fn roo_names(&self) -> Vec<String> {
            Vec::new()
        }

        fn read(&self, path: &Path) -> std::io::Result<Option<String>> {
            Ok(self.1.iter().find(|file| Path::new(file) == path).map(|file| format!("{file}\n")))
        }
    }

    #[test]
    fn a_docker_secret_is_used_unless_a_variable_is_set() {
        let token = |mounts: Mounts| variable("DESEC_TOKEN", &mounts);
        let found = |text: &str| Ok(Some(text.to_owned()));
        assert_eq!(token(Mounts(None, &[])), Ok(None));
        assert_eq!(token(Mounts(None, &["/run/secrets/desec_token"])), found("/run/secrets/desec_token"));
        assert_eq!(token(Mounts(None, &["/run/secrets/DESEC_TOKEN"])), found("/run/secrets/DESEC_TOKEN"));
        assert_eq!(token(Mounts(Some("/token"), &["/token", "/run/secrets/desec_token"])), found("/token"));
    }
}
