//! What one item costs among few and among many: a file of a site, a route, a rule of a host, an entry of a directory.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use http::Method;
use serde_json::{Map, Value, json};

use crate::cpu;
use crate::options::Options;
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{api, cli};
use crate::table::Table;

const HOST: &str = "app.test";

/// Lets the readers of the route table finish one write before the next comes.
const WRITE_PAUSE: Duration = Duration::from_millis(50);

/// The node is idle if it spends no more than one tick of the CPU clock in [`IDLE_PERIOD`].
const IDLE_SPENT_MAX: Duration = Duration::from_millis(10);
const IDLE_PERIOD: Duration = Duration::from_millis(200);

/// The name of each row, and its CPU time.
type Costs = Vec<(&'static str, Duration)>;

#[derive(Clone, Copy)]
enum Item {
    SiteFile,
    Route,
    NotifiedRoute,
    Imported(Locations),
    StrippedPrefix,
    ListedFile,
}

/// The locations of an nginx site.
#[derive(Clone, Copy)]
enum Locations {
    Prefixes,
    /// Also one that denies dot files.
    PrefixesAndDenial,
    Regexes,
}

/// Each with its two sizes, and their unit.
const ITEMS: [(Item, [usize; 2], &str); 8] = [
    (Item::SiteFile, [100, 1000], "files"),
    (Item::Route, [100, 10_000], "routes"),
    (Item::NotifiedRoute, [100, 10_000], "routes"),
    (Item::Imported(Locations::Prefixes), [20, 450], "locations"),
    (Item::Imported(Locations::PrefixesAndDenial), [20, 200], "locations"),
    (Item::Imported(Locations::Regexes), [20, 900], "locations"),
    (Item::StrippedPrefix, [20, 1000], "rules"),
    (Item::ListedFile, [100, 10_000], "files"),
];

/// Measures, and returns a section in Markdown.
pub async fn run(options: &Options) -> Result<String> {
    let mut table = Table::new(["", "sizes", "among few, ms", "among many, ms", "many / few"]);
    for (item, [few, many], unit) in ITEMS {
        let many = if options.quick { 2 * few } else { many };
        let among_few = measure(options, item, few).await?;
        let among_many = measure(options, item, many).await?;

        for ((row, small), (_, large)) in among_few.into_iter().zip(among_many) {
            table.row([
                row.to_owned(),
                format!("{few}; {many} {unit}"),
                format!("{:.3}", small.as_secs_f64() * 1000.0),
                format!("{:.3}", large.as_secs_f64() * 1000.0),
                format!("**{:.1}**", large.div_duration_f64(small)),
            ]);
        }
    }
    Ok(format!(
        "\n### One item among many\n\nThe mean CPU time of one node, and of the command if there is one.\n\n{table}"
    ))
}

async fn measure(options: &Options, item: Item, count: usize) -> Result<Costs> {
    let context = Context::new();
    let upstream = Upstream::saying("ok").await?;
    // Each round of the first publish adds a site, which would soon reach the default limit.
    let args = ["--file-roots", text(context.dir())?, "--site-bytes", "128MB"];
    let mut start = Start::new(&context, "node").secret()?.args(args);
    if matches!(item, Item::NotifiedRoute) {
        start = start.args(["--notify", upstream.url().as_str()]);
    }
    let node = start.spawn().await?;
    node.ready().await?;
    let duration = Duration::from_millis(if options.quick { 200 } else { 3000 });
    let setup = Setup { context: &context, node, upstream: upstream.url(), duration };

    match item {
        Item::SiteFile => setup.site(count).await,
        Item::Route => setup.routes(count).await,
        Item::NotifiedRoute => setup.idle(count).await,
        Item::Imported(kind) => setup.imported_locations(kind, count).await,
        Item::StrippedPrefix => setup.stripped_prefixes(count).await,
        Item::ListedFile => setup.listing(count).await,
    }
}

struct Setup<'a> {
    context: &'a Context,
    node: Node,
    /// Its URL.
    upstream: String,
    /// How long a row's action is repeated.
    duration: Duration,
}

