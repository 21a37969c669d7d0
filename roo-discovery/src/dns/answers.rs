//! Adds the answers to an encoded response, one after the other, until it is full.
//!
//! hickory's `Message` needs all its records in advance, and searches for each name to compress it. All answers have the name of
//! the question, so they are written here with a pointer to that.

use std::collections::BTreeMap;
use std::net::IpAddr;

use hickory_proto::op::{Header, Message};
use hickory_proto::rr::{DNSClass, RData, RecordType};
use hickory_proto::serialize::binary::{BinDecodable, BinEncodable, BinEncoder};

use super::zone::{self, TTL};

/// A random selection of this many records stands for a larger service.
pub(super) const ANSWERS_MAX: usize = 1000;

/// The question follows the header, and starts with its name.
const QUESTION_OFFSET: u16 = 12;
/// The two highest bits mark a name as a pointer to an earlier one (RFC 1035, 4.1.4).
const POINTER: u16 = 0xc000;
/// The name of each answer.
pub(super) const QUESTION_NAME: [u8; 2] = (POINTER | QUESTION_OFFSET).to_be_bytes();
/// In an answer, the target follows the pointer, the type, class, TTL and length, and the priority, weight and port.
const SRV_TARGET_OFFSET: usize = 18;

/// Encodes `response` with as many `answers` as fit, and the addresses of SRV targets if all of them fit too.
///
/// It takes one answer more than it sends, which shows that the response is incomplete. `marks_truncation` then sets the TC flag.
pub(super) fn encode(
    response: &Message,
    answers: impl Iterator<Item = RData>,
    bytes_max: usize,
    marks_truncation: bool,
) -> Option<Vec<u8>> {
    let mut bytes = response.to_vec().ok()?;
    let mut header = Header::from_bytes(&bytes).ok()?;
    let question_bytes = response.queries.first()?.to_bytes().ok()?.len();
    let edns = bytes.split_off(usize::from(QUESTION_OFFSET) + question_bytes);
    let bytes_max = bytes_max - edns.len();

    // Each with the offset of its name.
    let mut targets = BTreeMap::new();
    let mut is_complete = true;
    for data in answers {
        let start = bytes.len();
        bytes.extend(QUESTION_NAME);
        // The encoder fails beyond 65535 bytes.
        if append_record(&mut bytes, &data).is_none() || bytes.len() > bytes_max {
            bytes.truncate(start);
            is_complete = false;
            break;
        }
        header.counts.answers += 1;
        if let RData::SRV(srv) = data {
            targets.entry(srv.target).or_insert(start + SRV_TARGET_OFFSET);
        }
    }
    header.metadata.truncation = marks_truncation && !is_complete;

    let answers_end = bytes.len();
    let mut addresses = 0;
    for (target, offset) in targets.iter().filter(|_| is_complete) {
        let Some(data) = zone::address_of(target) else { continue };
        let name = match u16::try_from(*offset).ok().filter(|offset| offset & POINTER == 0) {
            Some(offset) => append(&mut bytes, &(POINTER | offset)),
            None => append(&mut bytes, target),
        };
        let appended = name.and_then(|()| append_record(&mut bytes, &data));
        addresses += 1;
        if appended.is_none() || bytes.len() > bytes_max {
            bytes.truncate(answers_end);
            addresses = 0;
            break;
        }
    }
    header.counts.additionals += addresses;

    bytes.extend(edns);
    header.emit(&mut BinEncoder::new(&mut bytes)).ok()?;
    Some(bytes)
}

/// Appends what follows the name of a record (RFC 1035, 4.1.3).
fn append_record(bytes: &mut Vec<u8>, data: &RData) -> Option<()> {
    if let Some(ip) = data.ip_addr() {
        append_address(bytes, ip);
        return Some(());
    }

    bytes.extend_from_slice(&fixed_fields(data.record_type(), 0));
    let length_offset = bytes.len() - 2;
    append(bytes, data)?;
    let length = u16::try_from(bytes.len() - length_offset - 2).ok()?;
    bytes[length_offset..][..2].copy_from_slice(&length.to_be_bytes());
    Some(())
}

