//! `roo cert import --from`: certificates and keys of other programs, found where those keep them.
//!
//! Nothing of theirs is changed. What is found is marked as ordered by Roo, which renews it in time.

mod caddy;
mod certbot;
mod traefik;

use std::path::{Path, PathBuf};

use clap::ValueEnum;
use jiff::Timestamp;
use roo_acme::{Certificate, Managed};
use serde_json::{Value, json};

use super::files::put;
use super::pem::PemPair;
use super::{ClientArgs, Failure, details, output, progress};
use crate::features::certs::import::parse_pair;
use crate::features::certs::model::Import;
use crate::input;

/// Whose certificates are taken over.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Tool {
    /// Traefik: its acme.json
    Traefik,
    /// Caddy: its data directory, with certificates/ in it
    Caddy,
    /// Certbot: its configuration directory, with live/ and renewal/ in it
    Certbot,
}

/// A certificate with its key, as another program keeps it. No `Debug`: it holds the key.
struct Found {
    /// Where it stands.
    place: String,
    chain: String,
    key: String,
    /// The directory of the CA that it is from, if that is told.
    source: Option<String>,
}

/// What there is at a place: something to take, or why there is not.
type Looked = Result<Found, Skipped>;

/// What can't be taken.
#[derive(Debug)]
struct Skipped {
    place: String,
    why: String,
}

impl Skipped {
    fn new(place: impl Into<String>, why: impl std::fmt::Display) -> Self {
        Self { place: place.into(), why: why.to_string() }
    }
}

/// Takes over what is found at `path`, or only tells what would be.
pub(super) async fn run(client: &ClientArgs, tool: Tool, path: &Path, dry_run: bool) -> Result<(), Failure> {
    let looked = match tool {
        Tool::Traefik => traefik::find(path),
        Tool::Caddy => caddy::find(path),
        Tool::Certbot => certbot::find(path),
    }
    .map_err(Failure::Failed)?;
    let (mut outcomes, mut imported, mut failed) = (Vec::new(), 0_usize, false);
    let mut fit = Vec::new();
    for looked in looked {
        match looked.and_then(check) {
            Ok(found) => fit.push(found),
            Err(Skipped { place, why }) => {
                outcomes.push(json!({ "place": place, "result": format!("skipped: {why}") }))
            }
        }
    }
    // Of two for one name the newer one is to stay.
    fit.sort_by_key(|(_, certificate)| certificate.not_before);
    let bar = progress::items("importing", fit.len());
    for (found, certificate) in bar.wrap_iter(fit.into_iter()) {
        let result = if dry_run {
            "would be imported".to_owned()
        } else if !is_newer(client, &certificate).await {
            "skipped: the stored certificate is at least as new".to_owned()
        } else if let Err(error) = put(client, &pair(&found)).await {
            failed = true;
            format!("failed: {error}")
        } else {
            imported += 1;
            "imported".to_owned()
        };
        outcomes.push(json!({
            "place": found.place,
            "names": certificate.names,
            "not_after": certificate.not_after.to_string(),
            "source": found.source,
            "result": result,
        }));
    }
    drop(bar);
    tell(client, &outcomes);
    if !dry_run && !outcomes.is_empty() {
        client.report(format_args!("imported {imported} of {} certificates", outcomes.len()));
    }
    if failed {
        return Err(Failure::Failed(
            "some certificates were not imported; the others are stored, so it is safe to run the command again"
                .to_owned(),
        ));
    }
    match outcomes.is_empty() {
        true => Err(Failure::Failed(format!("there is no certificate in {}", path.display()))),
        false => Ok(()),
    }
}

/// Whether the node has no certificate, or an older one, for any of its names.
async fn is_newer(client: &ClientArgs, certificate: &Certificate) -> bool {
    let mut is_newer = false;
    for name in &certificate.names {
        let there = details(client, name).await.ok().and_then(|details| details.body.summary.issued);
        let there = there.and_then(|issued| issued.not_before.0.parse::<Timestamp>().ok());
        is_newer |= there.is_none_or(|there| there < certificate.not_before);
    }
    is_newer
}

fn pair(found: &Found) -> Import {
    let (certificate, key, source) = (found.chain.clone(), found.key.clone(), found.source.clone());
    Import { certificate, key, force: false, managed: Managed::Automatic, source }
}

/// What the node would say, known before it is asked.
fn check(found: Found) -> Result<(Found, Certificate), Skipped> {
    let certificate = parse_pair(&found.chain, &found.key).and_then(|(chain, key)| {
        let certificate = Certificate::import(&chain.certificates_pem(), &key)?;
        certificate.check_life(Timestamp::now())?;
        Ok(certificate)
    });
    match certificate {
        Ok(certificate) => Ok((found, certificate)),
        Err(error) => Err(Skipped::new(found.place, error)),
    }
}

fn tell(client: &ClientArgs, outcomes: &[Value]) {
    if client.json {
        output::json(&json!(outcomes));
        return;
    }
    let fields = ["names", "not_after", "result", "place"];
    let row = |outcome: &Value| fields.iter().map(|field| output::cell(&outcome[*field])).collect();
    let rows: Vec<Vec<String>> = outcomes.iter().map(row).collect();
    output::table(&["NAMES", "NOT AFTER", "RESULT", "PLACE"], &rows);
}

/// The entries of a directory, in order.
fn entries(dir: &Path) -> Result<Vec<PathBuf>, String> {
    let fault = |error| format!("cannot read {}: {error}", dir.display());
    let mut found = Vec::new();
    for entry in std::fs::read_dir(dir).map_err(fault)? {
        found.push(entry.map_err(fault)?.path());
    }
    found.sort();
    Ok(found)
}

/// The pair in two files.
fn pair_in(chain: &Path, key: &Path, source: Option<String>) -> Looked {
    let place = chain.display().to_string();
    let PemPair { chain, key } = PemPair::read(chain, Some(key)).map_err(|why| Skipped::new(place.clone(), why))?;
    Ok(Found { place, chain, key, source })
}

/// The text of another program's file. `-` is standard input.
fn text(path: &Path) -> Result<String, String> {
    if path == Path::new("-") {
        return input::text::read_file_or_stdin(path, FILE_BYTES_MAX).map_err(|error| error.to_string());
    }
    let bytes = input::text::read_bytes(path, FILE_BYTES_MAX).map_err(|error| error.to_string())?;
    Ok(input::text::decode_lossy(&bytes).into_owned())
}

/// Traefik needs about 10 KiB for each certificate.
const FILE_BYTES_MAX: usize = 256 << 20;

#[cfg(test)]
#[path = "migrate_test.rs"]
mod tests;
