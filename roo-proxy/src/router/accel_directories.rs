//! The directories that the rules of a table name in `accel_redirect`, and their real paths.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use arc_swap::ArcSwapOption;
use tokio::sync::Mutex;

use super::RouteTable;
use super::rules::Rules;
use crate::files::directory::blocking;
use crate::map::Map;

/// How long the real paths are used before the links are read again.
const LIFETIME: Duration = Duration::from_secs(2);

/// If one directory is on a disk that hangs, requests for other files wait this long, once in each [`RETRY_DELAY`].
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_mins(1);

#[derive(Clone, Default)]
pub(crate) struct AccelDirectories {
    /// Each directory, without a final slash, and the number of rules that name it.
    named: Arc<BTreeMap<String, usize>>,
    resolved: Arc<Resolved>,
}

#[derive(Default)]
struct Resolved {
    paths: ArcSwapOption<DownloadPaths>,
    /// Held by the thread that reads the links.
    resolving: Arc<Mutex<()>>,
}

/// The directories at one moment.
pub(crate) struct DownloadPaths {
    /// Each directory as a rule names it, and without links. The value has all such paths of that directory.
    spellings: Map<Vec<u8>, Arc<[PathBuf]>>,
    expires: Instant,
}

impl AccelDirectories {
    pub(super) fn add(&mut self, rules: &Rules) {
        for directory in directories(rules) {
            *Arc::make_mut(&mut self.named).entry(directory).or_default() += 1;
            self.resolved = Arc::default();
        }
    }

    pub(super) fn remove(&mut self, rules: &Rules) {
        for directory in directories(rules) {
            let counts = Arc::make_mut(&mut self.named);
            if let Some(count @ 2..) = counts.remove(&directory) {
                counts.insert(directory, count - 1);
            }
            self.resolved = Arc::default();
        }
    }

    /// `None` if no rule has the field.
    pub(crate) async fn paths(&self) -> Option<Arc<DownloadPaths>> {
        if self.named.is_empty() {
            return None;
        }
        match self.resolved.current() {
            Some(paths) => Some(paths),
            None => Some(Box::pin(self.resolve()).await),
        }
    }

    async fn resolve(&self) -> Arc<DownloadPaths> {
        let read_links = async {
            let guard = self.resolved.resolving.clone().lock_owned().await;
            if let Some(paths) = self.resolved.current() {
                return Some(paths);
            }

            let named = self.named.clone();
            let resolved = self.resolved.clone();
            let task = move || {
                let _guard = guard;
                let spellings = spellings(&named, without_links);
                resolved.store(DownloadPaths { spellings, expires: Instant::now() + LIFETIME })
            };
            blocking(task).await.ok()
        };
        if let Ok(Some(paths)) = tokio::time::timeout(RESOLVE_TIMEOUT, read_links).await {
            return paths;
        }

        let spellings = match self.resolved.paths.load_full() {
            Some(former) => former.spellings.clone(),
            None => spellings(&self.named, Path::to_owned),
        };
        self.resolved.store(DownloadPaths { spellings, expires: Instant::now() + RETRY_DELAY })
    }
}

impl Resolved {
    fn current(&self) -> Option<Arc<DownloadPaths>> {
        self.paths.load_full().filter(|paths| Instant::now() < paths.expires)
    }

    fn store(&self, paths: DownloadPaths) -> Arc<DownloadPaths> {
        let paths = Arc::new(paths);
        self.paths.store(Some(paths.clone()));
        paths
    }
}

impl DownloadPaths {
    /// Whether the absolute `path` is, or is in, one of the directories. A directory does not count if `served` is, or is
    /// in, that directory.
    pub(crate) fn contain(&self, path: &Path, served: Option<&Path>) -> bool {
        let path = path.as_os_str().as_encoded_bytes();
        let ends = (1..=path.len()).filter(|end| path.get(*end).is_none_or(|byte| *byte == b'/'));
        let mut directories = ends.filter_map(|end| self.spellings.get(&path[..end]));
        directories.any(|spellings| served.is_none_or(|served| !spellings.iter().any(|it| served.starts_with(it))))
    }
}

fn spellings(named: &BTreeMap<String, usize>, real_path: fn(&Path) -> PathBuf) -> Map<Vec<u8>, Arc<[PathBuf]>> {
    let mut by_real_path = BTreeMap::<PathBuf, Vec<PathBuf>>::new();
    for directory in named.keys().map(PathBuf::from) {
        by_real_path.entry(real_path(&directory)).or_default().push(directory);
    }

    let mut spellings = Map::default();
    for (real, named) in by_real_path {
        let all: Arc<[PathBuf]> = named.into_iter().chain([real]).collect();
        spellings.extend(all.iter().map(|path| (path.as_os_str().as_encoded_bytes().to_vec(), all.clone())));
    }
    spellings
}

/// It blocks. The application may create the directory later, so its last names need not exist.
fn without_links(directory: &Path) -> PathBuf {
    let resolved = directory.ancestors().find_map(|existing| {
        let mut real = existing.canonicalize().ok()?;
        real.extend(directory.strip_prefix(existing).ok()?);
        Some(real)
    });
    resolved.unwrap_or_else(|| directory.to_owned())
}

impl RouteTable {
    /// Whether `directory` is, or is in, a directory of any rule's `accel_redirect`.
    pub fn is_accel_directory(&self, directory: &Path) -> bool {
        let is_named = |path: &Path| path.to_str().is_some_and(|path| self.accel_directories.named.contains_key(path));
        directory.ancestors().any(is_named)
    }
}

fn directories(rules: &Rules) -> impl Iterator<Item = String> {
    rules.iter().flat_map(|rule| rule.entry.route.accel_redirect.to_vec()).map(|(_, directory)| directory)
}
