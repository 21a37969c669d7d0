//! The fast path for the usual query: the A or AAAA records of `SERVICE.service.roo`.
//!
//! It reads the query in place and writes the response directly. Any other query, and any that gets no records, is left to
//! [`super::response`], which would give the same bytes for these.

use hickory_proto::rr::RecordType;

use super::answers::{self, ANSWERS_MAX, QUESTION_NAME};
use super::transport::{Transport, UDP_BYTES_MAX};
use super::zone::Zone;

const HEADER_BYTES: usize = 12;
const LABEL_BYTES_MAX: usize = 63;
/// What follows the service's label.
const DOMAIN: &[u8] = b"\x07service\x03roo\0";

/// The flags of a header (RFC 1035, 4.1.1, and RFC 4035, 3.2).
const RESPONSE: u16 = 0x8000;
const AUTHORITATIVE: u16 = 0x0400;
const TRUNCATED: u16 = 0x0200;
const RECURSION_DESIRED: u16 = 0x0100;
const AUTHENTIC_DATA: u16 = 0x0020;
const CHECKING_DISABLED: u16 = 0x0010;

/// An OPT record starts with the root name and its type (RFC 6891, 6.1.2).
const OPT_START: [u8; 3] = [0, 0, 41];
const OPT_BYTES: usize = 11;
/// In the first byte of the OPT record's flags.
const DNSSEC_OK: u8 = 0x80;
/// The code of the option that BIND and `dig` add by default (RFC 7873). It is ignored.
const COOKIE: u8 = 10;

pub(super) struct AddressQuery<'a> {
    id: u16,
    flags: u16,
    /// The whole question, which the response repeats in its original case.
    question: &'a [u8],
    service: &'a [u8],
    kind: RecordType,
    edns: Option<Edns>,
}

struct Edns {
    payload_max: u16,
    dnssec_ok: u8,
}

impl<'a> AddressQuery<'a> {
    /// `None` if the bytes are anything else.
    pub(super) fn parse(bytes: &'a [u8]) -> Option<Self> {
        let (header, body) = bytes.split_first_chunk::<HEADER_BYTES>()?;
        let field = |index: usize| u16::from_be_bytes([header[2 * index], header[2 * index + 1]]);
        let flags = field(1);
        let has_other_flags = flags & !(RECURSION_DESIRED | AUTHENTIC_DATA | CHECKING_DISABLED) != 0;
        if has_other_flags || [field(2), field(3), field(4)] != [1, 0, 0] {
            return None;
        }

        let (&length, rest) = body.split_first()?;
        let (service, rest) = rest.split_at_checked(length.into())?;
        let (domain, rest) = rest.split_at_checked(DOMAIN.len())?;
        if service.len() > LABEL_BYTES_MAX || !domain.eq_ignore_ascii_case(DOMAIN) {
            return None;
        }

        let (type_and_class, rest) = rest.split_first_chunk()?;
        let kind = match type_and_class {
            [0, 1, 0, 1] => RecordType::A,
            [0, 28, 0, 1] => RecordType::AAAA,
            _ => return None,
        };

        let edns = match field(5) {
            0 if rest.is_empty() => None,
            1 => Some(Edns::parse(rest)?),
            _ => return None,
        };
        let question = &body[..body.len() - rest.len()];
        Some(Self { id: field(0), flags, question, service, kind, edns })
    }

    /// `None` if the response would have no records.
    pub(super) fn respond(&self, transport: Transport, zone: &Zone<'_>) -> Option<Vec<u8>> {
        let mut buffer = [0; LABEL_BYTES_MAX];
        let service = &mut buffer[..self.service.len()];
        service.copy_from_slice(self.service);
        service.make_ascii_lowercase();
        let addresses = zone.snapshot.addresses(str::from_utf8(service).ok()?)?;

        let mut bytes = Vec::with_capacity(UDP_BYTES_MAX.into());
        bytes.extend_from_slice(&[0; HEADER_BYTES]);
        bytes.extend_from_slice(self.question);

        let bytes_max = transport.bytes_max(self.edns.as_ref().map_or(0, |edns| edns.payload_max));
        let answers_end_max = bytes_max - self.edns.as_ref().map_or(0, |_| OPT_BYTES);
        let mut flags = RESPONSE | AUTHORITATIVE | (self.flags & (RECURSION_DESIRED | CHECKING_DISABLED));
        let mut count = 0;
        for ip in zone.healthy_ips(addresses, self.kind).take(ANSWERS_MAX) {
            let start = bytes.len();
            bytes.extend_from_slice(&QUESTION_NAME);
            answers::append_address(&mut bytes, ip);
            if bytes.len() > answers_end_max {
                bytes.truncate(start);
                flags |= if transport == Transport::Udp { TRUNCATED } else { 0 };
                break;
            }
            count += 1;
        }
        if count == 0 {
            return None;
        }

        if let Some(edns) = &self.edns {
            edns.append_response(&mut bytes);
        }
        let header = [self.id, flags, 1, count, 0, self.edns.is_some().into()];
        bytes[..HEADER_BYTES].copy_from_slice(header.map(u16::to_be_bytes).as_flattened());
        Some(bytes)
    }
}

impl Edns {
    /// `None` unless the bytes are exactly one OPT record of version 0, with no option but a cookie.
    fn parse(bytes: &[u8]) -> Option<Self> {
        let (record, options) = bytes.strip_prefix(&OPT_START)?.split_first_chunk()?;
        let &[payload_high, payload_low, 0, 0, flags, 0, 0, options_length] = record else { return None };

        let are_options_known = match options {
            [] => true,
            [0, COOKIE, 0, length @ 8..=40, cookie @ ..] => cookie.len() == usize::from(*length),
            _ => false,
        };
        let is_valid = are_options_known && options.len() == usize::from(options_length);
        let payload_max = u16::from_be_bytes([payload_high, payload_low]);
        is_valid.then_some(Self { payload_max, dnssec_ok: flags & DNSSEC_OK })
    }

    fn append_response(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(&OPT_START);
        bytes.extend_from_slice(&UDP_BYTES_MAX.to_be_bytes());
        // The extended code, the version, the flags, and the length of the options.
        bytes.extend_from_slice(&[0, 0, self.dnssec_ok, 0, 0, 0]);
    }
}

#[cfg(test)]
#[path = "address_query_test.rs"]
mod tests;
