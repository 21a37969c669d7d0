//! `roo upgrade`.

use std::time::Duration;

use bytes::Bytes;
use http::Method;

use crate::cli::client::{self, ClientArgs};
use crate::cli::response::Response;
use crate::error::Failure;
use crate::features::cluster::model::Upgraded;
use crate::features::cluster::model::status::Status;

/// How long the next process may take; the one before gives it as much, and then starts another.
const TIMEOUT: Duration = Duration::from_secs(120);
const PAUSE: Duration = Duration::from_millis(100);

pub(crate) async fn run(client: &ClientArgs) -> Result<(), Failure> {
    let body = client.send(Method::POST, "/roo/v1/upgrade", Bytes::new()).await?;
    let begun: Upgraded = client::parse(&body)?;
    let Ok(status) = tokio::time::timeout(TIMEOUT, replaced(client, begun.process)).await else {
        return Err(Failure::Failed(format!(
            "no new process took over within {} s; check the node's log",
            TIMEOUT.as_secs()
        )));
    };
    let version = status.version.as_str();
    if version != begun.version {
        return Err(Failure::Failed(format!(
            "version {} did not become ready, so version {version} keeps running; check the node's log",
            begun.version
        )));
    }
    client.print(&status, |Status { process, .. }| {
        println!("process {process} serves as version {version}, process {} is draining", begun.process);
    });
    Ok(())
}

/// The status of the process that has taken over from `former`, once it is ready.
async fn replaced(client: &ClientArgs, former: u32) -> Response<Status> {
    loop {
        if let Ok(status) = client.get::<Status>("/roo/v1/status").await
            && status.process != former
            && status.state == "ready"
        {
            return status;
        }
        tokio::time::sleep(PAUSE).await;
    }
}
