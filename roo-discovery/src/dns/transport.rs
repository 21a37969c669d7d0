//! How large a response may be.

/// The largest UDP response: it passes any path without fragmentation.
pub(super) const UDP_BYTES_MAX: u16 = 1232;
/// What every client accepts (RFC 1035, 4.2.1).
const UDP_BYTES_MIN: u16 = 512;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Transport {
    Udp,
    Tcp,
}

impl Transport {
    /// For a client that has announced `payload_max` by EDNS.
    pub(super) fn bytes_max(self, payload_max: u16) -> usize {
        usize::from(match self {
            Self::Udp => payload_max.clamp(UDP_BYTES_MIN, UDP_BYTES_MAX),
            Self::Tcp => u16::MAX,
        })
    }
}
