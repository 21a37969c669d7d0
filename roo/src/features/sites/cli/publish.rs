//! `roo site publish`: sends the manifest, and uploads the chunks that the cluster lacks.

use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use http::Method;
use roo_kv::Key;
use roo_route::files::SiteName;

use super::bundle::Bundle;
use super::{SITES, archive, directory, size};
use crate::cli::client::{self, ClientArgs};
use crate::cli::{cause, output, progress, response};
use crate::error::Failure;
use crate::features::sites::contents::Record;
use crate::features::sites::manifest::is_hash;
use crate::features::sites::model::{Manifest, SiteList, SitePublished};
use crate::store::keys;

const PARALLEL_UPLOADS: usize = 8;

/// A round is repeated if another publish of the site has removed chunks meanwhile.
const ROUNDS_MAX: usize = 8;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The name of the site; a route serves it as site:NAME
    name: SiteName,
    /// The directory with its files, or - for a tar archive on stdin; names that start with a dot are left out, except .well-known
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Keep no previous version: deleted files vanish at once, and there is no rollback
    #[arg(long)]
    discard_previous: bool,
}

pub(super) async fn run(client: &ClientArgs, Args { name, directory, discard_previous }: &Args) -> Result<(), Failure> {
    let bytes_max = client.get::<SiteList>(SITES).await?.bytes_max;
    let selection = if directory != Path::new("-") {
        directory::list(directory, bytes_max)?
    } else if io::stdin().is_terminal() {
        return Err(Failure::Usage(format!("stdin is a terminal; pipe an archive to it, as in {}", archive::EXAMPLE)));
    } else {
        archive::list(io::stdin().lock(), bytes_max)?
    };
    let files = selection.finish()?;

    // Nobody checks that a stored variant matches its file, so `--discard-previous` keeps none of them.
    let current = if *discard_previous { None } else { current_manifest(client, name).await };
    let mut bundle = Bundle::read(files, &current.unwrap_or_default())?;
    let path = format!("{SITES}/{name}?discard_previous={discard_previous}");
    if bundle.has_placeholders() {
        // The node refuses a site that is over a limit even without the new variants.
        client.send(Method::PUT, &path, response::body(&bundle.manifest)).await?;
        bundle.compress()?;
    }

    let mut uploaded = 0;
    for _ in 0..ROUNDS_MAX {
        let response = client.send(Method::PUT, &path, response::body(&bundle.manifest)).await?;
        let SitePublished { missing, version, changed, warnings } = client::parse(&response)?;
        warnings.iter().for_each(output::warn);
        if missing.iter().any(|hash| !bundle.chunks.contains_key(hash)) {
            bundle.compress_reused()?;
        } else if !missing.is_empty() {
            uploaded += bundle.upload(client, name, &missing).await?;
        } else if changed {
            let (files, total) = (output::counted(bundle.manifest.files.len(), "file"), size(bundle.manifest.size()));
            let report =
                format!("published site {name}, version {version}: {files}, {total}; uploaded {}", size(uploaded));
            return client.done(&response, report);
        } else {
            return client.done(&response, format_args!("site {name} is unchanged at version {version}"));
        }
    }
    Err(Failure::Failed(format!("other publishes of site {name} keep finishing first; try again")))
}

/// Reads the site's own keys, which a node of any release serves. `None` if the site is new, or the token may not read
/// them. Any other failure also ends the requests that follow.
async fn current_manifest(client: &ClientArgs, name: &SiteName) -> Option<Manifest> {
    let record: Record = serde_json::from_slice(&stored_value(client, keys::site(name)).await?).ok()?;
    let mut json = Vec::new();
    for hash in &record.current.manifest {
        // `site_chunk` needs a valid key.
        let hash = Some(hash).filter(|hash| is_hash(hash))?;
        json.extend_from_slice(&stored_value(client, keys::site_chunk(name, hash)).await?);
    }
    serde_json::from_slice::<Manifest>(&json).ok().filter(|manifest| manifest.check().is_ok())
}

async fn stored_value(client: &ClientArgs, key: Key) -> Option<Bytes> {
    client.send(Method::GET, &format!("/roo/v1/kv/{}", client::escape(key.as_str())), Bytes::new()).await.ok()
}

impl Bundle {
    /// Returns how many bytes were sent.
    async fn upload(&self, client: &ClientArgs, name: &SiteName, hashes: &[String]) -> Result<usize, Failure> {
        let chunks: Option<Vec<_>> = hashes.iter().map(|hash| self.chunks.get_key_value(hash)).collect();
        let chunks = chunks.ok_or_else(cause::unexpected_response)?;
        let total: usize = chunks.iter().map(|(_, chunk)| chunk.len()).sum();
        let bar = &progress::bytes("uploading", Some(total as u64));
        let uploads = stream::iter(chunks).map(|(hash, chunk)| async move {
            client.send(Method::PUT, &format!("{SITES}/{name}/chunks/{hash}"), chunk.clone()).await?;
            bar.inc(chunk.len() as u64);
            Ok::<(), Failure>(())
        });
        uploads.buffer_unordered(PARALLEL_UPLOADS).try_collect::<()>().await?;
        Ok(total)
    }
}
