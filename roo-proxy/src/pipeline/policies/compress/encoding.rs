//! Content codings and their negotiation (RFC 9110 §12.5.3).

use crate::codec::items;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::pipeline) enum Encoding {
    Zstd,
    Brotli,
    Gzip,
}

impl Encoding {
    /// In Roo's order of preference.
    pub(super) const ALL: [Encoding; 3] = [Encoding::Zstd, Encoding::Brotli, Encoding::Gzip];

    pub(in crate::pipeline::policies) fn name(self) -> &'static str {
        match self {
            Encoding::Zstd => "zstd",
            Encoding::Brotli => "br",
            Encoding::Gzip => "gzip",
        }
    }

    /// The codings that the client likes at least as much as `identity`, best first.
    pub(in crate::pipeline::policies) fn accepted<'a>(
        headers: impl Iterator<Item = &'a [u8]>,
    ) -> impl Iterator<Item = Encoding> {
        let (mut named, mut wildcard, mut identity) = ([None; 3], None, None);
        for (name, quality) in headers.flat_map(items).filter_map(weighted) {
            let is = |other: &str| name.eq_ignore_ascii_case(other);
            match Encoding::ALL.iter().position(|own| is(own.name()) || *own == Encoding::Gzip && is("x-gzip")) {
                Some(place) => named[place] = Some(quality),
                None if is("*") => wildcard = Some(quality),
                None if is("identity") => identity = Some(quality),
                None => {}
            }
        }
        let mut ranked = [0, 1, 2].map(|place| (Encoding::ALL[place], named[place].or(wildcard).unwrap_or(0)));
        ranked.sort_by_key(|(_, quality)| std::cmp::Reverse(*quality));
        let least = identity.or(wildcard).unwrap_or(0).max(1);
        ranked.into_iter().filter(move |(_, quality)| *quality >= least).map(|(encoding, _)| encoding)
    }
}

/// The name and the q value in thousandths. An invalid q value counts as 0.
fn weighted(item: &[u8]) -> Option<(&str, u16)> {
    let mut parts = std::str::from_utf8(item).ok()?.split(';');
    let name = parts.next()?.trim();
    let mut parameters = parts.filter_map(|part| part.split_once('='));
    let quality = parameters.find(|(name, _)| name.trim().eq_ignore_ascii_case("q"));
    let quality: f32 = quality.map_or(1.0, |(_, value)| value.trim().parse().unwrap_or(0.0));
    Some((name, (quality.clamp(0.0, 1.0) * 1000.0).round() as u16))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_highest_q_value_wins_and_then_our_preference() {
        for (header, expected) in [
            ("gzip, deflate, br, zstd", "zstd"),
            ("gzip, br", "br"),
            ("GZIP", "gzip"),
            ("x-gzip", "gzip"),
            ("zstd;q=0.5, gzip ; Q=0.9, br;q=0.7", "gzip"),
            ("gzip;q=0.001", "gzip"),
            ("*", "zstd"),
            ("*, zstd;q=0", "br"),
            ("*;q=0, gzip", "gzip"),
            ("gzip;q=0.5, identity", ""),
            ("gzip;q=0", ""),
            ("gzip;q=NaN, br;q=much", ""),
            ("deflate, identity;q=0", ""),
            ("", ""),
        ] {
            let chosen = Encoding::accepted([header.as_bytes()].into_iter()).next();
            assert_eq!(chosen.map_or("", Encoding::name), expected, "{header}");
        }
    }
}
