//! The fuzz target of gossip.

#![allow(clippy::unwrap_used)]

use std::net::{IpAddr, SocketAddr};

use fastrand::Rng;

use super::identity::{Identity, digest_of};
use super::members::Members;
use super::message::{Entry, Frame, Message};
use super::view::View;

/// Each line of the input is a frame, a second after the last. A member that has merged them sends only valid frames.
pub fn gossip(input: &[u8]) {
    let local = IpAddr::from([10, 0, 0, 1]);
    let mut members = Members::new(Rng::with_seed(0), Identity::new(&[1; 32]), (local, 6298).into(), 30_000);
    let mut view = View::new(|source| source == "docker");
    for (now, line) in (0..).step_by(1000).zip(input.split(|byte| *byte == b'\n')) {
        let Ok(Frame::State(mut message)) = Frame::decode(line) else { continue };
        message.entries.iter_mut().filter(|entry| entry.proof.is_none()).for_each(sign);
        members.merge(&message, now, now);
        members.beat(Vec::new(), now);
        view.update(&members, false, now);
        let answer = Frame::State(members.message(Some(&message), local, now)).encode();
        assert_eq!(Frame::decode(&answer).unwrap().encode(), answer);
        let asking = Message { from: message.from, entries: Vec::new() };
        Frame::decode(&Frame::State(members.message(Some(&asking), local, now)).encode()).unwrap();
    }
}

/// A fuzzer finds no valid signature, and an entry without one is ignored.
fn sign(entry: &mut Entry) {
    let identity = Identity::new(&[entry.id.to_le_bytes()[0]; 32]);
    let records = digest_of(entry.records.as_deref().map_or(&[], Vec::as_slice));
    let ips = entry.address.iter().map(SocketAddr::ip).collect();

    entry.id = identity.id();
    entry.proof = Some(identity.sign(entry.claim(), records, ips).into());
}

#[cfg(test)]
roo_test_support::replay_tests!(gossip);
