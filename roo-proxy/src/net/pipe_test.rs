#![allow(clippy::unwrap_used)]

use std::future::poll_fn;
use std::process::Command;
use std::sync::Arc;
use std::task::Poll;

use socket2::SockRef;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::budget::Budget;
use super::copy::Direction;
use super::descriptors::reserve_descriptors_from;
use super::pipe::{LARGE_PIPE_BYTES, LARGE_PIPES_MAX, PIPE_BYTES, Pipe};

const READ_BYTES: usize = 256 * 1024;
const LARGE_BYTES: usize = 32 << 20;

async fn connection() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    SockRef::from(&listener).set_recv_buffer_size(READ_BYTES).unwrap();
    (TcpStream::connect(listener.local_addr().unwrap()).await.unwrap(), listener.accept().await.unwrap().0)
}

/// Relays what `send` writes, expects `expected` and the FIN, and returns the bytes that passed through user space.
async fn copied_bytes(expected: &[u8], send: impl AsyncFnOnce(&mut TcpStream)) -> usize {
    let ((mut sender, mut from), (mut to, mut receiver)) = (connection().await, connection().await);
    let (mut direction, mut copied, mut received) = (Direction::default(), 0, Vec::new());
    let sending = async {
        send(&mut sender).await;
        sender.shutdown().await.unwrap();
    };
    let relaying =
        poll_fn(|context| direction.poll(context, &mut from, &mut to, READ_BYTES, |bytes| copied += bytes.len()));
    let ((), relayed, read) = tokio::join!(sending, relaying, receiver.read_to_end(&mut received));
    assert!(relayed.is_ok() && read.is_ok() && received == expected, "{} bytes arrived", received.len());
    assert_eq!(direction.total(), expected.len() as u64);
    copied
}

fn pattern(bytes: usize) -> Vec<u8> {
    (0..=250).collect::<Vec<u8>>().repeat(bytes / 251)
}

#[tokio::test]
async fn a_large_transfer_is_spliced_and_a_small_one_is_copied() {
    let (large, small) = (pattern(LARGE_BYTES), pattern(10_000));
    let copied = copied_bytes(&large, async |sender| sender.write_all(&large).await.unwrap()).await;
    assert!(copied < large.len() / 2, "{copied}");
    assert_eq!(copied_bytes(&small, async |sender| sender.write_all(&small).await.unwrap()).await, small.len());
}

#[tokio::test]
async fn a_short_read_does_not_end_the_splicing() {
    let ((mut sender, mut from), (mut to, mut receiver)) = (connection().await, connection().await);
    let (mut direction, mut copied) = (Direction::default(), Vec::new());
    for part in [pattern(80_000), pattern(80_000), pattern(10_000), pattern(80_000)] {
        let (mut received, mut bytes) = (vec![0; part.len()], 0);
        sender.write_all(&part).await.unwrap();
        while from.peek(&mut vec![0; part.len()]).await.unwrap() < part.len() {}
        let relaying =
            poll_fn(|context| direction.poll(context, &mut from, &mut to, READ_BYTES, |it| bytes += it.len()));
        tokio::select! {
            ended = relaying => panic!("{ended:?}"),
            read = receiver.read_exact(&mut received) => assert!(read.is_ok() && received == part),
        }
        copied.push(bytes);
    }
    assert_eq!(copied[1..], [0, 0, 0]);
}

#[tokio::test]
async fn urgent_data_neither_stops_nor_truncates_a_transfer() {
    let half = pattern(LARGE_BYTES / 8);
    copied_bytes(&half.repeat(2), async |sender| {
        sender.write_all(&half).await.unwrap();
        let urgent = || SockRef::from(&*sender).send_out_of_band(b"!");
        sender.async_io(tokio::io::Interest::WRITABLE, urgent).await.unwrap();
        sender.write_all(&half).await.unwrap();
    })
    .await;
}

