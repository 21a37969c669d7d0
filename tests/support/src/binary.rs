//! The `roo` binary under test. Cargo does not rebuild it for a test of another package.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

/// `ROO_BIN`, or the binary in the build directory of this test.
///
/// # Panics
///
/// If that one is missing, or older than one of its source files.
pub fn roo_bin() -> PathBuf {
    static BUILT: LazyLock<(PathBuf, Option<PathBuf>)> = LazyLock::new(|| {
        let own = std::env::current_exe().expect("a program has a path");
        let binary = own.ancestors().nth(2).expect("a test is in the folder `deps`").join("roo");
        let newer = newer_source(&binary, &Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."));
        (binary, newer)
    });
    if let Some(path) = std::env::var_os("ROO_BIN") {
        return path.into();
    }
    let (binary, newer) = &*BUILT;
    let build = if cfg!(debug_assertions) { "cargo test --workspace --test program --no-run" } else { "make build" };
    let fix = format!("run `{build}`, or name another binary in ROO_BIN");
    assert!(binary.exists(), "there is no {}: {fix}", binary.display());
    if let Some(source) = newer {
        panic!("{} is older than {}: {fix}", binary.display(), source.display());
    }
    binary.clone()
}

/// A source file of the binary or of Roo's libraries that has changed since the binary was linked. rustc lists the files of
/// each crate in `deps/*.d`; those of test programs are left out, since no build of the binary follows a change to them.
pub fn newer_source(binary: &Path, workspace: &Path) -> Option<PathBuf> {
    let (built, deps) = (binary.metadata().ok()?, binary.with_file_name("deps"));
    let is_linked = |name: &str| match name.split_once('-') {
        Some(("roo", _)) => {
            deps.join(name).metadata().is_ok_and(|it| (it.ino(), it.len()) == (built.ino(), built.len()))
        }
        Some(("roo_test_support", _)) => false,
        _ => name.starts_with("roo_") && deps.join(format!("lib{name}.rlib")).exists(),
    };
    let lists = std::fs::read_dir(&deps).ok()?.flatten().filter_map(|entry| {
        let is_wanted = entry.file_name().to_str()?.strip_suffix(".d").is_some_and(is_linked);
        std::fs::read_to_string(is_wanted.then(|| entry.path())?).ok()
    });
    let is_newer =
        |source: &&str| workspace.join(source).metadata().and_then(|it| it.modified()).ok() > built.modified().ok();
    let sources =
        |list: String| list.lines().filter_map(|line| line.strip_suffix(':')).find(is_newer).map(PathBuf::from);
    lists.filter_map(sources).next()
}
