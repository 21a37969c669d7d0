//! `roo cert renew|revoke`: what the node that issues is asked for, and how it went.

use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use http::Method;
use serde_json::json;

use super::{ClientArgs, Failure, Response, details, output, path, response};
use crate::features::certs::model::{self as certs, Certificate, CertificateDetails, Issued};

/// As RFC 5280 calls them.
const REASONS: [&str; 5] = ["unspecified", "keyCompromise", "affiliationChanged", "superseded", "cessationOfOperation"];

/// Between looks at how far it is.
const LOOK_EVERY: Duration = Duration::from_millis(250);

#[derive(Debug, Args)]
pub(super) struct Renew {
    /// Host name or wildcard, as `roo cert ls` shows it
    name: String,
    /// Return as soon as the request is stored
    #[arg(long)]
    no_wait: bool,
}

#[derive(Debug, Args)]
pub(super) struct Revoke {
    /// Host name or wildcard, as `roo cert ls` shows it
    name: String,
    /// Revocation reason: unspecified, keyCompromise, affiliationChanged, superseded or cessationOfOperation
    #[arg(long, value_name = "REASON", default_value = "unspecified", value_parser = REASONS, hide_possible_values = true)]
    reason: String,
    /// Order no replacement: the name is not served over HTTPS until `roo cert renew`
    #[arg(long)]
    no_renew: bool,
    /// Return as soon as the request is stored
    #[arg(long)]
    no_wait: bool,
}

pub(super) async fn renew(client: &ClientArgs, args: &Renew) -> Result<(), Failure> {
    let before = details(client, &args.name).await?.body.summary;
    ask(client, &args.name, "renew", Bytes::new()).await?;
    if args.no_wait {
        client.report(format_args!("requested the renewal of {}", args.name));
        return Ok(());
    }
    let done = wait(client, &args.name, &before, |now| replacement(&before, now).is_some()).await?;
    client.print(&done, |CertificateDetails { summary: now, .. }| {
        if let Some(Issued { serial, not_after, .. }) = &now.issued {
            print_line(&format!("renewed: {}, serial {serial}, until {not_after}", now.name));
        }
    });
    Ok(())
}

pub(super) async fn revoke(client: &ClientArgs, args: &Revoke) -> Result<(), Failure> {
    let before = details(client, &args.name).await?.body.summary;
    let reason = serde_json::from_value(json!(args.reason)).map_err(|error| Failure::Usage(error.to_string()))?;
    ask(client, &args.name, "revoke", response::body(&certs::Revoke { reason, renew: !args.no_renew })).await?;
    if args.no_wait {
        client.report(format_args!("requested the revocation of {}", args.name));
        return Ok(());
    }
    let revoked = |now: &Certificate| {
        let is_final = |issued: &Issued| issued.revoked.is_some_and(|revoked| !revoked.renew);
        serial(now) != serial(&before) || now.issued.as_ref().is_some_and(is_final)
    };
    client.print(&wait(client, &args.name, &before, revoked).await?, |done| {
        print_line(&format!("revoked: {}, serial {}", before.name, serial(&before).unwrap_or_default()));
        if let Some(Issued { serial, not_after, .. }) = replacement(&before, &done.summary) {
            print_line(&format!("replacement: serial {serial}, until {not_after}"));
        }
    });
    Ok(())
}

fn serial(certificate: &Certificate) -> Option<&str> {
    certificate.issued.as_ref().map(|issued| issued.serial.as_str())
}

fn replacement<'a>(before: &Certificate, now: &'a Certificate) -> Option<&'a Issued> {
    now.issued.as_ref().filter(|_| serial(now) != serial(before))
}

async fn ask(client: &ClientArgs, name: &str, what: &str, body: Bytes) -> Result<(), Failure> {
    client.send(Method::POST, &format!("{}/{what}", path(name)), body).await.map(drop)
}

/// Looks until it is `done`, or has failed once more than `before`.
async fn wait(
    client: &ClientArgs,
    name: &str,
    before: &Certificate,
    done: impl Fn(&Certificate) -> bool,
) -> Result<Response<CertificateDetails>, Failure> {
    let looking = async {
        loop {
            let details = details(client, name).await?;
            let now = &details.summary;
            if done(now) && now.asked.is_none() {
                return Ok(details);
            }
            if now.last_error_at.is_some() && now.last_error_at != before.last_error_at {
                let error = now.last_error.as_deref().unwrap_or_default();
                let next = now.next_try.as_ref().map_or("never", |time| time.0.as_str());
                return Err(Failure::Failed(format!("the request failed: {error}\nnext retry: {next}")));
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    };
    let late = |_| {
        let text = format!(
            "not done within {} s, but the request is still pending; `roo cert show {name}` shows its progress",
            client.timeout
        );
        Err(Failure::Failed(text))
    };
    tokio::time::timeout(Duration::from_secs(client.timeout), looking).await.unwrap_or_else(late)
}

fn print_line(line: &str) {
    println!("{}", output::printable(line));
}
