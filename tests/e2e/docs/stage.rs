//! Executes the shell blocks of a page against real processes.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};

use anyhow::Context as _;
use tokio::process::Command;

use crate::support::api::Api;
use crate::support::cli;
use crate::support::cluster::tail;
use crate::support::context::Context;
use crate::support::dns::Dns;
use crate::support::page::{Block, same_lines};
use crate::support::pebble::Pebble;
use crate::support::ports::free_port_at;
use crate::support::process::Process;
use crate::support::wait::{PATIENCE, until};
use crate::support::{Result, ensure};

/// The documented ports of Pebble: its directory, and where it validates challenges.
const OTHER_ACME: (u16, u16) = (14000, 8081);
/// The documented file with the root of its TLS certificate.
const OTHER_ACME_ROOT: &str = "other-ca.pem";

/// The directory, ports and processes of one page.
pub struct Stage<'a> {
    context: &'a Context,
    /// Documented port → the one in its place.
    ports: BTreeMap<u16, u16>,
    daemons: Vec<Process>,
    /// Each with a script that prints its root token.
    nodes: Vec<(Api, String)>,
    /// Resolves every name to loopback.
    dns: Dns,
    /// Nodes that were stopped, but are still members.
    stopped: usize,
    _acme: Option<Pebble>,
}

impl<'a> Stage<'a> {
    pub async fn new(context: &'a Context, blocks: &[Block]) -> Result<Self> {
        let mut ports = BTreeMap::new();
        let text: String = blocks.iter().map(|block| block.body.as_str()).collect();
        for port in [8080, 8443, 6299, 6300].into_iter().chain(ports_in(&text)) {
            ports.insert(port, free_port()?);
        }
        let bin = context.path("bin");
        std::fs::create_dir(&bin)?;
        cli::wrapper(&bin).await?;
        let mut acme = None;
        if ports.contains_key(&OTHER_ACME.0) {
            let pebble = Pebble::start(context, ports[&OTHER_ACME.1], Ipv4Addr::LOCALHOST).await?;
            let url = pebble.directory();
            ports.insert(OTHER_ACME.0, ports_in(&url).next().context("a port")?);
            std::fs::copy(&pebble.ca_file, context.path(OTHER_ACME_ROOT))?;
            acme = Some(pebble);
        }
        let dns = Dns::start(vec![Ipv4Addr::LOCALHOST]).await?;
        Ok(Self { context, ports, daemons: Vec::new(), nodes: Vec::new(), dns, stopped: 0, _acme: acme })
    }

