#![allow(clippy::unwrap_used)]

use futures_util::FutureExt;
use tokio::io::{DuplexStream, duplex};

use super::*;

const KEY: &str = "the key";

fn pipe() -> (DuplexStream, DuplexStream) {
    duplex(64 << 10)
}

async fn pair(endpoint: &Endpoint) -> (Channel<'_>, Channel<'_>) {
    let (near, far) = pipe();
    tokio::try_join!(endpoint.call(near), endpoint.accept(far)).unwrap()
}

#[tokio::test]
async fn members_use_tls_and_both_prove_the_key() {
    let (endpoint, stranger) = (Endpoint::new(KEY).unwrap(), Endpoint::new("another key").unwrap());
    let (mut caller, mut listener) = pair(&endpoint).await;
    caller.send(Frame::Done).await.unwrap();
    assert!(matches!(listener.receive().await, Ok(Frame::Done)));

    let (near, far) = pipe();
    let (called, accepted) = tokio::join!(stranger.call(near), endpoint.accept(far));
    assert!(matches!((called.err(), accepted.err()), (Some(Error::WrongKey), Some(Error::WrongKey))));
}

#[tokio::test]
async fn a_caller_that_trusts_the_listener_but_lacks_the_key_gets_no_channel() {
    let (endpoint, stranger) = (Endpoint::new(KEY).unwrap(), Endpoint::new("another key").unwrap());
    let mut config = rustls::ClientConfig::clone(endpoint.connector.config());
    config.client_auth_cert_resolver = stranger.connector.config().client_auth_cert_resolver.clone();
    let stranger = Endpoint { connector: std::sync::Arc::new(config).into(), ..stranger };
    let (near, far) = pipe();
    let (_called, accepted) = tokio::join!(stranger.call(near), endpoint.accept(far));
    assert!(matches!(accepted.err(), Some(Error::WrongKey)));
}

#[tokio::test]
async fn a_listener_without_tls_is_sent_nothing() {
    let (near, mut far) = pipe();
    far.write_all(&[&GREETING[..], &[7; 32]].concat()).await.unwrap();
    assert!(matches!(Endpoint::new(KEY).unwrap().call(near).await.err(), Some(Error::NoTls)));

    let mut sent = Vec::new();
    far.read_to_end(&mut sent).await.unwrap();
    assert!(sent.is_empty(), "{sent:?}");
}

#[tokio::test]
async fn the_greeting_has_the_bytes_that_the_previous_release_reads() {
    let endpoint = Endpoint::new(KEY).unwrap();
    let (mut near, far) = pipe();
    let read = async move {
        let mut greeting = [0; 45];
        near.read_exact(&mut greeting).await.unwrap();
        assert!(near.read_u8().now_or_never().is_none(), "TLS must follow at once");
        greeting
    };

    let (greeting, _) = tokio::join!(read, endpoint.accept(far));
    assert!(greeting.starts_with(b"roo-gossip 1\ntls 1.3\n"));
}

#[tokio::test]
async fn an_oversized_frame_is_refused_before_it_is_read() {
    let endpoint = Endpoint::new(KEY).unwrap();
    let (mut caller, mut listener) = pair(&endpoint).await;
    caller.stream.write_u32(u32::MAX).await.unwrap();
    assert!(matches!(listener.receive().await, Err(Error::TooLong(_))));
    assert!(caller.receive().await.unwrap_err().to_string().contains("4294967295 bytes, and the limit is"));
}

#[tokio::test]
async fn large_frames_of_all_connections_share_one_limit_and_small_ones_pass() {
    let (endpoint, mut callers, mut readers) = (Endpoint::new(KEY).unwrap(), Vec::new(), Vec::new());
    for count in 1..=BUFFERED_BYTES_MAX / MESSAGE_BYTES_MAX + 1 {
        let (mut caller, mut listener) = pair(&endpoint).await;
        caller.stream.write_u32(MESSAGE_BYTES_MAX.try_into().unwrap()).await.unwrap();
        let mut reader = Box::pin(tokio::task::unconstrained(async move { listener.receive().await }));
        let is_refused = matches!(reader.as_mut().now_or_never(), Some(Err(Error::Busy)));
        assert_eq!(is_refused, count * MESSAGE_BYTES_MAX > BUFFERED_BYTES_MAX);
        callers.push(caller);
        readers.push(reader);
    }
    let (mut caller, mut listener) = pair(&endpoint).await;
    caller.send(Frame::Done).await.unwrap();
    assert!(matches!(listener.receive().await, Ok(Frame::Done)));
}
