//! Reads an address list: text, CSV, JSON or JSON lines.
//!
//! If only addresses follow a `;`, as in `192.0.2.0/24;198.51.100.7`, Roo reads them as further entries, and not as a
//! comment.
//!
//! A response counts as an error page if it has HTML markup, text after the first entry, or sentences above a single
//! address.

mod heading;

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipnet::{IpNet, IpSubnets, Ipv4Subnets, Ipv6Subnets};
use serde_json::{Map, Value};

use self::heading::Heading;
use crate::input::{address, quote, text};

/// So many IPv6 networks fit in one stored value.
const NETWORKS_MAX: usize = 50_000;
/// Limits the memory for parsing.
const JSON_VALUES_MAX: usize = 10 * NETWORKS_MAX;
/// Between the ends of a range, with spaces around them.
const RANGE_SEPARATORS: [&str; 4] = ["-", "\u{2013}", "..", "to"];

/// Names and values of members. An object needs one of the values for each name.
type Filter = [(String, String)];

/// `filter` is the fragment of the list's URL, such as `service=CLOUDFRONT`, or empty.
pub(super) fn parse(body: &[u8], filter: &str) -> Result<BTreeSet<IpNet>, String> {
    let text = text::decode(body).map_err(|error| error.to_string())?;
    let mut networks = Networks::default();
    if text.trim_start().starts_with(['{', '[']) {
        networks.read_json(&text, &Vec::from_iter(url::form_urlencoded::parse(filter.as_bytes()).into_owned()))?;
    } else if filter.is_empty() {
        networks.read_text(&text)?;
    } else {
        return Err(format!("the filter {} needs JSON, and the response is text", quote(filter)));
    }
    match (networks.0.is_empty(), filter) {
        (true, "") => Err("the response lists no network".to_owned()),
        (true, _) => Err(format!("no network matches the filter {}", quote(filter))),
        (false, _) => Ok(networks.0),
    }
}

#[derive(Default)]
struct Networks(BTreeSet<IpNet>);

impl Networks {
    fn add(&mut self, networks: Vec<IpNet>) -> Result<(), String> {
        self.0.extend(networks);
        if self.0.len() > NETWORKS_MAX {
            return Err(format!("the response lists more than {NETWORKS_MAX} networks, the limit for one URL"));
        }
        Ok(())
    }

    fn read_json(&mut self, text: &str, filter: &Filter) -> Result<(), String> {
        if text.matches([',', '[', '{']).count() > JSON_VALUES_MAX {
            return Err(format!("the response has more than {JSON_VALUES_MAX} JSON values"));
        }
        let mut values = serde_json::Deserializer::from_str(text).into_iter();
        values.try_for_each(|value| self.collect(&value.map_err(|error| format!("invalid JSON: {error}"))?, filter))
    }

    fn collect(&mut self, value: &Value, filter: &Filter) -> Result<(), String> {
        match value {
            Value::String(text) if filter.is_empty() => self.add(entry(text).unwrap_or_default()),
            Value::Array(items) => items.iter().try_for_each(|item| self.collect(item, filter)),
            Value::Object(members) => {
                let filter = if matches(members, filter) { &[] } else { filter };
                members.values().try_for_each(|member| self.collect(member, filter))
            }
            _ => Ok(()),
        }
    }

    fn read_text(&mut self, text: &str) -> Result<(), String> {
        let heading = Heading::of(text);
        for (row, number) in heading.rows(text) {
            let read = heading.entries(&row).and_then(|entries| self.read_line(entries));
            read.map_err(|error| format!("line {number}: {error}"))?;
        }

        // A plain-text error page may end with the client's address.
        let is_one_address = self.0.len() == 1 && self.0.iter().all(|it| it.prefix_len() == it.max_prefix_len());
        if is_one_address && heading.is_prose {
            let fix = "if it is a list, start its title with #";
            return Err(format!("the response looks like an error page, with text and a single address; {fix}"));
        }
        Ok(())
    }

