//! Decodes the Huffman code of HPACK and QPACK (RFC 7541 appendix B).
//!
//! The code is canonical: codes of one length are consecutive, in the order of their symbols. So the lengths define it.

/// The length in bits of the code of each byte. The end-of-string symbol follows them with 30 bits.
#[rustfmt::skip]
const LENGTHS: [u8; 256] = [
    13, 23, 28, 28, 28, 28, 28, 28, 28, 24, 30, 28, 28, 30, 28, 28,
    28, 28, 28, 28, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 28,
     6, 10, 10, 12, 13,  6,  8, 11, 10, 10,  8, 11,  8,  6,  6,  6,
     5,  5,  5,  6,  6,  6,  6,  6,  6,  6,  7,  8, 15,  6, 12, 10,
    13,  6,  7,  7,  7,  7,  7,  7,  7,  7,  7,  7,  7,  7,  7,  7,
     7,  7,  7,  7,  7,  7,  7,  7,  8,  7,  8, 13, 19, 13, 14,  6,
    15,  5,  6,  5,  6,  5,  6,  6,  6,  5,  7,  7,  6,  6,  6,  5,
     6,  7,  6,  5,  5,  6,  7,  7,  7,  7,  7, 15, 11, 14, 13, 28,
    20, 22, 20, 20, 22, 22, 22, 23, 22, 23, 23, 23, 23, 23, 24, 23,
    24, 24, 22, 23, 24, 23, 23, 23, 23, 21, 22, 23, 22, 23, 23, 24,
    22, 21, 20, 22, 22, 23, 23, 21, 23, 22, 22, 24, 21, 22, 23, 23,
    21, 21, 22, 21, 23, 22, 23, 23, 20, 22, 22, 22, 23, 22, 22, 23,
    26, 26, 20, 19, 22, 23, 22, 25, 26, 26, 26, 27, 27, 26, 24, 25,
    19, 21, 26, 27, 27, 26, 27, 24, 21, 21, 26, 26, 28, 27, 27, 27,
    20, 24, 20, 21, 22, 21, 21, 23, 22, 22, 25, 25, 24, 24, 26, 23,
    26, 27, 26, 26, 27, 27, 27, 27, 27, 28, 27, 27, 27, 27, 27, 26,
];

const LENGTH_MIN: usize = 5;
const LENGTH_MAX: usize = 30;

struct Table {
    /// The bytes, in the order of their codes.
    symbols: [u8; 256],
    /// For each length: its first code, the index of that code's symbol, and the number of codes.
    lengths: [(u32, u32, u32); LENGTH_MAX + 1],
}

static TABLE: Table = {
    let mut table = Table { symbols: [0; 256], lengths: [(0, 0, 0); LENGTH_MAX + 1] };
    let (mut length, mut code, mut index) = (LENGTH_MIN, 0, 0);
    while length <= LENGTH_MAX {
        let (first, mut byte) = (index, 0);
        while byte < 256 {
            if LENGTHS[byte] as usize == length {
                table.symbols[index as usize] = byte as u8;
                index += 1;
            }
            byte += 1;
        }
        table.lengths[length] = (code, first, index - first);
        code = (code + index - first) << 1;
        length += 1;
    }
    table
};

/// Appends the decoded bytes. `None` if the padding is wrong or the string contains the end-of-string symbol.
pub(super) fn decode(coded: &[u8], out: &mut Vec<u8>) -> Option<()> {
    out.reserve(coded.len() * 8 / LENGTH_MIN);
    let mut input = coded.iter();
    // The next `count` bits, aligned to the left.
    let (mut bits, mut count) = (0_u64, 0);
    loop {
        while count <= 56
            && let Some(byte) = input.next()
        {
            bits |= u64::from(*byte) << (56 - count);
            count += 8;
        }
        let symbol = (LENGTH_MIN..LENGTH_MAX.min(count) + 1).find_map(|length| {
            let (first, index, codes) = TABLE.lengths[length];
            let offset = ((bits >> (64 - length)) as u32).wrapping_sub(first);
            (offset < codes).then(|| (TABLE.symbols[(index + offset) as usize], length))
        });
        let Some((byte, length)) = symbol else {
            return (count < 8 && bits.leading_ones() as usize == count).then_some(());
        };
        out.push(byte);
        bits <<= length;
        count -= length;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decoded(coded: &[u8]) -> Option<Vec<u8>> {
        let mut out = Vec::new();
        decode(coded, &mut out).map(|()| out)
    }

    #[test]
    fn decodes_the_examples_of_rfc_7541() {
        assert_eq!(decoded(b"\xf1\xe3\xc2\xe5\xf2\x3a\x6b\xa0\xab\x90\xf4\xff"), Some(b"www.example.com".into()));
        assert_eq!(decoded(b"\xa8\xeb\x10\x64\x9c\xbf"), Some(b"no-cache".into()));
        // The longest code, which is that of a line feed.
        assert_eq!(decoded(b"\xff\xff\xff\xf3"), Some(b"\n".into()));
        assert_eq!(decoded(b""), Some(Vec::new()));
    }

    #[test]
    fn rejects_wrong_padding_and_the_end_of_string_symbol() {
        for coded in [&b"\x00"[..], b"\x07\xff", b"\xff\xff\xff\xff"] {
            assert_eq!(decoded(coded), None, "{coded:x?}");
        }
    }
}
