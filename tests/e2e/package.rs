//! The Debian package and the files of the container image.

mod build_host;
mod upgrades;

use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::Output;

use anyhow::Context as _;
use http::Method;
use tokio::process::Command;

use crate::support::api::{Api, request, send};
use crate::support::cli::text;
use crate::support::context::{Context, roo_bin};
use crate::support::https::Https;
use crate::support::pki::Pki;
use crate::support::ports::free_address;
use crate::support::process::Process;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure};

const BUNDLE: &str = "etc/ssl/certs/ca-certificates.crt";

#[tokio::test]
async fn the_debian_package_serves_a_request_outside_the_checkout() -> Result<()> {
    let context = Context::new();
    let root = context.path("root");
    let mut build = script("release/deb.sh");
    build.arg(roo_bin()).arg(context.dir()).env("DPKG_DEB_COMPRESSOR_TYPE", "none");
    let package = succeed(&mut build).await?;
    succeed(Command::new("dpkg-deb").args(["--extract", package.trim()]).arg(&root)).await?;
    upgrades::postinst(&root, "", None).await?;

    for file in [
        "man/man1/roo.1.gz",
        "man/man1/roo-run.1.gz",
        "man/man1/roo-route-add.1.gz",
        "bash-completion/completions/roo",
        "zsh/vendor-completions/_roo",
        "fish/vendor_completions.d/roo.fish",
        "doc/roo/copyright",
    ] {
        ensure!(std::fs::metadata(root.join("usr/share").join(file)).context(file)?.len() > 0, "{file} is empty");
    }
    // A new compiler can rename these functions. Then misc/build/strip.sh would keep 7 MB of their names.
    let count_drop_glue = r#"nm --no-sort "$0" | grep --count -E '^\S+ \S \S{0,24}4core3ptr[0-9]+drop_' || true"#;
    let count = succeed(Command::new("sh").args(["-c", count_drop_glue]).arg(root.join("usr/bin/roo"))).await?;
    ensure!(count == "0\n", "the binary has {count} symbols of drop glue");

    let unit_file = root.join("lib/systemd/system/roo.service");
    // The exposure is 0 to 100; a unit without hardening has 96.
    succeed(Command::new("systemd-analyze").args(["security", "--offline=true", "--threshold=20"]).arg(&unit_file))
        .await?;

    // In other modes, systemd does not wait for a main process that `roo upgrade` has started.
    ensure!(std::fs::read_to_string(&unit_file)?.contains("\nKillMode=control-group\n"));

    let agent_unit = root.join("lib/systemd/system/roo-agent.service");
    // A name or a volume that is late at boot causes exit code 2, for any length of time.
    for file in [&unit_file, &agent_unit] {
        let unit = std::fs::read_to_string(file)?;
        ensure!(unit.contains("\nRestart=on-failure\n") && unit.contains("\nStartLimitIntervalSec=0\n"), "{unit}");
        ensure!(!unit.contains("RestartPreventExitStatus"), "{unit}");
    }
    succeed(Command::new("systemd-analyze").args(["security", "--offline=true", "--threshold=20"]).arg(agent_unit))
        .await?;
    let help = succeed(Command::new(root.join("usr/bin/lobbyd")).arg("--help")).await?;
    ensure!(help.contains("--join") && root.join("usr/bin/lobbyctl").is_file(), "{help}");

    let [http, https, api] = [free_address()?, free_address()?, free_address()?];
    let (mut command, files) = (unit_command(&root, &unit_file, [http, https, api])?, root.join("usr/share/doc/roo"));
    command.env("ROO_FILE_ROOTS", &files);
    let process = Process::spawn(command, &context.path("roo.log"))?;
    let upstream = Upstream::saying("packaged").await?;
    let cli = || {
        let mut command = Command::new(root.join("usr/bin/roo"));
        command.env("ROO_DATA_DIR", root.join("var/lib/roo"));
        command
    };
    until("the packaged node serves a route", async || {
        let token = succeed(cli().arg("token")).await?;
        let api = Api { address: api, token: Some(token.trim().to_owned()) };
        api.put("com.roo.host:shop.test:http", upstream.url()).await?;
        let response = send(http, request(Method::GET, "shop.test", "/", "")).await?;
        ensure!(response.status == 200 && response.text().contains("packaged"), "{response:?}");
        api.put("com.roo.host:files.test:http", format!("file:{}", files.display())).await?;
        let response = send(http, request(Method::GET, "files.test", "/copyright", "")).await?;
        ensure!(response.status == 200 && response.text().contains("MIT"), "{response:?}");
        api.put("com.roo.host:secure.test:https", upstream.url()).await?;
        let ca = succeed(cli().args(["ca", "root", "--addr", &api.address.to_string()])).await?;
        let response = Https::trusting(&ca)?.get(https, "secure.test", "/").await?;
        ensure!(response.status == 200 && response.text().contains("packaged"), "{response:?}");
        Ok(())
    })
    .await
    .with_context(|| process.output())?;
    ensure!(root.join("var/lib/roo/wal").is_dir(), "the data is not in the unit's state directory");
    Ok(())
}

#[tokio::test]
async fn a_new_installation_opens_the_raft_port_only_with_a_secret_or_peers() -> Result<()> {
    grow_into_cluster("ipv4").await
}

