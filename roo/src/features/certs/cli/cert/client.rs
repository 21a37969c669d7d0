//! `roo cert client add|ls|rm`.

use std::path::PathBuf;

use bytes::Bytes;
use clap::Subcommand;
use http::Method;
use roo_route::parse::PemBundle;
use x509_parser::prelude::{FromDer, X509Certificate};

use super::pem::PemPair;
use super::{ClientArgs, Failure, cells, escape, response};
use crate::cli::output;
use crate::features::certs::model::{ClientCertificate, KeyPair};

#[derive(Debug, Subcommand)]
pub(super) enum Verb {
    /// Add a client certificate and its key, or replace the one of that name
    Add {
        /// Name for routes to refer to: letters, digits, dots, dashes and underscores
        name: String,
        /// PEM file with the certificate and its intermediates; - for stdin
        #[arg(long, value_name = "FILE")]
        cert: PathBuf,
        /// PEM file with the private key [default: the --cert file]
        #[arg(long, value_name = "FILE")]
        key: Option<PathBuf>,
    },
    /// List client certificates
    Ls,
    /// Remove a client certificate
    Rm {
        /// Name, as `roo cert client ls` shows it
        name: String,
    },
}

const PATH: &str = "/roo/v1/client-certificates";

pub(super) async fn run(client: &ClientArgs, verb: &Verb) -> Result<(), Failure> {
    let path = |name: &str| format!("{PATH}/{}", escape(name));
    let (done, name, answer) = match verb {
        Verb::Ls => {
            let row = |it: &ClientCertificate| cells![it.name, it.issuer, it.not_after, it.serial];
            return client.table(PATH, &["NAME", "ISSUER", "NOT AFTER", "SERIAL"], row).await;
        }
        Verb::Add { name, cert, key } => {
            let PemPair { chain, key } = PemPair::read(cert, key.as_deref())?;
            if lacks_client_auth(&chain) {
                output::warn(format_args!(
                    "the extended key usage of {} lacks clientAuth, so most upstreams will refuse the certificate; use one \
                     from a CA that issues client certificates, which Let's Encrypt does not",
                    cert.display()
                ));
            }
            let pair = response::body(&KeyPair { certificate: chain, key });
            let stored = client.json::<Vec<ClientCertificate>>(PATH).await.unwrap_or_default();
            let done = if stored.iter().any(|row| row.name == *name) { "replaced" } else { "added" };
            (done, name, client.send(Method::PUT, &path(name), pair).await?)
        }
        Verb::Rm { name } => ("removed", name, client.send(Method::DELETE, &path(name), Bytes::new()).await?),
    };
    client.report(format_args!("{done} client certificate {name}"));
    client.done(&answer, "")
}

/// Whether the certificate of a chain has a list of usages without client authentication. Without a list, every usage is
/// allowed. The chain may be in any order.
fn lacks_client_auth(chain: &str) -> bool {
    let Ok(bundle) = PemBundle::parse(chain) else { return false };
    let mut certificates = bundle.certificates.iter().filter_map(|der| X509Certificate::from_der(der).ok());
    let Some((_, leaf)) = certificates.clone().find(|(_, it)| !it.is_ca()).or_else(|| certificates.next()) else {
        return false;
    };
    matches!(leaf.extended_key_usage(), Ok(Some(usage)) if !usage.value.client_auth)
}
