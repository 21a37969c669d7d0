//! Compresses a file once, before it is published.

use std::io::{self, Write};

use flate2::Compression;
use flate2::write::GzEncoder;
use roo_route::files::MediaType;

/// A smaller file gains too little.
const BYTES_MIN: usize = 512;

/// The qualities 10 and 11 take ten to forty times as long.
const BROTLI_QUALITY: u32 = 9;

/// At quality 9, the encoder maps a hash table of 32 MiB, whatever its window. For a small file, those page faults take
/// longer than the compression. At quality 5, the table has 1 MiB.
const SMALL_FILE_BROTLI_QUALITY: u32 = 5;
const SMALL_FILE_BYTES_MAX: usize = 16 * 1024;

/// With a smaller window, the encoder uses the table of 32 MiB at quality 5 too.
const BROTLI_WINDOW_LOG_MIN: u32 = 17;
const BROTLI_WINDOW_LOG_MAX: u32 = 22;
/// A window holds this many bytes less than its power of two (RFC 7932, section 9.1).
const BROTLI_WINDOW_GAP: usize = 16;
const BROTLI_BUFFER_BYTES: usize = 4096;

/// Whether [`precompress`] tries to compress a file of this name and length.
pub fn is_precompressed(path: &str, length: usize) -> bool {
    length >= BYTES_MIN && MediaType::of(path).is_compressible
}

/// The variants of a file that save at least a tenth, each with its content coding. The same input gives the same bytes.
///
/// # Errors
///
/// If a compressor fails.
pub fn precompress(path: &str, content: &[u8]) -> io::Result<Vec<(&'static str, Vec<u8>)>> {
    if !is_precompressed(path, content.len()) {
        return Ok(Vec::new());
    }

    let quality = if content.len() <= SMALL_FILE_BYTES_MAX { SMALL_FILE_BROTLI_QUALITY } else { BROTLI_QUALITY };
    let mut brotli = brotli::CompressorWriter::new(Vec::new(), BROTLI_BUFFER_BYTES, quality, window_log(content.len()));
    brotli.write_all(content)?;
    let mut gzip = GzEncoder::new(Vec::new(), Compression::best());
    gzip.write_all(content)?;
    let mut variants = vec![("br", brotli.finish()?), ("gzip", gzip.finish()?)];
    variants.retain(|(_, bytes)| bytes.len() <= content.len() / 10 * 9);
    Ok(variants)
}

/// The smallest window that holds the file.
fn window_log(length: usize) -> u32 {
    (length + BROTLI_WINDOW_GAP).next_power_of_two().ilog2().clamp(BROTLI_WINDOW_LOG_MIN, BROTLI_WINDOW_LOG_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_brotli_stream_names_a_window_that_fits_the_file() {
        // The first bits of a stream, from RFC 7932, section 9.1.
        for (length, mask, bits) in [(2000, 0x7f, 0b1), (131_056, 0x7f, 0b1), (131_057, 0xf, 0b11)] {
            let variants = precompress("a.txt", &vec![b'a'; length]).expect("it is compressed");
            assert_eq!(variants[0].1[0] & mask, bits, "{length} bytes");
        }
        assert_eq!(window_log(30 << 20), 22);
    }
}
