//! The files of `make dist`.

use std::path::Path;

use anyhow::Context as _;
use tokio::process::Command;

use crate::support::cli::text;
use crate::support::context::{Context, roo_bin};
use crate::support::{Result, ensure};

/// Checks the files of a release, after the tarball and the package were unpacked.
const NAMES_AND_NOTICES: &str = r#"set -x
    architecture=$(dpkg --print-architecture)
    ls "roo_${VERSION}_$architecture.deb" "roo-$VERSION-linux-$architecture"{,.image}.tar.gz
    for file in compose.yaml roo-docker-compose.yml; do
      grep -F "image: \"\${ROO_IMAGE:-$IMAGE}\"" $file
    done
    grep -x ROO_RAFT_NEEDS_PEERS=true roo-*/roo.default

    container=$(docker create "$IMAGE")
    trap 'docker rm --volumes $container' EXIT
    docker cp "$container:/usr/share" image
    ls image/doc/{libc6,libgcc-s1,ca-certificates}/{copyright,source} image/common-licenses/LGPL-2.1
    for file in {roo-*/misc,image/doc/roo}/THIRD-PARTY-NOTICES package/usr/share/doc/roo/copyright; do
      grep -q 'files in the jemalloc source' "$file"
    done"#;

/// Removes the image with this version tag, and its tag `latest`, when the test ends.
struct Image(String);

impl Drop for Image {
    fn drop(&mut self) {
        let latest = self.0.split(':').take(1);
        let _ = std::process::Command::new("docker").args(["image", "rm", &self.0]).args(latest).output();
    }
}

#[tokio::test]
async fn each_file_of_a_release_has_the_binary_and_a_checksum() -> Result<()> {
    let version = succeed(Command::new(roo_bin()).arg("version")).await?;
    let number = version.split_whitespace().nth(1).context("no version")?;
    let repository = format!("Roo-dist-test-{}", std::process::id());
    let image = Image(format!("{}:{number}", repository.to_lowercase()));

    let context = Context::new();
    let out = context.path("release files");
    std::fs::create_dir(&out)?;
    for file in ["roo-0.1.0-linux-amd64.tar.gz", "roo_0.1.0_amd64.deb", "notes.txt"] {
        std::fs::write(out.join(file), "from an earlier run")?;
    }
    let mut dist = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("../misc/dist.sh"));
    // The binary under test may be a large debug build.
    dist.envs([("DPKG_DEB_COMPRESSOR_TYPE", "none"), ("ROO_GZIP_LEVEL", "1")]);
    succeed(dist.arg(roo_bin()).arg(&out).arg(&repository)).await?;

    let shell = async |script: &str| {
        let mut bash = Command::new("bash");
        bash.env("VERSION", number);
        succeed(bash.args(["-euo", "pipefail", "-c", script]).current_dir(&out).env("IMAGE", &image.0)).await
    };
    let checked = shell("sha256sum --check --strict SHA256SUMS").await?;
    ensure!(checked.lines().count() == 5, "{checked}");
    let files = shell("ls").await?;
    ensure!(files.lines().count() == 7 && files.contains("notes.txt"), "{files}");

    for script in [
        "tar -xf roo-*[^e].tar.gz && test -s roo-*/roo-docker-compose.yml && roo-*/roo version",
        "dpkg-deb --extract roo_*.deb package && package/usr/bin/roo version",
        r#"{ docker image rm "$IMAGE" && docker load -i roo-*.image.tar.gz; } >&2
           docker run --rm --pull never --network none --no-healthcheck "$IMAGE" version"#,
        r#"cd roo-*/ && misc/image.sh ./roo "$IMAGE" >&2
           docker run --rm --pull never --network none --no-healthcheck "$IMAGE" version"#,
    ] {
        let printed = shell(script).await?;
        ensure!(printed == version, "{script}: {printed}");
    }

    shell(NAMES_AND_NOTICES).await?;

    // The README's steps, below another root.
    shell(
        r#"cd roo-*/ && mkdir -p ../root/{usr/bin,etc/systemd/system}
           sed -n 's|^sudo \(install .*\) /|\1 ../root/|p' README.md | bash -e
           program=$(sed -n 's/^ExecStart=\([^ ]*\).*/\1/p' ../root/etc/systemd/system/roo.service)
           "../root$program" version && grep ^ROO_API=127 ../root/etc/default/roo && test -s misc/compose.yaml"#,
    )
    .await?;
    for page in
        shell("find roo-*/ package/usr/share/doc/roo/docs -name '*.md'").await?.lines().map(|page| out.join(page))
    {
        let text = std::fs::read_to_string(&page)?;
        let links = text.split("](").skip(1).filter_map(|rest| rest.split([')', '#']).next());
        for link in links.filter(|link| !link.starts_with("https://")) {
            ensure!(page.with_file_name(link).exists(), "{}: the release lacks {link}", page.display());
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_tag_must_equal_the_version() -> Result<()> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let script = root.join("misc/release/check-tag.sh");
    let printed = succeed(Command::new(roo_bin()).arg("version")).await?;
    let version = printed.split_whitespace().nth(1).context("no version")?;

    succeed(Command::new(&script).arg(format!("v{version}"))).await?;
    for tag in ["v0.1.0", version, &format!("v{version}-rc1")] {
        let output = Command::new(&script).arg(tag).output().await?;
        ensure!(!output.status.success() && text(&output).contains(&format!("push the tag v{version},")), "{tag}");
    }
    Ok(())
}

#[tokio::test]
async fn a_binary_that_does_not_serve_fails_the_check_of_a_release() -> Result<()> {
    let context = Context::new();
    let script =
        r#"install -D /bin/true roo-1/roo && tar -czf roo-1.tar.gz roo-1 && touch roo-1.image.tar.gz && "$0" ."#;
    let check = concat!(env!("CARGO_MANIFEST_DIR"), "/../misc/release/check-dist.sh");

    let output = Command::new("sh").args(["-c", script, check]).current_dir(context.dir()).output().await?;
    ensure!(!output.status.success() && text(&output).contains("tarball does not serve HTTPS"), "{}", text(&output));
    Ok(())
}

async fn succeed(command: &mut Command) -> Result<String> {
    let output = command.output().await.with_context(|| format!("{command:?}"))?;
    ensure!(output.status.success(), "{command:?}: {}", text(&output));
    Ok(String::from_utf8(output.stdout)?)
}
