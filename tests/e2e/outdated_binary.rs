//! The tests notice a binary that is older than its sources.

use std::fs::{self, File};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use crate::support::Result;
use crate::support::binary::newer_source;
use crate::support::context::Context;

#[test]
fn only_a_source_of_the_binary_or_its_libraries_outdates_it() -> Result<()> {
    let context = Context::new();
    let outputs = context.path("build/roo/1/out");
    fs::create_dir_all(&outputs)?;
    for (output, list, source) in [
        ("roo-1", "roo-1.d", "main.rs"),
        ("roo-2", "roo-2.d", "main_test.rs"),
        ("libroo_kv-1.rlib", "roo_kv-1.d", "lib.rs"),
        ("roo_kv-2", "roo_kv-2.d", "lib_test.rs"),
    ] {
        fs::write(context.path(source), "")?;
        fs::write(outputs.join(list), format!("{output}: {source}\n\n{source}:\n"))?;
        fs::write(outputs.join(output), "")?;
    }
    let (binary, built) = (context.path("roo"), SystemTime::now() + Duration::from_secs(1));
    fs::hard_link(outputs.join("roo-1"), &binary)?;
    File::open(&binary)?.set_modified(built)?;
    for (source, outdates) in [("main.rs", true), ("main_test.rs", false), ("lib.rs", true), ("lib_test.rs", false)] {
        let file = File::open(context.path(source))?;
        file.set_modified(built + Duration::from_secs(1))?;
        assert_eq!(newer_source(&binary, context.dir()), outdates.then(|| PathBuf::from(source)));
        file.set_modified(built)?;
    }
    Ok(())
}
