//! Shortens the names of this test's own executable.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

struct Holder<T>(T);

impl<T> Holder<T> {
    #[inline(never)]
    fn hold<U>(&self, other: U) -> (&T, U) {
        (&self.0, other)
    }
}

fn output_of(command: &mut Command) -> Result<String> {
    let output = command.output()?;
    ensure!(output.status.success(), "{command:?}: {output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

#[test]
fn shortened_symbols_name_the_function_and_the_program_still_runs() -> Result<()> {
    std::hint::black_box(Holder(Vec::<u8>::new()).hold::<fn() -> Option<u8>>(|| None));
    std::hint::black_box(Holder("text").hold(1));

    let directory = tempfile::tempdir()?;
    let original = std::env::current_exe()?;
    let stripped = directory.path().join("stripped");
    let shortened = directory.path().join("shortened");
    let strip = Path::new(env!("CARGO_MANIFEST_DIR")).join("../strip.sh");
    output_of(Command::new(&strip).args([&original, &stripped]))?;
    output_of(Command::new(env!("CARGO_BIN_EXE_roo-symbols")).args([&stripped, &shortened]))?;
    output_of(Command::new(&strip).arg(&shortened))?;

    let symbols = output_of(Command::new("nm").arg(&shortened))?;
    assert_eq!(symbols.lines().filter(|line| line.ends_with(" <program::Holder>::hold")).count(), 2);
    assert!(symbols.lines().any(|line| line.ends_with(" main")), "the names of C functions stay");
    assert!(shortened.metadata()?.len() < stripped.metadata()?.len());
    assert!(output_of(Command::new(&shortened).arg("--list"))?.contains("the_program_still_runs"));
    Ok(())
}
