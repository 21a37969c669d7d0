//! A member that has the gossip key, and lies about another.
#![allow(clippy::unwrap_used)]

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use fastrand::Rng;

use super::identity::{Identity, digest_of};
use super::members::Members;
use super::message::{Entry, Message};
use super::view::{Update, View};
use crate::{Instance, Record, Source};

fn ip(number: u8) -> IpAddr {
    [10, 0, 0, number].into()
}

/// The one instance of `shop`, at the address of this member.
fn shop(number: u8) -> Vec<Record> {
    let address = format!("{}:80", ip(number)).parse().unwrap();
    vec![Instance::new("shop".parse().unwrap(), "1".parse().unwrap(), address, Source::gossip()).into()]
}

fn member(number: u8) -> Members {
    let address = SocketAddr::from(([0, 0, 0, 0], 6298));
    let mut members = Members::new(Rng::with_seed(0), Identity::new(&[number; 32]), address, 30_000);
    members.beat(shop(number), 0);
    members
}

/// What the member with this number tells `peer`.
fn told(members: &mut Members, number: u8, peer: &mut Members) -> Message {
    members.message(Some(&peer.message(None, ip(99), 0)), ip(number), 0)
}

fn merge(members: &mut Members, entry: Entry) {
    members.merge(&Message { from: 0, entries: vec![entry] }, 0, 0);
}

#[test]
fn a_member_cannot_change_the_entry_of_another() {
    let forgeries: [fn(&mut Entry); 8] = [
        |entry| entry.records = Some(Arc::new(shop(66))),
        |entry| entry.heartbeat = u64::MAX,
        |entry| entry.version += 1,
        |entry| entry.ttl_ms = 2,
        |entry| entry.address = None,
        |entry| entry.address = Some((ip(66), 6298).into()),
        |entry| (entry.proof, entry.heartbeat) = (None, u64::MAX),
        |entry| entry.proof = Some(Identity::new(&[66; 32]).sign(entry.claim(), digest_of(&[]), vec![ip(1)]).into()),
    ];
    for (index, forge) in forgeries.into_iter().enumerate() {
        let (mut victim, mut observer) = (member(1), member(2));
        let first = told(&mut victim, 1, &mut observer);
        merge(&mut observer, first.entries[0].clone());
        victim.beat(Vec::new(), 0);
        let honest = told(&mut victim, 1, &mut observer).entries.remove(0);
        let mut forged = honest.clone();
        forge(&mut forged);
        let state = |observer: &Members| {
            let known = &observer.others()[&victim.id];
            (known.address, known.records.as_deref().cloned())
        };
        merge(&mut observer, forged);
        assert_eq!(state(&observer), (Some((ip(1), 6298).into()), Some(shop(1))), "forgery {index}");
        merge(&mut observer, honest);
        assert_eq!(state(&observer).1, Some(Vec::new()), "after forgery {index}");
    }
}

#[test]
fn an_unsigned_entry_is_ignored_and_the_rest_of_its_message_counts() {
    let mut signer = member(1);
    let mut observer = member(2);
    let mut message = told(&mut signer, 1, &mut observer);
    message.entries.insert(0, Entry { id: 66, proof: None, ..message.entries[0].clone() });

    observer.merge(&message, 0, 0);
    assert_eq!(Vec::from_iter(observer.others().keys()), [&signer.id]);
}

#[test]
fn a_record_stays_with_the_member_that_had_it_first() {
    for [first, second] in [[1, 3], [3, 1]] {
        let (mut observer, mut view, mut updates) = (member(2), View::new(|_| false), Vec::new());
        for number in [first, second] {
            let message = told(&mut member(number), number, &mut observer);
            observer.merge(&message, 0, 0);
            updates.extend(view.update(&observer, false, 0));
        }
        assert_eq!(updates, [Update::Put(shop(first).remove(0), 0)]);
    }
}
