//! A buffer never stops a transfer that would move without it. Generated transfers run through the real buffer step and the
//! real read-ahead, with real files, in virtual time.

#![allow(clippy::unwrap_used)]

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use proptest::prelude::*;
use proptest::sample::select;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, DuplexStream, ReadBuf, duplex};
use tokio::time::{Instant, sleep, timeout};

use super::read_ahead::ReadAhead;
use crate::codec::{Decoder, Encoder, Framing, Response, Step};
use crate::forward::buffer::BufferedBody;
use crate::forward::{Downstream, More};
use crate::message::failure::Failure;
use crate::net::budget::Budget;
use crate::net::buffer::{BUFFER_BYTES, poll_more};
use crate::net::spool::{Disk, PIECE_BYTES, Purpose, SMALL_BODY_BYTES, Spool, Storage};

/// What each end reads or writes at once, and what its socket holds.
const STEP: usize = BUFFER_BYTES;

/// Without a buffer, Roo reads a piece and writes it before it reads on. So the receiver takes that much, and what the
/// sockets and the last read hold, while the sender waits.
const TAKEN_PER_WAIT_MAX: usize = PIECE_BYTES + 3 * STEP;

/// Milliseconds for each step, and pauses as (every so many steps, milliseconds).
type Pace = (u64, (usize, u64));

#[derive(Clone, Debug)]
struct Transfer {
    bytes: usize,
    has_length: bool,
    sender: Pace,
    receiver: Pace,
    window: u64,
    budget: usize,
    disk_bytes: u64,
    /// From this many bytes on, the disk is full and the node's memory is taken by others.
    space_ends_at: usize,
}

fn transfers() -> impl Strategy<Value = Transfer> {
    let pace = || (select(&[0, 1, 10, 300][..]), (5..200_usize, select(&[0, 50, 20_000][..])));
    let space = (select(&[0, 1 << 20, 4 << 20, usize::MAX][..]), select(&[0, 300_000, 1 << 20, 1 << 30][..]));
    (1..3_000_000_usize, any::<bool>(), pace(), pace(), 1..2_000_000_u64, space, 0..6_000_000_usize).prop_map(
        |(bytes, has_length, sender, receiver, window, (budget, disk_bytes), space_ends_at)| Transfer {
            bytes,
            has_length,
            sender,
            receiver,
            window,
            budget,
            disk_bytes,
            space_ends_at,
        },
    )
}

async fn keep_pace((millis, (every, pause)): Pace, step: usize) {
    sleep(Duration::from_millis(millis + if step.is_multiple_of(every) { pause } else { 0 })).await;
}

/// An HTTP/1 client, as the buffer step sees it.
struct Uploader(DuplexStream, Encoder, usize);

impl Downstream for Uploader {
    fn poll_body(&mut self, context: &mut Context<'_>, out: &mut BytesMut) -> Poll<Result<More, Failure>> {
        let mut bytes = [0; STEP];
        let mut read = ReadBuf::new(&mut bytes);
        ready!(Pin::new(&mut self.0).poll_read(context, &mut read)).unwrap();
        self.1.content(out, read.filled());
        self.2 -= read.filled().len();
        if self.2 == 0 {
            self.1.end(out, None);
        }
        Poll::Ready(Ok(if self.2 == 0 { More::No } else { More::Yes }))
    }

    fn poll_gone(&mut self, _: &mut Context<'_>) -> Poll<()> {
        Poll::Pending
    }

