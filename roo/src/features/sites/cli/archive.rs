//! Finds the files of a site in a tar archive, by the rules for a directory. It writes nothing to disk.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::Path;

use bytes::Bytes;
use flate2::read::MultiGzDecoder;
use roo_route::files::{htaccess, is_served};
use tar::{Entry, EntryType};

use super::selection::{
    BACKUP, BACKUP_SECRET, BAD_NAME, Content, DATA_DIRECTORY, LINK_LOOP, LINK_OUT, Selection, SiteFile, refusal,
    warn_of_special_file,
};
use crate::error::Failure;
use crate::features::sites::private;
use crate::input::quote;

pub(super) const EXAMPLE: &str = "`tar -C public -cf - . | roo site publish NAME -`";

const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

/// As in Linux.
const LINKS_MAX: usize = 40;

const PADDING_BYTES_MAX: u64 = 4 << 20;

const NO_TARGET: &str = "is a link to something hidden, or not in the archive: remove it, or copy what it points to";

#[derive(Clone)]
enum Node {
    File(Bytes),
    Link(String),
}

struct Tree {
    /// By path. Directories are implied.
    nodes: BTreeMap<String, Node>,
    htaccess_files: HtaccessFiles,
}

/// By directory, which is empty or ends with a slash. `None` for one that is no regular file.
type HtaccessFiles = BTreeMap<String, Option<Vec<u8>>>;

/// The archive may be compressed with gzip.
pub(super) fn list(mut input: impl Read, bytes_max: usize) -> Result<Selection, Failure> {
    let mut start = [0; GZIP_MAGIC.len()];
    input.read_exact(&mut start).map_err(invalid)?;
    let (mut input, mut selection) = (start.chain(input), Selection::new("the archive", bytes_max));
    let tree = match start {
        GZIP_MAGIC => Tree::read(&mut MultiGzDecoder::new(input), &mut selection)?,
        _ => Tree::read(&mut input, &mut selection)?,
    };
    let is_data =
        |path: &&str| (path.is_empty() || path.ends_with('/')) && tree.below(&format!("{path}wal/")).next().is_some();
    if let Some(data) = tree.nodes.keys().filter_map(|path| path.strip_suffix("node")).find(is_data) {
        return Err(refusal(quote(&format!("./{data}")), DATA_DIRECTORY));
    }
    tree.select("", "", &mut Vec::new(), &mut selection)?;
    Ok(selection)
}

impl Tree {
    fn read(input: &mut dyn Read, selection: &mut Selection) -> Result<Tree, Failure> {
        let mut archive = tar::Archive::new(input);
        let mut nodes = BTreeMap::new();
        let mut htaccess_files = HtaccessFiles::new();
        let mut bytes = 0u64;
        for entry in archive.entries().map_err(invalid)? {
            let mut entry = entry.map_err(invalid)?;
            let kind = entry.header().entry_type();
            let written = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
            if kind.is_pax_global_extensions() {
                continue;
            }

            let refused = |why| refusal(quote(&written), why);
            let path =
                relative(&written).ok_or_else(|| refused("leaves the site: archive relative paths without .."))?;
            if let Some(directory) = path.strip_suffix(htaccess::NAME).filter(|it| it.is_empty() || it.ends_with('/')) {
                bytes = bytes.saturating_add(entry.size());
                selection.check_limits(htaccess_files.len(), bytes)?;
                let content = kind.is_file().then(|| content_of(&mut entry)).transpose()?;
                htaccess_files.insert(directory.to_owned(), content);
            }
            if selection.hides(&path) || kind.is_dir() {
                continue;
            } else if !is_served(&path) || *entry.path_bytes() != *written.as_bytes() {
                return Err(refused(BAD_NAME));
            } else if path.contains("GNUSparseFile.") {
                return Err(refused("is a sparse file in pax format: archive it without --sparse"));
            } else if private::is_named_as_secret_of_backup(Path::new(&path)) {
                return Err(refused(BACKUP_SECRET));
            }

            bytes = bytes.saturating_add(entry.size());
            selection.check_limits(nodes.len(), bytes)?;

            if let Some(node) = node_of(&mut entry, &written, &nodes)? {
                nodes.insert(path, node);
            }
        }

        check_end(archive.into_inner()).map_err(invalid)?;
        Ok(Tree { nodes, htaccess_files })
    }

