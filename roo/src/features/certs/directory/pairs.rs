//! Matches certificates with their keys and chains by content, so that any tool's file names work.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::{Path, PathBuf};

use roo_acme::CertificateLinks;

use super::files::{File, Version, name_of};
use super::notice::Notice;

/// The files of one certificate.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Pair {
    pub(super) certificate: PathBuf,
    /// The intermediates, if the certificate's own file has none.
    pub(super) intermediates: Option<PathBuf>,
    pub(super) key: PathBuf,
    /// Of these files: when one changes, it is another pair.
    versions: Vec<Version>,
}

type Files = BTreeMap<PathBuf, File>;

/// The pairs among `files` in the order of their paths, and a notice for each file that no pair needs.
pub(super) fn find(files: &Files) -> (Vec<Pair>, Vec<Notice>) {
    let mut pairs = by_public_key(files);
    let used = UsedByPairs::by(&pairs, files);
    // Importing these fails, with the exact reason.
    let unmatched = files.iter().filter(|(path, file)| !file.certificates.is_empty() && !used.covers(path, file));
    let by_name = unmatched.filter_map(|(path, _)| Some(Pair::new(files, path, None, &key_by_name(files, path)?)));
    let by_name: Vec<Pair> = by_name.collect();
    pairs.extend(by_name);
    pairs.sort_by(|a, b| a.certificate.cmp(&b.certificate));

    let used = UsedByPairs::by(&pairs, files);
    let unused = files.iter().filter(|(path, file)| !used.covers(path, file));
    let notices = unused.map(|(path, file)| notice(path, file)).collect();
    (pairs, notices)
}

/// One pair for each server certificate whose key is there, from the file that has the longest chain for it.
fn by_public_key(files: &Files) -> Vec<Pair> {
    let keys: HashMap<&[u8], &PathBuf> =
        files.iter().filter_map(|(path, file)| Some((file.public_key.as_deref()?, path))).collect();
    let mut best: HashMap<&CertificateLinks, &PathBuf> = HashMap::new();
    for (path, file) in files {
        for leaf in file.certificates.iter().filter(|leaf| leaf.has_names && keys.contains_key(&leaf.public_key[..])) {
            let known = best.entry(leaf).or_insert(path);
            if files[*known].certificates.len() < file.certificates.len() {
                *known = path;
            }
        }
    }
    let chains: HashMap<(Option<&Path>, &[u8]), &PathBuf> = files
        .iter()
        .filter_map(|(path, file)| Some((path, file.certificates.first().filter(|first| first.is_intermediate)?)))
        .map(|(path, first)| ((path.parent(), &first.subject[..]), path))
        .collect();
    let pair = |(leaf, path): (&CertificateLinks, &PathBuf)| {
        let is_alone = files[path].certificates.len() == 1;
        let intermediates = chains.get(&(path.parent(), &leaf.issuer[..])).filter(|_| is_alone);
        Pair::new(files, path, intermediates.map(|path| path.as_path()), keys[&leaf.public_key[..]])
    };
    best.into_iter().map(pair).collect()
}

/// The file that the name of a certificate's file suggests for its key.
fn key_by_name(files: &Files, certificate: &Path) -> Option<PathBuf> {
    if files[certificate].has_private_key {
        return Some(certificate.to_owned());
    }
    let (name, stem) = (name_of(certificate), certificate.file_stem()?.to_str()?);
    let mut names = vec![format!("{stem}.key"), format!("{name}.key"), format!("{stem}-key.pem")];
    if ["fullchain", "cert"].contains(&stem) {
        names.extend(["privkey.pem", "key.pem"].map(str::to_owned));
    }
    names.iter().map(|name| certificate.with_file_name(name)).find(|key| files.contains_key(key))
}

impl Pair {
    fn new(files: &Files, certificate: &Path, intermediates: Option<&Path>, key: &Path) -> Self {
        let (certificate, key) = (certificate.to_owned(), key.to_owned());
        let pair = Self { certificate, intermediates: intermediates.map(Path::to_owned), key, versions: Vec::new() };
        Self { versions: pair.paths().map(|path| files[path].version).collect(), ..pair }
    }

    fn paths(&self) -> impl Iterator<Item = &PathBuf> {
        [&self.certificate, &self.key].into_iter().chain(&self.intermediates)
    }
}

/// What some pairs use.
struct UsedByPairs<'a> {
    paths: HashSet<&'a Path>,
    certificates: HashSet<&'a CertificateLinks>,
    public_keys: HashSet<&'a Vec<u8>>,
}

impl<'a> UsedByPairs<'a> {
    fn by(pairs: &'a [Pair], files: &'a Files) -> Self {
        let paths: HashSet<&Path> = pairs.iter().flat_map(Pair::paths).map(PathBuf::as_path).collect();
        let certificates = paths.iter().flat_map(|path| &files[*path].certificates).collect();
        let public_keys = paths.iter().flat_map(|path| &files[*path].public_key).collect();
        Self { paths, certificates, public_keys }
    }

    /// Whether the file is used, or only repeats what is, like Certbot's `cert.pem` and `chain.pem`.
    fn covers(&self, path: &Path, file: &File) -> bool {
        let repeats_key = file.public_key.as_ref().is_some_and(|key| self.public_keys.contains(key));
        let repeats = match file.certificates.first() {
            Some(_) => file.certificates.iter().all(|certificate| self.certificates.contains(certificate)),
            None => repeats_key,
        };
        repeats || self.paths.contains(path)
    }
}

fn notice(path: &Path, file: &File) -> Notice {
    match (&file.error, file.certificates.is_empty(), file.has_private_key) {
        (Some(error), ..) => Notice::unused(path, error),
        (None, false, _) => Notice::unused(path, "no file has the private key of this certificate; put it beside it"),
        (None, true, true) => Notice::unused(path, "no file has a certificate for this key; put it beside it"),
        (None, true, false) if path.extension().is_none() => Notice::skipped(path, "it holds no PEM"),
        (None, true, false) => Notice::unused(path, "it holds no certificate or private key in PEM form"),
    }
}

#[cfg(test)]
#[path = "pairs_test.rs"]
mod tests;
