#![allow(clippy::unwrap_used)]

use std::cell::Cell;
use std::future::poll_fn;
use std::io;
use std::rc::Rc;

use bytes::{Bytes, BytesMut};
use futures_util::{StreamExt, stream};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::runtime::LocalRuntime;
use tokio::task::spawn_local;

use super::body::{BodyTransform, Transform};
use super::{StreamedBody, TransformedBody};
use crate::codec::{Decoder, Framing};
use crate::net::buffer::Buffers;
use crate::net::deadline::Sweep;
use crate::upstream::address::Address;
use crate::upstream::connection::{Connection, UpstreamStream};
use crate::upstream::pool::Key;

const BODY_BYTES: usize = 1 << 20;

/// Counts its input, and has no output.
#[derive(Clone, Default)]
struct Counter(Rc<Cell<usize>>);

impl BodyTransform for Counter {
    fn write(&mut self, input: &[u8], _: &mut BytesMut) -> io::Result<()> {
        self.0.update(|bytes| bytes + input.len());
        Ok(())
    }

    fn flush(&mut self, _: &mut BytesMut) -> io::Result<()> {
        Ok(())
    }

    fn finish(&mut self, _: &mut BytesMut) -> io::Result<()> {
        Ok(())
    }
}

async fn proxied(counter: Counter) {
    let key = Key { address: Address::Unix("upstream".into()), profile: 0, apart: 0, client: 0 };
    let mut upstream = Connection::new(UpstreamStream::Released { has_failed: false }, Sweep::new().activity(), key);
    upstream.input = BytesMut::zeroed(BODY_BYTES);
    let (buffers, mut decoder) = (Buffers::default(), Decoder::new(Framing::Length(BODY_BYTES as u64)));
    let mut body = TransformedBody::new(Transform { transform: Box::new(counter), comparison: None });
    assert!(poll_fn(|context| body.poll_output(context, &buffers, &mut decoder, &mut upstream)).await.is_ok());
}

async fn file(counter: Counter) {
    let mut body =
        StreamedBody::new(BODY_BYTES as u64, stream::iter([Ok(Bytes::from(vec![0; BODY_BYTES]))]).boxed_local());
    body.transform = Some(Transform { transform: Box::new(counter), comparison: None });
    while poll_fn(|context| body.poll_next(context)).await.unwrap().is_some() {}
}

#[test]
fn a_readable_socket_waits_for_one_turn_of_all_large_responses() {
    LocalRuntime::new().unwrap().block_on(async {
        let counter = Counter::default();
        // A response that is dropped while it is first in the queue must not block the others.
        let dropped = spawn_local(file(Counter::default()));
        for _ in 0..4 {
            spawn_local(proxied(counter.clone()));
            spawn_local(file(counter.clone()));
        }
        let small = spawn_local(async move {
            dropped.abort();
            assert_eq!(counter.0.get(), 8 * 64 * 1024);
            let (mut client, mut server) = UnixStream::pair().unwrap();
            for _ in 0..1000 {
                client.write_u8(1).await.unwrap();
                let before = counter.0.get();
                assert_eq!(server.read(&mut [0; 2]).await.unwrap(), 1);
                let delay = counter.0.get() - before;
                assert!(delay <= 32 * 1024, "{delay} bytes were compressed while a socket was readable");
            }
            assert_eq!(counter.0.get(), 8 * BODY_BYTES);
        });
        small.await.unwrap();
    });
}
