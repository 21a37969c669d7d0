//! Real nodes serve requests while they join, restart, lag and apply files, and while containers come, go and reuse addresses.
//!
//! Two rules are checked on every response:
//!
//! 1. A node that had a route's password, or became ready after it was set, does not serve the route without it.
//! 2. No response comes from another route's instance.
//!
//! A round has each step once. `ROO_SEED` chooses their order and details, and `ROO_SOAK_MINUTES` repeats rounds for that long.

mod clients;
mod containers;
mod link;
mod member;

use std::time::{Duration, Instant};

use anyhow::Context as _;
use fastrand::Rng;
use serde_json::json;
use tokio::time::sleep;

use self::clients::{Clients, body, get};
use self::containers::{Containers, HOSTS, UNLABELLED};
use self::link::Speed;
use self::member::Member;
use crate::apply::{ANN, Cli};
use crate::docker::daemon::isolated;
use crate::support::api::Api;
use crate::support::cluster::Node;
use crate::support::context::Context;
use crate::support::dns::Dns;
use crate::support::wait::until;
use crate::support::{Result, cli, ensure};

const VOTERS: usize = 3;
const APPLY: &str = "apply routes.json --prune --yes";

#[derive(Clone, Copy, Debug)]
enum Step {
    /// A new node replays the log over a slow link, and leaves again.
    Join,
    /// A node misses changes while it is stopped, and returns over a slow link.
    Restart,
    /// A node is killed while it applies a file.
    Crash,
    /// A running node gets changes late.
    Lag,
    /// An unlabelled container gets the address of a stopped one.
    ReuseAddress,
    /// Both containers are recreated, each at the address of the other.
    SwapAddresses,
}

#[tokio::test]
async fn no_guard_is_skipped_and_no_request_reaches_another_instance() -> Result<()> {
    isolated(async {
        let seed = std::env::var("ROO_SEED").map_or_else(|_| Ok(fastrand::u64(..)), |seed| seed.parse())?;
        let minutes: f64 = std::env::var("ROO_SOAK_MINUTES").map_or(Ok(0.0), |minutes| minutes.parse())?;
        let (context, clients) = (Context::new(), Clients::default());
        let outcome = run(&context, &clients, seed, Duration::from_secs_f64(minutes * 60.0)).await;
        let history = clients.history();
        // A panic keeps the nodes' logs.
        assert!(
            outcome.is_ok() && history.violations.is_empty(),
            "ROO_SEED={seed}: {:#?}\n{outcome:?}",
            history.violations
        );
        let is_frequent = |status| history.statuses.get(status).is_some_and(|count| *count >= 50);
        ensure!([200, 401].iter().all(is_frequent), "too few responses were checked: {:?}", history.statuses);
        Ok(())
    })
    .await
}

async fn run(context: &Context, clients: &Clients, seed: u64, duration: Duration) -> Result<()> {
    let began = Instant::now();
    let mut world = World::start(context, clients, seed).await?;
    let mut steps = [Step::Join, Step::Restart, Step::Crash, Step::Lag, Step::ReuseAddress, Step::SwapAddresses];
    loop {
        world.rng.shuffle(&mut steps);
        for step in steps {
            println!("{:.1?}: {step:?}", began.elapsed());
            clients.history().step = format!("{step:?}");
            world.take(step).await?;
            world.converge().await?;
        }
        if began.elapsed() >= duration || !clients.history().violations.is_empty() {
            return Ok(());
        }
    }
}

struct World<'a> {
    context: &'a Context,
    clients: &'a Clients,
    rng: Rng,
    dns: Dns,
    /// The first one follows the Docker daemon.
    members: Vec<Member>,
    joined: usize,
    containers: Containers,
    /// The number of the newest host in the route file.
    version: usize,
}

fn site(number: usize) -> String {
    format!("site-{number}.test")
}