    /// Runs a block to its end and compares what it prints.
    pub async fn run(&self, block: &Block) -> Result<()> {
        self.settle().await?;
        // `$!` is the block's process substitution, if it has one: a watch that would never end.
        let prelude = "set -euo pipefail\ntrap '[ -z \"${!:-}\" ] || kill $! 2>/dev/null || true' EXIT";
        let script = format!("{prelude}\n{}", self.real(&block.body));
        let output = tokio::time::timeout(PATIENCE, self.bash(&script).kill_on_drop(true).output()).await;
        let output = output.context("it does not end")??;
        let printed = self.documented(&String::from_utf8_lossy(&output.stdout));
        let complaint = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "it ends with {}\n{printed}{complaint}", output.status);
        if let Some(prints) = &block.prints {
            let (expected, found): (Vec<_>, Vec<_>) = (prints.lines().collect(), printed.lines().collect());
            ensure!(same_lines(&expected, &found), "expected:\n{prints}\nprinted:\n{printed}{complaint}");
        }
        Ok(())
    }

    /// Starts a daemon and waits until it reports that it is up.
    pub async fn start(&mut self, command: &str, prints: Option<&str>) -> Result<()> {
        let joined = command.replace("\\\n", " ");
        let (before, last) = joined.trim_end().rsplit_once('\n').unwrap_or(("", joined.trim_end()));
        ensure!(last.starts_with("roo "), "only Roo is started");
        let script = format!("set -euo pipefail\n{before}\nexec {last}");
        let log = self.context.path(&format!("daemon-{}.log", self.daemons.len()));
        let mut daemon = Process::spawn(self.bash(&self.real(&script)), &log)?;
        let signs = [
            "Ctrl-C stops it.",
            "is registered as",
            "demo listens on",
            "\"listener\":\"raft\"",
            "\"listener\":\"agent\"",
        ];
        let is_up = until("it says that it is up", async || {
            let is_running = daemon.is_running();
            let output = daemon.output();
            ensure!(!is_running || signs.iter().any(|sign| output.contains(sign)), "{output}");
            Ok(is_running)
        });
        ensure!(is_up.await?, "it ended:\n{}", daemon.output());
        let printed = self.documented(&daemon.output());
        if let Some(prints) = prints {
            let (expected, found): (Vec<_>, Vec<_>) = (prints.lines().collect(), printed.lines().collect());
            let among = [vec!["…"], expected, vec!["…"]].concat();
            ensure!(same_lines(&among, &found), "expected:\n{prints}\nprinted:\n{printed}");
        }
        let data_dir = last.split_whitespace().skip_while(|word| *word != "--data-dir").nth(1).unwrap_or("roo-data");
        // After a rotation only the data directory has the current secret.
        let token_script = format!("roo token --data-dir {data_dir} && exit\n{before}\nroo token");
        self.nodes.extend(api_of(&daemon.output()).map(|api| (api, token_script)));
        self.daemons.push(daemon);
        Ok(())
    }

    /// Sends Ctrl-C to the most recently started node and waits until it exits.
    pub async fn interrupt_last(&mut self) -> Result<()> {
        self.settle().await?;
        let mut daemon = self.daemons.pop().context("no daemon was started")?;
        ensure!(api_of(&daemon.output()).is_some(), "the last daemon is not a node");
        daemon.signal("INT").await?;
        ensure!(daemon.wait().await?.success(), "{}", tail(&daemon.output()));
        self.nodes.pop();
        self.stopped += 1;
        Ok(())
    }

    /// Waits until every node has applied the previous block, which is too fast for a reader to notice.
    async fn settle(&self) -> Result<()> {
        for index in 0..self.nodes.len() {
            until("the node, its routes and its certificates are live", async || self.is_live(index).await)
                .await
                .with_context(|| self.daemons.iter().map(|daemon| tail(&daemon.output())).collect::<String>())?;
        }
        Ok(())
    }

    /// The API of each node, with the root token if it is locked.
    async fn apis(&self) -> Result<Vec<Api>> {
        let mut apis = Vec::new();
        for (api, token_script) in &self.nodes {
            let mut api = api.clone();
            if api.get("/roo/v1/session").await?.status == 401 {
                let printed = self.bash(token_script).output().await?.stdout;
                api.token = Some(String::from_utf8(printed)?.trim().to_owned());
            }
            apis.push(api);
        }
        Ok(apis)
    }

    async fn is_live(&self, index: usize) -> Result<()> {
        let nodes = self.apis().await?;
        let node = &nodes[index];
        let ready = node.get("/readyz").await?;
        ensure!(ready.status == 200, "{}", ready.text());
        let status = node.status().await?;
        let mut siblings = 0;
        for other in &nodes {
            siblings += usize::from(other.status().await?["cluster"] == status["cluster"]);
        }
        let members = status["nodes"].as_array().into_iter().flatten();
        let reachable = members.filter(|member| member["state"] == "reachable" && member["role"] != "learner").count();
        ensure!(
            (siblings..=siblings + self.stopped).contains(&reachable),
            "of {siblings} nodes it has {}",
            status["nodes"]
        );
        let stored = node.get("/roo/v1/kvs/com.roo.host:").await?.json()?;
        let stored = stored["results"].as_object().map(serde_json::Map::len);
        let routes = node.get("/roo/v1/routes").await?.json()?;
        ensure!(stored == routes.as_array().map(Vec::len), "{stored:?} routes, live are {routes}");
        let certs = node.get("/roo/v1/certs").await?.json()?;
        let waits = certs.as_array().into_iter().flatten().any(|cert| cert["state"] == "waiting");
        ensure!(!waits, "{certs}");
        Ok(())
    }

    fn bash(&self, script: &str) -> Command {
        let mut command = Command::new("bash");
        let path = std::env::var("PATH").unwrap_or_default();
        command.args(["-c", script]).current_dir(self.context.dir()).env_clear();
        command.env("PATH", format!("{}:{path}", self.context.path("bin").display()));
        command.env("HOME", self.context.dir()).env("LANG", "C.UTF-8");
        for (name, port) in [("HTTP", 8080), ("HTTPS", 8443), ("API", 6299), ("RAFT", 6300), ("ADDR", 6299)] {
            command.env(format!("ROO_{name}"), format!("127.0.0.1:{}", self.ports[&port]));
        }
        // Defaults must not lead to a public CA, name server or Go proxy.
        command.env("ROO_ACME_DIRECTORY", "internal").env("ROO_RESOLVER", self.dns.address.to_string());
        command.env("GOPROXY", "off").env("GOTOOLCHAIN", "local");
        command
    }

    fn real(&self, text: &str) -> String {
        replaced(text, |number| self.ports.get(&number).copied())
    }

    fn documented(&self, text: &str) -> String {
        let back = |number| self.ports.iter().find(|(_, real)| **real == number).map(|(port, _)| *port);
        replaced(text, back)
    }
}

/// A port that is free on 127.0.0.1 to 127.0.0.3, where the pages have their three nodes.
fn free_port() -> Result<u16> {
    free_port_at(&[1, 2, 3].map(|k| IpAddr::from([127, 0, 0, k])))
}

/// The unprivileged ports in `host:port` forms.
fn ports_in(text: &str) -> impl Iterator<Item = u16> {
    let after_colon = |part: &str| {
        let digits = part.find(|c: char| !c.is_ascii_digit()).unwrap_or(part.len());
        part[..digits].parse().ok().filter(|port| *port >= 1024)
    };
    text.split(':').skip(1).filter_map(after_colon)
}

/// `text` with whole numbers replaced.
fn replaced(text: &str, other: impl Fn(u16) -> Option<u16>) -> String {
    let mut result = String::new();
    let mut rest = text;
    while let Some(start) = rest.find(|c: char| c.is_ascii_alphanumeric()) {
        let word = &rest[start..];
        let word = &word[..word.find(|c: char| !c.is_ascii_alphanumeric()).unwrap_or(word.len())];
        result.push_str(&rest[..start]);
        match word.parse().ok().and_then(&other) {
            Some(number) => result.push_str(&number.to_string()),
            None => result.push_str(word),
        }
        rest = &rest[start + word.len()..];
    }
    result + rest
}

/// The API of a node, from what it printed.
fn api_of(output: &str) -> Option<Api> {
    let line = output.lines().find(|line| line.contains("\"listener\":\"api\"") || line.starts_with("  api "))?;
    let address = line.split(['"', ' ']).find_map(|part| part.parse().ok())?;
    Some(Api { address, token: None })
}

#[test]
fn ports_are_found_and_replaced_as_whole_numbers() {
    assert_eq!(replaced("x:8080 18080 8080.", |n| (n == 8080).then_some(1)), "x:1 18080 1.");
    assert_eq!(ports_in("a:80 b:9001/ c:8443:127").collect::<Vec<_>>(), [9001, 8443]);
}