#[tokio::test]
async fn an_ipv6_member_stays_in_its_cluster_without_its_peers_setting() -> Result<()> {
    grow_into_cluster("ipv6").await
}

async fn grow_into_cluster(family: &str) -> Result<()> {
    let context = Context::new();
    let mut command = Command::new("unshare");
    command.args(["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]);
    command.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/e2e/package/ports.sh")).arg(roo_bin()).arg(family);

    succeed(command.current_dir(context.dir()).kill_on_drop(true)).await.map(drop)
}

/// The unit's command, environment and system call filter, with its paths below `root` and its listeners on loopback.
fn unit_command(root: &Path, unit_file: &Path, [http, https, api]: [SocketAddr; 3]) -> Result<Command> {
    let below_root = |text: &str| text.strip_prefix('/').map_or_else(|| text.into(), |path| root.join(path));
    let unit = std::fs::read_to_string(unit_file)?;
    let value = |key: &str| unit.lines().find_map(|line| line.strip_prefix(key)).with_context(|| format!("no {key}"));
    let defaults = std::fs::read_to_string(below_root(value("EnvironmentFile=-")?))?;
    let variables = defaults.lines().filter(|line| !line.starts_with('#')).chain([value("Environment=")?]);
    let (program, args) = value("ExecStart=")?.split_once(' ').context("ExecStart has no arguments")?;
    let mut command = Command::new("/usr/bin/python3");
    command
        .arg(concat!(env!("CARGO_MANIFEST_DIR"), "/e2e/package/unit_filter.py"))
        .arg(unit_file)
        .arg(below_root(program));
    command.current_dir(root).env_clear().args(args.split(' '));
    command.envs(variables.filter_map(|line| line.split_once('=')).map(|(name, value)| (name, below_root(value))));
    command.args(["--acme-directory", "internal", "--https", &https.to_string(), "--raft", "127.0.0.1:0"]);
    command.args(["--http", &http.to_string(), "--api", &api.to_string()]);
    Ok(command)
}

#[tokio::test]
async fn the_image_takes_ca_roots_from_the_paths_of_common_distributions() -> Result<()> {
    let roots = Pki::new()?.root();
    for path in [BUNDLE, "etc/pki/tls/certs/ca-bundle.crt", "etc/ssl/ca-bundle.pem"] {
        let host = Host::new();
        host.write(path, &roots)?;
        succeed(&mut host.rootfs()?).await?;
        ensure!(std::fs::read_to_string(host.image().join(BUNDLE))? == roots, "{path}");
    }
    Ok(())
}

#[tokio::test]
async fn the_image_is_refused_without_ca_roots() -> Result<()> {
    let host = Host::new();
    fails_with(&host.rootfs()?.output().await?, "no CA roots")?;
    host.write(BUNDLE, "# no certificates\n")?;
    fails_with(&host.rootfs()?.output().await?, "no CA roots")
}

#[tokio::test]
async fn the_image_needs_nss_modules_on_an_older_glibc() -> Result<()> {
    let host = Host::new();
    host.write(BUNDLE, &Pki::new()?.root())?;
    let libc = host.write("lib/libc.so.6", "")?;
    host.write("bin/getconf", "#!/bin/sh\necho glibc 2.31\n")?;
    host.write("bin/ldd", &format!("#!/bin/sh\necho 'libc.so.6 => {} (0x1)'\n", libc.display()))?;
    let files = host.write("lib/libnss_files.so.2", "")?;
    fails_with(&host.rootfs()?.output().await?, "libnss_dns.so.2 to resolve names")?;

    let dns = host.write("lib/libnss_dns.so.2", "")?;
    succeed(&mut host.rootfs()?).await?;
    for module in [files, dns] {
        ensure!(host.image().join(module.strip_prefix("/")?).exists(), "{} is not in the image", module.display());
    }
    Ok(())
}

/// The files and tools of a build host of another distribution.
struct Host(Context);

impl Host {
    fn new() -> Self {
        Self(Context::new())
    }

    fn image(&self) -> PathBuf {
        self.0.path("image")
    }

    fn write(&self, path: &str, content: &str) -> Result<PathBuf> {
        let path = self.0.path(path);
        std::fs::create_dir_all(path.parent().context("a directory")?)?;
        std::fs::write(&path, content)?;
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o755))?;
        Ok(path)
    }

    /// Assembles an image for a small program.
    fn rootfs(&self) -> Result<Command> {
        let mut command = script("rootfs.sh");
        command.arg("/bin/sh").arg(self.image()).env("SYSROOT", self.0.dir()).env_remove("SSL_CERT_FILE");
        command.env("PATH", format!("{}:{}", self.0.path("bin").display(), std::env::var("PATH")?));
        Ok(command)
    }
}

fn script(name: &str) -> Command {
    Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("../misc").join(name))
}

async fn succeed(command: &mut Command) -> Result<String> {
    let output = command.output().await.with_context(|| format!("{command:?}"))?;
    ensure!(output.status.success(), "{command:?}: {}", text(&output));
    Ok(String::from_utf8(output.stdout)?)
}

fn fails_with(output: &Output, message: &str) -> Result<()> {
    ensure!(!output.status.success() && text(output).contains(message), "expected `{message}`: {}", text(output));
    Ok(())
}
