//! Compresses a file once, before it is published.

use std::io::{self, Write};

use flate2::Compression;
use flate2::write::GzEncoder;
use roo_route::files::MediaType;

/// A smaller file gains too little.
const BYTES_MIN: usize = 512;

/// The qualities 10 and 11 take ten to forty times as long.
const BROTLI_QUALITY: u32 = 9;
const BROTLI_WINDOW_LOG: u32 = 22;
const BROTLI_BUFFER_BYTES: usize = 4096;

/// The variants of a file that save at least a tenth, each with its content coding. The same input gives the same bytes.
///
/// # Errors
///
/// If a compressor fails.
pub fn precompress(path: &str, content: &[u8]) -> io::Result<Vec<(&'static str, Vec<u8>)>> {
    if content.len() < BYTES_MIN || !MediaType::of(path).is_compressible {
        return Ok(Vec::new());
    }
    let mut brotli = brotli::CompressorWriter::new(Vec::new(), BROTLI_BUFFER_BYTES, BROTLI_QUALITY, BROTLI_WINDOW_LOG);
    brotli.write_all(content)?;
    let mut gzip = GzEncoder::new(Vec::new(), Compression::best());
    gzip.write_all(content)?;
    let mut variants = vec![("br", brotli.finish()?), ("gzip", gzip.finish()?)];
    variants.retain(|(_, bytes)| bytes.len() <= content.len() / 10 * 9);
    Ok(variants)
}
