//! `roo status`.

use std::fmt::Write;
use std::time::SystemTime;

use bytes::Bytes;
use http::Method;
use serde_json::json;

use crate::cli::client::{self, ClientArgs};
use crate::cli::output;
use crate::cli::response::{Response, cells};
use crate::error::Failure;
use crate::features::cluster::api::nodes::milliseconds;
use crate::features::cluster::model::Node;
use crate::features::cluster::model::status::{BackupStatus, Disk, Status};
use crate::features::discovery::model::Swarm;
use crate::features::monitor::cli::notify::MUTES;
use crate::features::monitor::finding::{Finding, Findings, ListedFinding, PER_CHECK_MAX};
use crate::features::monitor::model::mutes::Mute;
use crate::features::routes::api::routes::TOTAL;
use crate::features::routes::model::{Route, RouteStatus};
use crate::model::check::{About, Check, Severity};

/// The routes whose status has the level `error` or `warning`, the worst first.
const PROBLEMS: &str =
    "/roo/v1/routes?traffic=1&order=status&status=closed,down,no-certificate,failing,degraded,paused";
const ROUTES_PRINTED: usize = 20;
const ROUTES_IN_JSON: usize = 200;

/// Rules with their status, and how many more there are.
type Problems = (Vec<(String, RouteStatus)>, usize);

/// The name and the value of a printed line.
type Line<'a> = (&'a str, String);

pub(crate) async fn run(client: &ClientArgs) -> Result<(), Failure> {
    let mut status: Response<Status> = client.get("/roo/v1/status").await?;
    // The status of this node is worth printing even if this call fails.
    let problems =
        async { if status.routes == 0 { Some(Problems::default()) } else { route_problems(client).await.ok() } };
    let (problems, attention, mutes) =
        tokio::join!(problems, client.get::<Findings>("/roo/v1/attention"), client.get::<Vec<Mute>>(MUTES));
    // A node of an earlier release has no mutes.
    let mutes = mutes.map(|response| response.body).unwrap_or_default();
    let attention = attention.map(|response| response.body).unwrap_or_else(|_| {
        output::warn("cannot list the cluster's errors; `roo doctor` checks for them");
        Findings::default()
    });

    let errors: Vec<&Finding> = attention.findings.iter().filter(|it| it.severity == Severity::Error).collect();
    let access_errors = errors.iter().filter(|it| it.check == Check::Api || it.check == Check::Ingress);
    status.json["remote_label_problems"] = with_ids(remote_labels(&status, &attention));
    status.json["access_errors"] = with_ids(access_errors.copied());
    status.json["errors"] = with_ids(errors);
    status.json["mutes"] = json!(mutes);
    match &problems {
        Some((routes, omitted)) => {
            let item = |(rule, status): &(String, RouteStatus)| json!({ "rule": rule, "status": status });
            status.json["route_problems"] = routes.iter().map(item).collect();
            status.json["route_problems_omitted"] = json!(omitted);
        }
        None => output::warn("cannot list the routes that are down; `roo doctor` checks them"),
    }
    client.print(&status, |status| print!("{}", render(status, &problems.unwrap_or_default(), &attention, &mutes)));
    Ok(())
}

fn with_ids<'a>(findings: impl IntoIterator<Item = &'a Finding>) -> serde_json::Value {
    json!(Vec::from_iter(findings.into_iter().map(ListedFinding::from)))
}

async fn route_problems(client: &ClientArgs) -> Result<Problems, Failure> {
    let limit = if client.json { ROUTES_IN_JSON } else { ROUTES_PRINTED };
    let (head, body) = client.exchange(Method::GET, &format!("{PROBLEMS}&limit={limit}"), Bytes::new()).await?;
    let routes: Vec<_> =
        client::parse::<Vec<Route>>(&body)?.into_iter().filter_map(|it| Some((it.rule, it.status?))).collect();
    let total = head.headers.get(TOTAL).and_then(|total| total.to_str().ok()?.parse::<usize>().ok());
    let omitted = total.filter(|_| routes.len() == limit).map_or(0, |total| total.saturating_sub(limit));
    Ok((routes, omitted))
}

/// The problems with the labels of other nodes' containers, which this node's own status lacks.
fn remote_labels<'a>(status: &Status, attention: &'a Findings) -> Vec<&'a Finding> {
    let view = status.swarm.as_ref().and_then(|swarm| swarm.view.as_ref());
    let own = view.into_iter().flat_map(|view| view.problems.iter().chain(&view.conflicts));
    let own: Vec<&str> = own.map(|it| it.service.as_str()).collect();
    let is_remote = |it: &&Finding| it.subject.as_deref().is_some_and(|service| !own.contains(&service));
    attention.findings.iter().filter(|it| it.check == Check::Label).filter(is_remote).collect()
}

