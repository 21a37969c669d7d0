//! The binary. The program is a library, so that its compilation ends before the link-time optimisation starts.

fn main() -> std::process::ExitCode {
    roo::main()
}
