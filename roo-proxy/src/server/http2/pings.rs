//! Finding clients that vanished without a word, and measuring the round trip of an upload.

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use h2::{Ping, PingPong};
use tokio::time::Instant;

use super::uploads::Uploads;
use crate::net::deadline::Activity;

/// A client that was silent for so long is asked whether it is there.
const PING_EVERY: Duration = Duration::from_secs(20);

/// How long it may take to say anything then.
const PONG_WITHIN: Duration = Duration::from_secs(20);

/// Bytes that go out in so long a time with the pings and their like alone.
const CONTROL_BYTES_MAX: u64 = 512;

/// Ends when a client has neither answered a ping nor said or taken anything else in its time. Pings wait behind what a slow
/// client has yet to take: so it may be silent for as long as its bodies may pause.
pub(super) async fn unanswered(mut pings: PingPong, activity: Rc<Activity>, uploads: Rc<Uploads>) {
    let mut known = activity.bytes();
    let mut is_there = || {
        let (heard, taken) = std::mem::replace(&mut known, activity.bytes());
        known.0 != heard || known.1 - taken > CONTROL_BYTES_MAX
    };
    loop {
        let is_for_upload = tokio::time::timeout(PING_EVERY, uploads.ping_wanted.notified()).await.is_ok();
        if !is_for_upload && is_there() {
            continue;
        }
        let sent = Instant::now();
        // Only one may be under way, however late its answer is.
        let mut answer = pin!(pings.ping(Ping::opaque()));
        let mut silent_for = PING_EVERY;
        // A ping fails only with its connection.
        while tokio::time::timeout(PONG_WITHIN, &mut answer).await.is_err() {
            silent_for = if is_there() { Duration::ZERO } else { silent_for + PONG_WITHIN };
            if silent_for >= activity.pause_max().max(PONG_WITHIN) {
                return;
            }
        }
        if is_for_upload {
            uploads.round_trip.set(Some(sent.elapsed()));
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use tokio::io::{AsyncWriteExt, DuplexStream};

    use super::*;
    use crate::net::deadline::Sweep;

    /// After how long the client at the other end is given up, if it is within ten minutes.
    async fn given_up<F: Future<Output = ()>>(client: impl FnOnce(DuplexStream, Rc<Activity>) -> F) -> Option<u64> {
        let (near, far) = tokio::io::duplex(1 << 16);
        let activity = Sweep::new().activity();
        let server = async {
            let mut connection = h2::server::handshake::<DuplexStream>(near).await.unwrap();
            let pings = connection.ping_pong().unwrap();
            let began = Instant::now();
            tokio::select! {
                _ = connection.accept() => None,
                () = unanswered(pings, activity.clone(), Rc::default()) => Some(began.elapsed().as_secs()),
                () = tokio::time::sleep(Duration::from_secs(600)) => None,
            }
        };
        tokio::select! {
            after = server => after,
            () = client(far, activity.clone()) => None,
        }
    }

    /// Says what every client says first, and then nothing more. So many bytes go out to it in each second.
    async fn silent(mut far: DuplexStream, activity: Rc<Activity>, bytes: usize) {
        far.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.unwrap();
        loop {
            tokio::time::sleep(Duration::from_secs(1)).await;
            activity.wrote(bytes);
        }
    }

    /// Answers pings, once it has taken data for so many seconds after the first ping.
    async fn answering(far: DuplexStream, activity: Rc<Activity>, seconds: usize) {
        let (_sender, connection) = h2::client::handshake::<DuplexStream>(far).await.unwrap();
        if seconds > 0 {
            tokio::time::sleep(PING_EVERY).await;
        }
        for _ in 0..seconds {
            tokio::time::sleep(Duration::from_secs(1)).await;
            activity.wrote(100);
        }
        let _: Result<(), h2::Error> = connection.await;
    }

    #[tokio::test(start_paused = true)]
    async fn who_does_not_answer_is_given_up() {
        // What goes out by itself is no sign of anybody there.
        for bytes in [0, 20] {
            assert_eq!(given_up(|far, activity| silent(far, activity, bytes)).await, Some(40), "{bytes}");
        }
        assert_eq!(given_up(|far, activity| answering(far, activity, 0)).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn who_takes_data_slowly_is_not_given_up() {
        assert_eq!(given_up(|far, activity| silent(far, activity, 100)).await, None);
        // The answer to a ping that had to wait is as good as any.
        assert_eq!(given_up(|far, activity| answering(far, activity, 100)).await, None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_body_may_pause_for_as_long_as_its_route_allows() {
        let pausing = async |far, activity: Rc<Activity>| {
            let _exchanging = activity.exchange();
            activity
                .allow(crate::net::idle_timeouts::Patience { body: Duration::from_secs(300), tunnel: Duration::MAX });
            silent(far, activity, 0).await;
        };
        assert_eq!(given_up(pausing).await, Some(300));
    }
}
