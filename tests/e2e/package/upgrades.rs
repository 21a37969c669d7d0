//! What the Debian package's scripts do with the settings and the running node.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use tokio::process::Command;

use super::{script, succeed};
use crate::support::context::{Context, roo_bin};
use crate::support::{Result, ensure};

const SETTINGS: &str = "etc/default/roo";

/// Runs `postinst` below `root`. With `environment`, the shell itself stands for a running node that has those variables.
pub(super) async fn postinst(root: &Path, earlier: &str, environment: Option<&[(&str, &str)]>) -> Result<String> {
    const WITH_STUBS: &str =
        r#"getent() { :; }; systemctl() { [ "$1" != show ] || echo $$; }; kill() { echo "kill $1"; }; . "$0""#;
    let mut command = Command::new("sh");
    command.args(["-c", WITH_STUBS, concat!(env!("CARGO_MANIFEST_DIR"), "/../misc/deb/postinst")]);
    command.args(["configure", earlier]).env("DPKG_ROOT", root);
    if let Some(variables) = environment {
        std::fs::create_dir_all(root.join("run/systemd/system"))?;
        command.envs(variables.iter().copied());
    }
    succeed(&mut command).await
}

fn root_with_settings(context: &Context, settings: &str) -> Result<PathBuf> {
    let root = context.path("root");
    std::fs::create_dir_all(root.join("etc/default"))?;
    std::fs::write(root.join(SETTINGS), settings)?;
    Ok(root)
}

#[tokio::test]
async fn versions_are_compared_as_numbers() -> Result<()> {
    let context = Context::new();
    let root = context.path("root");

    for (earlier, needs_restart) in [("0.3.0", true), ("0.9.0", false), ("0.10.0+git20270102000000", false)] {
        let printed = postinst(&root, earlier, Some(&[])).await?;
        ensure!(printed.contains("kill -USR2"), "{earlier}: {printed}");
        ensure!(printed.contains("systemctl restart roo") == needs_restart, "{earlier}: {printed}");
    }
    Ok(())
}

#[tokio::test]
async fn the_new_version_does_not_start_without_a_setting_that_was_just_added() -> Result<()> {
    let context = Context::new();
    let root = root_with_settings(&context, "ROO_API=\"127.0.0.1:6299\"\n#ROO_PEERS=a\nROO_FEATURE_LEVEL=8\n")?;
    let api = ("ROO_API", "127.0.0.1:6299");

    let printed = postinst(&root, "0.11.0", Some(&[api])).await?;
    ensure!(printed.contains("/etc/default/roo: ROO_FEATURE_LEVEL\n") && !printed.contains("kill"), "{printed}");
    ensure!(printed.contains("systemctl restart roo"), "{printed}");

    let printed = postinst(&root, "0.11.0", Some(&[api, ("ROO_FEATURE_LEVEL", "8")])).await?;
    ensure!(printed == "kill -USR2\n", "{printed}");
    Ok(())
}

#[tokio::test]
async fn the_settings_are_created_once_and_stay_until_a_purge() -> Result<()> {
    let context = Context::new();
    let root = root_with_settings(&context, "ROO_WORKERS=2\n")?;
    let control = context.path("control");
    let mut build = script("release/deb.sh");
    build.arg(roo_bin()).arg(context.dir()).env("DPKG_DEB_COMPRESSOR_TYPE", "none");
    let package = succeed(&mut build).await?;
    succeed(Command::new("dpkg-deb").args(["--extract", package.trim()]).arg(&root)).await?;
    succeed(Command::new("dpkg-deb").args(["--control", package.trim()]).arg(&control)).await?;

    // dpkg would ask about a conffile that both the user and the new version have changed.
    ensure!(!std::fs::read_to_string(control.join("conffiles"))?.contains("/etc/default/"));
    postinst(&root, "", None).await?;
    ensure!(std::fs::read_to_string(root.join(SETTINGS))? == "ROO_WORKERS=2\n");
    ensure!(root.join("etc/default/roo-agent").metadata()?.permissions().mode() & 0o777 == 0o600);

    for (action, stays) in [("upgrade", true), ("remove", true), ("purge", false)] {
        succeed(Command::new(control.join("postrm")).arg(action).env("DPKG_ROOT", &root)).await?;
        ensure!(root.join(SETTINGS).exists() == stays, "{action}");
    }
    Ok(())
}
