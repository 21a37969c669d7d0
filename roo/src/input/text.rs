//! Reads the text files and request bodies that people write.

use std::borrow::Cow;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use roo_util::text::DecodeError;

/// The size limit for a text file, unless its format has a smaller one.
pub(crate) const FILE_BYTES_MAX: usize = 16 << 20;

/// Why a file could not be read. The message names the file.
#[derive(Debug, thiserror::Error)]
#[error("cannot read {name}: {cause}")]
pub(crate) struct ReadError {
    name: String,
    pub(crate) cause: ReadCause,
}

/// The cause of a [`ReadError`].
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadCause {
    #[error("there is no such file")]
    NotFound,
    #[error("it is a directory, not a file (Docker creates a directory when the source of a bind mount is missing)")]
    Directory,
    #[error("permission denied; make it readable for this user")]
    Denied,
    #[error("it is larger than the limit of {0} bytes")]
    TooLarge(usize),
    #[error("another argument has read it already; name a file for all but one")]
    ReadTwice,
    #[error("{0}")]
    Decode(DecodeError),
    #[error("{0}")]
    Io(io::Error),
}

impl ReadError {
    pub(crate) fn new(path: &Path, cause: ReadCause) -> Self {
        Self { name: super::printable(&path.to_string_lossy()), cause }
    }

    pub(crate) fn is_not_found(&self) -> bool {
        matches!(self.cause, ReadCause::NotFound)
    }
}

impl From<io::Error> for ReadCause {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::NotFound => Self::NotFound,
            io::ErrorKind::IsADirectory => Self::Directory,
            io::ErrorKind::PermissionDenied => Self::Denied,
            _ => Self::Io(error),
        }
    }
}

/// Decodes UTF-8, or UTF-16 with a byte order mark. The result has LF line endings and no trailing white space.
pub(crate) fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, DecodeError> {
    roo_util::text::decode(bytes).map(normalize)
}

/// As [`decode`], but replaces invalid bytes. For formats such as PEM, whose comments may be in any encoding.
pub(crate) fn decode_lossy(bytes: &[u8]) -> Cow<'_, str> {
    normalize(roo_util::text::decode_lossy(bytes))
}

/// Reads and decodes a file of at most `bytes_max` bytes.
pub(crate) fn read_file(path: &Path, bytes_max: usize) -> Result<String, ReadError> {
    decoded(path, &read_bytes(path, bytes_max)?)
}

/// As [`read_file`], but `-` is standard input.
pub(crate) fn read_file_or_stdin(path: &Path, bytes_max: usize) -> Result<String, ReadError> {
    if path != Path::new("-") {
        return read_file(path, bytes_max);
    }
    decoded(Path::new(STDIN_NAME), &read_bytes_or_stdin(path, bytes_max)?)
}

const STDIN_NAME: &str = "standard input";

/// As [`read_bytes`], but `-` is standard input.
pub(crate) fn read_bytes_or_stdin(path: &Path, bytes_max: usize) -> Result<Vec<u8>, ReadError> {
    if path != Path::new("-") {
        return read_bytes(path, bytes_max);
    }
    static IS_READ: AtomicBool = AtomicBool::new(false);
    let bytes = match IS_READ.swap(true, Ordering::Relaxed) {
        true => Err(ReadCause::ReadTwice),
        false => read_limited(io::stdin().lock(), bytes_max),
    };
    bytes.map_err(|cause| ReadError::new(Path::new(STDIN_NAME), cause))
}

/// Reads a file of at most `bytes_max` bytes without decoding it.
pub(crate) fn read_bytes(path: &Path, bytes_max: usize) -> Result<Vec<u8>, ReadError> {
    let file = File::open(path).map_err(ReadCause::from);
    file.and_then(|file| read_limited(file, bytes_max)).map_err(|cause| ReadError::new(path, cause))
}

/// Decodes the content of the file `path`.
pub(crate) fn decoded(path: &Path, bytes: &[u8]) -> Result<String, ReadError> {
    decode(bytes).map(Cow::into_owned).map_err(|error| ReadError::new(path, ReadCause::Decode(error)))
}

fn read_limited(source: impl Read, bytes_max: usize) -> Result<Vec<u8>, ReadCause> {
    let mut bytes = Vec::new();
    source.take((bytes_max as u64).saturating_add(1)).read_to_end(&mut bytes)?;
    if bytes.len() > bytes_max { Err(ReadCause::TooLarge(bytes_max)) } else { Ok(bytes) }
}

fn normalize(text: Cow<'_, str>) -> Cow<'_, str> {
    match text {
        Cow::Borrowed(text) if !text.trim_end().contains('\r') => Cow::Borrowed(text.trim_end()),
        text => Cow::Owned(text.trim_end().replace("\r\n", "\n").replace('\r', "\n")),
    }
}

/// `text` as different editors and shells save it, each with a name.
#[cfg(test)]
pub(crate) fn variants(text: &str) -> Vec<(&'static str, Vec<u8>)> {
    let windows = format!("{}\r\n", text.replace('\n', "\r\n"));
    let marked = format!("\u{feff}{windows}");
    vec![
        ("plain", text.into()),
        ("trailing blanks", format!("{text} \t\n\n").into()),
        ("CRLF", windows.into()),
        ("CR", text.replace('\n', "\r").into()),
        ("UTF-8 with BOM", marked.clone().into()),
        ("UTF-16LE", marked.encode_utf16().flat_map(u16::to_le_bytes).collect()),
        ("UTF-16BE", marked.encode_utf16().flat_map(u16::to_be_bytes).collect()),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_encoding_decodes_to_the_same_text() {
        let text = "a: é\n  b: 🦘";
        for (name, bytes) in variants(text) {
            assert_eq!(decode(&bytes).as_deref(), Ok(text), "{name}");
        }
    }

    #[test]
    fn plain_utf8_is_not_copied() {
        assert!(matches!(decode(b"\xef\xbb\xbf{}\r\n"), Ok(Cow::Borrowed("{}"))));
    }

    #[test]
    fn invalid_bytes_are_replaced_on_request() {
        assert_eq!(decode_lossy(b"caf\xe9\r\nb\r\n"), "caf\u{fffd}\nb");
    }

    #[test]
    fn read_errors_name_the_file_and_the_cause() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("file");
        assert!(read_file(&path, 4).is_err_and(|error| error.is_not_found()));
        std::fs::write(&path, "four").expect("written");
        assert_eq!(read_file(&path, 4).ok().as_deref(), Some("four"));
        for (path, cause) in [(path.as_path(), "limit of 3 bytes"), (dir.path(), "a directory")] {
            let error = read_file(path, 3).expect_err(cause).to_string();
            assert!(error.contains(cause) && error.contains(&*path.to_string_lossy()), "{error}");
        }
        let mut long = io::repeat(0).take(100);
        assert!(read_limited(&mut long, 3).is_err() && long.limit() == 96, "reading stops at the limit");
    }
}
