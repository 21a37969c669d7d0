//! Reads the priority signals in a client's frames, which the h2 crate drops.

use super::frames::Frame;
use crate::server::multiplexed::{Priority, Signal, UPDATE_BYTES_MAX};

const PRIORITY: u8 = 0x2;
const PRIORITY_UPDATE: u8 = 0x10;

/// The flag of a HEADERS frame that starts with a dependency and a weight (RFC 9113 §6.2).
const HAS_PRIORITY: u8 = 0x20;
const DEPENDENCY_AND_WEIGHT_BYTES: usize = 5;

/// The bit before a stream id. In a dependency it means exclusive, and elsewhere it is reserved.
const FIRST_BIT: u32 = 1 << 31;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct StreamSignal {
    pub(super) stream: u32,
    pub(super) signal: Signal,
}

#[derive(Debug, Default)]
pub(super) struct PriorityFrames {
    /// The frame whose signal is incomplete, and the start of its payload.
    frame: Option<Frame>,
    payload: Vec<u8>,
    /// Complete signals, until the connection takes them.
    pub(super) signals: Vec<StreamSignal>,
}

impl PriorityFrames {
    #[inline]
    pub(super) fn begin(&mut self, frame: Frame) {
        self.frame = (signal_bytes(frame) > 0).then_some(frame);
        self.payload.clear();
    }

    /// Takes the next part of the current frame's payload.
    #[inline]
    pub(super) fn read(&mut self, part: &[u8]) {
        let Some(frame) = self.frame else { return };
        let missing = signal_bytes(frame) - self.payload.len();
        self.payload.extend_from_slice(&part[..missing.min(part.len())]);

        if part.len() >= missing {
            self.frame = None;
            self.signals.extend(parse(frame, &self.payload));
        }
    }
}

/// How many bytes at the start of the frame's payload hold a signal.
#[inline]
fn signal_bytes(frame: Frame) -> usize {
    match frame.kind {
        Frame::HEADERS if frame.flags & HAS_PRIORITY != 0 => {
            usize::from(frame.is_padded()) + DEPENDENCY_AND_WEIGHT_BYTES
        }
        PRIORITY => DEPENDENCY_AND_WEIGHT_BYTES,
        PRIORITY_UPDATE if frame.stream == 0 && frame.length as usize <= UPDATE_BYTES_MAX => frame.length as usize,
        _ => 0,
    }
}

fn parse(frame: Frame, payload: &[u8]) -> Option<StreamSignal> {
    if frame.kind == PRIORITY_UPDATE {
        let (id, value) = payload.split_first_chunk()?;
        let stream = u32::from_be_bytes(*id) & !FIRST_BIT;
        return Some(StreamSignal { stream, signal: Signal::Update(Priority::parse(value)) });
    }

    // Firefox's weights are not exclusive, and mean something only in a dependency tree.
    let [dependency @ .., weight] = *payload.last_chunk::<DEPENDENCY_AND_WEIGHT_BYTES>()?;
    let is_exclusive = u32::from_be_bytes(dependency) & FIRST_BIT != 0;
    is_exclusive.then_some(StreamSignal { stream: frame.stream, signal: Signal::ExclusiveWeight(weight) })
}

#[cfg(test)]
mod tests {
    use roo_test_support::frame::{HEADERS, PADDED, frame};

    use super::super::frames::Frames;
    use super::*;

    #[test]
    fn only_valid_signals_are_read_however_the_bytes_are_split() {
        let bytes = [
            frame(HEADERS, HAS_PRIORITY, 1, [0x80, 0, 0, 0, 219, 0x82]),
            frame(HEADERS, HAS_PRIORITY | PADDED, 3, [1, 0x80, 0, 0, 1, 182, 0x82, 0]),
            frame(HEADERS, HAS_PRIORITY, 5, [0, 0, 0, 0, 41, 0x82]),
            frame(HEADERS, 0, 7, [0x82; 6]),
            frame(PRIORITY, 0, 7, [0x80, 0]),
            frame(PRIORITY, 0, 5, [0x80, 0, 0, 3, 255]),
            frame(PRIORITY_UPDATE, 0, 0, [0, 0]),
            frame(PRIORITY_UPDATE, 0, 0, [1; UPDATE_BYTES_MAX + 1]),
            frame(PRIORITY_UPDATE, 0, 1, b"\0\0\0\x09u=2"),
            frame(PRIORITY_UPDATE, 0, 0, b"\0\0\0\x09u=1"),
        ]
        .concat();
        let expected = [
            StreamSignal { stream: 1, signal: Signal::ExclusiveWeight(219) },
            StreamSignal { stream: 3, signal: Signal::ExclusiveWeight(182) },
            StreamSignal { stream: 5, signal: Signal::ExclusiveWeight(255) },
            StreamSignal { stream: 9, signal: Signal::Update(Priority::parse(b"u=1")) },
        ];

        for size in 1..=bytes.len() {
            let mut frames = Frames::after(0);
            bytes.chunks(size).for_each(|piece| frames.pass(piece, drop));
            assert_eq!(frames.priorities.signals, expected, "pieces of {size} bytes");
        }
    }
}
