//! What the Debian package's scripts do with the settings and the running node.

use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use tokio::process::Command;

use super::{script, succeed};
use crate::support::context::{Context, roo_bin};
use crate::support::{Result, ensure};

const SETTINGS: &str = "etc/default/roo";

/// Runs `postinst` below `root`. With `unit`, a node runs, and that shell code answers each call of `systemctl`.
pub(super) async fn postinst(root: &Path, earlier: &str, unit: Option<&str>) -> Result<String> {
    let systemctl = unit.unwrap_or(":");
    let with_stubs =
        format!(r#"getent() {{ :; }}; systemctl() {{ {systemctl}; }}; kill() {{ echo "kill $1"; }}; . "$0""#);
    let mut command = Command::new("sh");
    command.args(["-c", &with_stubs, concat!(env!("CARGO_MANIFEST_DIR"), "/../misc/deb/postinst")]);
    command.args(["configure", earlier]).env("DPKG_ROOT", root);
    if unit.is_some() {
        std::fs::create_dir_all(root.join("run/systemd/system"))?;
    }
    succeed(&mut command).await
}

fn root_with_settings(context: &Context, settings: &str) -> Result<PathBuf> {
    let root = context.path("root");
    std::fs::create_dir_all(root.join("etc/default"))?;
    std::fs::write(root.join(SETTINGS), settings)?;
    Ok(root)
}

/// `tests/shipped` checks under a real systemd that the reload applies a changed value.
#[tokio::test]
async fn an_upgrade_reloads_the_node_or_says_what_it_has_not_applied() -> Result<()> {
    let context = Context::new();
    for (can_reload, reload, expected) in [
        ("yes", "echo reloaded", "reloaded\nRoo runs the new version, with the current settings"),
        ("yes", "false", "The earlier version keeps running"),
        ("no", "false", "kill -USR2\nThe unit has no ExecReload"),
    ] {
        let unit = format!("case $1 in show) echo {can_reload};; reload) {reload};; esac");
        let printed = postinst(&context.path("root"), "0.13.0", Some(&unit)).await?;
        ensure!(printed.starts_with(expected), "{printed}");
    }
    Ok(())
}

/// With an invalid setting, a restart would stop the earlier version, and not start the new one.
#[tokio::test]
async fn the_fix_for_a_failed_upgrade_keeps_the_earlier_version_running() -> Result<()> {
    let context = Context::new();
    let unit = "case $1 in show) echo yes;; reload) false;; esac";
    let printed = postinst(&context.path("root"), "0.13.0", Some(unit)).await?;
    ensure!(printed.contains("systemctl reload roo") && !printed.contains("systemctl restart"), "{printed}");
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
