//! Looking through a head, sixteen bytes at a time.

use wide::u8x16;

/// The index of the first byte from `from` on that is a control.
#[inline(always)]
pub(super) fn control(bytes: &[u8], from: usize) -> Option<usize> {
    first(bytes, from, |bytes| (within(bytes, 0, 0x1f) | bytes.simd_eq(u8x16::splat(0x7f))).to_bitmask())
}

/// The same of one that is no letter, digit or hyphen, which nearly all names are made of.
#[inline(always)]
pub(super) fn sign(bytes: &[u8], from: usize) -> Option<usize> {
    first(bytes, from, |bytes| {
        let letters = within(bytes | u8x16::splat(0x20), b'a', b'z');
        (letters | within(bytes, b'0', b'9') | bytes.simd_eq(u8x16::splat(b'-'))).to_bitmask() ^ 0xffff
    })
}

/// The index behind the first line feed from `from` on.
#[inline(always)]
pub(crate) fn line_end(bytes: &[u8], from: usize) -> Option<usize> {
    let feed = match bytes.len() {
        ..16 => (from..bytes.len()).find(|at| bytes[*at] == b'\n'),
        _ => first(bytes, from, |bytes| bytes.simd_eq(u8x16::splat(b'\n')).to_bitmask()),
    };
    feed.map(|at| at + 1)
}

/// The end of the first empty line behind another one, as far as CR and LF stand where they should. Heads in which they
/// do not are refused when they are parsed.
pub(super) fn empty_line(bytes: &[u8]) -> Option<usize> {
    let feeds = |bytes: &[u8; 16]| u8x16::from_array(*bytes).simd_eq(u8x16::splat(b'\n'));
    let ends = |bytes: &[u8]| Some(feeds(bytes.first_chunk()?) & feeds(bytes.get(2..)?.first_chunk()?));
    let mut rest = bytes;
    // Most heads are several times as long as this step.
    while let Some(window) = rest.first_chunk::<66>()
        && (ends(window)? | ends(&window[16..])? | ends(&window[32..])? | ends(&window[48..])?).to_bitmask() == 0
    {
        rest = &rest[64..];
    }
    while let Some(window) = rest.first_chunk::<18>() {
        match ends(window)?.to_bitmask() {
            0 => rest = &rest[16..],
            found => return Some(bytes.len() - rest.len() + found.trailing_zeros() as usize + 3),
        }
    }
    rest.windows(3).position(|three| matches!(three, [b'\n', _, b'\n'])).map(|at| bytes.len() - rest.len() + at + 3)
}

#[inline(always)]
fn within(bytes: u8x16, low: u8, high: u8) -> u8x16 {
    (bytes - u8x16::splat(low)).simd_le(u8x16::splat(high - low))
}

/// `marks` has a bit for each of sixteen bytes. Where there are fewer altogether, nothing is found.
#[inline(always)]
fn first(bytes: &[u8], from: usize, marks: impl Fn(u8x16) -> u32) -> Option<usize> {
    let (mut at, last) = (from, bytes.len().checked_sub(16)?);
    while at <= last {
        match marks(u8x16::from_array(*bytes[at..].first_chunk()?)) {
            0 => at += 16,
            found => return Some(at + found.trailing_zeros() as usize),
        }
    }
    // The last sixteen, but for those that lie before.
    let found = marks(u8x16::from_array(*bytes.last_chunk()?)) >> (at - last).min(16);
    (found != 0).then(|| at + found.trailing_zeros() as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_empty_line_is_found_at_every_offset() {
        for at in 0..=196 {
            let mut bytes = [b'a'; 200];
            bytes[at..at + 4].copy_from_slice(b"\r\n\r\n");
            assert_eq!(empty_line(&bytes), Some(at + 4));
            assert_eq!(empty_line(&bytes[..at + 3]), None);
        }
    }

    #[test]
    fn every_byte_is_told_apart_at_every_place() {
        let usual = *b"Aa-Zz-09-Aa-Zz-09-Aa-Zz-09-Aa-Zz-09-a";
        for (byte, at) in (0..=255_u8).flat_map(|byte| (0..usual.len()).map(move |at| (byte, at))) {
            let mut bytes = usual;
            bytes[at] = byte;
            let is_sign = !byte.is_ascii_alphanumeric() && byte != b'-';
            for from in [0, at / 2, at, at + 1] {
                let ahead = Some(at).filter(|at| *at >= from);
                assert_eq!(control(&bytes, from), ahead.filter(|_| byte.is_ascii_control()), "{byte:#x} at {at}");
                assert_eq!(sign(&bytes, from), ahead.filter(|_| is_sign), "{byte:#x} at {at}");
            }
        }
    }
}
