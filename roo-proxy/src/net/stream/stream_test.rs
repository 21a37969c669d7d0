#![allow(clippy::unwrap_used)]

use std::io;
use std::mem::MaybeUninit;

use socket2::SockRef;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UnixStream};

use super::Stream;
use super::prefetch::TLS_READ_BYTES;
use crate::net::deadline::Sweep;

fn pair() -> (Stream<UnixStream>, UnixStream) {
    let (near, far) = UnixStream::pair().unwrap();
    (Stream::new(near, Sweep::new().activity()), far)
}

/// What has come, at most so many bytes at once.
async fn came(far: &mut UnixStream) -> String {
    let mut bytes = [0; 64];
    let count = far.read(&mut bytes).await.unwrap();
    String::from_utf8(bytes[..count].to_vec()).unwrap()
}

/// Whether the system has nothing to be read, whatever the runtime believes.
fn has_nothing(far: &UnixStream) -> bool {
    let peeked = SockRef::from(far).peek(&mut [MaybeUninit::uninit()]);
    peeked.is_err_and(|fault| fault.kind() == io::ErrorKind::WouldBlock)
}

#[tokio::test]
async fn what_is_held_goes_with_the_next_in_one_piece() {
    let (mut near, mut far) = pair();
    near.hold();
    near.write_all(b"ticket ").await.unwrap();
    near.flush().await.unwrap();
    assert!(has_nothing(&far));
    near.release();
    assert!(has_nothing(&far));
    near.write_all(b"answer").await.unwrap();
    assert_eq!(came(&mut far).await, "ticket answer");
    near.write_all(b" more").await.unwrap();
    assert_eq!(came(&mut far).await, " more");
}

#[tokio::test]
async fn the_last_bytes_go_with_the_end() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let near = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let mut near = Stream::new(near, Sweep::new().activity());
    let (mut far, _) = listener.accept().await.unwrap();
    near.write_all(b"first").await.unwrap();
    near.activity.ends.set(true);
    near.write_all(b"answer ").await.unwrap();
    near.write_all(b"goodbye").await.unwrap();
    let mut bytes = [0; 64];
    assert_eq!(far.read(&mut bytes).await.unwrap(), 5);
    assert!(SockRef::from(&far).peek(&mut [MaybeUninit::uninit()]).is_err());
    near.shutdown().await.unwrap();
    assert_eq!(far.read(&mut bytes).await.unwrap(), 14);
    assert_eq!(far.read(&mut bytes).await.unwrap(), 0);
}

#[tokio::test]
async fn an_upload_is_prefetched_and_leaves_no_buffer() {
    let ((near, mut far), sweep) = (UnixStream::pair().unwrap(), Sweep::new());
    let mut near = Stream::new(near, sweep.activity());
    near.allow_prefetch();
    let sent: Vec<u8> = (0..=250).cycle().take(10 * TLS_READ_BYTES).collect();
    far.write_all(&sent).await.unwrap();
    let mut read = vec![0; sent.len()];
    for (number, piece) in read.chunks_mut(TLS_READ_BYTES).enumerate() {
        near.read_exact(piece).await.unwrap();
        assert_eq!(has_nothing(&near.socket), number > 0);
    }
    assert!(read == sent);
    assert_eq!(near.prefetched.as_ref().map(|buffer| buffer.capacity()), Some(0));

    // After a pause, the first read takes all that has arrived.
    let piece = &mut read[..TLS_READ_BYTES];
    assert!(futures_util::FutureExt::now_or_never(near.read(piece)).is_none());
    assert_eq!(near.prefetched.as_ref().map(|buffer| buffer.capacity()), Some(0));
    far.write_all(&sent[..2 * TLS_READ_BYTES]).await.unwrap();
    near.read_exact(piece).await.unwrap();
    assert!(has_nothing(&near.socket));
    near.read_exact(piece).await.unwrap();

    far.write_all(b"a small request").await.unwrap();
    assert_eq!(near.read(piece).await.unwrap(), 15);
    assert!(near.prefetched.is_none());
}

#[tokio::test]
async fn who_waits_holds_nothing() {
    let (mut near, mut far) = pair();
    near.hold();
    near.write_all(b"flight").await.unwrap();
    tokio::select! {
        _ = near.read_u8() => unreachable!("nothing has come"),
        came = came(&mut far) => assert_eq!(came, "flight"),
    }
}

#[tokio::test]
async fn the_end_and_a_flush_let_it_go() {
    let (mut near, mut far) = pair();
    near.hold();
    near.write_all(b"alert").await.unwrap();
    near.release();
    near.flush().await.unwrap();
    assert_eq!(came(&mut far).await, "alert");
    near.hold();
    near.write_all(b"last").await.unwrap();
    near.shutdown().await.unwrap();
    assert_eq!(came(&mut far).await, "last");
}
