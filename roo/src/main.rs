//! The binary. The program is a library, so that `make build` can optimise it for size and still run LTO at level 3: see
//! `misc/build/rustc-wrapper.sh`.

fn main() -> std::process::ExitCode {
    roo::main()
}
