//! The fuzz targets of HTTP/3.

#![allow(clippy::unwrap_used)]

use bytes::Bytes;

use super::control::check_settings;
use super::frame::{Decoder, SETTINGS, read_varint};
use super::qpack::{self, Section};
use super::request::{PseudoHeaders, headers, trailers};
use crate::server::fuzz::{forwarded, is_one_request};
use crate::server::multiplexed::frame;

const SECTION_BYTES_MAX: usize = 16 * 1024;

/// A stream has the same frames however it is split, and whether their payloads are read or skipped.
pub fn http3_frames(input: &[u8]) {
    let (mut rest, mut expected, mut is_complete) = (input, Vec::new(), true);
    while !rest.is_empty() {
        let Some((kind, length)) = read_varint(&mut rest).and_then(|kind| Some((kind, read_varint(&mut rest)?))) else {
            is_complete = false;
            break;
        };
        let payload = rest.split_off(..rest.len().min(length as usize)).unwrap();
        is_complete = payload.len() as u64 == length;
        if kind == SETTINGS {
            let _ = check_settings(payload);
        }
        expected.push((kind, if is_read(kind) { payload.to_vec() } else { Vec::new() }));
    }
    for size in [1, 5, usize::MAX] {
        let (mut decoder, mut frames) = (Decoder::default(), Vec::<(u64, Vec<u8>)>::new());
        for piece in input.chunks(size) {
            decoder.chunk = Bytes::copy_from_slice(piece);
            while !decoder.chunk.is_empty() {
                match frames.last_mut() {
                    Some((kind, payload)) if is_read(*kind) && decoder.remaining > 0 => payload.extend(decoder.part()),
                    _ => frames.extend(decoder.frame().map(|kind| (kind, Vec::new()))),
                }
            }
        }
        assert_eq!((&frames, decoder.is_between_frames()), (&expected, is_complete));
    }
}

fn is_read(kind: u64) -> bool {
    kind <= SETTINGS
}

/// A field section stays within its limit and survives encoding. A valid request in it is forwarded as one of HTTP/1.
pub fn qpack(input: &[u8]) {
    let Ok(section) = Section::decode(input, SECTION_BYTES_MAX) else { return };
    assert!(section.fields().map(|(name, value)| name.len() + value.len()).sum::<usize>() <= SECTION_BYTES_MAX);
    let mut out = qpack::PREFIX.to_vec();
    section.fields().for_each(|(name, value)| qpack::write_field(&mut out, name, value));
    let again = Section::decode(&out, SECTION_BYTES_MAX).unwrap();
    let lower_case = |(name, value): (&[u8], &[u8])| (name.to_ascii_lowercase(), value.to_vec());
    assert!(section.fields().map(lower_case).eq(again.fields().map(lower_case)));

    let _ = trailers(&section);
    let pseudo = PseudoHeaders::of(&section);
    let Ok(fields) = pseudo.check().and_then(|()| headers(&section, None)) else { return };
    let mut request = pseudo.request(false);
    request.fields = fields;
    let Ok(framing) = frame(&request, false, false) else { return };
    request.framing = framing;
    if let Some(out) = forwarded(&request, false) {
        is_one_request(&out, request.method, framing);
    }
}