/// Appends what follows the name of an A or AAAA record.
#[inline]
pub(super) fn append_address(bytes: &mut Vec<u8>, ip: IpAddr) {
    match ip {
        IpAddr::V4(ip) => {
            bytes.extend_from_slice(&fixed_fields(RecordType::A, 4));
            bytes.extend_from_slice(&ip.octets());
        }
        IpAddr::V6(ip) => {
            bytes.extend_from_slice(&fixed_fields(RecordType::AAAA, 16));
            bytes.extend_from_slice(&ip.octets());
        }
    }
}

/// A record's type, class and TTL, and the length of its data.
#[inline]
fn fixed_fields(kind: RecordType, data_length: u16) -> [u8; 10] {
    let mut fields = [0; 10];
    fields[..2].copy_from_slice(&u16::from(kind).to_be_bytes());
    fields[2..4].copy_from_slice(&u16::from(DNSClass::IN).to_be_bytes());
    fields[4..8].copy_from_slice(&TTL.to_be_bytes());
    fields[8..].copy_from_slice(&data_length.to_be_bytes());
    fields
}

fn append(bytes: &mut Vec<u8>, part: &impl BinEncodable) -> Option<()> {
    let offset = u32::try_from(bytes.len()).ok()?;
    part.emit(&mut BinEncoder::with_offset(bytes, offset)).ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::net::Ipv4Addr;

    use hickory_proto::op::{Edns, Query};
    use hickory_proto::rr::Name;
    use hickory_proto::rr::rdata::SRV;

    use super::*;

    fn address(number: u16) -> RData {
        RData::A(Ipv4Addr::from(u32::from(number)).into())
    }

    fn service(number: u16) -> RData {
        let target = format!("10-0-{}-{}.addr.roo.", number / 256, number % 256);
        RData::SRV(SRV::new(1, 1, 80, Name::from_ascii(target).unwrap()))
    }

    /// The decoded response, and how many records were built for it.
    fn respond(record: fn(u16) -> RData, instances: u16, bytes_max: usize) -> (Message, usize) {
        let name = Name::from_ascii("shop.service.roo.").unwrap();
        let mut response = Message::query().into_response();
        response.queries.push(Query::query(name.clone(), RecordType::ANY));
        response.edns = Some(Edns::new());

        let mut built = 0;
        let answers = (0..instances).map(record).inspect(|_| built += 1);
        let bytes = encode(&response, answers, bytes_max, true).unwrap();
        assert!(bytes.len() <= bytes_max);

        let response = Message::from_vec(&bytes).unwrap();
        assert!(response.edns.is_some());
        assert!(response.answers.iter().zip(0..).all(|(it, number)| it.name == name && it.data == record(number)));
        (response, built)
    }

    #[test]
    fn a_response_builds_one_record_more_than_it_sends() {
        for record in [address, service] {
            for (instances, bytes_max) in [(350, 512), (350, 1232), (10_000, 1232), (10_000, 65_535)] {
                let (response, built) = respond(record, instances, bytes_max);
                assert!(response.metadata.truncation && response.additionals.is_empty());
                assert_eq!(built, response.answers.len() + 1);
            }
        }
    }

    #[test]
    fn the_addresses_of_targets_are_sent_only_if_all_fit() {
        for (instances, addresses) in [(8, 8), (10, 0)] {
            let (response, _) = respond(service, instances, 512);
            assert!(response.additionals.iter().all(|it| zone::address_of(&it.name).as_ref() == Some(&it.data)));
            assert!(!response.metadata.truncation);
            assert_eq!((response.answers.len(), response.additionals.len()), (usize::from(instances), addresses));
        }
    }
}
