//! The HTTP/2 cases once more, with their frames translated to HTTP/3.

use std::collections::BTreeMap;

use anyhow::Result;
use futures_util::StreamExt as _;

use crate::case::{Case, End, HOST, Protocol, Step};
use crate::frame::{CONTINUATION, DATA, END_HEADERS, END_STREAM, HEADERS, RST_STREAM};
use crate::front::{Front, Program};
use crate::http3_client::{self as h3, Client, Stream};
use crate::seen::{Answer, Ended, Seen};
use crate::upstream::{SENTINEL, Upstream};
use crate::{cases, judge, run, show};

/// HTTP/3 has no padding, no endless sequence of header frames, and no way to send after the end of a stream.
const ONLY_HTTP2: [&str; 4] =
    ["h2_padding", "h2_too_much_padding", "h2_a_head_that_never_ends", "h2_data_after_the_end"];

#[tokio::test]
async fn the_http2_cases_hold_over_http3() {
    let all = cases::all().into_iter().filter(|(name, _)| !ONLY_HTTP2.contains(name));
    let cases: Vec<_> =
        all.map(|(name, case)| (name, case())).filter(|(_, case)| case.protocol == Protocol::H2).collect();
    assert!(cases.len() >= 100, "{} cases", cases.len());
    let failure = async |(name, case): (&str, Case)| {
        let case = Case { protocol: Protocol::H3, ..case };
        let outcome = run::run(Program::Roo, &case).await.unwrap_or_else(|error| panic!("{name}: {error:#}"));
        let faults = judge::judge(&case, &outcome);
        if faults.is_empty() { String::new() } else { show::show(name, &case, &outcome, &faults) }
    };
    let failures: String = futures_util::stream::iter(cases).map(failure).buffered(4).collect().await;
    assert!(failures.is_empty(), "{failures}");
}

struct Http3 {
    client: Client,
    /// By their id in HTTP/2, until their response is read.
    streams: BTreeMap<u32, Stream>,
    seen: Seen,
}

pub async fn run(front: &Front, upstream: &Upstream, case: &Case) -> Result<(Seen, Option<Seen>)> {
    let client = Client::connect(&h3::config(&front.roots), front.https, HOST).await?;
    let mut http3 = Http3 { client, streams: BTreeMap::new(), seen: Seen::default() };
    for step in &case.steps {
        match step {
            Step::Send(bytes) | Step::Dribble(bytes) => http3.send(bytes).await,
            Step::Answers(_) | Step::Interim => http3.read().await,
            Step::Upstream => upstream.touched().await,
            Step::UpstreamSays(bytes) => upstream.say(bytes.clone()).await,
            Step::HalfClose | Step::Vanish => {
                http3.client.quic.close(0_u8.into(), b"");
                return Ok((http3.seen, Some(run::sentinel(front).await?)));
            }
        }
    }
    http3.read().await;
    if case.end == End::Open && http3.seen.answers.iter().all(|answer| answer.is_whole && answer.status < 400) {
        http3.send(&crate::frame::request(101, true, "GET", SENTINEL, &[])).await;
        http3.read().await;
        return Ok((http3.seen, None));
    }
    Ok((http3.seen, Some(run::sentinel(front).await?)))
}

impl Http3 {
    async fn send(&mut self, mut bytes: &[u8]) {
        let (mut block, mut is_end) = (Vec::new(), false);
        while let Some((&[a, b, c, kind, flags, id @ ..], rest)) = bytes.split_first_chunk::<9>() {
            let (payload, id) = (&rest[..u32::from_be_bytes([0, a, b, c]) as usize], u32::from_be_bytes(id));
            bytes = &rest[payload.len()..];
            if !self.streams.contains_key(&id) {
                self.streams.insert(id, self.client.open(&[]).await);
            }
            let stream = self.streams.get_mut(&id).expect("it was just opened");
            is_end |= flags & END_STREAM != 0;
            let frame = match kind {
                DATA => h3::frame(h3::DATA, payload),
                HEADERS | CONTINUATION => {
                    block.extend_from_slice(payload);
                    if flags & END_HEADERS == 0 {
                        continue;
                    }
                    h3::headers(&fields(&std::mem::take(&mut block)))
                }
                RST_STREAM => return stream.cancel(),
                other => panic!("no translation for frame type {other}"),
            };
            stream.write(&frame).await;
            if std::mem::take(&mut is_end) {
                stream.finish();
            }
        }
    }

    async fn read(&mut self) {
        while let Some((_, mut stream)) = self.streams.pop_first() {
            let response = stream.response().await;
            self.seen.raw.extend(format!("{response:?} {}\n", String::from_utf8_lossy(&response.body)).bytes());
            let is_whole = response.error.is_none();
            self.seen.answers.push(Answer { status: response.status, body: response.body, closes: false, is_whole });
        }
        if self.client.quic.close_reason().is_some() {
            self.seen.ended = Ended::Closed;
        }
    }
}

/// The reverse of [`crate::frame::block`].
fn fields(mut block: &[u8]) -> Vec<(&[u8], &[u8])> {
    fn string<'a>(block: &mut &'a [u8]) -> &'a [u8] {
        let mut length = usize::from(*block.split_off_first().expect("a length"));
        if length == 127 {
            let last = block.iter().position(|byte| *byte < 128).expect("a length");
            let digits = block.split_off(..=last).expect("a length");
            length += digits.iter().rev().fold(0, |sum, byte| sum * 128 + usize::from(byte & 127));
        }
        block.split_off(..length).expect("a string")
    }
    std::iter::from_fn(|| block.split_off_first().map(|_| (string(&mut block), string(&mut block)))).collect()
}
