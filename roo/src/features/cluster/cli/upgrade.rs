//! `roo upgrade`.

use std::time::{Duration, Instant};

use bytes::Bytes;
use http::Method;

use crate::cli::client::{self, ClientArgs};
use crate::cli::output;
use crate::cli::response::Response;
use crate::error::Failure;
use crate::features::cluster::model::Upgraded;
use crate::features::cluster::model::status::Status;

/// How long the next process may take; the one before gives it as much, and then starts another.
const TIMEOUT: Duration = Duration::from_secs(120);
/// How long the next process may be without a leader before the command reports that.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(100);

pub(crate) async fn run(client: &ClientArgs) -> Result<(), Failure> {
    let body = client.send(Method::POST, "/roo/v1/upgrade", Bytes::new()).await?;
    let begun: Upgraded = client::parse(&body)?;
    if begun.cut_connections > 0 {
        output::warn(format_args!(
            "{} from before earlier upgrades had to be cut, because this machine has no room for more processes",
            output::counted(begun.cut_connections, "connection")
        ));
    }
    let status = replaced(client, begun.process).await?;

    let Status { process, version, .. } = &status.body;
    if *version != begun.version || *process != begun.successor {
        return Err(Failure::Failed(format!(
            "the new process of version {} did not become ready, so version {version} serves with the former settings; check \
             the node's log",
            begun.version
        )));
    }

    client.print(&status, |_| {
        println!("process {process} serves as version {version}, process {} is draining", begun.process)
    });
    if status.state != "ready" {
        let reason = status.waiting_for.as_deref().unwrap_or("a leader");
        client
            .report(format_args!("the node is not ready, so do not upgrade the next node yet. It waits for {reason}"));
    }
    Ok(())
}

/// The status of the process that has taken over from `former`, once it is ready or has found no leader.
async fn replaced(client: &ClientArgs, former: u32) -> Result<Response<Status>, Failure> {
    let deadline = Instant::now() + TIMEOUT;
    // The process that has responded last, and when it first did.
    let mut seen = (former, Instant::now());
    loop {
        let is_late = Instant::now() >= deadline;
        match client.get::<Status>("/roo/v1/status").await {
            Ok(status) if status.process != former => {
                if status.process != seen.0 {
                    seen = (status.process, Instant::now());
                }
                let lacks_quorum = status.leader.is_none() || status.state == "no-leader";
                if status.state == "ready" || is_late || (lacks_quorum && seen.1.elapsed() >= LEADER_TIMEOUT) {
                    return Ok(status);
                }
            }
            outcome if is_late => {
                let cause = outcome.err().map_or_else(String::new, |error| format!("\n{error}"));
                let seconds = TIMEOUT.as_secs();
                return Err(Failure::Failed(format!(
                    "no new process took over within {seconds} s; check the node's log{cause}"
                )));
            }
            _ => {}
        }
        tokio::time::sleep(PAUSE).await;
    }
}