    fn interim(&mut self, _: &Response<'_>) {}
}

/// Sets `began` once the request is no longer read first.
async fn upload(it: &Transfer, storage: Arc<Storage>, from: DuplexStream, mut to: DuplexStream, began: &Cell<bool>) {
    let framing = if it.has_length { Framing::Length(it.bytes as u64) } else { Framing::Chunked };
    let mut client = Uploader(from, Encoder::new(framing), it.bytes);
    let mut body = BufferedBody::new(Spool::new(storage, Purpose::Upload, it.window), framing);
    poll_fn(|context| body.poll_fill(context, &mut client, u64::MAX)).await.unwrap();
    body.begin_replay(true);
    began.set(true);
    let (mut decoder, mut out) = (Decoder::new(body.framing), BytesMut::new());
    while !decoder.is_end() {
        let next = poll_fn(|context| match body.is_exhausted() {
            true => client.poll_body(context, &mut out),
            false => body.poll_body(context, &mut out, &mut client),
        });
        next.await.unwrap();
        while let Step::Content(bytes) = decoder.step(&mut out).unwrap() {
            to.write_all(&out[..bytes]).await.unwrap();
            out.advance(bytes);
            decoder.took(bytes);
        }
    }
}

/// As the relay: the spool comes before the socket, and it is filled whenever the relay waits.
async fn download(it: &Transfer, storage: Arc<Storage>, mut from: DuplexStream, mut to: DuplexStream) {
    let mut body = Decoder::new(if it.has_length { Framing::Length(it.bytes as u64) } else { Framing::UntilClose });
    let mut read_ahead = Some(ReadAhead::new(it.window, it.has_length));
    let (mut spool, mut input) = (None::<Spool>, BytesMut::new());
    poll_fn(|context| {
        while body.content() < it.bytes as u64 {
            if !input.is_empty() {
                let Poll::Ready(bytes) = tokio::io::AsyncWrite::poll_write(Pin::new(&mut to), context, &input) else {
                    break;
                };
                let bytes = bytes.unwrap();
                input.advance(bytes);
                body.took(bytes);
            } else if let Some(filled) = &mut spool {
                let Poll::Ready(bytes) = filled.poll_pop(context, SMALL_BODY_BYTES) else { break };
                input = bytes.unwrap();
                spool.take_if(|_| input.is_empty());
            } else if poll_more(context, &mut from, &mut input, STEP).is_pending() {
                break;
            }
        }
        if body.content() == it.bytes as u64 {
            return Poll::Ready(());
        }
        if let Some(reading) = read_ahead.as_mut().filter(|_| !input.is_empty() || spool.is_some()) {
            if spool.is_none() {
                spool = Some(ready!(reading.poll_start(context, &storage, &input, &body)));
            }
            ready!(reading.poll_fill(context, spool.as_mut().unwrap(), &mut from));
            read_ahead = None;
        }
        Poll::Pending
    })
    .await;
}

async fn check(it: &Transfer, purpose: Purpose) {
    let (budget, directory) = (Arc::new(Budget::new(usize::MAX, 1)), tempfile::tempdir().unwrap());
    budget.set_limit(it.budget);
    let storage = Arc::new(Storage::new(budget.clone(), 8));
    storage.disk.store(Some(Arc::new(Disk {
        directory: directory.path().into(),
        bytes_max: it.disk_bytes,
        reserve: 0,
    })));
    let content = &(0..251).collect::<Vec<u8>>().repeat(it.bytes / 251 + 1)[..it.bytes];
    let ((mut sender, from), (to, mut receiver)) = (duplex(STEP), duplex(STEP));
    let (taken, began) = (Cell::new(0), Cell::new(purpose == Purpose::ReadAhead));
    let written_at = std::cell::RefCell::new(Vec::new());
    let send = async {
        for (step, piece) in content.chunks(STEP).enumerate() {
            keep_pace(it.sender, step).await;
            let (before, since) = (taken.get(), Instant::now());
            sender.write_all(piece).await.unwrap();
            let waited_for = taken.get() - before;
            assert!(
                since.elapsed().is_zero() || waited_for <= TAKEN_PER_WAIT_MAX,
                "the sender waited for {waited_for} bytes"
            );
            written_at.borrow_mut().push(Instant::now());
            if (step + 1) * STEP >= it.space_ends_at {
                budget.set_limit(0);
                let disk = Disk { directory: directory.path().into(), bytes_max: it.disk_bytes, reserve: u64::MAX };
                storage.disk.store(Some(Arc::new(disk)));
            }
        }
        drop(sender);
    };
    let receive = async {
        let mut bytes = vec![0; STEP];
        for (step, piece) in content.chunks(STEP).enumerate() {
            keep_pace(it.receiver, step).await;
            let (since, is_read_first) = (Instant::now(), !began.get());
            receiver.read_exact(&mut bytes[..piece.len()]).await.unwrap();
            assert!(bytes[..piece.len()] == *piece, "step {step} has other bytes");
            let due = written_at.borrow().get(step).map_or_else(Instant::now, |at| since.max(*at));
            assert!(is_read_first || due.elapsed().is_zero(), "the receiver waited {:?} for sent bytes", due.elapsed());
            taken.set(taken.get() + piece.len());
            let held = storage.memory_bytes().max(storage.disk_bytes());
            assert!(held <= it.window + SMALL_BODY_BYTES as u64, "the buffer takes {held} bytes");
            assert!(storage.disk_bytes() <= it.disk_bytes / if purpose == Purpose::Upload { 1 } else { 2 });
        }
    };
    let proxy = async {
        match purpose {
            Purpose::Upload => upload(it, storage.clone(), from, to, &began).await,
            Purpose::ReadAhead => download(it, storage.clone(), from, to).await,
        }
    };
    timeout(Duration::from_hours(1), async { tokio::join!(send, receive, proxy) }).await.unwrap();
    assert_eq!(storage.memory_bytes(), 0);
}

fn in_virtual_time(check: impl Future<Output = ()>) {
    tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap().block_on(check);
}

proptest! {
    #[test]
    fn an_upload_arrives_whole_and_moves_as_without_a_buffer(transfer in transfers()) {
        in_virtual_time(check(&transfer, Purpose::Upload));
    }

    #[test]
    fn a_download_arrives_whole_and_moves_as_without_a_buffer(transfer in transfers()) {
        in_virtual_time(check(&transfer, Purpose::ReadAhead));
    }
}
