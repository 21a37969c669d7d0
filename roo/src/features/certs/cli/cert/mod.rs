//! `roo cert ls|show|renew|revoke|import|export|rm`, `roo cert account rollover`, `roo cert client add|ls|rm`.

mod account;
mod client;
mod files;
mod migrate;
mod pem;
mod renew;
mod show;

use bytes::Bytes;
use clap::{Args, Subcommand};
use http::Method;
use roo_route::Origin;

use crate::cli::client::{ClientArgs, escape};
use crate::cli::response::{self, Response, cells};
use crate::cli::{output, progress};
use crate::error::Failure;
use crate::features::certs::model::{Certificate, CertificateDetails};

#[derive(Debug, Args)]
pub(crate) struct Noun {
    #[command(flatten)]
    client: ClientArgs,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// List certificates, and names that are waiting for one
    Ls,
    /// Show a certificate's details, renewal time, ACME account and errors
    Show {
        /// Host name or wildcard
        name: String,
    },
    /// Order a new certificate now, ignoring any backoff, and wait for it up to --timeout
    Renew(renew::Renew),
    /// Revoke a certificate at its CA and order a replacement
    Revoke(renew::Revoke),
    /// Import your own certificate for all its names, or migrate those of another program
    Import(files::Import),
    /// Print or save a certificate and its private key; needs a token created with --export
    Export(files::Export),
    /// Remove a certificate without revoking it; a routed name gets a new one
    Rm {
        /// Host name or wildcard, as `roo cert ls` shows it
        name: String,
    },
    /// Manage the cluster's ACME accounts
    #[command(subcommand)]
    Account(account::Verb),
    /// Manage client certificates for upstream mTLS; a route selects one with tls.client_certificate
    #[command(subcommand)]
    Client(client::Verb),
}

pub(crate) async fn run(noun: &Noun) -> Result<(), Failure> {
    let client = &noun.client;
    match &noun.verb {
        Verb::Ls => {
            let row = |it: &Certificate| {
                let issued = it.issued.as_ref();
                cells![it.name, it.state, issued.map(|it| &it.issuer), issued.map(|it| &it.not_after), it.note]
            };
            client.table("/roo/v1/certs", &["NAME", "STATE", "ISSUER", "NOT AFTER", "NOTE"], row).await
        }
        Verb::Show { name } => show::run(client, name).await,
        Verb::Renew(args) => renew::renew(client, args).await,
        Verb::Revoke(args) => renew::revoke(client, args).await,
        Verb::Import(args) => files::import(client, args).await,
        Verb::Export(args) => files::export(client, args).await,
        Verb::Rm { name } => {
            let answer = client.send(Method::DELETE, &path(name), Bytes::new()).await?;
            client.report(format_args!("removed certificate {}", host(name)));
            client.done(&answer, "")
        }
        Verb::Account(verb) => account::run(client, verb).await,
        Verb::Client(verb) => client::run(client, verb).await,
    }
}

async fn details(client: &ClientArgs, name: &str) -> Result<Response<CertificateDetails>, Failure> {
    client.get(&path(name)).await
}

/// Where the API has the certificate of `name`.
fn path(name: &str) -> String {
    format!("/roo/v1/certs/{}", escape(&host(name)))
}

/// The name under which the API has a certificate: `name` itself, or the host of a URL or an origin.
fn host(name: &str) -> String {
    name.parse::<Origin>().map_or_else(|_| name.to_owned(), |origin| origin.host.to_string())
}
