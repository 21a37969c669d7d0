//! The fuzz target of the FastCGI codec.

use bytes::{Buf, BytesMut};

use super::response::STDERR_BYTES_MAX;
use super::{CONTENT_BYTES_MAX, HEADER_BYTES, HeadTranslator, PARAMS, ParamWriter, RecordDecoder, header};
use crate::codec::{Framing, HeadEnd, Malformed, Response};

/// A response does not depend on how its bytes are split, and becomes one final HTTP response with the same body.
/// Parameters are read back as they were written.
pub fn fastcgi(input: &[u8]) {
    let whole = decode(input, usize::MAX);
    for step in [1, 7] {
        assert_eq!(decode(input, step), whole);
    }
    check_head(input);
    if let Ok((output, stderr, _)) = whole {
        assert!(stderr.len() <= STDERR_BYTES_MAX);
        check_head(&output);
    }
    check_params(input);
}

/// The output, the error output, and whether the request has ended.
fn decode(input: &[u8], step: usize) -> Result<(Vec<u8>, Vec<u8>, bool), Malformed> {
    let (mut decoder, mut output) = (RecordDecoder::default(), Vec::new());
    for piece in input.to_vec().chunks_mut(step) {
        let length = decoder.decode(piece)?;
        output.extend_from_slice(&piece[..length]);
    }
    Ok((output, decoder.stderr().to_vec(), decoder.has_ended()))
}

fn translate(output: &[u8], step: usize) -> Result<Option<BytesMut>, Malformed> {
    let (mut translator, mut pieces) = (HeadTranslator::new(false), output.chunks(step));
    let mut http = pieces.find_map(|piece| translator.push(piece, false).transpose()).transpose()?;
    http.iter_mut().for_each(|http| http.extend(pieces.by_ref().flatten()));
    Ok(http)
}

fn check_head(output: &[u8]) {
    assert_eq!(translate(output, 1), translate(output, usize::MAX));
    let Ok(Some(http)) = HeadTranslator::new(false).push(output, true) else { return };
    let (head, body) = http.split_at(HeadEnd::default().find_tolerant(&http).expect("a head has an end"));
    assert!(output.strip_suffix(body).is_some_and(|headers| headers.ends_with(b"\n")));
    if let Ok(response) = Response::parse(head) {
        let framing = Framing::of_response(&response.fields, false, response.status, false);
        assert!(response.status >= 200 && !matches!(framing, Ok(Framing::Chunked | Framing::UntilClose)));
    }
}

/// Each line is a name. Its value is the line repeated, so that short inputs fill several records.
fn check_params(input: &[u8]) {
    let value = |line: &[u8]| line.repeat(line.first().map_or(0, |count| usize::from(*count)));
    let params: Vec<_> = input.split(|byte| *byte == b'\n').map(|line| (line, value(line))).collect();
    let mut out = BytesMut::new();
    let mut writer = ParamWriter::new(&mut out);
    params.iter().for_each(|(name, value)| writer.add(name, &[value]));
    if !writer.finish() {
        return assert!(params.iter().any(|(name, value)| name.len() + value.len() + 8 > CONTENT_BYTES_MAX));
    }
    let (mut rest, mut read) = (&out[2 * HEADER_BYTES..], Vec::new());
    while rest != header(PARAMS, 0) {
        let length = (&rest[4..]).get_u16().into();
        assert!(length > 0 && rest.starts_with(&header(PARAMS, length)));
        let mut record;
        (record, rest) = rest[HEADER_BYTES..].split_at(length);
        while !record.is_empty() {
            let (name, value) = (read_length(&mut record), read_length(&mut record));
            read.push((&record[..name], record[name..][..value].to_vec()));
            record.advance(name + value);
        }
    }
    assert_eq!(read, params);
}

fn read_length(record: &mut &[u8]) -> usize {
    if record[0] < 128 { record.get_u8().into() } else { (record.get_u32() & !(1 << 31)) as usize }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::super::{END_REQUEST, STDERR, STDOUT};
    use super::*;

    const OUTPUT: &str = "((Status: [1-4]0[04]|Location: /|Content-Length: 1|Transfer-Encoding: chunked|[a: \r]{0,3})\r?\n){0,4}x{0,300}";

    proptest! {
        #[test]
        fn records_are_decoded_and_damage_breaks_no_rule(
            records in vec((STDOUT..=STDERR, OUTPUT, 0..9_u8), 0..5),
            (place, byte) in any::<(prop::sample::Index, u8)>(),
        ) {
            let (mut input, mut output, mut stderr) = (Vec::new(), Vec::new(), Vec::new());
            for (kind, content, padding) in records {
                input.extend(&header(kind, content.len())[..6]);
                input.extend([&[padding, 0], content.as_bytes(), &vec![0; padding.into()]].concat());
                if kind == STDOUT { &mut output } else { &mut stderr }.extend(content.bytes());
            }
            input.extend([header(END_REQUEST, 8), [0; 8]].concat());
            prop_assert_eq!(decode(&input, 3), Ok((output, stderr, true)));
            fastcgi(&input);
            *place.get_mut(&mut input) = byte;
            fastcgi(&input);
        }
    }
}
