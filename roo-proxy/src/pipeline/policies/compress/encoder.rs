//! Streaming compressors with small windows and fast levels.

use std::cell::{Cell, RefCell};
use std::io::{self, Write};
use std::sync::Arc;

use bytes::BytesMut;
use flate2::{Compress, Compression, FlushCompress, Status};
use zstd::stream::raw::{self, CParameter, InBuffer, Operation, OutBuffer};

use super::encoding::Encoding;
use crate::config::machine::WorkerLimits;
use crate::net::budget::admission;
use crate::net::quota::{Quota, Reservation};
use crate::pipeline::body::BodyTransform;

/// A window of 128 KiB. It bounds the memory of a compressor and the input that one call can have to process.
const WINDOW_LOG: u32 = 17;
const ZSTD_LEVEL: i32 = 3;
const ZSTD_TABLE_LOG: u32 = 15;
const BROTLI_QUALITY: u32 = 4;
const BROTLI_BUFFER_BYTES: usize = 4096;
/// Level 1 has no dynamic Huffman codes, so its output is much larger. Higher levels save few bytes for their CPU time.
const GZIP_LEVEL: u32 = 2;
const GZIP_WINDOW_LOG: u8 = 15;

/// The output of one call to gzip or zstd.
const CHUNK_BYTES: usize = 16 * 1024;

/// The other codings leave this much of the node's quota to gzip, or half of it if that is less.
const GZIP_RESERVE_BYTES: usize = 32 << 20;

/// Responses that one worker compresses at a time, which bounds the delay for its other connections.
const ENCODERS_MAX: usize = 128;

thread_local! {
    static ENCODERS: Cell<usize> = const { Cell::new(0) };
    /// The oldest first. Each is reset, so no output depends on an earlier response.
    static IDLE: RefCell<Vec<(Encoding, Stream)>> = const { RefCell::new(Vec::new()) };
}

/// Compresses one response. It must stay on its worker, where it counts until it is dropped.
pub(super) struct Encoder {
    encoding: Encoding,
    /// Set by the first write.
    stream: Option<Stream>,
    _memory: Reservation,
}

enum Stream {
    Zstd(raw::Encoder<'static>),
    Brotli(Box<brotli::CompressorWriter<Vec<u8>>>),
    Gzip(Compress),
}

impl Encoder {
    /// `None` if the node has no memory for this coding, or this worker is at its limit. While transfers wait for memory,
    /// there is none for a compressor, which takes more than most pages do.
    pub(super) fn try_new(encoding: Encoding, quota: &Arc<Quota>) -> Option<Encoder> {
        if ENCODERS.get() >= ENCODERS_MAX || admission::must_wait() {
            return None;
        }

        let headroom = if encoding == Encoding::Gzip { 0 } else { GZIP_RESERVE_BYTES.min(quota.limit() / 2) };
        let memory = quota.reserve(memory_bytes(encoding), headroom)?;

        ENCODERS.set(ENCODERS.get() + 1);
        Some(Encoder { encoding, stream: None, _memory: memory })
    }

    fn take_stream(&mut self) -> io::Result<Stream> {
        let idle = || {
            IDLE.with_borrow_mut(|idle| {
                let place = idle.iter().rposition(|(encoding, _)| *encoding == self.encoding)?;
                Some(idle.remove(place).1)
            })
        };
        self.stream.take().or_else(idle).map_or_else(|| Stream::new(self.encoding), Ok)
    }

    fn stream(&mut self) -> io::Result<&mut Stream> {
        let stream = self.take_stream()?;
        Ok(self.stream.insert(stream))
    }
}

impl BodyTransform for Encoder {
    fn encoding(&self) -> Option<Encoding> {
        Some(self.encoding)
    }

    fn write(&mut self, input: &[u8], output: &mut BytesMut) -> io::Result<()> {
        match self.stream()? {
            Stream::Zstd(stream) => {
                let mut input = InBuffer::around(input);
                run_zstd(output, |chunk| stream.run(&mut input, chunk).map(|_| input.src.len() - input.pos()))
            }
            Stream::Brotli(stream) => stream.write_all(input).map(|()| drain(stream.get_mut(), output)),
            Stream::Gzip(stream) => run_gzip(stream, input, FlushCompress::None, output),
        }
    }

    fn flush(&mut self, output: &mut BytesMut) -> io::Result<()> {
        match self.stream()? {
            Stream::Zstd(stream) => run_zstd(output, |chunk| stream.flush(chunk)),
            Stream::Brotli(stream) => stream.flush().map(|()| drain(stream.get_mut(), output)),
            Stream::Gzip(stream) => run_gzip(stream, &[], FlushCompress::Sync, output),
        }
    }

