//! Reads the ClientHello of a connection without consuming it.

use std::io;
use std::ops::ControlFlow;
use std::time::Duration;

use roo_route::HostName;
use rustix::net::{RecvFlags, recv};
use rustls::server::Acceptor;
use tokio::io::Interest;
use tokio::net::TcpStream;

use super::postgres;
use crate::server::handshake::acme;

/// Real ones have about 2 KiB with post-quantum key shares.
const HELLO_BYTES_MAX: usize = 17 * 1024;
const HANDSHAKE_RECORD: u8 = 22;

/// Each peek copies all that has arrived. After so many, the next ones are spaced out.
const PROMPT_PEEKS: u32 = 32;
const PEEK_INTERVAL: Duration = Duration::from_millis(50);

/// The default stands for a client that sent no valid ClientHello.
#[derive(Default)]
pub(super) struct Hello {
    pub(super) name: Option<HostName>,
    /// Whether it asks for the response to a TLS-ALPN-01 challenge.
    pub(super) is_acme: bool,
    /// Whether Roo has answered PostgreSQL's request for TLS before it.
    pub(super) is_postgres: bool,
}

/// `None` if the client has not sent enough in time, or `takes_postgres` and that negotiation has failed.
pub(super) async fn peek(socket: &mut TcpStream, takes_postgres: bool, timeout: Duration) -> Option<Hello> {
    let reading = async {
        let is_postgres = takes_postgres && postgres::accept(socket).await.ok()?;
        Some(Hello { is_postgres, ..read(socket).await.unwrap_or_default() })
    };
    tokio::time::timeout(timeout, reading).await.ok()?
}

async fn read(socket: &TcpStream) -> Option<Hello> {
    let (mut acceptor, mut seen, mut peeks) = (Acceptor::default(), 0, 0);
    loop {
        peeks += 1;
        if peeks > PROMPT_PEEKS {
            tokio::time::sleep(PEEK_INTERVAL).await;
        }
        let ready = socket.ready(Interest::READABLE).await.ok()?;
        let mut bytes = [0; HELLO_BYTES_MAX];
        // `WouldBlock` clears the readiness, which unread bytes would otherwise keep set.
        let peeked = socket.try_io(Interest::READABLE, || match recv(socket, &mut bytes[..], RecvFlags::PEEK)?.0 {
            length if length == seen && !ready.is_read_closed() => Err(io::ErrorKind::WouldBlock.into()),
            length => Ok(length),
        });
        let length = match peeked {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => continue,
            peeked => peeked.ok().filter(|length| *length > seen && bytes[0] == HANDSHAKE_RECORD)?,
        };
        if let ControlFlow::Break(hello) = parse(&mut acceptor, &bytes[seen..length]) {
            return hello;
        }
        seen = Some(length).filter(|length| *length < HELLO_BYTES_MAX)?;
    }
}

/// Takes the next bytes. Breaks when the ClientHello is complete, or with `None` if it is invalid.
fn parse(acceptor: &mut Acceptor, mut new: &[u8]) -> ControlFlow<Option<Hello>> {
    while !new.is_empty() {
        let read = acceptor.read_tls(&mut new).ok().filter(|read| *read > 0);
        let Some(accepted) = read.and_then(|_| acceptor.accept().ok()) else { return ControlFlow::Break(None) };
        if let Some(accepted) = accepted {
            let hello = accepted.client_hello();
            let name = hello.server_name().and_then(|name| HostName::parse(name).ok());
            return ControlFlow::Break(Some(Hello { name, is_acme: acme::is_asked_by(&hello), is_postgres: false }));
        }
    }
    ControlFlow::Continue(())
}

/// Fuzz target: a ClientHello that is accepted whole gives the same route when it arrives in pieces.
#[cfg(any(test, feature = "fuzz"))]
pub fn fuzz(input: &[u8]) {
    let in_pieces = |size| {
        let mut acceptor = Acceptor::default();
        let hello = input.chunks(size).find_map(|piece| parse(&mut acceptor, piece).break_value())??;
        Some((hello.name, hello.is_acme))
    };
    let (whole, split) = (in_pieces(HELLO_BYTES_MAX), in_pieces(13));
    assert!(whole.is_none() || whole == split, "{whole:?} {split:?}");
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::future::poll_fn;
    use std::time::Instant;

    use tokio::io::AsyncWriteExt;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_hello_in_single_bytes_is_not_peeked_at_for_each() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        client.set_nodelay(true).unwrap();
        let (socket, began) = (listener.accept().await.unwrap().0, Instant::now());
        let reader = tokio::spawn(async move {
            let (mut reading, mut wakeups) = (Box::pin(read(&socket)), 0);
            poll_fn(|context| {
                wakeups += 1;
                reading.as_mut().poll(context)
            })
            .await;
            wakeups
        });
        for byte in [HANDSHAKE_RECORD, 3, 1, 0x3f, 0].into_iter().chain([1; 4_000]) {
            client.write_u8(byte).await.unwrap();
            tokio::task::yield_now().await;
        }
        drop(client);
        let wakeups: u128 = reader.await.unwrap();
        assert!(wakeups < 100 + 3 * began.elapsed().as_millis() / PEEK_INTERVAL.as_millis(), "{wakeups}");
    }
}
