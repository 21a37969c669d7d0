//! Finds the Compose files to check, as `docker compose` does.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use super::dotenv;
use crate::input::text;

const DEFAULT_NAMES: [&str; 4] = ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];

/// The files that `given` stands for. A directory stands for its default files; nothing stands for `COMPOSE_FILE`, or for
/// the default files in the working directory or the nearest directory above it.
///
/// # Errors
/// If a directory has none.
pub(super) fn resolve(given: &[PathBuf]) -> Result<Vec<PathBuf>, String> {
    let missing = |dir: &Path| {
        format!(
            "there is no compose.yml or docker-compose.yml in {}, so a FILE is required: roo check FILE",
            dir.display()
        )
    };
    if !given.is_empty() {
        let files = |path: &PathBuf| match path.is_dir() {
            true => defaults(path).ok_or_else(|| missing(path)),
            false => Ok(vec![path.clone()]),
        };
        return given.iter().map(files).collect::<Result<Vec<_>, _>>().map(|files| files.concat());
    }
    if let Some(list) = std::env::var_os("COMPOSE_FILE").or_else(list_in_dot_env).filter(|list| !list.is_empty()) {
        return Ok(std::env::split_paths(&list).collect());
    }
    let here = std::env::current_dir().unwrap_or_else(|_| ".".into());
    here.ancestors().find_map(defaults).ok_or_else(|| missing(&here))
}

/// `COMPOSE_FILE` of the `.env` in the working directory. A file that cannot be read is reported when its variables are needed.
fn list_in_dot_env() -> Option<OsString> {
    let bytes = text::read_bytes(Some(Path::new(".env")).filter(|path| path.is_file())?, text::FILE_BYTES_MAX).ok()?;
    let mut values = dotenv::parse(&text::decode_lossy(&bytes), &|name| std::env::var(name).ok()).ok()?;
    values.remove("COMPOSE_FILE").map(OsString::from)
}

/// The default file of `dir`, followed by its override file if there is one.
pub(super) fn defaults(dir: &Path) -> Option<Vec<PathBuf>> {
    let first = |names: [String; 4]| names.into_iter().map(|name| dir.join(name)).find(|path| path.is_file());
    let main = first(DEFAULT_NAMES.map(str::to_owned))?;
    let overriding = first(DEFAULT_NAMES.map(|name| name.replace('.', ".override.")));
    Some(std::iter::once(main).chain(overriding).collect())
}
