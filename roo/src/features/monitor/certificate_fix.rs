//! The fix for a certificate that the CA did not issue, chosen by the kinds of its errors.

use std::net::IpAddr;

use roo_acme::{Attempts, Challenge, OrderErrorKind as Kind};
use roo_route::ShellWord;

pub(super) fn of(name: &str, attempts: Option<&Attempts>) -> String {
    let show = format!("`roo cert show {}` has the details", ShellWord(name));
    let renew = format!("`roo cert renew {}` orders it at once", ShellWord(name));

    let errors = attempts.map_or(&[][..], |attempts| &attempts.error_kinds);
    let addresses = attempts.map(Attempts::addresses).unwrap_or_default();
    let is_of_setting = errors.first().is_some_and(|(_, kind)| of_setting(*kind).is_some());

    match of_errors(errors, &addresses) {
        Some(advice) if is_of_setting => {
            format!("{advice}. A restart with changed settings orders the certificate; after another fix, {renew}")
        }
        Some(advice) => format!("{advice}; then {renew}, and {show}"),
        None => format!("{show}; after a fix, {renew}"),
    }
}

/// The advice for the first of `errors`. `addresses` are those of the name, if they are known.
fn of_errors(errors: &[(Option<Challenge>, Kind)], addresses: &[IpAddr]) -> Option<String> {
    let ((challenge, kind), others) = errors.split_first()?;
    let advice = of_setting(*kind).map(str::to_owned).or_else(|| of_validation(*challenge, *kind, addresses))?;

    // These errors are normal for a name whose zone is at another provider. Only the user knows whether that is intended.
    if matches!(kind, Kind::DnsZone | Kind::DnsProvider)
        && let Some(alternative) = of_errors(others, addresses)
    {
        return Some(format!("{advice}. If this name should not use dns-01, the cause is that {alternative}"));
    }
    Some(advice)
}

/// The advice for an error that Roo's settings can cause.
pub(super) fn of_setting(kind: Kind) -> Option<&'static str> {
    Some(match kind {
        Kind::DnsCredentials => {
            "the DNS provider refuses the change: correct the token or key for --acme-dns and restart Roo, or allow \
             these credentials to edit the zone"
        }
        Kind::DnsZone => {
            "the DNS provider does not have the name's zone: add the zone there, or correct --acme-dns and its \
             credentials and restart Roo"
        }
        Kind::DnsProvider => {
            "the DNS provider did not write the TXT record: follow the dns-01 error, and check --acme-dns and the \
             provider's status"
        }
        Kind::Resolver => {
            "this node's DNS resolver cannot look up the name's zone: check the name's spelling, or set \
             --acme-resolver to a public resolver and restart Roo"
        }
        Kind::TxtNotPublished => {
            "the zone's name servers do not return the TXT record: set --acme-dns to the provider that runs those \
             servers, and restart Roo. If they are your LAN's servers, set --acme-resolver to a public resolver. If \
             the provider is only slow, raise --acme-dns-wait"
        }
        Kind::TxtMissed => {
            "the CA did not find the TXT record: check that the provider in --acme-dns serves the public zone. If the \
             provider is slow, set a longer --acme-dns-delay and restart Roo"
        }
        Kind::ExternalAccount => "set --acme-eab to a valid key ID and HMAC key from this CA, and restart Roo",
        Kind::Contact => "set --acme-email to an address that this CA accepts, and restart Roo",
        Kind::Profile => {
            "set --acme-profile to a profile that this CA offers, and restart Roo. `--acme-profile URL=PROFILE` \
             applies to one CA only"
        }
        Kind::CaUnreachable => {
            "check the CA's status page, and that this node can reach the CA. If the URL in --acme-directory is \
             wrong, or a private CA needs --acme-ca-file, correct that and restart Roo"
        }
        _ => return None,
    })
}

/// The advice for an error in the name's DNS records, or on the CA's way to Roo.
fn of_validation(challenge: Option<Challenge>, kind: Kind, addresses: &[IpAddr]) -> Option<String> {
    let port = if challenge == Some(Challenge::TlsAlpn01) { 443 } else { 80 };
    let records = address_check(addresses);

    Some(match kind {
        Kind::Caa => "a CAA record forbids this CA: add the CA to that DNS record".to_owned(),
        Kind::NameLookup => "the CA cannot look up the name: check its DNS records".to_owned(),
        Kind::Connection => {
            format!("the CA cannot reach port {port}: check the firewall, port forwarding, and {records}")
        }
        Kind::WrongResponse => format!("another server has answered the CA: check {records}"),
        _ => return None,
    })
}

fn address_check(addresses: &[IpAddr]) -> String {
    match (addresses.iter().find(|address| address.is_ipv6()), addresses) {
        (Some(address), _) => {
            format!("that the name's records point to Roo, above all the AAAA record {address}, which CAs try first")
        }
        (None, [address]) => format!("that the A record {address} points to Roo"),
        (None, _) => "that the name's A and AAAA records point to Roo".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use roo_acme::Challenge::{Dns01, Http01, TlsAlpn01};

    use super::*;

    #[test]
    fn the_first_error_decides_the_fix() {
        for (challenge, kind, start) in [
            (Http01, Kind::Connection, "the CA cannot reach port 80"),
            (Http01, Kind::WrongResponse, "another server"),
            (Http01, Kind::NameLookup, "the CA cannot look up"),
            (Dns01, Kind::Caa, "a CAA record"),
            (Dns01, Kind::DnsCredentials, "the DNS provider refuses"),
        ] {
            let fix = of_errors(&[(Some(challenge), kind), (Some(TlsAlpn01), Kind::Connection)], &[]).expect("a fix");
            assert!(fix.starts_with(start) && !fix.contains("443"), "{fix}");
        }
    }

    #[test]
    fn a_name_outside_the_providers_zones_gets_both_fixes() {
        let errors = [(Some(Dns01), Kind::DnsZone), (Some(TlsAlpn01), Kind::Connection)];
        let fix = of_errors(&errors, &[]).expect("a fix");
        assert!(fix.contains("add the zone") && fix.contains("cannot reach port 443"), "{fix}");
    }
}
