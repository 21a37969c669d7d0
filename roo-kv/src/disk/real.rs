//! The disk of the machine.

use std::fs;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use rustix::io::Errno;

use super::{Disk, File};

/// How long an open waits for a free file descriptor. Its failure would stop the store.
const DESCRIPTOR_WAIT: Duration = Duration::from_secs(60);
const DESCRIPTOR_RETRY: Duration = Duration::from_millis(10);

/// Retries `open` while the process or the system has no free file descriptor.
fn with_descriptor<T>(path: &Path, open: impl Fn() -> io::Result<T>) -> io::Result<T> {
    let mut since = None;
    loop {
        match open() {
            Err(error) if matches!(Errno::from_io_error(&error), Some(Errno::MFILE | Errno::NFILE)) => {
                let since = since.get_or_insert_with(|| {
                    tracing::warn!(path = %path.display(), %error, "the store is waiting for a free file descriptor");
                    Instant::now()
                });
                if since.elapsed() >= DESCRIPTOR_WAIT {
                    return Err(error);
                }
                thread::sleep(DESCRIPTOR_RETRY);
            }
            result => return result,
        }
    }
}

/// The file systems of the machine.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RealDisk;

impl Disk for RealDisk {
    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        fs::create_dir_all(dir)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<PathBuf>> {
        let mut paths =
            with_descriptor(dir, || fs::read_dir(dir))?.map(|item| Ok(item?.path())).collect::<io::Result<Vec<_>>>()?;
        paths.sort();
        Ok(paths)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let file = with_descriptor(path, || {
            fs::File::options().read(true).write(true).create(true).truncate(true).mode(0o600).open(path)
        })?;
        Ok(RealFile::shared(file))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        Ok(RealFile::shared(with_descriptor(path, || fs::File::options().read(true).write(true).open(path))?))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let dir = if dir.as_os_str().is_empty() { Path::new(".") } else { dir };
        with_descriptor(dir, || fs::File::open(dir))?.sync_all()
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        let facts = rustix::fs::statvfs(dir)?;
        Ok(facts.f_bavail.saturating_mul(facts.f_frsize))
    }
}

/// An open file. Once it is removed and closed by all, its room is given back in the background and in steps: at once that takes a
/// file system half a second for a gigabyte, in which whoever closes it waits, and the log's syncs do too.
#[derive(Debug)]
struct RealFile(fs::File);

/// What is given back in one step.
const FREED_BYTES: u64 = 4 << 20;

impl RealFile {
    fn shared(file: fs::File) -> Arc<dyn File> {
        // Tells others that it is in use (flock(2)). Where there are no locks, nobody gets the one to shrink it either.
        drop(file.try_lock_shared());
        Arc::new(Self(file))
    }
}

impl Drop for RealFile {
    fn drop(&mut self) {
        let is_scrap = self.0.metadata().is_ok_and(|facts| facts.nlink() == 0 && facts.len() > FREED_BYTES);
        if is_scrap
            && self.0.try_lock().is_ok()
            && let Ok(file) = self.0.try_clone()
        {
            // Whatever fails, the rest is given back when it is closed.
            drop(thread::Builder::new().name("roo-free".to_owned()).spawn(move || shrink(&file)));
        }
    }
}

fn shrink(file: &fs::File) -> io::Result<()> {
    for steps in (0..file.metadata()?.len().div_ceil(FREED_BYTES)).rev() {
        let began = Instant::now();
        file.set_len(steps * FREED_BYTES)?;
        // Half of the disk's time is left to others.
        thread::sleep(began.elapsed());
    }
    Ok(())
}

impl File for RealFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.0.read_at(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        self.0.write_at(bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::time::Duration;

    use super::*;

    #[test]
    fn only_a_file_that_is_removed_and_closed_by_all_is_shrunk() {
        let dir = tempfile::tempdir().unwrap();
        let paths = ["kept", "read", "scrap"].map(|name| dir.path().join(name));
        let files = paths.each_ref().map(|path| RealDisk.create(path).unwrap());
        files.iter().for_each(|file| file.write_all_at(b"x", 3 * FREED_BYTES).unwrap());
        let [kept, read, scrap] = &paths;
        let (reader, onlooker) = (RealDisk.open(read).unwrap(), fs::File::open(scrap).unwrap());
        RealDisk.remove(read).and(RealDisk.remove(scrap)).unwrap();
        drop(files);
        let began = Instant::now();
        while onlooker.metadata().unwrap().len() > 0 {
            assert!(began.elapsed() < Duration::from_secs(60), "it is not shrunk");
            thread::sleep(Duration::from_millis(10));
        }
        assert_eq!([reader.len().unwrap(), fs::metadata(kept).unwrap().len()], [3 * FREED_BYTES + 1; 2]);
    }
}