    /// Reads the entries before the first other column.
    fn read_line(&mut self, line: &str) -> Result<(), String> {
        let words: Vec<_> = words(line).take(NETWORKS_MAX + 1).collect();
        if words.len() > NETWORKS_MAX {
            return Err(format!("it has more than {NETWORKS_MAX} entries"));
        }

        // DShield's columns are the first address, the last one and the prefix length.
        if let [first, last, length, ..] = words[..]
            && let Ok(network) = format!("{first}/{length}").parse::<IpNet>()
            && last.parse() == Ok(network.broadcast())
        {
            return self.add(entry(&format!("{first}-{last}"))?);
        }

        if let [first, last, other, ..] = words[..]
            && let (Ok(first), Ok(last)) = (first.parse::<IpAddr>(), last.parse::<IpAddr>())
            && first.is_ipv4() == last.is_ipv4()
            && !is_like_address(other)
            && !RANGE_SEPARATORS.contains(&other)
        {
            return Err(format!("two address columns are ambiguous: write {first}-{last}, or one address per line"));
        }

        let mut rest = &words[..];
        loop {
            let (networks, length) = match rest {
                [first, separator, last, ..] if RANGE_SEPARATORS.contains(separator) && is_like_address(last) => {
                    (entry(&format!("{first}-{last}"))?, 3)
                }
                [word, ..] if rest.len() == words.len() || is_like_address(word) => (entry(word)?, 1),
                _ => return Ok(()),
            };
            self.add(networks)?;
            rest = &rest[length..];
        }
    }
}

/// `#` starts a comment. So does `;`, unless it follows an entry and the next column has nothing but addresses.
fn without_comment(line: &str) -> &str {
    let line = line.split('#').next().unwrap_or_default().trim();
    let is_entry = |word| is_like_address(word) || RANGE_SEPARATORS.contains(&word);
    let mut columns = line.split(';');
    let first = columns.next().unwrap_or_default();
    let further = columns.take_while(|column| !first.is_empty() && words(column).all(is_entry));
    if further.flat_map(words).any(is_like_address) { line } else { first.trim() }
}

fn words(line: &str) -> impl Iterator<Item = &str> {
    line.split(|c: char| matches!(c, ',' | ';' | '|' | '"') || c.is_whitespace()).filter(|word| !word.is_empty())
}

/// A mistyped address must not pass as another column, such as a count, a time or a host name.
fn is_like_address(word: &str) -> bool {
    let is_prefix_length = word.strip_prefix('/').is_some_and(|length| length.parse::<u8>().is_ok());
    let dots_min = if word.contains(['/', '*']) { 2 } else { 3 };
    let has_separators = word.matches('.').count() >= dots_min || word.matches(':').count() >= 3 || word.contains("::");
    is_prefix_length || (has_separators && word.chars().all(|c| c.is_ascii_hexdigit() || ".:/-[]*x".contains(c)))
}

/// An address, a CIDR, or a range `FIRST-LAST`.
fn entry(text: &str) -> Result<Vec<IpNet>, String> {
    let ip = |text: &str| text.trim().parse().ok().map(|ip: IpAddr| ip.to_canonical());
    let subnets: IpSubnets = match text.split_once('-').and_then(|(first, last)| ip(first).zip(ip(last))) {
        None => return Ok(vec![address::client_network(text)?]),
        Some((IpAddr::V4(first), IpAddr::V4(last))) if first <= last => Ipv4Subnets::new(first, last, 0).into(),
        Some((IpAddr::V6(first), IpAddr::V6(last))) if first <= last => Ipv6Subnets::new(first, last, 0).into(),
        Some(_) => return Err(format!("invalid range {}: write for example 10.0.0.1-10.0.0.9", quote(text))),
    };
    Ok(subnets.collect())
}

fn matches(members: &Map<String, Value>, filter: &Filter) -> bool {
    filter.iter().all(|(name, _)| {
        let mut wanted = filter.iter().filter(|(other, _)| other == name);
        members.get(name).is_some_and(|value| wanted.any(|(_, wanted)| has(value, wanted)))
    })
}