fn mute_lines(mutes: &[Mute]) -> impl Iterator<Item = String> {
    const SHOWN_MAX: usize = 10;

    let shown = mutes.iter().take(SHOWN_MAX).map(|it| format!("alerts about {it} until {}, by {}", it.until.0, it.by));
    let hidden = mutes.len().saturating_sub(SHOWN_MAX);
    shown.chain((hidden > 0).then(|| format!("{hidden} more; `roo notify ls` lists all")))
}

/// The status as text. No value is shortened: some are messages with a fix.
fn render(status: &Status, problems: &Problems, attention: &Findings, mutes: &[Mute]) -> String {
    let mut lines = overview_lines(status);
    lines.extend(problem_lines(status, problems, attention));
    lines.extend(error_lines(status, problems, attention));
    lines.extend(mute_lines(mutes).map(|line| ("muted", line)));
    let voters = output::counted(status.voters.len(), "voter");
    let learners = output::counted(status.learners.len(), "learner");
    lines.push(("nodes", format!("{}: {voters}, {learners}", status.nodes.len())));

    let mut text = String::new();
    for (name, value) in lines {
        let _ = writeln!(text, "{:<13} {}", format!("{name}:"), output::printable(&value));
    }

    let is_upgrading = status.nodes.iter().filter_map(|node| node.feature_level).any(|own| own != status.feature_level);
    for node in &status.nodes {
        let level = node.feature_level.filter(|_| is_upgrading).map(|level| format!(", level {level}"));
        let _ = writeln!(text, "  {}{}", member(node), level.unwrap_or_default());
    }
    text
}

fn overview_lines(status: &Status) -> Vec<Line<'_>> {
    let Status { node, version, state, waiting_for, cluster, role, leader, term, revision, swarm, .. } = status;
    let names = ["node", "version", "state", "waiting for", "cluster", "level", "role", "leader", "term", "revision"];
    let values = cells![node, version, state, waiting_for, cluster, status.feature_level, role, leader, term, revision];
    let mut lines: Vec<_> = names.into_iter().zip(values).filter(|(_, text)| !text.is_empty()).collect();
    let counts = cells![status.routes, status.certificates, status.connections];
    lines.extend(["routes", "certificates", "connections"].into_iter().zip(counts));

    lines.extend(swarm.as_ref().map(|swarm| ("swarm", swarm_state(swarm))));
    if status.awaiting_restore {
        lines.push(("restore", "awaited; no certificates are ordered until `roo restore` has run".to_owned()));
    }
    lines.extend(status.api_locked.map(|is_locked| {
        let text = if is_locked { "locked" } else { "not locked; `roo api lock` makes every call need a token" };
        ("api", text.to_owned())
    }));
    lines.push(("disk", disk(status)));
    lines.extend(status.backup.as_ref().map(|status| ("backup", backup(status))));
    lines.extend(status.dns_failover.iter().map(|finding| ("failover", finding.message.clone())));
    lines
}

fn problem_lines<'a>(status: &Status, (routes, omitted): &'a Problems, attention: &Findings) -> Vec<Line<'a>> {
    let mut lines = Vec::new();
    for port in &status.ports.failed {
        let error = port.error.as_deref().unwrap_or_default();
        lines.push(("no port", format!("{} for {}: {error}", port.address, port.listener)));
    }

    let view = status.swarm.as_ref().and_then(|swarm| swarm.view.as_ref());
    if let Some(view) = view {
        let labels = view.problems.iter().chain(&view.conflicts).map(|it| ("label", &it.service, &it.message));
        let is_named =
            |service: &String| routes.iter().any(|(_, it)| it.state == "down" && it.service.as_ref() == Some(service));
        let all = labels.chain(
            view.outages.iter().filter(|it| !is_named(&it.service)).map(|it| ("down", &it.service, &it.message)),
        );
        let all = all.chain(view.failed_updates.iter().map(|it| ("deployment", &it.service, &it.message)));
        lines.extend(all.map(|(name, service, message)| (name, format!("service {service}: {message}"))));
    }
    lines.extend(remote_labels(status, attention).into_iter().map(|it| ("label", it.message.clone())));

    let settings = attention.findings.iter().filter(|it| it.check == Check::Setting);
    lines.extend(settings.map(|it| ("setting", format!("{}; {}", it.message, it.fix))));

    for (rule, RouteStatus { state, cause, fix, .. }) in routes {
        let problem: Vec<&str> = [cause, fix].into_iter().flatten().map(String::as_str).collect();
        lines.push((state.as_str(), format!("route {rule}: {}", problem.join("; "))));
    }
    let more = || format!("{} with a problem; `roo route ls` shows all", output::counted(*omitted, "more route"));
    lines.extend((*omitted > 0).then(|| ("omitted", more())));

    if status.certificate_problems > 0 {
        let names = output::counted(status.certificate_problems, "name");
        lines.push(("warning", format!("{names} with a certificate problem; `roo cert ls` shows why")));
    }
    lines.extend(status.other_warnings.iter().map(|text| ("warning", text.clone())));
    lines
}

