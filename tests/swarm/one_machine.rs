//! Runs the Compose tutorial as written, on an engine without a swarm.

use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use http::Method;

use crate::engine::Engine;
use crate::fleet::Fleet;
use crate::migrate::page::Page;
use crate::support::api::{request, send};
use crate::support::https::Https;
use crate::support::page::blocks;
use crate::support::wait::until;
use crate::traffic::{Load, Traffic};
use crate::{deploy, guide, image, origin, shell};

const PAGE: &str = "docs/tutorials/one-machine.md";
const HOST: &str = "shop.example";

/// The program behind `docker compose`. Debian 12 has only its predecessor, so `misc/install.sh` takes it from conda-forge.
pub fn compose_plugin() -> Option<PathBuf> {
    let plugin = std::env::home_dir()?.join(".cache/roo/tools/docker-compose/bin/docker-compose");
    plugin.is_file().then_some(plugin)
}

pub async fn the_page_works(fleet: &mut Fleet) -> Result<()> {
    let node = fleet.node(1);
    let mut page = Page::open(PAGE, node)?;
    prepare(node).await?;
    page.export("DOCKER_CONFIG", node.path("client").display().to_string());
    page.export("ROO_ACME_DIRECTORY", "internal".to_owned());

    page.run("Start Roo").await?;
    page.run("Add a site").await?;
    let root = until("Roo has a CA", async || node.docker(&["exec", "roo", "roo", "ca", "root"]).await).await?;
    serves_https(node, &root).await?;
    let redirect = send((node.address, 80).into(), request(Method::GET, HOST, "/", "")).await?;
    ensure!(redirect.status == 308, "{redirect:?}");

    let printed = page.output("Check it").await?;
    ensure!(printed.contains(HOST), "{printed}");
    until("a backup is written by default", async || {
        let status = node.docker(&["exec", "roo", "roo", "status"]).await?;
        ensure!(status.contains("ago, every 24h"), "{status}");
        Ok(())
    })
    .await?;
    let token = printed.lines().last().context("no token")?;
    for (header, expected) in [("Accept: */*".to_owned(), "401"), (format!("Authorization: Bearer {token}"), "200")] {
        let curl = format!("curl -sS -o /dev/null -w '%{{http_code}}' -H '{header}' localhost:6299/roo/v1/routes");
        let status = shell::output(guide::shell(node, &curl)).await?;
        ensure!(status == expected, "the API answers {status}, not {expected}");
    }

    image::build(node, "shop", "FROM shop\nENV VERSION=2\n", &[], &[]).await?;
    let traffic = Traffic::start(vec![(node.address, 443).into()], HOST, Https::trusting(&root)?, Load::Light);
    page.run("Deploy a new version").await?;
    let report = traffic.end().await?;
    ensure!(report.failures.is_empty() && !report.well.is_empty(), "{report}");

    // The second part of the section starts the same image again, which is no deployment.
    let history = node.docker(&["exec", "roo", "roo", "traffic"]).await?;
    ensure!(history.matches(" shop@").count() == 2 && !history.contains("rollback"), "{history}");

    // The same CA shows that the store was kept.
    page.run("Update Roo").await?;
    serves_https(node, &root).await?;
    page.finish()
}

/// Puts the plugin, the files and the image that the page refers to on the machine.
pub async fn prepare(node: &Engine) -> Result<()> {
    for directory in ["misc", "client/cli-plugins"] {
        std::fs::create_dir_all(node.path(directory))?;
    }
    std::os::unix::fs::symlink(
        compose_plugin().context("no Compose")?,
        node.path("client/cli-plugins/docker-compose"),
    )?;
    std::fs::copy(deploy::repository("misc/compose.yaml"), node.path("misc/compose.yaml"))?;
    let blocks = blocks(&std::fs::read_to_string(deploy::repository(PAGE))?)?;
    let site = blocks.into_iter().find(|block| block.fence == "yaml").context("the page has no Compose file")?;
    std::fs::write(node.path("shop.yaml"), site.body)?;
    let (base, port, ready_after) = (image::ORIGIN, origin::PORT, origin::READY_AFTER);
    let dockerfile = format!("FROM {base}\nCOPY --from={base} /origin /shop\nENV {port}=8080 {ready_after}=1000\n");
    image::build(node, "shop", &dockerfile, &[], &[]).await
}

async fn serves_https(node: &Engine, root: &str) -> Result<()> {
    until("the site has HTTPS", async || {
        let answer = Https::trusting(root)?.get((node.address, 443).into(), HOST, "/hello").await?;
        ensure!(answer.status == 200 && answer.text() == "/hello", "{answer:?}");
        Ok(())
    })
    .await
}