    fn finish(&mut self, output: &mut BytesMut) -> io::Result<()> {
        let mut finished = self.take_stream()?;
        match finished {
            Stream::Zstd(ref mut stream) => {
                run_zstd(output, |chunk| stream.finish(chunk, true))?;
                stream.reinit()?;
            }
            // The brotli crate cannot reset a compressor.
            Stream::Brotli(stream) => return (*stream).finish().map(|rest| output.extend_from_slice(&rest)),
            Stream::Gzip(ref mut stream) => {
                run_gzip(stream, &[], FlushCompress::Finish, output)?;
                stream.reset();
            }
        }
        IDLE.with_borrow_mut(|idle| {
            idle.push((self.encoding, finished));
            if idle.len() > WorkerLimits::current().idle_compressors {
                idle.remove(0);
            }
        });
        Ok(())
    }
}

impl Drop for Encoder {
    fn drop(&mut self) {
        ENCODERS.set(ENCODERS.get().saturating_sub(1));
    }
}

impl Stream {
    fn new(encoding: Encoding) -> io::Result<Stream> {
        Ok(match encoding {
            Encoding::Zstd => {
                let mut stream = raw::Encoder::new(ZSTD_LEVEL)?;
                stream.set_parameter(CParameter::WindowLog(WINDOW_LOG))?;
                stream.set_parameter(CParameter::HashLog(ZSTD_TABLE_LOG))?;
                stream.set_parameter(CParameter::ChainLog(ZSTD_TABLE_LOG))?;
                Stream::Zstd(stream)
            }
            Encoding::Brotli => Stream::Brotli(Box::new(brotli::CompressorWriter::new(
                Vec::new(),
                BROTLI_BUFFER_BYTES,
                BROTLI_QUALITY,
                WINDOW_LOG,
            ))),
            Encoding::Gzip => Stream::Gzip(Compress::new_gzip(Compression::new(GZIP_LEVEL), GZIP_WINDOW_LOG)),
        })
    }
}

/// The resident memory of a compressor whose window is full, with its pending output.
fn memory_bytes(encoding: Encoding) -> usize {
    match encoding {
        Encoding::Zstd => 1 << 20,
        Encoding::Brotli => 2 << 20,
        Encoding::Gzip => 400 << 10,
    }
}

fn drain(compressed: &mut Vec<u8>, output: &mut BytesMut) {
    output.extend_from_slice(compressed);
    compressed.clear();
}

/// Repeats `step` until it reports that no bytes are left.
fn run_zstd(
    output: &mut BytesMut,
    mut step: impl FnMut(&mut OutBuffer<'_, Vec<u8>>) -> io::Result<usize>,
) -> io::Result<()> {
    let mut chunk = Vec::with_capacity(CHUNK_BYTES);
    loop {
        let left = step(&mut OutBuffer::around(&mut chunk))?;
        drain(&mut chunk, output);
        if left == 0 {
            return Ok(());
        }
    }
}

fn run_gzip(stream: &mut Compress, mut input: &[u8], flush: FlushCompress, output: &mut BytesMut) -> io::Result<()> {
    let mut chunk = Vec::with_capacity(CHUNK_BYTES);
    loop {
        let before = stream.total_in();
        let status = stream.compress_vec(input, &mut chunk, flush)?;
        input = &input[(stream.total_in() - before) as usize..];
        // zlib stops early only if the output is full.
        let is_done = chunk.len() < chunk.capacity() || status == Status::StreamEnd;
        drain(&mut chunk, output);
        if is_done {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn without_quota(encoding: Encoding) -> Option<Encoder> {
        Encoder::try_new(encoding, &Quota::new(usize::MAX))
    }

    #[test]
    fn a_worker_compresses_a_bounded_number_of_responses() {
        let mut encoders: Vec<_> = std::iter::from_fn(|| without_quota(Encoding::Gzip)).take(10_000).collect();
        assert_eq!(encoders.len(), ENCODERS_MAX);
        encoders.pop();
        assert!(without_quota(Encoding::Gzip).is_some());
    }

    #[test]
    fn a_reused_compressor_gives_the_output_of_a_new_one() {
        let mut random = fastrand::Rng::with_seed(1);
        let text: Vec<u8> = std::iter::repeat_with(|| random.alphanumeric() as u8).take(100_000).collect();
        for encoding in [Encoding::Gzip, Encoding::Zstd] {
            let compress = |finishes: bool| {
                let mut encoder = without_quota(encoding).unwrap();
                let mut output = BytesMut::new();
                encoder.write(&text[..60_000], &mut output).unwrap();
                encoder.flush(&mut output).unwrap();
                encoder.write(&text[60_000..], &mut output).unwrap();
                if finishes {
                    encoder.finish(&mut output).unwrap();
                }
                (output, IDLE.with_borrow(Vec::len))
            };
            let (first, idle) = compress(true);
            let decoded = match encoding {
                Encoding::Gzip => io::read_to_string(flate2::read::GzDecoder::new(&first[..])),
                _ => io::read_to_string(zstd::Decoder::new(&first[..]).unwrap()),
            };
            assert!(decoded.unwrap().as_bytes() == text);
            assert!(compress(true) == (first, idle));
            assert_eq!(compress(false).1, idle - 1, "an unfinished compressor is not kept");
        }
    }

    #[test]
    fn a_compressor_holds_back_a_bounded_amount() {
        let mut random = fastrand::Rng::with_seed(1);
        for encoding in Encoding::ALL {
            let mut encoder = without_quota(encoding).unwrap();
            let mut output = BytesMut::new();
            let mut piece = [0; 16 * 1024];
            for pieces in 1..=40 {
                random.fill(&mut piece);
                encoder.write(&piece, &mut output).unwrap();
                let held = (pieces * piece.len()).saturating_sub(output.len());
                // Brotli holds the most: a metablock of two windows, and the next input block of half a window.
                assert!(held <= 5 << (WINDOW_LOG - 1), "{encoding:?} holds {held} bytes");
            }
        }
    }
}
