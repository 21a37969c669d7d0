//! docs/how-to/deploy-from-ci.md. Version 2 of the page's image crashes.

use anyhow::{Context as _, Result, ensure};

use crate::deploy::{self, Trust};
use crate::fleet::Fleet;
use crate::migrate::page::Page;
use crate::support::page::blocks;
use crate::support::process::find_program;
use crate::{image, origin};

const PAGE: &str = "docs/how-to/deploy-from-ci.md";
/// The page's YAML blocks, in order.
const FILES: [&str; 4] = ["shop.yml", "weight.yml", "roo-networks.yml", "network.yml"];
const HEADINGS: [&str; 6] = [
    "Deploy and wait",
    "A failed update",
    "Roll back on errors",
    "Staging behind a password",
    "Blue-green",
    "A network per stack",
];

pub async fn the_page_works(fleet: &mut Fleet) -> Result<()> {
    let node = fleet.node(1);
    deploy::roo(fleet, Trust::Kin).await?;
    let base = format!("FROM {}\nCOPY rootfs/ /\nENV {}=8080\nEXPOSE 8080\n", image::ORIGIN, origin::PORT);
    image::build(node, "shop:1", &base, &[find_program("curl").context("curl is missing")?], &[]).await?;
    image::build(node, "shop:2", &format!("FROM shop:1\nENV {}=1\n", origin::CRASHES), &[], &[]).await?;
    image::build(node, "shop:3", "FROM shop:1\nENV VERSION=3\n", &[], &[]).await?;
    let mut files = blocks(&std::fs::read_to_string(deploy::repository(PAGE))?)?;
    files.retain(|block| block.fence == "yaml");
    ensure!(files.len() == FILES.len(), "the page has {} files", files.len());
    for (name, block) in FILES.iter().zip(files) {
        std::fs::write(node.path(name), block.body)?;
    }

    let mut page = Page::open(PAGE, node)?;
    page.export("ROO_ACME_DIRECTORY", "internal".to_owned());
    page.export("WATCH", "3s".to_owned());
    for heading in HEADINGS {
        page.run(heading).await?;
        deploy::serve_https(&[node], "shop.example").await?;
    }

    // Swarm has rolled version 2 back.
    let history = deploy::verb(node, &["traffic", "shop.example"]).await?;
    let changes = history.lines().filter(|line| line.contains(" shop_web  "));
    let changes: Vec<String> = changes.map(|line| Vec::from_iter(line.split_whitespace().skip(1)).join(" ")).collect();
    let expected = ["deployment shop_web shop:1 shop:2", "rollback shop_web shop:2 shop:1"];
    ensure!(changes.starts_with(&expected.map(str::to_owned)), "{history}");
    ensure!(changes.contains(&"deployment shop_web shop:1 shop:3".to_owned()), "{history}");
    page.finish()
}
