//! Documents from files and standard input, and raw bytes to standard output.

use std::io::{self, Read, Write};

use super::cause;
use crate::error::Failure;

/// The fix for empty standard input, whose usual cause is `docker exec` without `-i`.
pub(crate) const EMPTY_STDIN_FIX: &str = "in a container, pass standard input with `docker exec -i`";

/// Reads all of `source`, or refuses it as soon as it exceeds `bytes_max`. `what` names the content: `a value`.
pub(crate) fn read_limited(source: impl Read, what: &str, bytes_max: usize) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    let read = source.take(bytes_max as u64 + 1).read_to_end(&mut bytes);
    read.map_err(|error| Failure::Failed(format!("cannot read {what}: {}", cause::of_io(&error))))?;
    if bytes.len() > bytes_max {
        let limit = format!("{bytes_max} bytes ({} MiB)", bytes_max >> 20);
        return Err(Failure::Failed(format!("{what} has at most {limit}; split it into smaller ones")));
    }
    Ok(bytes)
}

pub(crate) fn write(bytes: &[u8]) -> Result<(), Failure> {
    let mut out = io::stdout().lock();
    match out.write_all(bytes).and_then(|()| out.flush()) {
        // The reader, such as `head`, has all it wants.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => std::process::exit(0),
        written => written
            .map_err(|error| Failure::Failed(format!("cannot write to standard output: {}", cause::of_io(&error)))),
    }
}