/// A line for each error of the attention list that no other line shows.
fn error_lines(status: &Status, problems: &Problems, attention: &Findings) -> Vec<Line<'static>> {
    let errors = attention.findings.iter().filter(|it| it.severity == Severity::Error);
    let errors: Vec<&Finding> = errors.filter(|error| !is_shown(error, status, problems)).collect();
    let mut lines: Vec<Line<'_>> = errors.iter().map(|it| ("error", format!("{}; {}", it.message, it.fix))).collect();

    let is_cut = |error: &&Finding| errors.iter().filter(|it| it.check == error.check).count() == PER_CHECK_MAX;
    if attention.omitted > 0 && errors.iter().any(is_cut) {
        lines.push(("omitted", output::counted(attention.omitted, "more finding")));
    }
    lines
}

/// Whether another line is about the error's check and subject. In doubt, an error is printed twice.
fn is_shown(error: &Finding, status: &Status, (routes, omitted): &Problems) -> bool {
    let Some(subject) = &error.subject else {
        return error.check == Check::Quorum && status.waiting_for.is_some();
    };

    let view = status.swarm.as_ref().and_then(|swarm| swarm.view.as_ref());
    let lacks_certificate = |(rule, route): &(String, RouteStatus)| {
        route.state == "no-certificate" && rule.split_once(':').is_some_and(|(host, _)| host == subject)
    };
    match error.check.parse() {
        _ if error.row().about == About::Route => *omitted > 0 || routes.iter().any(|(rule, _)| rule == subject),
        // `problem_lines` prints all of these.
        Ok(Check::Label | Check::Setting) => true,
        Ok(Check::Certificate) => routes.iter().any(lacks_certificate),
        Ok(Check::Failover) => status.dns_failover.iter().any(|it| it.subject() == *subject),
        Ok(Check::Port) => status.ports.failed.iter().any(|port| port.address == *subject),
        Ok(Check::Service) => view.is_some_and(|view| view.outages.iter().any(|it| it.service == *subject)),
        Ok(Check::Deployment) => view.is_some_and(|view| view.failed_updates.iter().any(|it| it.service == *subject)),
        _ => false,
    }
}

fn disk(Status { disk: Disk { log, state, snapshots }, last_snapshot, .. }: &Status) -> String {
    let last = last_snapshot.as_ref().map_or("none yet".to_owned(), |last| format!("at entry {}", last.index));
    format!("log {}, state {}, snapshots {} ({last})", bytes(*log), bytes(*state), bytes(*snapshots))
}

fn backup(BackupStatus { age_seconds, every_seconds, late }: &BackupStatus) -> String {
    let duration = |seconds: u64| jiff::SignedDuration::from_secs(seconds.cast_signed());
    let age = age_seconds.map_or("none yet".to_owned(), |age| format!("{:#} ago", duration(age)));
    let late = if *late { "; the next one is late, and `roo doctor` shows why" } else { "" };
    format!("{age}, every {:#}{late}", duration(*every_seconds))
}

/// A member in a line: who, where, its part, and what is the matter with it.
fn member(node: &Node) -> String {
    let mut line = output::printable(&format!("{}  {}  {}", node.id, node.address, node.role));
    if node.held {
        line.push_str(", held");
    }
    if let Some(behind) = node.behind.filter(|behind| *behind > 0) {
        let _ = write!(line, ", {behind} entries behind");
    }
    if node.state == "unreachable" {
        line.push_str(", unreachable");
        if let Some(at) = node.last_heard {
            let now = milliseconds(SystemTime::now()).unwrap_or_default();
            let _ = write!(line, " for {} s", now.saturating_sub(at) / 1000);
        }
    }
    line
}

fn bytes(count: u64) -> String {
    let mut unit = 0;
    let mut rest = count;
    while rest >= 10 * 1024 && unit < 3 {
        rest /= 1024;
        unit += 1;
    }
    format!("{rest} {}", ["B", "KiB", "MiB", "GiB"][unit])
}

