//! `roo doctor`.

use std::io;
use std::path::PathBuf;
use std::str::FromStr;

use clap::Args as ClapArgs;
use clap::builder::styling::{AnsiColor, Style};
use serde_json::json;

use super::accepted;
use crate::cli::client::ClientArgs;
use crate::cli::output::{self, printable};
use crate::error::Failure;
use crate::features::monitor::attention;
use crate::features::monitor::doctor::{CheckResult, Diagnosis};
use crate::features::monitor::finding::{Finding, Severity};
use crate::model::check::{Check, accept_command};

#[derive(Debug, ClapArgs)]
pub(crate) struct Args {
    #[command(flatten)]
    client: ClientArgs,
    /// Exit with 1 on warnings too
    #[arg(long)]
    strict: bool,
    /// Leave out checks, such as dns,api
    #[arg(long, value_name = "CHECK", value_delimiter = ',', value_parser = Check::from_str)]
    skip: Vec<Check>,
    #[command(subcommand)]
    command: Option<accepted::Command>,
}

pub(crate) async fn run(args: &Args) -> Result<(), Failure> {
    if let Some(command) = &args.command {
        return accepted::run(&args.client, command).await;
    }

    let skip: Vec<&str> = args.skip.iter().map(|check| check.name()).collect();
    let diagnosis = match args.client.json(&format!("/roo/v1/doctor?skip={}", skip.join(","))).await {
        Ok(diagnosis) => diagnosis,
        Err(Failure::Unreachable(cause)) => {
            print(args, &without_node(&args.client, &cause));
            return Err(Failure::Unreachable("the node is unreachable, so the cluster was not checked".to_owned()));
        }
        Err(failure) => return Err(failure),
    };
    print(args, &diagnosis);
    let count = |status: &str| diagnosis.checks.iter().filter(|check| check.status == status).count();
    let (errors, warnings) = (count("error"), count("warning"));
    let summary =
        format!("{} passed, {errors} failed, {warnings} with warnings", output::counted(count("ok"), "check"));
    if errors > 0 || (args.strict && warnings > 0) {
        return Err(Failure::Failed(summary));
    }
    args.client.report(summary);
    Ok(())
}

/// What can be said on this machine when the node does not answer. `cause` may have a fix in its second line.
fn without_node(client: &ClientArgs, cause: &str) -> Diagnosis {
    let (message, hint) = cause.split_once('\n').unwrap_or((cause, "check the node"));
    let fix = format!(
        "{hint}; any other node can check the cluster too. If the node has exited, its log says why: \
         `journalctl -u roo`, `docker logs CONTAINER`, or on Swarm `docker service logs SERVICE`"
    );
    let mut findings = vec![Finding::new(Check::Node, Severity::Error, message, fix)];
    let directory = client.flags().remove("data-dir").or_else(|| std::env::var("ROO_DATA_DIR").ok()).map(PathBuf::from);
    findings.extend(directory.and_then(|directory| attention::disk("this machine", &directory, 0, false)));
    let checks =
        [Check::Node, Check::Disk].into_iter().filter_map(|check| CheckResult::failed(check, &findings)).collect();
    Diagnosis { checks, found: findings.into(), accepted: 0 }
}

fn print(args: &Args, diagnosis: &Diagnosis) {
    if args.client.json {
        return output::json(&json!(diagnosis));
    }
    for CheckResult { check, status, summary } in &diagnosis.checks {
        let mut findings = diagnosis.found.findings.iter().filter(|finding| finding.check == *check).peekable();
        if findings.peek().is_none() {
            print_line(status, check, summary);
        }
        for finding in findings {
            print_line(if finding.severity == Severity::Error { "error" } else { "warning" }, check, &finding.message);
            print_line("", "", &format!("fix: {}", finding.fix));
            if let Some(id) = &finding.id {
                print_line("", "", &format!("if intended: {}", accept_command(id)));
            }
        }
    }
    if diagnosis.found.omitted > 0 {
        println!("{} not shown", output::counted(diagnosis.found.omitted, "more finding"));
    }
    if diagnosis.accepted > 0 {
        println!("{}; `roo doctor accepted` shows why", output::counted(diagnosis.accepted, "accepted finding"));
    }
}

fn print_line(status: &str, check: &str, text: &str) {
    let style = match status {
        "ok" => AnsiColor::Green.on_default(),
        "warning" => AnsiColor::Yellow.on_default().bold(),
        "error" => AnsiColor::Red.on_default().bold(),
        _ => Style::new(),
    };
    let style = output::styled(&io::stdout(), style);
    println!("{style}{:<9}{style:#}{:<13}{}", printable(status), printable(check), printable(text));
}