impl Setup<'_> {
    async fn site(&self, count: usize) -> Result<Costs> {
        let directory = self.context.path("site");
        std::fs::create_dir(&directory)?;
        let page = |number: usize| format!("<p>This is a paragraph of page {number}.\n").repeat(55);
        for number in 0..count {
            std::fs::write(directory.join(format!("{number}.html")), page(number))?;
        }

        let publish =
            async |site: usize| self.roo(&["site", "publish", &format!("site{site}"), text(&directory)?]).await;
        let first = self.cost(async |round| publish(round).await).await?;
        let change = async |round: usize| {
            std::fs::write(directory.join("0.html"), page(count + round))?;
            publish(0).await
        };
        Ok(vec![("publish a site", first), ("publish it after one change", self.cost(change).await?)])
    }

    async fn routes(&self, count: usize) -> Result<Costs> {
        self.apply_hosts(count).await?;

        let mut costs = Costs::new();
        for (row, path) in [
            ("the dashboard's findings", "/roo/v1/attention"),
            ("a page of routes", "/roo/v1/routes?traffic=1&limit=50"),
            ("one route's instances", "/roo/v1/instances/site1.test:http"),
        ] {
            let call = async |_| {
                let response = self.node.api.get(path).await?;
                ensure!(response.status == 200, "{path}: {}", response.text());
                Ok(())
            };
            costs.push((row, self.cost(call).await?));
        }
        costs.push(("`roo status`", self.cost(async |_| self.roo(&["status"]).await).await?));
        costs.push(("write one route", self.write_cost("site1.test:http").await?));
        Ok(costs)
    }

    async fn idle(&self, count: usize) -> Result<Costs> {
        self.apply_hosts(count).await?;

        // The period must span several of the node's periodic checks.
        let period = self.duration * 10;
        let wait = async |_: usize| {
            tokio::time::sleep(period).await;
            Ok(())
        };
        Ok(vec![("an idle second with `--notify`", self.cost(wait).await?.div_f64(period.as_secs_f64()))])
    }

    async fn imported_locations(&self, kind: Locations, count: usize) -> Result<Costs> {
        let (row, denial) = match kind {
            Locations::Prefixes => ("a connection with one request to imported prefixes", ""),
            Locations::PrefixesAndDenial => ("the same with a denial of dot files", r"location ~ /\. { deny all; }"),
            Locations::Regexes => ("the same with regular expressions", ""),
        };
        let location = |number: usize| {
            let pattern = match kind {
                Locations::Prefixes | Locations::PrefixesAndDenial => format!("/section{number}/"),
                Locations::Regexes => format!(r"~ ^/section{number}/.*\.html$"),
            };
            format!("location {pattern} {{ proxy_set_header X-Rule {number}; proxy_pass {}; }}\n", self.upstream)
        };
        let locations: String = (0..count).map(location).collect();
        let file = self.context.path("nginx.conf");
        std::fs::write(&file, format!("http {{ server {{ listen 80; server_name {HOST}; {denial} {locations} }} }}"))?;
        self.roo(&["apply", "--from", "nginx", text(&file)?, "--yes"]).await?;

        until("the site is served", async || self.visit("/section0/page.html").await).await?;
        let visit = async |round: usize| self.visit(&format!("/section{}/page.html", round % count)).await;
        Ok(vec![(row, self.cost(visit).await?)])
    }

    /// Every second rule admits only some clients.
    async fn stripped_prefixes(&self, count: usize) -> Result<Costs> {
        let rule = |number: usize| {
            let mut route = json!({"to": self.upstream, "strip_prefix": true});
            if number % 2 == 1 {
                route["allow_clients"] = json!(["10.0.0.0/8"]);
            }
            (format!("http://{HOST}/section{number}"), route)
        };
        self.apply((0..count).map(rule).collect()).await?;
        Ok(vec![("write one rule among stripped prefixes", self.write_cost(&format!("{HOST}:http/new")).await?)])
    }

    async fn listing(&self, count: usize) -> Result<Costs> {
        let directory = self.context.path("listed");
        std::fs::create_dir(&directory)?;
        for number in 0..count {
            std::fs::write(directory.join(format!("report-{number}.pdf")), "x")?;
        }
        let route = json!({"to": format!("file:{}", directory.display()), "files": {"list": true}});
        self.node.route(&format!("{HOST}:http"), &route.to_string()).await?;

        until("the directory is listed", async || self.visit("/").await).await?;
        Ok(vec![("list a directory", self.cost(async |_| self.visit("/").await).await?)])
    }

    /// The mean CPU time that child processes spend on `action`, which gets the number of its round.
    async fn cost(&self, action: impl AsyncFn(usize) -> Result<()>) -> Result<Duration> {
        until_idle().await?;

        let before = spent_by_children()?;
        let began = Instant::now();
        let mut rounds = 0;
        while rounds == 0 || began.elapsed() < self.duration {
            action(rounds).await?;
            rounds += 1;
        }
        Ok(spent_by_children()?.saturating_sub(before) / u32::try_from(rounds)?)
    }

    async fn write_cost(&self, rule: &str) -> Result<Duration> {
        let write = async |round: usize| {
            let route = json!({"to": self.upstream, "response_timeout": round + 1});
            self.node.route(rule, &route.to_string()).await?;
            tokio::time::sleep(WRITE_PAUSE).await;
            Ok(())
        };
        self.cost(write).await
    }

    async fn apply_hosts(&self, count: usize) -> Result<()> {
        let route = |number| (format!("http://site{number}.test"), json!({"to": self.upstream}));
        self.apply((0..count).map(route).collect()).await
    }

    async fn apply(&self, routes: Map<String, Value>) -> Result<()> {
        let file = self.context.path("routes.json");
        std::fs::write(&file, json!({"routes": routes}).to_string())?;
        self.roo(&["apply", text(&file)?, "--yes"]).await
    }

    async fn roo(&self, args: &[&str]) -> Result<()> {
        let output = cli::roo(Some(&self.node), args).await?;
        ensure!(output.status.success(), "roo {}: {}", args.join(" "), cli::text(&output));
        Ok(())
    }

    async fn visit(&self, path: &str) -> Result<()> {
        let response = api::send(self.node.http, api::request(Method::GET, HOST, path, "")).await?;
        ensure!(response.status == 200, "{path}: {}", response.text());
        Ok(())
    }
}

/// The node goes on working after it has answered a large write. That work must not count for the next row.
async fn until_idle() -> Result<()> {
    until("the node is idle", async || {
        let before = spent_by_children()?;
        tokio::time::sleep(IDLE_PERIOD).await;
        let spent = spent_by_children()?.saturating_sub(before);
        ensure!(spent <= IDLE_SPENT_MAX, "it spent {spent:?} in {IDLE_PERIOD:?}");
        Ok(())
    })
    .await
}

fn spent_by_children() -> Result<Duration> {
    Ok(cpu::spent(&[std::process::id()])?.saturating_sub(cpu::own()?))
}

fn text(path: &Path) -> Result<&str> {
    path.to_str().context("the path is not UTF-8")
}
