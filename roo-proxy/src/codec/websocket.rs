//! Finds the frame boundaries of a WebSocket (RFC 6455 §5.2), so that Roo can insert a Close frame.

/// A Close frame with the status 1001, "going away".
pub(crate) const CLOSE_TO_CLIENT: [u8; 4] = [0x88, 2, 0x03, 0xe9];

/// The same, masked as a client must.
pub(crate) fn close_to_server() -> [u8; 8] {
    let [a, b, c, d] = fastrand::u32(..).to_ne_bytes();
    [0x88, 0x82, a, b, c, d, 0x03 ^ a, 0xe9 ^ b]
}

/// The position in one direction.
#[derive(Default)]
pub(crate) struct Frames {
    /// An incomplete header, without its masking key.
    header: [u8; 10],
    header_bytes: usize,
    /// What is left of the masking key and the payload.
    remaining: u64,
    has_closed: bool,
}

impl Frames {
    pub(crate) fn advance(&mut self, mut bytes: &[u8]) {
        loop {
            let skipped = self.remaining.min(bytes.len() as u64);
            self.remaining -= skipped;
            let Some((byte, rest)) = bytes[skipped as usize..].split_first() else { return };
            (self.header[self.header_bytes], bytes) = (*byte, rest);
            self.header_bytes += 1;
            let length = match (self.header[1] & 0x7f, self.header_bytes) {
                (length @ ..=125, 2) => u64::from(length),
                (126, end @ 4) | (127, end @ 10) => {
                    self.header[2..end].iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte))
                }
                _ => continue,
            };
            self.remaining = length.saturating_add(if self.header[1] & 0x80 == 0 { 0 } else { 4 });
            self.has_closed |= self.header[0] & 0x0f == 8;
            self.header_bytes = 0;
        }
    }

    pub(crate) fn is_between_frames(&self) -> bool {
        self.header_bytes == 0 && self.remaining == 0
    }

    /// Whether a Close frame has passed.
    pub(crate) fn has_closed(&self) -> bool {
        self.has_closed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn boundaries_are_found_in_pieces_of_any_size() {
        let all = [
            vec![0x89, 0],
            [&[0x82, 0xfe, 1, 0][..], &[0x88; 4 + 256]].concat(),
            [&[0x02, 127, 0, 0, 0, 0, 0, 1, 0, 0][..], &[0x88; 65_536]].concat(),
            close_to_server().to_vec(),
        ];
        for size in [1, 3, 100_000] {
            let mut frames = Frames::default();
            for frame in &all {
                assert!(!frames.has_closed());
                for (index, piece) in frame.chunks(size).enumerate() {
                    assert_eq!(frames.is_between_frames(), index == 0);
                    frames.advance(piece);
                }
            }
            assert!(frames.is_between_frames() && frames.has_closed());
        }
    }
}
