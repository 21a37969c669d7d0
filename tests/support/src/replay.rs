//! Runs the inputs in `fuzz/inputs` as unit tests.

use std::path::Path;

/// Defines a test for each named target.
#[macro_export]
macro_rules! replay_tests {
    ($($target:ident),+) => {
        mod kept_inputs {
            $(#[test]
            fn $target() {
                $crate::replay::run(stringify!($target), super::$target);
            })+
        }
    };
}

pub fn run(name: &str, target: fn(&[u8])) {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/inputs").join(name);
    for file in directory.read_dir().expect("each target has inputs") {
        let path = file.expect("a directory entry").path();
        println!("{}", path.display());
        target(&std::fs::read(path).expect("a readable input"));
    }
}
