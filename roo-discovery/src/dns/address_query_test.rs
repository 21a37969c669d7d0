//! The fast path gives the bytes of the general path.
#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;
use std::sync::LazyLock;

use proptest::prelude::*;
use proptest::sample::{Index, select};

use super::*;
use crate::dns::response;
use crate::registry::Snapshot;
use crate::{Instance, Record};

/// Each with its number of addresses in both families. The first IPv4 address is unhealthy.
const SERVICES: [(&str, usize); 7] =
    [("one", 1), ("few", 3), ("fits", 75), ("over", 76), ("shop", 100), ("many", 1100), ("none", 0)];

const NO_OPTIONS: &[u8] = &[];
const COOKIE_OPTION: &[u8] = &[0, 10, 0, 8, 1, 2, 3, 4, 5, 6, 7, 8];

static SNAPSHOT: LazyLock<Snapshot> = LazyLock::new(|| {
    let mut snapshot = Snapshot::default();
    for (service, count) in SERVICES {
        let of_both_families = |n| [format!("10.0.{}.{}:80", n / 256, n % 256), format!("[fd00::{n:x}]:80")];
        for (id, address) in (0..count).flat_map(of_both_families).enumerate() {
            let text =
                format!(r#"{{"version":1,"service":"{service}","id":"i{id}","address":"{address}","source":"api"}}"#);
            let record = Record::from(Instance::parse(text.as_bytes()).unwrap());
            snapshot.set(&record.id(), Some(record), false);
        }
    }
    snapshot
});

/// `edns` has the largest payload and the options.
fn query(service: &str, kind: u8, edns: Option<(u16, &[u8])>) -> Vec<u8> {
    let mut bytes = vec![0x12, 0x34, 1, 0x20, 0, 1, 0, 0, 0, 0, 0, edns.is_some().into()];
    bytes.push(service.len() as u8);
    bytes.extend(service.as_bytes());
    bytes.extend(b"\x07serVice\x03rOo\0");
    bytes.extend([0, kind, 0, 1]);

    if let Some((payload_max, options)) = edns {
        bytes.extend(OPT_START);
        bytes.extend(payload_max.to_be_bytes());
        bytes.extend([0, 0, DNSSEC_OK, 0, 0, options.len() as u8]);
        bytes.extend(options);
    }
    bytes
}

/// Whether the fast path has responded. If so, the general path must agree, given the same random numbers.
fn compare(query: &[u8], transport: Transport) -> bool {
    let unhealthy = BTreeSet::from(["10.0.0.0:80".parse().unwrap()]);
    let zone = Zone { snapshot: &SNAPSHOT, checked: &SNAPSHOT, unhealthy: &unhealthy, is_loaded: true };

    fastrand::seed(1);
    let Some(fast) = AddressQuery::parse(query).and_then(|query| query.respond(transport, &zone)) else { return false };
    fastrand::seed(1);
    assert_eq!(Some(fast), response::respond_to_any(query, true, transport, &zone), "{query:?}");
    true
}

#[test]
fn usual_queries_take_the_fast_path() {
    let payloads = [0, 512, 700, 1232, 4096];
    let with_edns = payloads.into_iter().flat_map(|max| [Some((max, NO_OPTIONS)), Some((max, COOKIE_OPTION))]);
    for edns in with_edns.chain([None]) {
        for service in ["few", "fits", "over", "ShOp", "many"] {
            for kind in [1, 28] {
                assert!(compare(&query(service, kind, edns), Transport::Udp));
                assert!(compare(&query(service, kind, edns), Transport::Tcp));
            }
        }
    }
}

#[test]
fn queries_without_address_records_take_the_general_path() {
    for (service, kind) in [("one", 1), ("none", 1), ("_tcp", 1), ("", 1), ("shop", 33), ("shop", 255)] {
        assert!(!compare(&query(service, kind, None), Transport::Udp), "{service}");
    }
}

#[test]
fn no_flipped_bit_makes_the_paths_differ() {
    for edns in [None, Some((1232, NO_OPTIONS)), Some((1232, COOKIE_OPTION))] {
        let query = query("few", 1, edns);
        for bit in 0..query.len() * 8 {
            let mut damaged = query.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            compare(&damaged, Transport::Udp);
        }
    }
}

proptest! {
    #[test]
    fn damaged_queries_get_the_same_response_on_both_paths(
        service in select(&SERVICES[..]),
        edns in proptest::option::of((0..1500_u16, select(&[NO_OPTIONS, COOKIE_OPTION][..]))),
        changes in proptest::collection::vec(any::<(Index, u8)>(), 0..3),
        extra_bytes in prop_oneof![3 => Just(0), 1 => -30..3_isize],
    ) {
        let mut query = query(service.0, 1, edns);
        for (position, byte) in changes {
            *position.get_mut(&mut query) = byte;
        }
        query.resize(query.len().saturating_add_signed(extra_bytes), 0);
        compare(&query, Transport::Udp);
    }
}
