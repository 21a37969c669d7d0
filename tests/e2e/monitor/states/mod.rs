//! Puts sites into many states, and compares every view of their status with a visitor's requests.

mod rows;
mod upstreams;
mod world;

use std::process::Stdio;
use std::time::{Duration, Instant};

use futures_util::future::{join_all, try_join_all};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::Command;

use self::rows::{Expected, ROWS, Row};
use self::world::World;
use crate::docker::daemon::isolated;
use crate::support::context::{Context, roo_bin};
use crate::support::wait::PATIENCE;
use crate::support::{Result, cli, ensure};

/// So many rows run at once. A notification has at most ten problems.
const BATCH: usize = 8;
/// Once the test has failed, the further rows get this long.
const PATIENCE_AFTER_FAILURE: Duration = Duration::from_secs(15);
/// The rows whose fix is a command.
const FIXES_MIN: usize = 8;

#[tokio::test]
async fn every_view_agrees_with_a_visitors_request() -> Result<()> {
    isolated(async {
        let context = Context::new();
        let (world, mut mismatches, mut fixes) = (World::start(&context).await?, Vec::new(), 0);
        for rows in ROWS.chunks(BATCH) {
            let patience = if mismatches.is_empty() { PATIENCE } else { PATIENCE_AFTER_FAILURE };
            try_join_all(rows.iter().map(|row| world.set_up(row))).await?;
            let rows: Vec<_> = rows.iter().map(|row| (row, row.expected)).collect();
            let (views, found) = compare(&world, &rows, patience).await?;
            mismatches.extend(found);

            let mut fixed = Vec::new();
            for (row, _) in rows.iter().filter(|(_, expected)| !matches!(expected, Expected::Works(_))) {
                let status = views.status(&world.fill(row, row.rule));
                match world.apply_fix(row, status["fix"].as_str().unwrap_or_default()).await {
                    Ok(is_applied) => fixed.extend(is_applied.then_some((*row, Expected::Works("is ready")))),
                    Err(error) => mismatches.push(format!("{}: the fix fails: {error}", row.name)),
                }
            }
            if !fixed.is_empty() {
                let found = compare(&world, &fixed, patience).await?.1;
                mismatches.extend(found.into_iter().map(|it| format!("after its fix, {it}")));
            }
            fixes += fixed.len();
            world.clear().await?;
        }
        ensure!(mismatches.is_empty(), "{}", mismatches.join("\n"));
        ensure!(fixes >= FIXES_MIN, "only {fixes} fixes are commands");
        Ok(())
    })
    .await
}

