//! Keeps the output of `compress`, so that later hits in the same coding need no compressor.

use std::io;
use std::rc::Rc;

use bytes::{Bytes, BytesMut};
use http::header::CONTENT_ENCODING;
use http::{HeaderValue, Response};

use super::reply::set_body;
use crate::pipeline::body::BodyTransform;
use crate::pipeline::context::RequestContext;
use crate::worker::Worker;
use crate::worker::cache::Buffer;

/// For a reply with the whole body of a stored response. Puts the compressed body into `response`, or else returns the
/// transform that computes it.
pub(in crate::pipeline) fn reuse_coding(
    context: &mut RequestContext<'_>,
    body_id: u64,
    response: &mut Response<Bytes>,
    transform: Box<dyn BodyTransform>,
) -> Option<Box<dyn BodyTransform>> {
    let Some(coding) = response.headers().get(CONTENT_ENCODING).cloned() else { return Some(transform) };
    let worker = context.client.worker.clone();
    if let Some(body) = worker.shared.cache.coded(body_id, coding.as_bytes()) {
        set_body(context, response, body);
        return None;
    }
    let bytes_max = usize::try_from(*context.entry.route.settings().cache.on()?.max_body).unwrap_or(usize::MAX);
    let copy = Buffer::new(&worker.shared.cache, 0, bytes_max);
    Some(Box::new(Recording { transform, worker, body_id, coding, copy }))
}

struct Recording {
    transform: Box<dyn BodyTransform>,
    worker: Rc<Worker>,
    body_id: u64,
    coding: HeaderValue,
    /// `None` once it has proved too large.
    copy: Option<Buffer>,
}

impl Recording {
    fn record(&mut self, output: &[u8]) {
        self.copy.take_if(|copy| !copy.push(&self.worker.shared.cache, output));
    }
}

impl BodyTransform for Recording {
    fn write(&mut self, input: &[u8], output: &mut BytesMut) -> io::Result<()> {
        let start = output.len();
        self.transform.write(input, output)?;
        self.record(&output[start..]);
        Ok(())
    }

    fn flush(&mut self, output: &mut BytesMut) -> io::Result<()> {
        let start = output.len();
        self.transform.flush(output)?;
        self.record(&output[start..]);
        Ok(())
    }

    fn finish(&mut self, output: &mut BytesMut) -> io::Result<()> {
        let start = output.len();
        self.transform.finish(output)?;
        self.record(&output[start..]);
        if let Some(copy) = self.copy.take() {
            self.worker.shared.cache.store_coded(self.body_id, self.coding.as_bytes(), copy.freeze());
        }
        Ok(())
    }
}
