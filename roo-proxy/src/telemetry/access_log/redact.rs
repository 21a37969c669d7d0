//! Leaving out of a URL what gives access to something.

use std::ops::Range;

use roo_route::policy::is_secret_name;

use super::escape::escaped;
use crate::config::AccessFormat;

/// What stands for a value that is left out.
const MASK: &[u8] = b"***";

/// A login's `?next=` may hold a URL whose own `?next=` holds another one.
const DECODINGS_MAX: usize = 3;

/// Appends a URL, or the path and query of one, without user, password, and the values of parameters that are secrets.
/// That includes those of an encoded URL in a path segment or a parameter, as in `?next=%2Fa%3Ftoken%3D***`.
pub(crate) fn masked(out: &mut Vec<u8>, url: &[u8], format: AccessFormat) {
    // Most have no parameter at all.
    if !url.iter().any(|byte| matches!(byte, b'?' | b';' | b'@' | b'#' | b'%')) {
        return escaped(out, url, format);
    }

    let mut secrets = secrets_in(url, DECODINGS_MAX);
    secrets.sort_unstable_by_key(|secret| secret.start);

    let mut written = 0;
    for secret in secrets {
        if secret.start > written {
            escaped(out, &url[written..secret.start], format);
            out.extend_from_slice(MASK);
        }
        written = written.max(secret.end);
    }
    escaped(out, &url[written..], format);
}

/// The places of the secrets in `url`. They may overlap, and none starts at the first byte.
fn secrets_in(url: &[u8], decodings: usize) -> Vec<Range<usize>> {
    let mut secrets = plain_secrets_in(url);
    if decodings == 0 || !has_encoded_mark(url) {
        return secrets;
    }

    // An encoded URL ends with its path segment or its parameter.
    let query = url.iter().position(|byte| matches!(byte, b'?' | b'#')).unwrap_or(url.len());
    let segments = url[..query].split_inclusive(|byte| *byte == b'/');
    let parameters = url[query..].split_inclusive(|byte| matches!(byte, b'&' | b'#'));

    let mut start = 0;
    for part in segments.chain(parameters) {
        if has_encoded_mark(part) {
            let has_separator = matches!(part.last(), Some(b'/' | b'&' | b'#'));
            let (text, places) = decoded_with_places(&part[..part.len() - usize::from(has_separator)]);
            let inner = secrets_in(&text, decodings - 1);
            secrets.extend(inner.into_iter().map(|secret| start + places[secret.start]..start + places[secret.end]));
        }
        start += part.len();
    }
    secrets
}

fn plain_secrets_in(url: &[u8]) -> Vec<Range<usize>> {
    let mut secrets = Vec::new();
    let mut start = 0;
    let mut in_query = false;
    let is_subsonic = is_subsonic_call(url);

    while let Some(first) = url.get(start) {
        in_query |= matches!(first, b'?' | b'#');
        let mut end = next(url, start, is_mark);
        if let Some(value) = secret(&url[start..end], is_subsonic) {
            // Not everybody takes a `;` for the end of a value.
            let is_end = |byte| matches!(byte, b'&' | b'#') || (!in_query && matches!(byte, b'?' | b'/'));
            end = next(url, start + value - 1, is_end);
            secrets.push(start + value..end);
        } else if let Some(user) = user(&url[start..end]) {
            secrets.push(start + user.start..start + user.end);
        }
        start = end;
    }
    secrets
}

/// The place of the first byte after `start` that passes `test`, or the length of `url`.
fn next(url: &[u8], start: usize, test: impl Fn(u8) -> bool) -> usize {
    (start + 1..url.len()).find(|place| test(url[*place])).unwrap_or(url.len())
}

/// Whether decoding would reveal a parameter, a user or a further escape.
fn has_encoded_mark(text: &[u8]) -> bool {
    let mut escapes = memchr::memchr_iter(b'%', text).map(|place| first_decoded(&text[place..]));
    escapes.any(|(byte, length)| length > 1 && (is_mark(byte) || matches!(byte, b'=' | b'@' | b'%')))
}

/// The decoded bytes, and the place in `text` of each of them and of their end.
fn decoded_with_places(text: &[u8]) -> (Vec<u8>, Vec<usize>) {
    let mut bytes = Vec::with_capacity(text.len());
    let mut places = Vec::with_capacity(text.len() + 1);
    let mut place = 0;

    while place < text.len() {
        let (byte, length) = first_decoded(&text[place..]);
        bytes.push(byte);
        places.push(place);
        place += length;
    }
    places.push(place);
    (bytes, places)
}

/// The first byte of a text that is not empty, and the length of its spelling.
fn first_decoded(text: &[u8]) -> (u8, usize) {
    let hex = |at: usize| text.get(at).and_then(|byte| char::from(*byte).to_digit(16));
    match (text[0], hex(1), hex(2)) {
        (b'%', Some(high), Some(low)) => ((high * 16 + low) as u8, 3),
        (byte, ..) => (byte, 1),
    }
}

/// Subsonic's clients call `/rest/ping?u=USER&p=PASSWORD`, or send a token as `t`. Elsewhere, `p` is a page or a post.
fn is_subsonic_call(url: &[u8]) -> bool {
    let has = |part: &[u8]| url.windows(part.len()).any(|window| window == part);
    has(b"/rest/") && (has(b"?u=") || has(b"&u="))
}

/// What begins a parameter, or the end of one.
fn is_mark(byte: u8) -> bool {
    matches!(byte, b'?' | b'&' | b';' | b'#')
}

