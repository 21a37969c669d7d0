//! A real CrowdSec local API. Its configuration has no `online_client`, so it registers nowhere.

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use serde_json::json;
use tokio::process::Command;

use super::{TRUSTING, all_answer, has_metric, logged, visit};
use crate::support::cli::{ok, text};
use crate::support::cluster::{Cluster, Node};
use crate::support::context::Context;
use crate::support::ports::free_address;
use crate::support::process::{Process, find_program};
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure};

const KEY: &str = "the-bouncer-key-of-this-test";
const BANNED: &str = "403 banned";

struct CrowdSec {
    config: PathBuf,
    url: String,
    process: Process,
}

fn command(program: &str, config: &Path) -> Result<Command> {
    let mut command = Command::new(
        find_program("crowdsec").context("no CrowdSec: run misc/install.sh test")?.with_file_name(program),
    );
    command.arg("-c").arg(config);
    Ok(command)
}

async fn cscli(config: &Path, args: &str) -> Result<()> {
    let output = command("cscli", config)?.args(args.split(' ')).output().await?;
    ensure!(output.status.success(), "cscli {args}: {}", text(&output));
    Ok(())
}

impl CrowdSec {
    async fn start(context: &Context) -> Result<CrowdSec> {
        let (dir, address) = (context.path("crowdsec"), free_address()?);
        let (config, credentials, profiles) =
            (dir.join("config.yaml"), dir.join("local.yaml"), dir.join("profiles.yaml"));
        let settings = json!({
            "common": {"log_media": "stdout", "log_level": "info"},
            "config_paths": {"config_dir": dir, "data_dir": dir, "hub_dir": dir},
            "db_config": {"type": "sqlite", "db_path": dir.join("crowdsec.db"), "use_wal": true},
            "api": {
                "client": {"credentials_path": credentials},
                "server": {"listen_uri": address, "profiles_path": profiles, "console_path": dir.join("console.yaml")},
            },
        });
        std::fs::create_dir_all(&dir)?;
        std::fs::write(&config, settings.to_string())?;
        std::fs::write(&credentials, format!("url: http://{address}\n"))?;
        std::fs::write(&profiles, "name: none\nfilters: ['false']\n")?;
        cscli(&config, &format!("machines add test --password {KEY} --file {}", credentials.display())).await?;
        cscli(&config, &format!("bouncers add roo --key {KEY}")).await?;
        let mut server = command("crowdsec", &config)?;
        server.arg("-no-cs");
        let process = Process::spawn(server, &context.path("crowdsec.log"))?;
        until("CrowdSec listens", async || Ok(tokio::net::TcpStream::connect(address).await?)).await?;
        Ok(CrowdSec { config, url: format!("http://{address}"), process })
    }

    async fn decisions(&self, args: &str) -> Result<()> {
        cscli(&self.config, &format!("decisions {args}")).await
    }
}

async fn polls(node: &Node) -> Result<bool> {
    has_metric(node, r#"roo_crowdsec_polls_total{result="ok"}"#).await
}

#[tokio::test]
async fn one_node_polls_for_all_another_takes_over_and_an_outage_keeps_the_bans() -> Result<()> {
    let (context, upstream) = (Context::new(), Upstream::saying("here").await?);
    let mut crowdsec = CrowdSec::start(&context).await?;
    crowdsec.decisions("add --ip 192.0.2.7 --reason probing").await?;
    let settings = ["--crowdsec", &crowdsec.url, "--crowdsec-key", KEY, "--crowdsec-interval", "1s"];
    let mut cluster = Cluster::start(&context, 3, &[&settings[..], &TRUSTING].concat()).await?;
    cluster.nodes[0].route("shop.test:http", &upstream.url()).await?;
    all_answer(&cluster.nodes, "192.0.2.7", "shop.test", BANNED).await?;
    crowdsec.decisions("add --range 2001:db8::/32 --type captcha").await?;
    all_answer(&cluster.nodes, "2001:db8::1", "shop.test", BANNED).await?;
    let explained = ok(&cluster.nodes[1], &["route", "explain", "http://shop.test", "--client", "192.0.2.7"]).await?;
    ensure!(explained.contains("crowdsec ban of 192.0.2.7 until") && explained.contains("(probing)"), "{explained}");
    ensure!(has_metric(&cluster.nodes[1], r#"roo_ban_refusals_total{cause="crowdsec"}"#).await?);

    let mut pollers = Vec::new();
    for (place, node) in cluster.nodes.iter().enumerate() {
        pollers.extend(polls(node).await?.then_some(place));
    }
    // A second one only if the first has lost its lock on a stalled machine.
    ensure!(matches!(pollers.len(), 1 | 2), "{pollers:?}");
    cluster.nodes.remove(pollers[0]).stop().await?;
    // Once the new ban holds, Roo has also seen the deletion before it.
    for (change, marker) in
        [("add --type ban --duration 1h", "198.51.100.1"), ("delete --type captcha", "198.51.100.2")]
    {
        crowdsec.decisions(&format!("{change} --range 2001:db8::/32")).await?;
        crowdsec.decisions(&format!("add --ip {marker}")).await?;
        all_answer(&cluster.nodes, marker, "shop.test", BANNED).await?;
    }
    crowdsec.decisions("delete --ip 192.0.2.7").await?;
    all_answer(&cluster.nodes, "192.0.2.7", "shop.test", "200").await?;

    crowdsec.process.kill().await?;
    logged(&cluster.nodes, "cannot update the CrowdSec decisions").await?;
    for node in &cluster.nodes {
        ensure!(
            visit(node, "2001:db8::1", "shop.test").await? == BANNED
                && visit(node, "192.0.2.8", "shop.test").await? == "200"
        );
        ensure!(!node.process.output().contains(KEY));
    }
    Ok(())
}
