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
        // Cargo puts a test at `PROFILE/build/PACKAGE/HASH/out/NAME`.
        let binary = own.ancestors().nth(5).expect("a test is below its profile's folder").join("roo");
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
/// each crate in a `.d` file; those of test programs are left out, since no build of the binary follows a change to them.
pub fn newer_source(binary: &Path, workspace: &Path) -> Option<PathBuf> {
    let built = binary.metadata().ok()?;
    let is_linked = |list: &PathBuf| {
        let name = list.file_stem().unwrap_or_default().to_string_lossy();
        match name.split_once('-') {
            _ if list.extension().is_none_or(|extension| extension != "d") => false,
            Some(("roo", _)) => {
                list.with_extension("").metadata().is_ok_and(|it| (it.ino(), it.len()) == (built.ino(), built.len()))
            }
            Some(("roo_test_support", _)) => false,
            _ => name.starts_with("roo_") && list.with_file_name(format!("lib{name}.rlib")).exists(),
        }
    };

    let packages = entries(binary.with_file_name("build"));
    let own =
        packages.filter(|package| package.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"roo")));
    let outputs = own.flat_map(entries).flat_map(|unit| entries(unit.join("out")));
    let lists = outputs.filter(is_linked).filter_map(|list| std::fs::read_to_string(list).ok());

    let is_newer =
        |source: &&str| workspace.join(source).metadata().and_then(|it| it.modified()).ok() > built.modified().ok();
    let sources =
        |list: String| list.lines().filter_map(|line| line.strip_suffix(':')).find(is_newer).map(PathBuf::from);
    lists.filter_map(sources).next()
}

fn entries(directory: PathBuf) -> impl Iterator<Item = PathBuf> {
    std::fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}
