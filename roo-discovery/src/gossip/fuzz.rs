//! The fuzz target of gossip.

#![allow(clippy::unwrap_used)]

use std::net::IpAddr;

use fastrand::Rng;

use super::identity::Identity;
use super::members::Members;
use super::message::{Frame, Message};
use super::view::View;

/// Each line of the input is a frame, a second after the last. A member that has merged them sends only valid frames.
pub fn gossip(input: &[u8]) {
    let (local, peer) = (IpAddr::from([10, 0, 0, 1]), IpAddr::from([10, 0, 0, 2]));
    let mut members = Members::new(Rng::with_seed(0), Identity::new(&[1; 32]), (local, 6298).into(), 30_000, false);
    let mut view = View::new(|source| source == "docker");
    for (now, line) in (0..).step_by(1000).zip(input.split(|byte| *byte == b'\n')) {
        let Ok(Frame::State(message)) = Frame::decode(line) else { continue };
        members.merge(&message, peer, now, now);
        members.beat(Vec::new(), now);
        view.update(&members, false, now);
        let answer = Frame::State(members.message(Some(&message), local, now)).encode();
        assert_eq!(Frame::decode(&answer).unwrap().encode(), answer);
        let asking = Message { from: message.from, entries: Vec::new() };
        Frame::decode(&Frame::State(members.message(Some(&asking), local, now)).encode()).unwrap();
    }
}

#[cfg(test)]
roo_test_support::replay_tests!(gossip);