fn swarm_state(Swarm { state, error, .. }: &Swarm) -> String {
    match error {
        Some(error) => format!("{state}; {error}"),
        None if state == "not-manager" => "reading the labels of this machine's containers".to_owned(),
        None => state.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_told_with_what_is_the_matter() {
        let node = json!({ "id": "00ab", "address": "10.0.0.1:6300", "role": "learner", "state": "reachable",
            "held": true, "behind": 7 });
        assert_eq!(
            member(&serde_json::from_value(node).expect("a node")),
            "00ab  10.0.0.1:6300  learner, held, 7 entries behind"
        );
        let node = json!({ "id": "00ab", "address": "a:1", "role": "voter", "state": "unreachable", "behind": 0 });
        assert_eq!(member(&serde_json::from_value(node).expect("a node")), "00ab  a:1  voter, unreachable");
    }

    #[test]
    fn many_mutes_are_counted_and_not_listed() {
        let mute = json!({ "kind": "routes", "target": "shop.test", "by": "root",
            "since": "2030-01-01T00:00:00Z", "until": "2030-01-02T00:00:00Z" });
        let mutes: Vec<Mute> = serde_json::from_value(json!(vec![mute; 25])).expect("mutes");
        let lines = Vec::from_iter(mute_lines(&mutes));
        assert_eq!(lines[10..], ["15 more; `roo notify ls` lists all"]);
        assert_eq!(mute_lines(&mutes[..10]).count(), 10);
    }

    #[test]
    fn quorum_loss_and_failing_services_are_printed_in_full() {
        let advice = "quorum is lost; ".repeat(100);
        let status = json!({ "state": "no-leader", "waiting_for": advice, "leader": null, "awaiting_restore": true,
            "swarm": { "outages": [{ "service": "shop", "message": "No such image: \u{1b}x" }] } });
        let text =
            render(&serde_json::from_value(status).expect("a status"), &(Vec::new(), 13), &Findings::default(), &[]);
        for part in [&advice, "restore:      awaited", "down:         service shop: No such image: \\u{1b}x\n"] {
            assert!(text.contains(part), "{text}");
        }
        assert!(!text.contains("leader:") && text.contains("13 more routes"), "{text}");
    }

    #[test]
    fn an_error_is_left_out_by_its_check_and_subject_whatever_its_words() {
        let status = json!({
            "dns_failover": [{ "name": "a.test", "address": "192.0.2.1", "withdrawn": true, "message": "it failed" }],
            "swarm": { "failed_updates": [{ "service": "shop", "message": "it failed", "down": true }] },
        });
        let status: Status = serde_json::from_value(status).expect("a status");
        let route = json!({ "state": "no-certificate", "level": "error", "cause": "it failed" });
        let problems = (vec![("a.test:https".to_owned(), serde_json::from_value(route).expect("a status"))], 0);

        for (check, shown, other) in [
            (Check::Failover, "a.test=192.0.2.1", "a.test=192.0.2.2"),
            (Check::Deployment, "shop", "blog"),
            (Check::Certificate, "a.test", "b.test"),
        ] {
            let error = |subject: &str, message: &str| Finding {
                subject: Some(subject.to_owned()),
                ..Finding::new(check, Severity::Error, message, "fix it")
            };
            let attention = Findings::from(vec![error(shown, "other words"), error(other, "it failed")]);

            let text = render(&status, &problems, &attention, &[]);
            let errors: Vec<&str> = text.lines().filter(|line| line.starts_with("error:")).collect();
            assert_eq!(errors, ["error:        it failed; fix it"], "{check}");
        }
    }

    #[test]
    fn the_swarm_state_is_printed_with_its_meaning() {
        for (swarm, line) in [
            (json!({ "state": "watching" }), "watching\n"),
            (json!({ "state": "not-manager" }), "reading the labels of this machine's containers\n"),
            (json!({ "state": "unreachable", "error": "permission denied" }), "unreachable; permission denied\n"),
        ] {
            let text = render(
                &serde_json::from_value(json!({ "swarm": swarm })).expect("a status"),
                &Problems::default(),
                &Findings::default(),
                &[],
            );
            assert!(text.contains(&format!("swarm:        {line}")), "{text}");
        }
    }

    #[test]
    fn sizes_have_units() {
        assert_eq!([bytes(0), bytes(10_239), bytes(10_240), bytes(64 << 20)], ["0 B", "10239 B", "10 KiB", "64 MiB"]);
    }
}