    /// Adds the files below `directory` under the site's path `prefix`. Both are empty or end with a slash. `links` have led here.
    fn select<'a>(
        &'a self,
        directory: &str,
        prefix: &str,
        links: &mut Vec<&'a str>,
        selection: &mut Selection,
    ) -> Result<(), Failure> {
        for (own, content) in self.htaccess_files.range(directory.to_owned()..) {
            let Some(rest) = own.strip_prefix(directory) else { break };
            selection.add_htaccess(&format!("{prefix}{rest}"), content.as_deref());
        }

        for (own, _) in self.below(directory) {
            let (path, refused) = (format!("{prefix}{}", &own[directory.len()..]), |why| refusal(quote(own), why));
            let target = self.resolve(own).map_err(refused)?;
            let inner = format!("{target}/");
            if !is_served(&path) {
                return Err(refused(BAD_NAME));
            } else if let Some(Node::File(content)) = self.nodes.get(&target) {
                let bytes = content.len() as u64;
                selection.add(SiteFile {
                    path,
                    real_path: &target,
                    start: content,
                    bytes,
                    content: Content::InMemory(content.clone()),
                })?;
            } else if target.is_empty() || links.contains(&own.as_str()) {
                return Err(refused(LINK_LOOP));
            } else if self.below(&inner).next().is_none() {
                return Err(refused(NO_TARGET));
            } else {
                links.push(own);
                self.select(&inner, &format!("{path}/"), links, selection)?;
                links.pop();
            }
        }
        Ok(())
    }

    fn below(&self, directory: &str) -> impl Iterator<Item = (&String, &Node)> {
        self.nodes.range(directory.to_owned()..).take_while(move |(path, _)| path.starts_with(directory))
    }

    /// The same path without links.
    fn resolve(&self, path: &str) -> Result<String, &'static str> {
        let (mut resolved, mut pending, mut links) = (Vec::new(), path.rsplit('/').collect::<Vec<_>>(), 0);
        while let Some(name) = pending.pop() {
            match name {
                "" | "." => {}
                ".." => resolved.truncate(resolved.len().checked_sub(1).ok_or(LINK_OUT)?),
                name => resolved.push(name),
            }
            match self.nodes.get(&resolved.join("/")) {
                Some(Node::Link(target)) if target.starts_with('/') => return Err(LINK_OUT),
                Some(Node::Link(_)) if links == LINKS_MAX => return Err("is in a loop of links: remove it"),
                Some(Node::Link(target)) => {
                    links += 1;
                    resolved.pop();
                    pending.extend(target.rsplit('/'));
                }
                _ => {}
            }
        }
        Ok(resolved.join("/"))
    }
}

/// `None` for a special file. `written` is the entry's path, and `earlier` has the targets of hard links.
fn node_of(
    entry: &mut Entry<'_, impl Read>,
    written: &str,
    earlier: &BTreeMap<String, Node>,
) -> Result<Option<Node>, Failure> {
    let refused = |why| refusal(quote(written), why);
    let target = String::from_utf8_lossy(&entry.link_name_bytes().unwrap_or_default()).into_owned();

    Ok(Some(match entry.header().entry_type() {
        EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
            let content = content_of(entry)?;
            if content.starts_with(&private::BACKUP_MAGIC) {
                return Err(refused(BACKUP));
            }
            Node::File(content.into())
        }
        EntryType::Symlink => Node::Link(target),
        EntryType::Link => {
            let target = relative(&target).ok_or_else(|| refused(LINK_OUT))?;
            earlier.get(&target).cloned().ok_or_else(|| refused(NO_TARGET))?
        }
        _ => {
            warn_of_special_file(quote(written));
            return Ok(None);
        }
    }))
}

fn content_of(entry: &mut Entry<'_, impl Read>) -> Result<Vec<u8>, Failure> {
    let mut content = vec![0; entry.size() as usize];
    entry.read_exact(&mut content).map_err(invalid)?;
    Ok(content)
}

/// Without `.` and empty names. `None` if it is absolute or has `..`.
fn relative(path: &str) -> Option<String> {
    let names: Vec<&str> = path.split('/').filter(|name| !matches!(*name, "" | ".")).collect();
    (!path.starts_with('/') && !names.contains(&"..")).then(|| names.join("/"))
}

/// An archive ends with two blocks of zeros, of which one has been read. Without this check, a transfer that broke off between two
/// files would publish a part of the site.
fn check_end(rest: impl Read) -> io::Result<()> {
    let mut padding = Vec::new();
    if rest.take(PADDING_BYTES_MAX).read_to_end(&mut padding)? == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    if padding.iter().all(|byte| *byte == 0) { Ok(()) } else { Err(io::Error::other("data follows its end")) }
}

fn invalid(error: io::Error) -> Failure {
    let cause = if error.kind() == io::ErrorKind::UnexpectedEof {
        "it ends early".to_owned()
    } else {
        quote(&error.to_string()).to_string()
    };
    Failure::Failed(format!(
        "stdin is not a complete tar or tar.gz archive ({cause}); nothing was published. Use {EXAMPLE}"
    ))
}
