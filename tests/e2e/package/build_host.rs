//! The make targets and stock files, with the tools and the shell of a user's machine.

use tokio::process::Command;

use super::{Host, fails_with, script, succeed};
use crate::support::{Result, ensure};

const CHECKOUT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

fn with_tools_of(host: &Host, mut command: Command) -> Result<Command> {
    command.env_clear().env("PATH", format!("{}:{}", host.0.path("bin").display(), std::env::var("PATH")?));
    Ok(command)
}

#[tokio::test]
async fn make_checks_its_needs_before_it_compiles() -> Result<()> {
    let (denied, none) = ("echo 'permission denied on docker.sock' >&2; exit 1", ("UNUSED", ""));
    for (targets, rust, docker, (name, value), message) in [
        ("run deb image dist", "1.85.0", "", none, "Rust 1.85.0 is too old"),
        ("image dist", "1.200.0", denied, none, "permission denied on docker.sock"),
        ("image", "1.200.0", "", ("SSL_CERT_FILE", "/dev/null"), "no CA roots"),
        ("deb", "1.200.0", "", ("CC", "no-such-cc"), "no-such-cc is missing"),
        ("run", "1.200.0", "", ("CARGO_TARGET_DIR", "/my files"), "without a space"),
        ("run deb image", "1.200.0", "", none, "compiling"),
    ] {
        let host = Host::new();
        let cargo = format!("#!/bin/sh\n[ $1 = --version ] && exec echo cargo {rust}\necho compiling\nexit 1\n");
        host.write("bin/cargo", &cargo)?;
        host.write("bin/docker", &format!("#!/bin/sh\n{docker}\n"))?;
        for target in targets.split(' ') {
            let mut make = with_tools_of(&host, Command::new("make"))?;
            fails_with(&make.args(["-j2", "-C", CHECKOUT, target]).env(name, value).output().await?, message)?;
        }
    }
    Ok(())
}

/// The snap cannot open the host's `/tmp`, and Docker 29 adds the compressed layers to an image's size.
#[tokio::test]
async fn the_image_builds_with_the_snap_and_docker_29() -> Result<()> {
    let host = Host::new();
    let docker = r#"#!/bin/sh
        case "$*" in
          *.Size*) echo 129000000 ;;
          "build "*" -") [ -p /dev/stdout ] && tar --list >"$0.context" ;;
          build*) exit 1 ;;
        esac"#;
    host.write("bin/docker", docker)?;
    succeed(with_tools_of(&host, script("image.sh"))?.args(["/bin/true", "roo:test"])).await?;
    let context = std::fs::read_to_string(host.0.path("bin/docker.context"))?;
    ensure!(context.starts_with("Dockerfile\n") && context.contains("rootfs/usr/bin/roo\n"), "{context}");
    Ok(())
}

/// Without the wrapper, `docker build` would need more memory than the README says.
#[test]
fn the_dockerfile_compiles_with_the_wrapper_of_make_build() -> Result<()> {
    let read = |name| std::fs::read_to_string(format!("{CHECKOUT}/{name}"));
    let wrapper = "misc/rustc-wrapper.sh";

    for name in ["Makefile", "Dockerfile"] {
        let sets_it = read(name)?.lines().any(|line| line.contains("RUSTC_WRAPPER") && line.contains(wrapper));
        ensure!(sets_it, "{name} does not use {wrapper}");
    }
    ensure!(read(".dockerignore")?.contains(&format!("\n!{wrapper}\n")), "the build context lacks {wrapper}");
    Ok(())
}

/// `docker stack deploy` fills an empty value from the shell's variable of the same name.
#[test]
fn a_renamed_variable_of_the_stack_file_is_never_empty() -> Result<()> {
    let stack = std::fs::read_to_string(format!("{CHECKOUT}/roo-docker-compose.yml"))?;
    let variables = stack.lines().filter_map(|line| line.trim().split_once(": \"${"));
    let renamed = Vec::from_iter(variables.filter(|(name, value)| name.contains('_') && !value.starts_with(name)));
    ensure!(renamed.len() >= 5 && renamed.iter().all(|(_, value)| !value.contains(":-}")), "{renamed:?}");
    Ok(())
}