fn has(value: &Value, wanted: &str) -> bool {
    match value {
        Value::String(text) => text.eq_ignore_ascii_case(wanted),
        Value::Array(items) => items.iter().any(|item| has(item, wanted)),
        other => wanted.parse::<Value>().is_ok_and(|wanted| wanted == *other),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_and_json_in_any_encoding_give_the_same_list() {
        let expected = ["192.0.2.0/24", "2001:db8::1/128"].map(|text| text.parse().expect("a network"));
        for list in [
            "# ranges\n192.0.2.0/24 ; SBL1\n\n2001:db8::1\n",
            "2001:db8::1, 192.0.2.9/24",
            "192.0.2.0/24;2001:db8::1",
            "; 198.51.100.1\n192.0.2.0/24 ; 192.0.2.0/24 ; SBL1\n\"2001:db8::1\";\"192.0.2.0/24\";\n",
            "192.0.2.0/24 ; reported by 198.51.100.1\n2001:db8::1 ; 198.51.100.1 reported it\n",
            "192.0.2.0/24,DE,DE-BE,Berlin,\n2001:db8::1,US,,,\n",
            "192.0.2.0/24\t7\t198.51.100.1\n2001:db8::1 12:30:00\n",
            "\"ip\",\"seen\"\n\"192.0.2.0/24\",\"2026-01-01\"\n2001:db8::1 - scanner\n",
            "192.0.2.0-192.0.2.255\n2001:db8::1 - 2001:db8::1\n",
            "Start\tEnd\tNetblock\n192.0.2.0\t192.0.2.255\t24\t311\n2001:db8::1|a.b.c.example\n",
            "{\"cidr\": \"192.0.2.0/24\"}\n{\"cidr\": \"2001:db8::1\"}\n{\"type\": \"metadata\"}\n",
            r#"["192.0.2.0 - 192.0.2.255", "2001:db8::1"]"#,
            r#"{"version": "7", "prefixes": [{"ip": "192.0.2.0/24"}], "ipv6": ["2001:db8::1"]}"#,
        ] {
            for (name, bytes) in text::variants(list) {
                assert_eq!(parse(&bytes, ""), Ok(BTreeSet::from(expected)), "{name}: {list}");
            }
        }
    }

    #[test]
    fn an_error_page_and_an_empty_or_oversized_list_are_refused() {
        let long: String =
            (0..=NETWORKS_MAX as u32).map(|n| format!("{}\n", std::net::Ipv4Addr::from_bits(n))).collect();
        for (list, error) in [
            ("192.0.2.1\n<html>", "line 2: invalid network `<html>`"),
            ("192.0.2.1, 192.0.2.300", "invalid network `192.0.2.300`"),
            ("192.0.2.9-192.0.2.1", "invalid range"),
            ("192.0.2.9 - ::1", "invalid range"),
            ("Too many requests", "no network"),
            ("{\"cidr\": \"192.0.2.0/24\"}\n{\"cidr\": ", "invalid JSON"),
            ("# nothing\n", "no network"),
            (r#"{"error": "busy"}"#, "no network"),
            (long.as_str(), "more than 50000 networks"),
        ] {
            assert!(parse(list.as_bytes(), "").is_err_and(|message| message.contains(error)), "{error}");
        }
    }

    #[test]
    fn a_line_is_not_read_as_a_part_of_its_addresses() {
        for separator in RANGE_SEPARATORS {
            let line = format!("192.0.2.0 {separator} 192.0.2.255 office");
            assert_eq!(parse(line.as_bytes(), ""), parse(b"192.0.2.0/24", ""), "{line}");
        }
        for line in [
            "192.0.2.0,192.0.2.255,AU",
            "192.0.2.0 255.255.255.0 office",
            "192.0.2.0;192.0.2.255;AU",
            "192.0.2.1;198.51.100.300",
            "192.0.2.0 /24",
            "192.0.2.1, 198.51.100.*, 192.0.2.2",
            "192.0.2.1, 198.51.100.x",
            "192.0.2.1, 198.51.100/24",
        ] {
            assert!(parse(line.as_bytes(), "").is_err_and(|error| error.starts_with("line 1: ")), "{line}");
        }
    }

    #[test]
    fn a_range_has_exactly_its_addresses() {
        let networks = |range| format!("{:?}", entry(range).expect("a range"));
        assert_eq!(networks("192.0.2.1-192.0.2.4"), "[192.0.2.1/32, 192.0.2.2/31, 192.0.2.4/32]");
        assert_eq!(networks("240.0.0.0-255.255.255.255"), "[240.0.0.0/4]");
        assert_eq!(networks("::-ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff"), "[::/0]");
    }

    #[test]
    fn a_file_like_that_of_aws_loads_and_is_filtered() {
        let prefix = |n: u32| {
            let service = ["CLOUDFRONT", "S3"].get(n as usize / 100).unwrap_or(&"EC2");
            serde_json::json!({"ip_prefix": format!("10.{}.{}.0/24", n >> 8, n & 255), "service": service, "zone": n % 2, "tags": ["a"]})
        };
        let file = serde_json::json!({"resolver": "192.0.2.1", "prefixes": Vec::from_iter((0..17_000).map(prefix))})
            .to_string();
        let count = |filter| parse(file.as_bytes(), filter).map(|networks| networks.len());
        let filters = ["", "service=CloudFront", "service=S3&service=CLOUDFRONT", "service=S3&zone=1&tags=a"];
        assert_eq!(filters.map(count), [17_001, 100, 200, 50].map(Ok));
        assert!(count("servce=S3").is_err_and(|error| error.contains("matches the filter `servce=S3`")));
        assert!(parse(b"192.0.2.1", "service=S3").is_err_and(|error| error.contains("needs JSON")));
    }
}
