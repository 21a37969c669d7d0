//! The directory `traffic/`, with one file per interval: `<step>-<start>`, both in seconds. All calls block.
//!
//! Every request is counted in each of three resolutions, so that no query reads more than about 180 files.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Read};
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

use roo_util::UnfinishedFile;

use super::interval::{FILE_BYTES_MAX, Interval};

const DAY: u64 = 86_400;
pub(super) const RESOLUTIONS: [Resolution; 3] = [
    Resolution { step: 600, span: DAY },
    Resolution { step: 3600, span: 7 * DAY },
    Resolution { step: 4 * 3600, span: 30 * DAY },
];

/// In seconds.
#[derive(Clone, Copy)]
pub(super) struct Resolution {
    pub(super) step: u64,
    pub(super) span: u64,
}

impl Resolution {
    /// The finest one that reaches back `seconds`.
    pub(super) fn covering(seconds: u64) -> Self {
        RESOLUTIONS.into_iter().find(|resolution| resolution.span >= seconds).unwrap_or(RESOLUTIONS[2])
    }

    pub(super) fn start_of(self, time: u64) -> u64 {
        time - time % self.step
    }

    pub(super) fn files_max(self) -> usize {
        (self.span / self.step) as usize + 1
    }
}

pub(super) struct Files(pub(super) PathBuf);

impl Files {
    /// The file of the interval that contains `time`; empty if there is none.
    pub(super) fn read(&self, resolution: Resolution, time: u64) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::with_capacity(FILE_BYTES_MAX);
        match File::open(self.path(resolution, time)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(bytes),
            file => file?.take(FILE_BYTES_MAX as u64).read_to_end(&mut bytes).map(|_| bytes),
        }
    }

    /// Adds figures to the intervals that contain `time`. A damaged file is replaced.
    pub(super) fn add(&self, time: u64, figures: &Interval<'_>) -> io::Result<()> {
        match DirBuilder::new().mode(0o700).create(&self.0) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
            // A failure in one resolution does not skip the others.
            _ => RESOLUTIONS.map(|resolution| self.add_to(resolution, time, figures)).into_iter().collect(),
        }
    }

    fn add_to(&self, resolution: Resolution, time: u64, figures: &Interval<'_>) -> io::Result<()> {
        let stored = self.read(resolution, time)?;
        let mut interval = Interval::decode(&stored).unwrap_or_default();
        interval.add(figures.clone());
        UnfinishedFile::write_whole(&self.path(resolution, time), 0o600, &interval.encode()?)?;
        if stored.is_empty() { self.expire(resolution, time) } else { Ok(()) }
    }

    /// Limits the number of files instead of their age, so that a wrong clock does not delete the history.
    fn expire(&self, resolution: Resolution, time: u64) -> io::Result<()> {
        let prefix = format!("{}-", resolution.step);
        let start = |entry: fs::DirEntry| entry.file_name().to_str()?.strip_prefix(&prefix)?.parse::<u64>().ok();
        let mut files: Vec<_> =
            fs::read_dir(&self.0)?.flatten().filter_map(|it| Some((it.path(), start(it)?))).collect();
        files.sort_by_key(|(_, start)| start.abs_diff(time));
        files.iter().skip(resolution.files_max()).try_for_each(|(path, _)| fs::remove_file(path))
    }

    pub(super) fn path(&self, resolution: Resolution, time: u64) -> PathBuf {
        self.0.join(format!("{}-{}", resolution.step, resolution.start_of(time)))
    }
}