impl<'a> World<'a> {
    async fn start(context: &'a Context, clients: &'a Clients, seed: u64) -> Result<Self> {
        let (rng, dns, containers) = (Rng::with_seed(seed), Dns::start(Vec::new()).await?, Containers::new(context)?);
        let mut world = Self { context, clients, rng, dns, members: Vec::new(), joined: 0, containers, version: 1 };
        for host in HOSTS {
            world.containers.start(host).await?;
        }
        for _ in 0..VOTERS {
            world.join().await?;
        }
        world.apply(0).await?;
        world.converge().await?;
        Ok(world)
    }

    async fn take(&mut self, step: Step) -> Result<()> {
        let target = self.rng.usize(..VOTERS);
        let other = (target + self.rng.usize(1..VOTERS)) % VOTERS;
        match step {
            Step::Join => {
                self.fill_and_apply(other).await?;
                self.join().await?;
                self.converge().await?;
                self.leave().await
            }
            Step::Restart => {
                self.members[target].stop(self.rng.bool()).await?;
                self.fill_and_apply(other).await?;
                self.swap_addresses().await?;
                self.members[target].link.set(Speed::Slow);
                self.members[target].start(self.clients, self.rng.fork()).await
            }
            Step::Crash => {
                self.write_file()?;
                let (cli, delay) = (Cli::new(self.context, self.api(target)), self.pause(0..300));
                let kill = async {
                    delay.await;
                    self.members[target].stop(false).await
                };
                // The apply may fail, and is repeated below.
                tokio::select! {
                    killed = kill => killed?,
                    () = async { drop(cli.run(APPLY, 0).await); std::future::pending().await } => {}
                }
                self.members[target].start(self.clients, self.rng.fork()).await?;
                self.apply_file(other).await
            }
            Step::Lag => {
                self.write_file()?;
                let (stall, link) = (self.pause(500..2_000), &self.members[target].link);
                link.set(Speed::Stalled);
                // If the node is the leader, the apply waits for the end of the stall.
                let resume = async {
                    stall.await;
                    link.set(Speed::Slow);
                };
                tokio::join!(self.apply_file(other), resume).0?;
                self.fill_and_apply(other).await
            }
            Step::ReuseAddress => {
                let host = HOSTS[self.rng.usize(..HOSTS.len())];
                self.stop_containers(&[host]).await?;
                self.containers.start(UNLABELLED).await?;
                // Longer than requests are held.
                self.pause(3_000..3_500).await;
                self.stop_containers(&[UNLABELLED]).await?;
                self.containers.start(host).await
            }
            Step::SwapAddresses => self.swap_addresses().await,
        }
    }

    /// The duration of a fault, drawn from a range of milliseconds.
    fn pause(&mut self, range: std::ops::Range<u64>) -> tokio::time::Sleep {
        sleep(Duration::from_millis(self.rng.u64(range)))
    }

    fn node(&self, member: usize) -> &Node {
        self.members[member].node().expect("it runs")
    }

    fn api(&self, member: usize) -> &Api {
        &self.node(member).api
    }

    async fn join(&mut self) -> Result<()> {
        let peers: Vec<String> = self.members.iter().map(|member| member.link.address.to_string()).collect();
        let (peers, resolver) = (peers.join(","), self.dns.address.to_string());
        let mut args = if peers.is_empty() { self.containers.daemon.args().to_vec() } else { vec!["--peers", &peers] };
        args.extend(["--resolver", &resolver]);
        let mut member = Member::new(self.context, format!("node-{}", self.joined), &args).await?;
        member.link.set(Speed::Slow);
        member.start(self.clients, self.rng.fork()).await?;
        self.members.push(member);
        self.joined += 1;
        Ok(())
    }

    /// Removes the node that joined last.
    async fn leave(&mut self) -> Result<()> {
        let status = self.api(VOTERS).status().await?;
        let id = status["node"].as_str().with_context(|| format!("no ID in {status}"))?;
        self.members.remove(VOTERS).stop(false).await?;
        until("the node is removed", async || {
            let output = cli::roo(Some(self.node(0)), &["node", "remove", id, "--force"]).await?;
            ensure!(!self.api(0).status().await?["nodes"].to_string().contains(id), "{output:?}");
            Ok(())
        })
        .await?;
        Ok(std::fs::remove_dir_all(self.context.path(&format!("node-{}", self.joined - 1)))?)
    }

