//! `roo site publish`: sends the manifest, and uploads the chunks that the cluster lacks.

use std::collections::{BTreeMap, HashMap};
use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use http::Method;
use roo_proxy::files::precompress;
use roo_route::files::SiteName;

use super::selection::Content;
use super::{SITES, archive, directory, size};
use crate::cli::client::{self, ClientArgs};
use crate::cli::{cause, output, progress, response};
use crate::error::Failure;
use crate::features::sites::manifest::{CHUNK_BYTES, IDENTITY};
use crate::features::sites::model::{Blob, Manifest, SiteList, SitePublished};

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

/// A version, ready to be sent.
#[derive(Default)]
struct Bundle {
    manifest: Manifest,
    /// By hash.
    chunks: HashMap<String, Bytes>,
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
    let bundle = Bundle::read(selection.finish()?)?;
    let (path, manifest) =
        (format!("{SITES}/{name}?discard_previous={discard_previous}"), response::body(&bundle.manifest));
    let mut uploaded = 0;
    for _ in 0..ROUNDS_MAX {
        let response = client.send(Method::PUT, &path, manifest.clone()).await?;
        let SitePublished { missing, version, changed, warnings } = client::parse(&response)?;
        warnings.iter().for_each(output::warn);
        if !missing.is_empty() {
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

impl Bundle {
    fn read(files: Vec<(String, Content)>) -> Result<Bundle, Failure> {
        let (mut bundle, bar) = (Bundle::default(), progress::items("compressing", files.len()));
        for (path, content) in files {
            let content = match content {
                Content::OnDisk(file) => std::fs::read(&file).map_err(|it| directory::unreadable(&file, &it))?.into(),
                Content::InMemory(bytes) => bytes,
            };
            let variants = precompress(&path, &content).map_err(|it| directory::unreadable(Path::new(&path), &it))?;
            let codings = variants.into_iter().map(|(name, bytes)| (name, bytes.into())).chain([(IDENTITY, content)]);
            let codings: BTreeMap<_, _> = codings.map(|(name, bytes)| (name.to_owned(), bundle.add(bytes))).collect();
            bundle.manifest.files.insert(path, codings);
            bar.inc(1);
        }
        Ok(bundle)
    }

    fn add(&mut self, bytes: Bytes) -> Blob {
        let blob = Blob::of(&bytes);
        self.chunks.extend(blob.chunks.iter().cloned().zip(bytes.chunks(CHUNK_BYTES).map(|it| bytes.slice_ref(it))));
        blob
    }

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
