//! `roo cert show`.

use serde_json::{Value, json};

use super::{ClientArgs, Failure, details, output};
use crate::features::certs::model::{CertificateDetails, ChallengeResult};

pub(super) async fn run(client: &ClientArgs, name: &str) -> Result<(), Failure> {
    client.print(&details(client, name).await?, print);
    Ok(())
}

/// What is not known has no line.
fn print(details: &CertificateDetails) {
    let summary = &details.summary;
    let issued = details.summary.issued.as_ref();
    let probe = details.probe.as_ref();

    let lines = [
        ("name", json!(summary.name)),
        ("state", json!(summary.state)),
        ("names", json!(issued.map(|it| &it.names))),
        ("routes", json!(details.routes)),
        ("source", json!(issued.map(|it| &it.source))),
        ("account", json!(details.accounts)),
        ("managed", json!(issued.map(|it| it.managed))),
        ("issuer", json!(issued.map(|it| &it.issuer))),
        ("serial", json!(issued.map(|it| &it.serial))),
        ("key", json!(details.key)),
        ("SHA-256", json!(details.fingerprint_sha256)),
        ("second", json!(details.second)),
        ("not before", json!(issued.map(|it| &it.not_before))),
        ("not after", json!(issued.map(|it| &it.not_after))),
        ("renewal", json!(issued.map(|it| &it.renew_at))),
        ("revoked", json!(issued.map(|it| it.revoked))),
        ("asked", json!(summary.asked)),
        ("next try", json!(summary.next_try)),
        ("waits", json!(summary.waits)),
        ("last error", json!(summary.last_error)),
        ("failed at", json!(summary.last_error_at)),
        ("at", json!(probe.map(|probe| probe.at.to_string()))),
        ("findings", json!(probe.map(|probe| &probe.findings))),
    ];
    let results = details.challenges.iter().map(|ChallengeResult { kind, at, error }| {
        let at = text(&json!(at));
        ("challenge", error.as_ref().map_or_else(|| format!("{at} {kind} worked"), |error| format!("{at} {error}")))
    });

    for (title, text) in lines.map(|(title, value)| (title, text(&value))).into_iter().chain(results) {
        if !text.is_empty() {
            println!("{:<12}{}", format!("{title}:"), output::printable(&text));
        }
    }
}

/// A value in one line; the fields of an object as name and value.
fn text(value: &Value) -> String {
    match value.as_object() {
        Some(fields) => {
            let known = fields.iter().filter(|(_, value)| !value.is_null());
            known.map(|(name, value)| format!("{name} {}", text(value))).collect::<Vec<_>>().join(", ")
        }
        None => without_fraction(output::cell(value)),
    }
}

/// A time to the second; any other text as it is.
fn without_fraction(text: String) -> String {
    match text.parse::<jiff::Timestamp>() {
        Ok(time) => jiff::Timestamp::from_second(time.as_second()).map_or(text, |time| time.to_string()),
        Err(_) => text,
    }
}
