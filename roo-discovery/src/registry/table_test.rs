#![allow(clippy::unwrap_used)]

use super::*;
use crate::{Labels, Source};

const TTL: Duration = Duration::from_secs(30);

fn instance() -> Record {
    Instance::new("a".parse().unwrap(), "1".parse().unwrap(), "10.0.0.1:80".parse().unwrap(), Source::gossip()).into()
}

fn host(labels: &[&str]) -> Record {
    let labels = Labels::try_new(labels.iter().map(|label| label.parse().unwrap())).unwrap();
    HostRecord { name: "box".parse().unwrap(), labels, address: None, source: Source::lobby() }.into()
}

fn connected() -> Table {
    let mut table = Table::default();
    table.connect();
    table
}

/// The changes since the last call: `None` for a put.
fn changes(table: &mut Table) -> Vec<Option<Cause>> {
    table.changes.drain(..).map(|change| change.outcome.err()).collect()
}

fn writes(table: &mut Table) -> Vec<Write> {
    table.take_writes(usize::MAX).into_iter().map(|(_, write)| write).collect()
}

#[test]
fn a_renewal_is_no_change_and_no_write_and_moves_the_deadline() {
    let (mut table, start) = (connected(), Instant::now());
    table.renew(instance(), TTL, start + TTL, 1).unwrap();
    table.set_stored(&instance().id(), Ok(instance()));
    assert_eq!((changes(&mut table), writes(&mut table)), (vec![None], vec![Write::Put(instance(), TTL)]));
    table.renew(instance(), TTL, start + 2 * TTL, 2).unwrap();
    table.expire(start + TTL);
    assert_eq!((changes(&mut table), writes(&mut table)), (vec![], vec![]));
    table.expire(start + 2 * TTL);
    assert_eq!(writes(&mut table), [Write::Expire(Duration::ZERO)]);
}

#[test]
fn a_record_is_kept_until_its_last_holder_leaves() {
    let (mut table, id) = (connected(), instance().id());
    table.hold(instance(), TTL).unwrap();
    table.hold(instance(), TTL).unwrap();
    table.release(&id, None);
    assert_eq!(writes(&mut table), [Write::Put(instance(), TTL)]);
    table.set_stored(&id, Err(Cause::Expired));
    assert_eq!(writes(&mut table), [Write::Put(instance(), TTL)], "the cluster has lost it");
    table.release(&id, None);
    assert_eq!((changes(&mut table), writes(&mut table)), (vec![None, Some(Cause::Deleted)], vec![Write::Delete]));
    assert_eq!(table.ttls().count(), 0);
}

#[test]
fn a_record_released_during_its_write_reappears_only_if_it_stays_in_the_cluster() {
    for is_deleted in [true, false] {
        let (mut table, id) = (connected(), instance().id());
        table.hold(instance(), TTL).unwrap();
        writes(&mut table);
        table.release(&id, None);
        table.set_stored(&id, Ok(instance()));
        assert_eq!(changes(&mut table), [None, Some(Cause::Deleted)]);
        if is_deleted {
            table.set_stored(&id, Err(Cause::Deleted));
        }
        table.expire(Instant::now() + ECHO_TIMEOUT);
        assert_eq!(table.snapshot.get(&id).is_none(), is_deleted);
    }
}

#[test]
fn the_instances_of_a_heard_host_follow_its_labels_and_expire_with_it() {
    let (mut table, deadline) = (connected(), Instant::now() + TTL);
    table.put_heard(host(&["service:a", "service:b"]), Some(deadline), 1).unwrap();
    table.put_heard(host(&["service:b"]), Some(deadline), 2).unwrap();
    assert_eq!(changes(&mut table), [None, None, None, None, Some(Cause::Deleted)]);
    assert_eq!((table.unstored.size(), table.snapshot.all_hosts().len()), (1, 1));
    table.expire(deadline);
    assert_eq!(changes(&mut table), [Some(Cause::Expired); 2]);
    assert!(table.unstored.is_empty() && table.snapshot.services().count() == 0 && writes(&mut table).is_empty());
}

fn named(number: usize, labels: &Labels) -> Record {
    let name = format!("h{number}").parse().unwrap();
    HostRecord { name, labels: labels.clone(), address: None, source: Source::lobby() }.into()
}

fn labels(label: impl Fn(usize) -> String) -> Labels {
    Labels::try_new((0..256).map(|number| label(number).parse().unwrap())).unwrap()
}

#[test]
fn growth_counts_until_the_record_is_stored_or_released() {
    let (mut table, small, large) = (connected(), host(&[]), host(&["a", "b"]));
    assert!(table.is_growth(&small));
    table.hold(small.clone(), TTL).unwrap();
    assert!(!table.is_growth(&small) && table.is_growth(&large));
    table.update(large.clone(), TTL);
    table.set_stored(&small.id(), Ok(small.clone()));
    assert_eq!(table.growth, large.footprint() - small.footprint());
    table.set_stored(&small.id(), Ok(large));
    assert_eq!(table.growth, 0);
    table.set_stored(&small.id(), Err(Cause::Expired));
    table.release(&small.id(), None);
    assert_eq!(table.growth, 0);
}

#[test]
fn heard_records_have_a_size_limit_and_are_still_renewed_at_it() {
    let (mut table, labels) = (connected(), labels(|number| format!("{number:0512}")));
    let kept = (0..1000).take_while(|number| table.put_heard(named(*number, &labels), None, 1).is_ok()).count();
    assert_eq!(kept, HEARD_BYTES_MAX / named(100, &labels).footprint());
    table.put_heard(named(0, &labels), None, 2).unwrap();
    table.forget(&named(100, &labels).id(), Cause::Deleted);
    table.put_heard(named(999, &labels), None, 2).unwrap();
}

#[test]
fn labels_give_a_limited_number_of_instances() {
    let (mut table, labels) = (connected(), labels(|number| format!("service:s{number}")));
    table.hold(named(0, &labels), TTL).unwrap();
    let filler = |number: usize| (RecordId::Host(number.to_string().parse().unwrap()), instance());
    table.derived.extend((0..RECORDS_MAX - 511).map(filler));
    assert!(matches!(table.hold(named(1, &labels), TTL), Err(RegistryError::TooManyLabels)));
    assert!(matches!(table.put_heard(named(1, &labels), None, 1), Err(RegistryError::TooManyLabels)));
    table.hold(named(0, &labels), TTL).unwrap();
    table.hold(host(&["service:a"]), TTL).unwrap();
}

#[test]
fn many_different_ttls_share_few_leases() {
    let mut table = connected();
    for seconds in 1..=2000 {
        let ttl = table.shared_ttl(Duration::from_secs(seconds));
        assert!((seconds..2 * seconds).contains(&ttl.as_secs()));
        table.hold(named(seconds.try_into().unwrap(), &Labels::default()), ttl).unwrap();
    }
    assert_eq!(table.ttls().count(), TTLS_MAX + 5);
}
