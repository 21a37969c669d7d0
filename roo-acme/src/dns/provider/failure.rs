//! Turns the error of a provider's API into a message that has advice and no credentials.

use std::ops::Range;

use dns_update::Error;

use crate::error::OrderErrorKind::{self, DnsCredentials, DnsProvider, DnsZone};

/// Any part of a credential with this many bytes is removed: a response may be cut off, or quote it with escapes.
const PART_BYTES: usize = 8;

/// The kind of the error, and a message with what has happened and what to do.
pub(super) fn describe(error: &Error, credentials: &[String]) -> (OrderErrorKind, String) {
    let text = match error {
        Error::Api(text) | Error::Response(text) => text.clone(),
        other => other.to_string(),
    };
    let (kind, advice) = advice(error, &text);
    (kind, format!("{}; {advice}", redact(&text, credentials)))
}

/// The library reports most statuses only in its text. Route 53's texts begin with a code.
fn advice(error: &Error, text: &str) -> (OrderErrorKind, &'static str) {
    let status = text.split_once("HTTP ").and_then(|(_, rest)| rest.get(..3)?.parse::<u16>().ok());
    match (error, status, text.split(':').next().unwrap_or_default()) {
        (_, Some(409 | 423), _) | (_, _, "PriorRequestNotComplete") => {
            (DnsProvider, "another change to the zone is in the way, and Roo will try again")
        }
        (_, Some(429), _) | (_, _, "Throttling") => {
            (DnsProvider, "the provider's rate limit is reached, and Roo will try again")
        }
        (_, Some(408 | 500..), _) | (_, _, "ServiceUnavailable" | "InternalFailure") => {
            (DnsProvider, "the provider's API is failing, and Roo will try again")
        }
        _ if text.contains("error sending request") => {
            (DnsProvider, "check that this node can reach the API, and HTTPS_PROXY")
        }
        (Error::NotFound, ..) | (_, Some(404), _) => (DnsZone, "check that the account has this zone"),
        (_, None, _) if says_zone_is_missing(text) => {
            (DnsZone, "check that the account has this zone, and that the credentials may edit it")
        }
        (Error::Response(_) | Error::Serialize(_) | Error::Parse(_), None, _) => (DnsProvider, "Roo will try again"),
        _ => (DnsCredentials, "check that the credentials are valid and may edit this zone"),
    }
}

/// Each client of the library has its own words, such as "Linode domain shop.example not found", or "No IONOS zone found".
fn says_zone_is_missing(text: &str) -> bool {
    let text = text.to_ascii_lowercase();
    let names_zone = ["zone", "domain", "dns record"].iter().any(|word| text.contains(word));
    let phrases = ["not found", "found for", "zone matches"];
    names_zone && phrases.iter().any(|phrase| text.contains(phrase))
}

/// `text` on one line, without credentials, the queries of URLs, and what follows an HTTP authentication scheme.
pub(super) fn redact(text: &str, credentials: &[String]) -> String {
    let bytes = text.as_bytes();
    let mut is_hidden = vec![false; bytes.len()];
    let word_from = |start: usize| -> Range<usize> {
        start..text[start..].find([' ', '"', ')', '\n']).map_or(text.len(), |length| start + length)
    };

    for (start, _) in text.match_indices("://") {
        let url = word_from(start);
        if let Some(query) = text[url.clone()].find('?') {
            is_hidden[start + query + 1..url.end].fill(true);
        }
    }
    for (start, scheme) in text.match_indices("Basic ").chain(text.match_indices("Bearer ")) {
        is_hidden[word_from(start + scheme.len())].fill(true);
    }

    let form_encoded = |text: &str| form_urlencoded::byte_serialize(text.as_bytes()).collect::<String>();
    let spellings = credentials.iter().flat_map(|credential| [credential.clone(), form_encoded(credential)]);
    for credential in spellings.filter(|credential| !credential.is_empty()) {
        let length = credential.len().min(PART_BYTES);
        for (start, part) in bytes.windows(length).enumerate() {
            if credential.as_bytes().windows(length).any(|known| known == part) {
                is_hidden[start..start + length].fill(true);
            }
        }
    }

    let mut redacted = String::new();
    for (index, character) in text.char_indices() {
        if !is_hidden[index] {
            redacted.push(if character.is_control() { ' ' } else { character });
        } else if !redacted.ends_with("[redacted]") {
            redacted.push_str("[redacted]");
        }
    }
    redacted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_zone_is_recognised_in_the_words_of_each_client() {
        for text in [
            "DNS Record a.shop.example not found",
            "Linode domain shop.example not found",
            "No data found for domain: shop.example",
            "No Yandex Cloud DNS zone matches origin shop.example",
            "Infomaniak: no managed DNS zone found for 'shop.example'",
        ] {
            assert_eq!(describe(&Error::Api(text.to_owned()), &[]).0, DnsZone, "{text}");
        }
        assert_eq!(describe(&Error::Api("API key not found".to_owned()), &[]).0, DnsCredentials);
    }

    #[test]
    fn credentials_are_removed_in_every_spelling() {
        let credentials = ["0123456789abcdef".to_owned(), "pä ß&".to_owned()];
        for (text, expected) in [
            ("token 0123456789abcdef is\nunknown", "token [redacted] is unknown"),
            ("cut off at 012345678", "cut off at [redacted]"),
            ("password=p%C3%A4+%C3%9F%26&user=a, pä ß&", "password=[redacted]&user=a, [redacted]"),
            (
                "error for url (https://api.example/a?sid=x): refused",
                "error for url (https://api.example/a?[redacted]): refused",
            ),
            (r#"{"authorization":"Basic dTpw"}"#, r#"{"authorization":"Basic [redacted]"}"#),
        ] {
            assert_eq!(redact(text, &credentials), expected);
        }
    }
}