/// Sends the visitors' requests, and waits until all views are as expected. Returns the last views, and what is wrong.
async fn compare(world: &World, rows: &[(&Row, Expected)], patience: Duration) -> Result<(Views, Vec<String>)> {
    let started = Instant::now();
    let succeeds = |expected| matches!(expected, Expected::Works(_) | Expected::Outdated(_));
    try_join_all(rows.iter().map(|(row, expected)| world.wait_until_visitors_get(row, succeeds(*expected)))).await?;
    let visited = started.elapsed();
    let waits = join_all(rows.iter().map(|(row, expected)| check_wait(world, row, *expected, patience))).await;
    let began = Instant::now();
    loop {
        let (views, mut mismatches) = (Views::read(world).await?, Vec::new());
        let found = try_join_all(rows.iter().map(|(row, expected)| views.check(world, row, *expected))).await?;
        for ((row, _), found) in rows.iter().zip(found) {
            mismatches.extend(found.into_iter().map(|it| format!("{}: {it}", row.name)));
        }
        if mismatches.is_empty() || began.elapsed() > patience {
            mismatches.extend(waits.into_iter().filter_map(|wait| Some(wait.err()?.to_string())));
            let (first, waited) = (rows[0].0.name, began - started);
            eprintln!(
                "from {first}: visited {visited:.1?}, waited {waited:.1?}, done {:.1?} {mismatches:#?}",
                started.elapsed()
            );
            return Ok((views, mismatches));
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}

/// Runs `roo route wait` for the visitor's URL until it ends as expected, or prints the expected cause.
async fn check_wait(world: &World, row: &Row, expected: Expected, patience: Duration) -> Result<()> {
    let target = world.fill(row, if row.url == "tcp" { row.rule } else { row.url });
    let (node, timeout) = (world.node(), format!("{}s", patience.as_secs()));
    let mut command = Command::new(roo_bin());
    command.args(["route", "wait", &target, "--timeout", &timeout, "--addr", &node.api.address.to_string()]);
    command.env_clear().envs(node.api.token.as_ref().map(|token| ("ROO_TOKEN", token)));
    let mut child = command.stderr(Stdio::piped()).kill_on_drop(true).spawn()?;
    let (mut lines, mut last) = (BufReader::new(child.stderr.take().expect("a pipe")).lines(), String::new());
    while let Some(line) = lines.next_line().await? {
        match expected {
            Expected::Fails(cause) | Expected::Paused(cause) if line.contains(cause) => return Ok(()),
            Expected::Outdated(cause) if line.starts_with("waiting for") && line.contains(cause) => return Ok(()),
            _ => last = line,
        }
    }
    let is_success = child.wait().await?.success();
    let is_expected = match expected {
        Expected::Works(text) => is_success && last.contains(text),
        Expected::Outdated(cause) => !is_success && last.contains(cause),
        _ => false,
    };
    ensure!(is_expected, "{}: route wait ends with: {last}", row.name);
    Ok(())
}

/// What the views show at one moment.
struct Views {
    /// The dashboard's list of routes.
    routes: Value,
    /// The other views of all routes: their names, and a line for each item.
    lists: Vec<(&'static str, String)>,
}

impl Views {
    async fn read(world: &World) -> Result<Self> {
        let node = world.node();
        let run = async |line: &str| {
            Result::<_>::Ok(cli::text(&cli::roo(Some(node), &Vec::from_iter(line.split(' '))).await?))
        };
        let lines = |list: &Value| list.as_array().into_iter().flatten().map(|item| format!("{item}\n")).collect();
        let lists = vec![
            ("doctor", run("doctor --skip dns,peers,mtu,clock").await?),
            ("route ls", run("route ls").await?),
            ("status", run("status").await?),
            ("status --json", lines(&run("status --json").await?.parse::<Value>()?["route_problems"])),
            ("the dashboard's problems", lines(&node.api.get("/roo/v1/attention").await?.json()?["findings"])),
            ("notifications", lines(&world.inbox.open_problems().into())),
        ];
        Ok(Self { routes: node.api.get("/roo/v1/routes?traffic=1").await?.json()?, lists })
    }

    fn status(&self, rule: &str) -> &Value {
        let route = self.routes.as_array().into_iter().flatten().find(|route| route["rule"] == rule);
        route.map_or(&Value::Null, |route| &route["status"])
    }

    /// What the views get wrong about a row.
    async fn check(&self, world: &World, row: &Row, expected: Expected) -> Result<Vec<String>> {
        let rule = world.fill(row, row.rule);
        let shown = cli::text(&cli::roo(Some(world.node()), &["route", "show", &rule]).await?).replace('\n', " ");
        let status = self.status(&rule);
        let own = [("route show", shown), ("the dashboard's route", format!("{rule} {status}"))];
        // Pauses and certificates are reported by host, and deployments by service.
        let names = match (expected, status["state"].as_str()) {
            (Expected::Outdated(_), _) => vec![rule.clone(), format!("service {}", row.name)],
            (_, Some("paused" | "no-certificate")) => vec![world.fill(row, "{host}")],
            _ => vec![format!("{rule} "), format!("{rule}:"), format!("{rule}\"")],
        };
        // A message continues the cause after the name of the route.
        let cause = status["cause"].as_str().unwrap_or_default().trim_start_matches("it ");
        let mut mismatches = Vec::new();
        for (view, text) in self.lists.iter().chain(&own) {
            let about: Vec<&str> = text.lines().filter(|line| names.iter().any(|name| line.contains(name))).collect();
            let has = |text: &str| about.iter().any(|line| line.replace("\\\"", "\"").contains(text));
            let calls_it_down = ["down:", "closed:", "\"down\"", "\"closed\"", "is down", "no healthy"].map(has);
            let is_right = match (expected, *view) {
                (Expected::Paused(_) | Expected::Outdated(_), "notifications") => !calls_it_down.contains(&true),
                // It has the cause of the moment at which it was sent.
                (Expected::Fails(text), "notifications") => has(text),
                (Expected::Fails(text) | Expected::Paused(text), _) => has(text) && has(cause),
                (Expected::Outdated(_), "status --json") | (Expected::Works(_), _) => !calls_it_down.contains(&true),
                (Expected::Outdated(text), _) => has(text) && !calls_it_down.contains(&true),
            };
            mismatches.extend((!is_right).then(|| format!("{view} shows {about:?}")));
        }
        let is_recovered = ["up", "idle", "failing"].map(Value::from).contains(&status["state"]);
        if expected != row.expected && !(is_recovered && (status["fix"].is_null() || status["state"] == "failing")) {
            mismatches.push(format!("the status is {status}"));
        }
        Ok(mismatches)
    }
}