#[tokio::test]
async fn a_pipe_is_held_and_charged_only_while_the_receiver_blocks() {
    let budget = Arc::new(Budget::new(usize::MAX, 1));
    budget.install();
    let ((mut sender, mut from), (mut to, mut receiver)) = (connection().await, connection().await);
    let (mut direction, sent, mut received) = (Direction::default(), pattern(LARGE_BYTES), pattern(LARGE_BYTES));
    let (blocked, is_blocked) = tokio::sync::oneshot::channel();
    let mut blocked = Some(blocked);
    let relaying = poll_fn(|context| {
        assert!(direction.poll(context, &mut from, &mut to, READ_BYTES, |_| {}).is_pending());
        assert!(direction.poll_evicted(context, &from, &to).is_pending());
        if direction.is_blocked() {
            assert!(budget.used() > 0);
            blocked.take().map(|blocked| blocked.send(()));
        }
        if direction.total() == sent.len() as u64 { Poll::Ready(()) } else { Poll::Pending }
    });
    let receiving = async {
        is_blocked.await.unwrap();
        receiver.read_exact(&mut received).await.unwrap();
    };
    let (written, (), ()) = tokio::join!(sender.write_all(&sent), relaying, receiving);
    assert!(written.is_ok() && received == sent);
    assert_eq!((direction.is_blocked(), budget.used()), (false, 0));
}

/// The limits of pipes apply to the whole process. So in the parent process, this runs `test` in a child, and returns `true`.
fn has_run_in_child(test: &str) -> bool {
    if std::env::var_os("ROO_TEST_CHILD").is_some() {
        return false;
    }

    let mut child = Command::new(std::env::current_exe().unwrap());
    let output = child.arg(test).env("ROO_TEST_CHILD", "1").output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && text.contains(" 1 passed"), "{text}");
    true
}

#[tokio::test]
async fn a_transfer_is_copied_when_descriptors_are_scarce() {
    if has_run_in_child("descriptors_are_scarce") {
        return;
    }
    reserve_descriptors_from(192);
    let large = pattern(LARGE_BYTES);
    assert_eq!(copied_bytes(&large, async |sender| sender.write_all(&large).await.unwrap()).await, large.len());
}

#[tokio::test]
async fn http_bodies_leave_half_of_the_pipes_to_tcp_routes() {
    if has_run_in_child("http_bodies_leave_half_of_the_pipes") {
        return;
    }
    // Enough for four pipes.
    reserve_descriptors_from(1024);
    let (mut sender, from) = connection().await;
    sender.write_all(&[0; 100]).await.unwrap();
    assert_eq!(from.peek(&mut [0]).await.unwrap(), 1);

    let fill_bodies = || Vec::from_iter(std::iter::from_fn(|| Pipe::fill_with_body(&from, 1).unwrap()));
    let mut bodies = fill_bodies();
    let routes = Vec::from_iter(std::iter::from_fn(|| Pipe::fill(&from, 1).unwrap()));
    assert_eq!((bodies.len(), routes.len()), (2, 2));

    // One body has sent its bytes, and the client of the other has left.
    let mut emptied = bodies.pop().unwrap();
    assert_eq!(emptied.send(&from).unwrap(), 1);
    assert!(emptied.or_release().is_none());
    drop(bodies);
    assert_eq!(fill_bodies().len(), 2);
}

#[tokio::test]
async fn only_some_pipes_grow_and_only_for_large_reads() {
    if has_run_in_child("only_some_pipes_grow") {
        return;
    }
    // Enough for 32 pipes.
    reserve_descriptors_from(8192);
    let (sender, from) = connection().await;
    let fill = async |size| {
        sender.writable().await.unwrap();
        assert_eq!(sender.try_write(&[0]).unwrap(), 1);
        assert_eq!(from.peek(&mut [0]).await.unwrap(), 1);
        Pipe::fill(&from, size).unwrap().unwrap()
    };
    assert_eq!(fill(PIPE_BYTES).await.capacity().unwrap(), PIPE_BYTES);

    let mut pipes = Vec::new();
    for _ in 0..LARGE_PIPES_MAX {
        pipes.push(fill(LARGE_PIPE_BYTES).await);
    }
    assert!(pipes.iter().all(|pipe| pipe.capacity().unwrap() == LARGE_PIPE_BYTES));
    assert_eq!(fill(LARGE_PIPE_BYTES).await.capacity().unwrap(), PIPE_BYTES);

    drop(pipes.pop());
    assert_eq!(fill(LARGE_PIPE_BYTES).await.capacity().unwrap(), LARGE_PIPE_BYTES);
}
