//! Keeps what a compressor writes, and stores it once the body is complete.

use std::io;
use std::rc::Rc;
use std::sync::atomic::AtomicU32;

use bytes::BytesMut;

use super::recompress;
use crate::pipeline::body::BodyTransform;
use crate::worker::Worker;
use crate::worker::cache::{Buffer, CompressedCopy, CopyKey};

pub(super) struct Recording {
    compressor: Box<dyn BodyTransform>,
    worker: Rc<Worker>,
    key: CopyKey,
    input_bytes: usize,
    /// `None` once the body has proved too large, or there is no memory.
    buffers: Option<Buffers>,
}

struct Buffers {
    output: Buffer,
    /// Only for a repeated body.
    input: Option<Buffer>,
}

impl Recording {
    pub(super) fn of_cached(
        compressor: Box<dyn BodyTransform>,
        worker: Rc<Worker>,
        key: CopyKey,
        bytes_max: usize,
    ) -> Box<dyn BodyTransform> {
        let output = worker.shared.cache.copy_buffer(key, 0, bytes_max);
        let buffers = output.map(|output| Buffers { output, input: None });
        Box::new(Recording { compressor, worker, key, input_bytes: 0, buffers })
    }

    pub(super) fn of_repeated(
        compressor: Box<dyn BodyTransform>,
        worker: Rc<Worker>,
        key: CopyKey,
        length: usize,
    ) -> Box<dyn BodyTransform> {
        let cache = &worker.shared.cache;
        let Some(input) = cache.copy_buffer(key, length, length) else { return compressor };
        // Random bytes grow a little when they are compressed.
        let output = cache.copy_buffer(key, 0, length + length / 8);
        let buffers = output.map(|output| Buffers { output, input: Some(input) });
        Box::new(Recording { compressor, worker, key, input_bytes: 0, buffers })
    }

    fn record(&mut self, input: &[u8], output: &[u8]) {
        let cache = &self.worker.shared.cache;
        self.input_bytes += input.len();
        self.buffers.take_if(|buffers| {
            let has_input = buffers.input.as_mut().is_none_or(|buffer| buffer.push(cache, input));
            !(has_input && buffers.output.push(cache, output))
        });
    }

    fn store(&mut self) {
        let cache = &self.worker.shared.cache;
        // A response that began later may have left a copy, and that may have been compressed again.
        let Some(Buffers { output, input }) = self.buffers.take().filter(|_| cache.copy(self.key).is_none()) else {
            return;
        };

        let copy = CompressedCopy {
            body: output.freeze(),
            original: input.map(Buffer::freeze).unwrap_or_default(),
            original_length: self.input_bytes,
            uses_left: recompress::uses_until_due(self.input_bytes),
            skips_left: AtomicU32::new(0),
        };
        cache.store_copy(self.key, copy);
    }
}

impl BodyTransform for Recording {
    fn write(&mut self, input: &[u8], output: &mut BytesMut) -> io::Result<()> {
        let start = output.len();
        self.compressor.write(input, output)?;
        self.record(input, &output[start..]);
        Ok(())
    }

    fn flush(&mut self, output: &mut BytesMut) -> io::Result<()> {
        let start = output.len();
        self.compressor.flush(output)?;
        self.record(&[], &output[start..]);
        Ok(())
    }

    fn finish(&mut self, output: &mut BytesMut) -> io::Result<()> {
        let start = output.len();
        self.compressor.finish(output)?;
        self.record(&[], &output[start..]);
        self.store();
        Ok(())
    }
}
