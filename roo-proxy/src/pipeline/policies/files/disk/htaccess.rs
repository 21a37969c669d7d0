//! Finds and remembers the `.htaccess` files above a path. `roo_route::files::htaccess` interprets them.

use std::cell::RefCell;
use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use roo_route::files::htaccess::{BYTES_MAX, Htaccess, NAME};
use roo_util::text::decode_lossy;
use rustix::fs::{CWD, Mode, OFlags, ResolveFlags};
use rustix::io::Errno;
use tokio::time::Instant;

use super::{Disk, LOOKUP_TIMEOUT, Status};
use crate::files::directory::{DiskError, FOR_READING, blocking, open};
use crate::map::Map;

/// How long a worker remembers what the file of a directory says, or that there is none.
const LIFETIME: Duration = Duration::from_secs(3);
const DIRECTORIES_MAX: usize = 1024;

thread_local! {
    /// By the directory's absolute path, each with the time at which it expires.
    static KNOWN: RefCell<Map<String, (Known, Instant)>> = RefCell::default();
}

#[derive(Clone, Default)]
struct Known {
    /// `None` if there is no file, or it has no access directive.
    rules: Option<Arc<Htaccess>>,
    /// The file is parsed again only if this changes. `None` if it may change unnoticed.
    status: Option<Status>,
}

impl Disk {
    /// The files with access directives in the directories of `path`, from the route's directory downwards. As in Apache,
    /// those are the directories of the requested path, also if it has a link.
    pub(in crate::pipeline::policies::files) async fn htaccess_files(
        &self,
        path: &str,
    ) -> Result<Vec<Arc<Htaccess>>, DiskError> {
        let location = [&self.directory.path, path].concat();
        let top = self.directory.path.len() - 1;
        let now = Instant::now();
        let mut files = Vec::new();

        for slash in memchr::memchr_iter(b'/', &location.as_bytes()[top..]) {
            let directory = &location[..=top + slash];
            let known = match KNOWN.with_borrow(|known| known.get(directory).cloned()) {
                Some((known, expires)) if now < expires => known,
                expired => Box::pin(load(directory, expired.map(|(known, _)| known).unwrap_or_default())).await?,
            };
            files.extend(known.rules);
        }
        Ok(files)
    }
}

async fn load(directory: &str, expired: Known) -> Result<Known, DiskError> {
    let file = Path::new(directory).join(NAME);
    // Most directories have none, which the kernel can tell without a thread.
    let loaded = match open(CWD, &file, OFlags::PATH, ResolveFlags::CACHED) {
        Err(Errno::NOENT) => Known::default(),
        _ => {
            let reading = blocking(move || read(&file, expired));
            tokio::time::timeout(LOOKUP_TIMEOUT, reading).await.map_err(|_| DiskError::Timeout)???
        }
    };

    let now = Instant::now();
    KNOWN.with_borrow_mut(|known| {
        if known.len() >= DIRECTORIES_MAX {
            known.retain(|_, (_, expires)| now < *expires && fastrand::bool());
        }
        known.insert(directory.to_owned(), (loaded.clone(), now + LIFETIME));
    });
    Ok(loaded)
}

/// It blocks.
fn read(file: &Path, expired: Known) -> Result<Known, DiskError> {
    let not_understood = || Known { rules: Some(Arc::new(Htaccess::not_understood())), status: None };
    let opened = match rustix::fs::open(file, FOR_READING | OFlags::CLOEXEC, Mode::empty()) {
        Err(Errno::NOENT | Errno::NOTDIR | Errno::NAMETOOLONG) => return Ok(Known::default()),
        Err(Errno::ACCESS | Errno::LOOP | Errno::NXIO) => return Ok(not_understood()),
        // Another error, such as a lack of descriptors, must not open the directory.
        opened => File::from(opened?),
    };

    let metadata = opened.metadata()?;
    if !metadata.is_file() || metadata.len() > BYTES_MAX {
        return Ok(not_understood());
    }
    // A second write within the clock's resolution may leave the status as it is.
    let is_settled = metadata.modified().is_ok_and(|time| time.elapsed().is_ok_and(|age| age >= LIFETIME));
    let status = is_settled.then(|| Status::of(&metadata));
    if status.is_some() && status == expired.status {
        return Ok(expired);
    }

    let mut bytes = Vec::new();
    opened.take(BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(Known { rules: Htaccess::parse(&decode_lossy(&bytes)).map(Arc::new), status })
}
