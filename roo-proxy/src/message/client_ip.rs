//! Who asks through proxies that are trusted.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use crate::codec::{Fields, Kind, items};

/// The client, as `X-Forwarded-For` of a trusted peer tells it: the last address there that is no trusted proxy's. What
/// stands before that one is the client's own word. `None` if it tells of nobody.
///
/// An entry that is no address, such as `unknown`, gives `0.0.0.0`: that client must not pass as the proxy.
pub(crate) fn behind(fields: &Fields<'_>, is_trusted: impl Fn(IpAddr) -> bool) -> Option<IpAddr> {
    let mut nearest = None;
    for item in fields.of_kind(Kind::XForwardedFor).flat_map(items).rev() {
        let Some(address) = address(item) else { return Some(Ipv4Addr::UNSPECIFIED.into()) };
        nearest = Some(address);
        if !is_trusted(address) {
            break;
        }
    }
    nearest
}

/// The last address that the client itself has sent in `X-Forwarded-For`, or `0.0.0.0` if that is no address. If a trusted
/// proxy has passed the request on, it stands before the [client's own](behind).
pub(crate) fn named_by_client(
    fields: &Fields<'_>,
    is_passed_on: bool,
    is_trusted: impl Fn(IpAddr) -> bool,
) -> Option<IpAddr> {
    let mut addresses = fields.of_kind(Kind::XForwardedFor).flat_map(items).rev().map(address);
    if is_passed_on {
        addresses.find(|address| !address.is_some_and(&is_trusted))?;
    }
    addresses.next().map(|address| address.unwrap_or(Ipv4Addr::UNSPECIFIED.into()))
}

/// An address, as some write it with a port or in brackets.
fn address(text: &[u8]) -> Option<IpAddr> {
    let text = std::str::from_utf8(text).ok()?;
    let bare = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')).unwrap_or(text);
    let address = bare.parse().or_else(|_| text.parse::<SocketAddr>().map(|socket| socket.ip()));
    address.ok().map(|address: IpAddr| address.to_canonical())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_last_address_that_is_no_proxys_is_the_clients() {
        let trusted: [ipnet::IpNet; 2] = ["10.0.0.0/8".parse().unwrap(), "fd00::/8".parse().unwrap()];
        let of = |lines: &[&'static str]| {
            let fields = Fields::of(lines.iter().map(|line| ("X-Forwarded-For", line.as_bytes())));
            behind(&fields, |address| trusted.iter().any(|network| network.contains(&address)))
                .map(|address| address.to_string())
        };
        let client = Some("203.0.113.9".to_owned());
        assert_eq!(of(&["203.0.113.9"]), client);
        assert_eq!(of(&["6.6.6.6, 203.0.113.9, 10.0.0.1,10.0.0.2"]), client);
        assert_eq!(of(&["6.6.6.6", "203.0.113.9:5678", "[fd00::1]:443, [fd00::2]"]), client);
        assert_eq!(of(&["::ffff:203.0.113.9"]), client);
        assert_eq!(of(&["10.0.0.3, 10.0.0.1"]), Some("10.0.0.3".to_owned()));
        assert_eq!(of(&["unknown, 203.0.113.9"]), client);
        for line in ["203.0.113.9, unknown, 10.0.0.1", "unknown", "10.0.0.3, _hidden"] {
            assert_eq!(of(&[line]), Some("0.0.0.0".to_owned()), "{line}");
        }
        assert_eq!((of(&[]), of(&[", "])), (None, None));
    }
}
