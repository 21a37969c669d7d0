//! The host name checks that 0.6.0 exported. Each error is the reason why the name is invalid.

use std::net::Ipv4Addr;

use roo_route::{HostName, HostPattern, NameError};

const BAD_CHARACTER: &str = "it may contain letters, digits, '-', '_' and '.' only";
const EMPTY_LABEL: &str = "a part between the dots is empty";

/// Validates a host without a port, which may start with `*.`. Returns it in lower case and A-label form, without a trailing dot.
#[deprecated(note = "use roo_route::HostPattern::parse")]
pub fn normalize_host(host: &str) -> Result<String, &'static str> {
    let host = HostPattern::parse(host).map_err(reason)?.to_string();

    let ends_in_number = host.bytes().rev().take_while(|byte| *byte != b'.').all(|byte| byte.is_ascii_digit());
    if ends_in_number && host.parse::<Ipv4Addr>().is_err() {
        return Err("it ends in a number but is not an IP address");
    }

    Ok(host)
}

/// Checks an ASCII host name without a trailing dot.
#[deprecated(note = "use roo_route::HostName::parse")]
pub fn check_name(name: &str) -> Result<(), &'static str> {
    if !name.is_ascii() {
        return Err(BAD_CHARACTER);
    }
    if name.ends_with('.') {
        return Err(EMPTY_LABEL);
    }

    HostName::parse(name).map(drop).map_err(reason)
}

fn reason(error: NameError) -> &'static str {
    match error {
        NameError::Empty => EMPTY_LABEL,
        NameError::TooLong => "it is longer than 253 characters",
        NameError::LabelLength { label } if label.is_empty() => EMPTY_LABEL,
        NameError::LabelLength { .. } => "a part between the dots is longer than 63 characters",
        NameError::Hyphen { .. } => "a part between the dots starts or ends with '-'",
        NameError::Character { .. } => BAD_CHARACTER,
        NameError::Idna { .. } => "it is not a valid internationalised domain name",
    }
}

#[cfg(test)]
#[allow(deprecated)]
mod tests {
    use super::*;

    #[test]
    fn the_released_functions_accept_and_refuse_the_same_names() {
        assert_eq!(normalize_host("*.Bücher.example.").as_deref(), Ok("*.xn--bcher-kva.example"));
        assert_eq!(normalize_host("10.0.0.1").as_deref(), Ok("10.0.0.1"));
        for host in ["", "*", "8080", "10.0.0.256", "a.*.example", "[::1]", "-a.example"] {
            assert!(normalize_host(host).is_err(), "{host}");
        }

        assert_eq!(check_name("My_App.1"), Ok(()));
        for name in ["a.example.", "bücher.example", "*.example", "a..example"] {
            assert!(check_name(name).is_err(), "{name}");
        }
    }
}
