//! `roo cert renew|revoke`: what the node that issues is asked for, and how it went.

use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use clap::builder::PossibleValue;
use http::Method;
use jiff::{SignedDuration, Timestamp};
use roo_route::ShellWord;
use serde_json::json;

use super::{ClientArgs, Failure, Response, details, output, path, response};
use crate::cli::client::FAILOVER_DELAY;
use crate::features::certs::model::{self as certs, Certificate, CertificateDetails, ChallengeResult, Issued};
use crate::model::Time;

/// As RFC 5280 calls them. Let's Encrypt refuses `affiliationChanged`, so it is accepted but not offered.
fn reasons() -> Vec<PossibleValue> {
    let offered = ["unspecified", "keyCompromise", "superseded", "cessationOfOperation"].map(PossibleValue::new);
    offered.into_iter().chain([PossibleValue::new("affiliationChanged").hide(true)]).collect()
}

/// Between looks at how far it is.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// A retry with another challenge type is waited for if it starts within this time.
const NEXT_TYPE_WITHIN: SignedDuration = SignedDuration::from_secs(15);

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
    /// Revocation reason: unspecified, keyCompromise, superseded or cessationOfOperation
    #[arg(long, value_name = "REASON", default_value = "unspecified", value_parser = clap::builder::PossibleValuesParser::new(reasons()), hide_possible_values = true)]
    reason: String,
    /// Order no replacement: the name is not served over HTTPS until `roo cert renew`
    #[arg(long)]
    no_renew: bool,
    /// Return as soon as the request is stored
    #[arg(long)]
    no_wait: bool,
}

pub(super) async fn renew(client: &ClientArgs, args: &Renew) -> Result<(), Failure> {
    let CertificateDetails { summary: before, challenges, .. } = details(client, &args.name).await?.body;
    ask(client, &args.name, "renew", Bytes::new()).await?;
    if args.no_wait {
        client.report(format_args!("requested the renewal of {}", args.name));
        return Ok(());
    }
    let done = wait(client, &args.name, &before, &challenges, |now| replacement(&before, now).is_some()).await?;
    client.print(&done, |CertificateDetails { summary: now, .. }| {
        if let Some(Issued { serial, not_after, .. }) = &now.issued {
            print_line(&format!("renewed: {}, serial {serial}, until {not_after}", now.name));
        }
    });
    Ok(())
}

pub(super) async fn revoke(client: &ClientArgs, args: &Revoke) -> Result<(), Failure> {
    let CertificateDetails { summary: before, challenges, .. } = details(client, &args.name).await?.body;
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
    client.print(&wait(client, &args.name, &before, &challenges, revoked).await?, |done| {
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

/// Looks until it is `done`, or has failed since `before` and no other challenge type or CA follows at once.
async fn wait(
    client: &ClientArgs,
    name: &str,
    before: &Certificate,
    challenges_before: &[ChallengeResult],
    done: impl Fn(&Certificate) -> bool,
) -> Result<Response<CertificateDetails>, Failure> {
    let client = &client.with_failover(FAILOVER_DELAY);
    let mut note = String::new();
    let mut last_error_at = before.last_error_at.clone();
    let mut failed_types = 0;

    let polling = async {
        loop {
            let details = details(client, name).await?;
            let now = &details.summary;
            if done(now) && now.asked.is_none() {
                return Ok(details);
            }

            let has_failed = now.last_error_at.is_some() && now.last_error_at != last_error_at;
            last_error_at.clone_from(&now.last_error_at);
            let error = match &details.renewal_request {
                // Until the node has seen this request, it may still show the result of an earlier request.
                Some(request) => request.error.as_ref().filter(|_| now.asked != before.asked),
                // A revocation.
                None if has_failed && !next_type_follows(challenges_before, &details, &mut failed_types) => {
                    now.last_error.as_ref()
                }
                None => None,
            };
            if let Some(error) = error {
                let what = match now.state == "revoked" && before.state != "revoked" {
                    true => "the certificate is revoked, but the order of its replacement failed",
                    false => "the request failed",
                };
                let next =
                    now.next_try.as_ref().map_or("Roo does not retry".to_owned(), |at| format!("next retry: {}", at.0));
                return Err(Failure::Failed(format!("{what}: {error}\n{next}")));
            }

            note = if now.note.is_empty() { String::new() } else { format!(" ({})", now.note) };
            tokio::time::sleep(LOOK_EVERY).await;
        }
    };

    let result = tokio::time::timeout(Duration::from_secs(client.timeout), polling).await;
    result.unwrap_or_else(|_| {
        Err(Failure::Failed(format!(
            "not done within {} s, but the request is still pending{note}; `roo cert show {}` shows its progress",
            client.timeout,
            ShellWord(name)
        )))
    })
}

/// Whether the failure in `now` is that of a further challenge type, and Roo retries at once. Updates `failed_types`, the
/// number of types that have failed since `before`.
fn next_type_follows(before: &[ChallengeResult], now: &CertificateDetails, failed_types: &mut usize) -> bool {
    let is_known = |result: &ChallengeResult| before.iter().any(|old| old.kind == result.kind && old.at == result.at);
    let count = now.challenges.iter().filter(|result| result.error.is_some() && !is_known(result)).count();
    let is_further = count > *failed_types;
    *failed_types = count;
    let parse = |time: Option<&Time>| time.and_then(|time| time.0.parse::<Timestamp>().ok());
    let times = parse(now.summary.last_error_at.as_ref()).zip(parse(now.summary.next_try.as_ref()));
    is_further && times.is_some_and(|(failed_at, next_try)| next_try.duration_since(failed_at) <= NEXT_TYPE_WITHIN)
}

fn print_line(line: &str) {
    println!("{}", output::printable(line));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: i64) -> Time {
        Timestamp::from_second(second).expect("a time").into()
    }

    /// A failure at second 100, with the time of each type's last failure.
    fn failed(next_try: i64, types: &[(&str, i64)]) -> CertificateDetails {
        let mut details = CertificateDetails::default();
        (details.summary.last_error_at, details.summary.next_try) = (Some(at(100)), Some(at(next_try)));
        for &(kind, second) in types {
            let error = Some("refused".to_owned());
            details.challenges.push(ChallengeResult { kind: kind.to_owned(), at: at(second), error });
        }
        details
    }

    #[test]
    fn a_request_waits_for_another_challenge_type_but_for_no_backoff() {
        let before = failed(0, &[("http-01", 1)]).challenges;
        let mut failed_types = 0;
        let mut follows = |now: CertificateDetails| next_type_follows(&before, &now, &mut failed_types);
        assert!(!follows(failed(105, &[("http-01", 1)])), "an outage");
        assert!(follows(failed(105, &[("http-01", 99)])));
        assert!(!follows(failed(110, &[("http-01", 100)])), "the same type again");
        assert!(!follows(failed(250, &[("http-01", 99), ("tls-alpn-01", 100)])), "the backoff");
    }
}
