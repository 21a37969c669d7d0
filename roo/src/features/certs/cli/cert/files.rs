//! `roo cert import|export`.

use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use clap::Args;
use http::Method;
use roo_acme::{Certificate, Managed};

use super::migrate::{self, Tool};
use super::pem::PemPair;
use super::{ClientArgs, Failure, Response, details, output, path, response};
use crate::features::certs::model::{self as certs, Exported, Imported};

#[derive(Debug, Args)]
pub(super) struct Import {
    /// PEM file with the certificate and its intermediates, in any order; - for stdin
    #[arg(long, value_name = "FILE", required_unless_present = "from", conflicts_with = "from")]
    cert: Option<PathBuf>,
    /// PEM file with the private key [default: the --cert file]
    #[arg(long, value_name = "FILE", conflicts_with = "from")]
    key: Option<PathBuf>,
    /// Import the certificate even if it has expired
    #[arg(long, conflicts_with = "from")]
    force: bool,
    /// Migrate this program's certificates; Roo renews them from then on
    #[arg(long, value_name = "PROGRAM", requires = "path")]
    from: Option<Tool>,
    /// The program's acme.json (- for stdin) or data directory
    #[arg(value_name = "PATH", requires = "from")]
    path: Option<PathBuf>,
    /// List what would be imported and change nothing
    #[arg(long, requires = "from")]
    dry_run: bool,
}

#[derive(Debug, Args)]
pub(super) struct Export {
    /// Host name or wildcard, as `roo cert ls` shows it
    name: String,
    /// File for the certificate chain [default: stdout]
    #[arg(long, value_name = "FILE")]
    cert: Option<PathBuf>,
    /// File for the private key, created with mode 0600; may be the --cert file [default: stdout]
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
}

pub(super) async fn import(client: &ClientArgs, args: &Import) -> Result<(), Failure> {
    if let (Some(tool), Some(path)) = (args.from, &args.path) {
        return migrate::run(client, tool, path, args.dry_run).await;
    }
    let Some(cert) = &args.cert else {
        return Err(Failure::Usage("give --cert FILE, or --from PROGRAM with a path".to_owned()));
    };
    let PemPair { chain, key } = PemPair::read(cert, args.key.as_deref())?;
    let replaced = replaced_by(client, &chain, &key).await;
    let import = certs::Import { certificate: chain, key, force: args.force, managed: Managed::Import, source: None };
    let imported = put(client, &import).await?;
    for (name, serial) in replaced {
        client.report(format_args!("replaced certificate {name} (serial {serial})"));
    }
    client.print(&imported, |Imported { names, serial, not_after, .. }| {
        println!(
            "{}",
            output::printable(&format!("imported: {}, serial {serial}, until {not_after}", names.join(" ")))
        );
    });
    Ok(())
}

/// The names and serial numbers of the stored certificates that an import of this pair replaces.
async fn replaced_by(client: &ClientArgs, chain: &str, key: &str) -> Vec<(String, String)> {
    let mut replaced = Vec::new();
    for name in Certificate::import(chain, key).map(|certificate| certificate.names).unwrap_or_default() {
        match details(client, &name).await {
            Ok(stored) => replaced.extend(stored.body.summary.issued.map(|issued| (name, issued.serial))),
            Err(Failure::Unreachable(_)) => break,
            Err(_) => {}
        }
    }
    replaced
}

/// Has the node take a certificate, and prints its warnings.
pub(super) async fn put(client: &ClientArgs, import: &certs::Import) -> Result<Response<Imported>, Failure> {
    let body = client.send(Method::PUT, "/roo/v1/certs", response::body(import)).await?;
    let imported: Response<Imported> = Response::parse(&body)?;
    imported.warnings.iter().for_each(output::warn);
    Ok(imported)
}

pub(super) async fn export(client: &ClientArgs, args: &Export) -> Result<(), Failure> {
    let Exported { certificate: chain, key, .. } = client.json(&format!("{}/export", path(&args.name))).await?;
    let output = |what: &str, file: &Option<PathBuf>, text: &str, mode| {
        match file.as_deref().filter(|file| *file != Path::new("-")) {
            Some(file) => {
                write(file, text, mode)?;
                client.report(format_args!("wrote the {what} to {}", file.display()));
            }
            None => print!("{text}"),
        }
        Ok(())
    };
    if args.cert == args.key {
        return output("certificate and private key", &args.key, &format!("{chain}{key}"), 0o600);
    }
    output("certificate", &args.cert, &chain, 0o644)?;
    output("private key", &args.key, &key, 0o600)
}

fn write(path: &Path, text: &str, mode: u32) -> Result<(), Failure> {
    let fault = |error| Failure::Failed(format!("cannot write {}: {error}", path.display()));
    // A file that is there keeps its mode, which could let others read it.
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(fault(error)),
        _ => {}
    }
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(path).map_err(fault)?;
    file.write_all(text.as_bytes()).map_err(fault)
}