    /// Adds an open host. The two before it have a password, which moves between the routes and their policy.
    fn write_file(&mut self) -> Result<()> {
        self.version += 1;
        let (auth, is_in_policy) = (json!({ "basic": [ANN] }), self.rng.bool());
        let policy = if is_in_policy { json!({ "auth": auth }) } else { json!({ "allow_clients": ["127.0.0.0/8"] }) };
        let mut file = json!({ "policies": { "staff": policy } });
        let hosts = [0, 1, 2].map(|age| site(self.version - age));
        for (age, host) in hosts.iter().enumerate() {
            let route = &mut file["routes"][format!("{host}:http")];
            route["respond"] = json!({ "body": body(host, age > 0) });
            if age > 0 {
                route["policies"] = json!(["staff"]);
            }
            if age > 0 && !is_in_policy {
                route["auth"] = auth.clone();
            }
        }
        self.clients.history().hosts = hosts.into();
        Ok(std::fs::write(self.context.path("routes.json"), file.to_string())?)
    }

    async fn apply_file(&self, member: usize) -> Result<()> {
        until("the file is applied", async || Cli::new(self.context, self.api(member)).run(APPLY, 0).await).await?;
        self.clients.history().protected.insert(site(self.version - 1));
        Ok(())
    }

    async fn apply(&mut self, member: usize) -> Result<()> {
        self.write_file()?;
        self.apply_file(member).await
    }

    /// Puts a second of a slow link's data between the open version of a host and its password.
    async fn fill_and_apply(&mut self, member: usize) -> Result<()> {
        let mut value = vec![0; 100_000];
        for _ in 0..20 {
            self.rng.fill(&mut value);
            until("a write succeeds", async || self.api(member).put("filler", value.clone()).await).await?;
        }
        self.apply(member).await
    }

    /// Returns when the running nodes have learned of it. No proxy can notice an address that is reused sooner.
    async fn stop_containers(&mut self, hosts: &[&str]) -> Result<()> {
        for host in hosts {
            self.containers.terminate(host).await;
        }
        self.pause(500..900).await;
        let freed: Vec<String> = hosts.iter().map(|host| self.containers.remove(host)).collect();
        until("no node lists a stopped container", async || {
            for node in self.members.iter().filter_map(Member::node) {
                let listed = node.api.get("/roo/v1/upstreams").await?;
                ensure!(
                    listed.status == 200 && !freed.iter().any(|address| listed.text().contains(address)),
                    "{listed:?}"
                );
            }
            Ok(())
        })
        .await
    }

    async fn swap_addresses(&mut self) -> Result<()> {
        let hosts = self.containers.by_address();
        self.stop_containers(&hosts).await?;
        for host in hosts.into_iter().rev() {
            self.containers.start(host).await?;
        }
        Ok(())
    }

    /// Waits until every node serves the current version of every route, and one node may fail.
    async fn converge(&self) -> Result<()> {
        let (open, protected) = (site(self.version), site(self.version - 1));
        for member in &self.members {
            let node = member.node().expect("it runs");
            until("a node serves all routes", async || {
                for (host, is_protected) in [(&*open, false), (&*protected, true), (HOSTS[0], true), (HOSTS[1], false)]
                {
                    let response = get(node.http, host, true).await?;
                    ensure!(response.text() == body(host, is_protected), "{host} at {}: {response:?}", node.http);
                }
                let status = node.api.status().await?;
                let voters = status["nodes"].as_array().into_iter().flatten().filter(|node| node["role"] != "learner");
                ensure!(voters.count() >= VOTERS, "{status}");
                Ok(())
            })
            .await?;
            member.link.set(Speed::Full);
        }
        Ok(())
    }
}
