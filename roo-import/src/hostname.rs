//! Validates and normalizes host names. Each error is the reason why the name is invalid.

use std::net::Ipv4Addr;

const NAME_BYTES_MAX: usize = 253;
const LABEL_BYTES_MAX: usize = 63;

/// Validates a host without a port, which may start with `*.`. Returns it in lower case and A-label form, without a trailing dot.
pub fn normalize_host(host: &str) -> Result<String, &'static str> {
    if host.starts_with('[') || host.contains(':') {
        return Err("an IPv6 address cannot be used as a host");
    }
    let (star, name) = host.strip_prefix("*.").map_or(("", host), |name| ("*.", name));
    if name.contains('*') {
        return Err("a wildcard (*) is allowed only as the first label");
    }
    let name = ascii_name(name.strip_suffix('.').unwrap_or(name))?;
    check_name(&name)?;
    // A name whose last part is a number is meant as an address, and then must be one.
    let numeric = name.rsplit('.').next().is_some_and(|last| last.bytes().all(|byte| byte.is_ascii_digit()));
    if numeric && (!star.is_empty() || name.parse::<Ipv4Addr>().is_err()) {
        return Err("it ends in a number but is not an IP address");
    }
    Ok(format!("{star}{name}"))
}

fn ascii_name(name: &str) -> Result<String, &'static str> {
    if name.is_ascii() {
        return Ok(name.to_ascii_lowercase());
    }
    match url::Host::parse(name) {
        Ok(url::Host::Domain(name)) => Ok(name),
        _ => Err("it is not a valid internationalised domain name"),
    }
}

/// Checks a host name: labels of letters, digits, `-` and `_` within the lengths of RFC 1035 §2.3.4.
pub fn check_name(name: &str) -> Result<(), &'static str> {
    if name.len() > NAME_BYTES_MAX {
        return Err("it is longer than 253 characters");
    }
    for label in name.split('.') {
        if label.is_empty() {
            return Err("a part between the dots is empty");
        }
        if label.len() > LABEL_BYTES_MAX {
            return Err("a part between the dots is longer than 63 characters");
        }
        if label.starts_with('-') || label.ends_with('-') {
            return Err("a part between the dots starts or ends with '-'");
        }
        if !label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_') {
            return Err("it may contain letters, digits, '-', '_' and '.' only");
        }
    }
    Ok(())
}
