//! The images that nodes run: Roo as it is built, and this very program as the service behind it.

use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};

use crate::deploy::repository;
use crate::engine::Engine;
use crate::fleet::Run;
use crate::shell::{output, run};
use crate::support::context::roo_bin;
use crate::support::process::find_program;

/// The image of Roo.
pub const ROO: &str = "roo:latest";
/// Roo's binary in it.
pub const PROGRAM: &str = "/usr/bin/roo";
/// The image of the service.
pub const ORIGIN: &str = "origin:latest";

/// Both images in one file.
pub struct Images {
    file: PathBuf,
}

impl Images {
    /// Those that were built before, or else builds them by an engine.
    pub async fn of_this_build(engine: &Engine, run: Run) -> Result<Self> {
        let file = run.images();
        if !file.exists() {
            build_roo(engine).await?;
            build_origin(engine, &run.directory().join("origin")).await?;
            engine.docker(&["save", "--output", &file.to_string_lossy(), ROO, ORIGIN]).await?;
        }
        Ok(Self { file })
    }

    /// Loads them into an engine; into the one that built them as well, where it costs nothing.
    pub async fn load(&self, engine: &Engine) -> Result<()> {
        engine.docker(&["load", "--quiet", "--input", &self.file.to_string_lossy()]).await.map(drop)
    }
}

async fn build_roo(engine: &Engine) -> Result<()> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../misc/image.sh");
    let binary = std::fs::canonicalize(roo_bin())?;
    let mut build = crate::shell::command(&script.to_string_lossy(), &[&binary.to_string_lossy(), ROO]);
    build.env("DOCKER_HOST", engine.host());
    output(build).await.map(drop)
}

async fn build_origin(engine: &Engine, context: &Path) -> Result<()> {
    add_program(&context.join("rootfs"), &std::env::current_exe()?, "origin").await?;
    let dockerfile = "FROM scratch\nCOPY rootfs/ /\nEXPOSE 80\nENTRYPOINT [\"/origin\", \"origin\"]\n";
    build_context(engine, ORIGIN, dockerfile, context).await
}

/// Builds an image on one engine. The directory `rootfs` of its context has `files`, and `programs` of this machine in `/usr/bin`.
pub async fn build(
    engine: &Engine,
    tag: &str,
    dockerfile: &str,
    programs: &[PathBuf],
    files: &[(&str, String)],
) -> Result<()> {
    let context = engine.path("image");
    let root = context.join("rootfs");
    std::fs::create_dir_all(&root)?;
    for program in programs {
        let name = program.file_name().context("a program has a name")?.to_string_lossy();
        add_program(&root, program, &format!("usr/bin/{name}")).await?;
    }
    for (name, content) in files {
        std::fs::write(new_file(&root, name)?, content)?;
    }
    build_context(engine, tag, dockerfile, &context).await
}

/// An image of this machine's nginx and curl. `config` is a file of the repository with the content of the `http` block.
pub async fn build_nginx(engine: &Engine, tag: &str, config: &str, files: &[(&str, String)]) -> Result<()> {
    let find = |name: &str| find_program(name).with_context(|| format!("{name} is missing: run misc/install.sh test"));
    let http = std::fs::read_to_string(repository(config))?;
    let config = format!("daemon off;\nuser root;\npid /nginx.pid;\nevents {{}}\nhttp {{\naccess_log off;\n{http}}}\n");
    let mut all = vec![
        ("etc/nginx/nginx.conf", config),
        ("etc/passwd", "root:x:0:0::/:/\n".to_owned()),
        ("etc/group", "root:x:0:\n".to_owned()),
        ("var/lib/nginx/empty", String::new()),
    ];
    all.extend_from_slice(files);
    let dockerfile =
        "FROM scratch\nCOPY rootfs/ /\nENTRYPOINT [\"/usr/bin/nginx\", \"-c\", \"/etc/nginx/nginx.conf\"]\n";
    build(engine, tag, dockerfile, &[find("nginx")?, find("curl")?], &all).await
}

/// Copies a program without its symbols, and the shared libraries that it names.
async fn add_program(root: &Path, program: &Path, name: &str) -> Result<()> {
    let program = program.to_string_lossy();
    run("objcopy", &["--strip-all", &program, &new_file(root, name)?.to_string_lossy()]).await?;
    // `ldd` omits the loader of a program that needs no library, such as Traefik, and fails for a static one.
    let loader = run("readelf", &["--string-dump=.interp", &program]).await?;
    let libraries = run("ldd", &[&program]).await.unwrap_or_default();
    for library in libraries.split_whitespace().chain(loader.split_whitespace()).filter(|word| word.starts_with('/')) {
        std::fs::copy(library, new_file(root, library)?).with_context(|| library.to_owned())?;
    }
    Ok(())
}

/// The path of a file below `root`, whose directory is created.
fn new_file(root: &Path, name: &str) -> Result<PathBuf> {
    let path = root.join(name.trim_start_matches('/'));
    std::fs::create_dir_all(path.parent().context("a folder")?)?;
    Ok(path)
}

async fn build_context(engine: &Engine, tag: &str, dockerfile: &str, context: &Path) -> Result<()> {
    std::fs::write(context.join("Dockerfile"), dockerfile)?;
    let mut build = engine.docker_command(&["build", "--quiet", "--network", "none", "--tag", tag]);
    build.arg(context).env("DOCKER_BUILDKIT", "0");
    let id = output(build).await?;
    ensure!(id.starts_with("sha256:"), "docker build printed {id}");
    std::fs::remove_dir_all(context).context("the image's files")
}
