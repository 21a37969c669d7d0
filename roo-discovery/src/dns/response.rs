//! From the bytes of a query to the bytes of its response: response codes, EDNS and truncation.

use std::sync::OnceLock;

use hickory_proto::op::{Edns, Header, Message, MessageType, Metadata, OpCode, ResponseCode};
use hickory_proto::rr::{DNSClass, RecordType};
use hickory_proto::serialize::binary::BinDecodable;
use metrics::Counter;

use super::address_query::AddressQuery;
use super::answers::{self, ANSWERS_MAX};
use super::transport::{Transport, UDP_BYTES_MAX};
use super::zone::{self, Lookup, Records, Zone};

/// The response to `query`, or `None` if it is no query.
pub(super) fn respond(query: &[u8], is_allowed: bool, transport: Transport, zone: &Zone<'_>) -> Option<Vec<u8>> {
    if is_allowed && let Some(response) = AddressQuery::parse(query).and_then(|query| query.respond(transport, zone)) {
        count(ResponseCode::NoError);
        return Some(response);
    }
    respond_to_any(query, is_allowed, transport, zone)
}

/// As [`respond`], without the fast path.
pub(super) fn respond_to_any(query: &[u8], is_allowed: bool, transport: Transport, zone: &Zone<'_>) -> Option<Vec<u8>> {
    let header = Header::from_bytes(query).ok().filter(|header| header.metadata.message_type == MessageType::Query)?;
    let mut response = Message::response(header.metadata.id, header.metadata.op_code);
    response.metadata = Metadata::response_from_request(&header.metadata);
    let query = Message::from_vec(query).ok();
    let bytes_max = transport.bytes_max(query.as_ref().map_or(0, Message::max_payload));

    let answers = query.ok_or(ResponseCode::FormErr).and_then(|query| answer(&query, is_allowed, zone, &mut response));
    let code = *answers.as_ref().err().unwrap_or(&ResponseCode::NoError);
    response.metadata.response_code = code;
    count(code);

    match answers {
        Ok(answers) => answers::encode(&response, answers.take(ANSWERS_MAX), bytes_max, transport == Transport::Udp),
        Err(_) => response.to_vec().ok(),
    }
}

/// Fills the other sections of `response`. The error is the code of a response without answers, which may be `NoError`.
fn answer<'a>(
    query: &Message,
    is_allowed: bool,
    zone: &'a Zone<'_>,
    response: &mut Message,
) -> Result<Records<'a>, ResponseCode> {
    if let Some(asked) = &query.edns {
        let mut edns = Edns::new();
        // RFC 3225, section 3.
        edns.set_dnssec_ok(asked.flags().dnssec_ok);
        edns.set_max_payload(UDP_BYTES_MAX);
        response.edns = Some(edns);
    }

    if query.metadata.op_code != OpCode::Query {
        return Err(ResponseCode::NotImp);
    }
    let [question] = query.queries.as_slice() else { return Err(ResponseCode::FormErr) };
    response.queries.push(question.clone());
    if query.version() > 0 {
        return Err(ResponseCode::BADVERS);
    }

    let is_transfer = matches!(question.query_type(), RecordType::AXFR | RecordType::IXFR);
    if !is_allowed || is_transfer || !matches!(question.query_class(), DNSClass::IN | DNSClass::ANY) {
        return Err(ResponseCode::Refused);
    }

    let code = match zone.lookup(question.name(), question.query_type()) {
        Lookup::Found(records) => {
            let mut records = records.peekable();
            if records.peek().is_some() {
                response.metadata.authoritative = true;
                return Ok(Box::new(records));
            }
            ResponseCode::NoError
        }
        Lookup::NoSuchName => ResponseCode::NXDomain,
        Lookup::OutsideZone => return Err(ResponseCode::Refused),
    };
    if !zone.is_loaded {
        return Err(ResponseCode::ServFail);
    }

    response.metadata.authoritative = true;
    response.authorities.push(zone::soa());
    Err(code)
}

/// Each counter is looked up once, because that takes a lock.
fn count(code: ResponseCode) {
    static COUNTERS: [OnceLock<Counter>; 5] = [const { OnceLock::new() }; 5];

    let (index, name) = match code {
        ResponseCode::NoError => (0, "noerror"),
        ResponseCode::NXDomain => (1, "nxdomain"),
        ResponseCode::Refused => (2, "refused"),
        ResponseCode::ServFail => (3, "servfail"),
        _ => (4, "invalid"),
    };
    COUNTERS[index].get_or_init(|| metrics::counter!("roo_dns_queries_total", "code" => name)).increment(1);
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use hickory_proto::op::Query;
    use hickory_proto::rr::Name;

    use super::*;

    fn code(query: &[u8], is_allowed: bool) -> Option<ResponseCode> {
        let zone = Zone {
            snapshot: &Default::default(),
            checked: &Default::default(),
            unhealthy: &Default::default(),
            is_loaded: false,
        };
        let response = respond(query, is_allowed, Transport::Udp, &zone)?;
        Some(Message::from_vec(&response).unwrap().metadata.response_code)
    }

    #[test]
    fn the_zone_has_a_name_server_and_the_do_bit_is_copied() {
        let zone = Zone {
            snapshot: &Default::default(),
            checked: &Default::default(),
            unhealthy: &Default::default(),
            is_loaded: true,
        };
        for dnssec_ok in [false, true] {
            let (mut query, mut edns) = (Message::query(), Edns::new());
            edns.set_dnssec_ok(dnssec_ok);
            query.edns = Some(edns);
            query.queries.push(Query::query(Name::from_ascii("roo.").unwrap(), RecordType::NS));
            let response =
                Message::from_vec(&respond(&query.to_vec().unwrap(), true, Transport::Udp, &zone).unwrap()).unwrap();
            assert_eq!(
                response.answers.iter().map(|record| record.record_type()).collect::<Vec<_>>(),
                [RecordType::NS]
            );
            assert_eq!(response.edns.unwrap().flags().dnssec_ok, dnssec_ok);
        }
    }

    #[test]
    fn queries_that_cannot_be_answered_get_their_code() {
        let mut query = Message::query();
        query.queries.push(Query::query(Name::from_ascii("shop.service.roo.").unwrap(), RecordType::A));
        let bytes = query.to_vec().unwrap();
        assert_eq!(code(&bytes, true), Some(ResponseCode::ServFail), "the registry is loading");
        assert_eq!(code(&bytes, false), Some(ResponseCode::Refused));
        assert_eq!(code(&bytes[..20], true), Some(ResponseCode::FormErr));
        assert_eq!(code(&bytes[..5], true), None);
        assert_eq!(code(&query.into_response().to_vec().unwrap(), true), None, "a response gets no response");
    }
}