/// Where the value of a parameter begins that is a secret.
fn secret(part: &[u8], is_subsonic: bool) -> Option<usize> {
    let at = part.iter().position(|byte| *byte == b'=').filter(|_| part.first().is_some_and(|byte| is_mark(*byte)))?;
    let name = &part[1..at];
    (is_secret(name) || is_subsonic && matches!(name, b"p" | b"t")).then_some(at + 1)
}

/// The place of a user and its password: `//user:password@host`.
fn user(part: &[u8]) -> Option<Range<usize>> {
    let begin = part.windows(2).position(|pair| pair == b"//")? + 2;
    let authority = part[begin..].split(|byte| *byte == b'/').next()?;
    let at = authority.iter().rposition(|byte| *byte == b'@')?;
    Some(begin..begin + at)
}

/// Whether the value of a parameter is one that nobody should read.
fn is_secret(name: &[u8]) -> bool {
    let mut text = [0; NAME_BYTES_MAX];
    let Some(length) = decoded(name, &mut text) else {
        // Nobody names a harmless one like that.
        return true;
    };
    is_secret_name(&text[..length])
}

const NAME_BYTES_MAX: usize = 64;

/// A name with its escapes resolved, in lower case: its length, or nothing if it is too long.
fn decoded(name: &[u8], text: &mut [u8; NAME_BYTES_MAX]) -> Option<usize> {
    let (mut rest, mut length) = (name, 0);
    while !rest.is_empty() {
        let (byte, spelling) = first_decoded(rest);
        *text.get_mut(length)? = byte.to_ascii_lowercase();
        length += 1;
        rest = &rest[spelling..];
    }
    Some(length)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use proptest::prelude::*;

    use super::*;

    fn masked_text(url: &str) -> String {
        let mut out = Vec::new();
        masked(&mut out, url.as_bytes(), AccessFormat::Combined);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn secrets_are_left_out() {
        for (url, expected) in [
            ("/", "/"),
            ("/a?b=c&d", "/a?b=c&d"),
            ("/a?token=x", "/a?token=***"),
            ("/a?access_token=x&b=c", "/a?access_token=***&b=c"),
            ("/a?b=c&API_KEY=x", "/a?b=c&API_KEY=***"),
            ("/a?AWSAccessKeyId=x&Expires=1", "/a?AWSAccessKeyId=***&Expires=1"),
            ("/a?X-Amz-Signature=x&X-Amz-Date=y", "/a?X-Amz-Signature=***&X-Amz-Date=y"),
            ("/a?to%6ben=x", "/a?to%6ben=***"),
            ("/a?Authorization=Basic%20x=", "/a?Authorization=***"),
            ("/a?password", "/a?password"),
            ("/a?q=token=x", "/a?q=token=x"),
            ("/a?code=x;y&state=z", "/a?code=***&state=z"),
            ("/a?b=c;token=x", "/a?b=c;token=***"),
            ("/a;jsessionid=x/b?c=d", "/a;jsessionid=***/b?c=d"),
            ("/a?sid=1&side=2", "/a?sid=***&side=2"),
            ("/a?u=http://me:mine@b.example/c@d", "/a?u=http://***@b.example/c@d"),
            ("https://me:mine@b.example/c?d", "https://***@b.example/c?d"),
            ("https://b.example/#id_token=x", "https://b.example/#id_token=***"),
            ("/a@b", "/a@b"),
            ("/a?token=&b=c", "/a?token=***&b=c"),
            ("/d/https%3A%2F%2Fb%2F7%3Faccess_token%3Dx/ws", "/d/https%3A%2F%2Fb%2F7%3Faccess_token%3D***/ws"),
            ("/a?next=%2Fb%3fc%3dd%26token%3dx%26e%3df&g=h", "/a?next=%2Fb%3fc%3dd%26token%3d***%26e%3df&g=h"),
            ("/a?next=/b%3Fn%3D%252Fc%253Ftoken%253Dx/y", "/a?next=/b%3Fn%3D%252Fc%253Ftoken%253D***"),
            ("/a?u=http%3A%2F%2Fme%3Amine%40b.example", "/a?u=http%3A%2F%2F***%40b.example"),
            ("/a?token=x%26code%3Dy&b=c", "/a?token=***&b=c"),
            ("/a%20b/50%25?q=c%26d&to=e%40f.example&%", "/a%20b/50%25?q=c%26d&to=e%40f.example&%"),
            ("/rest/ping.view?u=ann&p=enc:78&t=x&v=1", "/rest/ping.view?u=ann&p=***&t=***&v=1"),
            ("/?p=7&u=ann", "/?p=7&u=ann"),
        ] {
            assert_eq!(masked_text(url), expected);
        }
        assert_eq!(masked_text(&format!("/?{}=x", "a".repeat(65))), format!("/?{}=***", "a".repeat(65)));
    }

    proptest! {
        #[test]
        fn no_secret_comes_through(before in "[/a-z?&;=@#%]{0,20}", name in "[a-z]{0,4}token[a-z]{0,4}", after in "[&;]?[a-z=]{0,9}") {
            let text = masked_text(&format!("/?{before}&{name}=VERYSECRET{after}"));
            prop_assert!(!text.contains("VERYSECRET"), "{}", text);
        }

        #[test]
        fn no_encoded_secret_comes_through(before in "[/a-z?&;=@#%23F]{0,20}", after in "[/&;%]?[a-z=]{0,9}") {
            let text = masked_text(&format!("/{before}z%3Ftoken%3DVERYSECRET{after}"));
            prop_assert!(!text.contains("VERYSECRET"), "{}", text);
        }
    }
}
