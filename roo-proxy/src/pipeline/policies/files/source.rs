//! Finds a file, in the best coding for a request, in a site or a directory.

use http::header::{ACCEPT_ENCODING, RANGE};
use roo_route::files::MediaType;
use roo_route::files::withheld::{Withheld, starts_as_php};

use super::body::Body;
use super::disk::{Disk, FileLookup, FoundFile, Kind, ListedEntry};
use super::response::Representation;
use super::search::Search;
use crate::files::Site;
use crate::files::directory::DiskError;
use crate::pipeline::policies::compress::encoding::Encoding;
use crate::worker::shared::Shared;

#[derive(Clone, Copy)]
pub(super) enum Source<'a> {
    Site(&'a Site),
    Disk(&'a Disk),
}

impl Source<'_> {
    pub(super) async fn file(self, search: &Search<'_>, path: &str) -> Result<FileLookup, DiskError> {
        // No client can decode a part of a compressed variant.
        let is_whole = || search.header(&RANGE).next().is_none();
        let accepted = || Encoding::accepted(search.header(&ACCEPT_ENCODING).filter(|_| is_whole()));
        match self {
            Source::Site(site) => {
                let Some(file) = site.file(path).or_else(|| site.deleted_file(path)) else {
                    return Ok(FileLookup::NoFile);
                };
                // An open page may still need its scripts, but a deleted document must be gone at once.
                if site.file(path).is_none() && !MediaType::of(path).is_page_code() && !search.files.is_immutable(path)
                {
                    return Ok(FileLookup::Withheld(Withheld::Deleted));
                }

                let variant = accepted().find_map(|encoding| Some((Some(encoding), file.variant(encoding.name())?)));
                let (encoding, content) = variant.unwrap_or((None, &file.identity));
                let (body, length, tag) = (Body::Memory(content.chunks.clone()), content.length, content.tag.clone());
                let content = Representation { body, length, tag, modified: None, mtime: 0, encoding };
                let starts_as_php = file.identity.chunks.first().is_some_and(|chunk| starts_as_php(chunk));
                Ok(FileLookup::Found(FoundFile { content, starts_as_php, link: None }))
            }
            Source::Disk(disk) => {
                let shared = search.shared;
                let file = match disk.file(shared, path).await? {
                    FileLookup::Found(file) => file,
                    missing => return Ok(missing),
                };
                for encoding in accepted().take_while(|_| MediaType::of(path).is_compressible) {
                    if let Ok(FileLookup::Found(variant)) = disk.file(shared, &[path, suffix(encoding)].concat()).await
                        && is_variant_of(&variant, &file)
                    {
                        let content = Representation { encoding: Some(encoding), ..variant.content };
                        return Ok(FileLookup::Found(FoundFile { content, ..file }));
                    }
                }
                Ok(FileLookup::Found(file))
            }
        }
    }

    /// The entries, or `None` if there is no such directory. `path` is empty or ends with a slash.
    pub(super) async fn list(self, shared: &Shared, path: &str) -> Result<Option<Vec<ListedEntry>>, DiskError> {
        match self {
            Source::Site(site) => {
                let entries = site.list(path).into_iter().map(|(name, size)| ListedEntry { name, size, link: None });
                Ok(Some(Vec::from_iter(entries)).filter(|entries| !entries.is_empty()))
            }
            Source::Disk(disk) if disk.kind(shared, path).await? == Kind::Directory => {
                disk.list(shared, path).await.map(Some)
            }
            Source::Disk(_) => Ok(None),
        }
    }
}

/// Only the file itself is judged, so a link of the variant must lead to the same place.
fn is_variant_of(variant: &FoundFile, file: &FoundFile) -> bool {
    let real_path = file.link.as_ref().map(|link| link.names.as_str());
    let is_beside =
        variant.link.as_ref().is_none_or(|link| real_path.is_some() && original_of(&link.names) == real_path);
    // An older variant was made from an older file.
    is_beside && variant.content.mtime >= file.content.mtime
}

/// The file of which `path` may be a compressed variant.
pub(super) fn original_of(path: &str) -> Option<&str> {
    let mut suffixes = [Encoding::Zstd, Encoding::Brotli, Encoding::Gzip].into_iter().map(suffix);
    suffixes.find_map(|suffix| path.strip_suffix(suffix)).filter(|original| MediaType::of(original).is_compressible)
}

fn suffix(encoding: Encoding) -> &'static str {
    match encoding {
        Encoding::Zstd => ".zst",
        Encoding::Brotli => ".br",
        Encoding::Gzip => ".gz",
    }
}
