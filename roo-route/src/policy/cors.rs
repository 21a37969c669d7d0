//! `cors`: cross-origin requests.

use std::time::Duration;

use http::{HeaderName, Method};

use crate::input::{Input, Result};
use crate::parsed::Parsed;
use crate::view::View;

/// Cross-origin resource sharing. `*` is valid in each list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cors {
    /// Origins such as `https://app.example`, in lower case.
    pub origins: Vec<String>,
    /// The allowed methods; all if empty.
    pub methods: Vec<Method>,
    /// The allowed request headers; all if empty.
    pub headers: Vec<HeaderName>,
    /// The response headers that scripts may read.
    pub expose_headers: Vec<HeaderName>,
    /// Whether requests may carry cookies and credentials.
    pub credentials: bool,
    /// How long a browser may cache a preflight.
    pub max_age: Option<Duration>,
}

impl Cors {
    /// Whether `origins` covers this value of an `Origin` header.
    pub fn allows(&self, origin: &str) -> bool {
        self.origins.iter().any(|pattern| pattern == "*" || matches(pattern, origin))
    }
}

impl View for Cors {
    fn read(parsed: &Parsed) -> Option<Cors> {
        Some(Cors {
            origins: parsed.get("origins")?,
            methods: parsed.get("methods")?,
            headers: parsed.get("headers")?,
            expose_headers: parsed.get("expose_headers")?,
            credentials: parsed.get("credentials")?,
            max_age: parsed.get("max_age")?,
        })
    }

    fn write(&self) -> Parsed {
        Parsed::object([
            ("origins", self.origins.write()),
            ("methods", self.methods.member()),
            ("headers", self.headers.member()),
            ("expose_headers", self.expose_headers.member()),
            ("credentials", self.credentials.member()),
            ("max_age", self.max_age.member()),
        ])
    }
}

pub(crate) fn check(input: &Input<'_>, cors: &Parsed) -> Result<()> {
    // Any page can get the origin `null`, by a sandboxed frame.
    match ["*", "null"].into_iter().find(|open| cors["origins"].items().contains(&(*open).into())) {
        Some(open) if cors["credentials"].is_on() => {
            let fault = format!("has {open} while cors.credentials is true: list the origins");
            Err(input.member("origins", input.value).fault(fault))
        }
        _ => Ok(()),
    }
}

/// Any header may be named, also one that only Roo sets.
pub(crate) fn header(input: &Input<'_>) -> Result<Parsed> {
    Ok(input.header_name(input.text()?)?.write())
}

/// The `*` of `https://*.shop.example` stands for one or more labels, and that of `:*` for any port or none.
fn matches(pattern: &str, origin: &str) -> bool {
    if let Some(pattern) = pattern.strip_suffix(":*") {
        let bare = origin.rsplit_once(':').filter(|(_, port)| port.parse::<u16>().is_ok());
        return matches(pattern, bare.map_or(origin, |(bare, _)| bare));
    }
    let Some((scheme, domain)) = pattern.split_once('*') else { return pattern.eq_ignore_ascii_case(origin) };
    let labels = origin.strip_prefix(scheme).and_then(|rest| rest.strip_suffix(domain)).unwrap_or_default();
    !labels.is_empty() && labels.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
}

pub(crate) fn origin(input: &Input<'_>) -> Result<Parsed> {
    let text = input.text()?.trim().trim_end_matches('/').to_ascii_lowercase();
    let is_name = |name: &str| !name.is_empty() && name.chars().all(|c| c.is_ascii_graphic() && !"/*?#@".contains(c));
    let (scheme, host) = text.split_once("://").unwrap_or_default();
    let host = host.strip_suffix(":*").unwrap_or(host);
    if text != "*" && text != "null" && !(is_name(scheme) && is_name(host.strip_prefix("*.").unwrap_or(host))) {
        return Err(input.error("write an origin such as https://app.example or https://*.app.example, or *"));
    }
    // Browsers leave out the default port.
    let default_port = match scheme {
        "http" => text.strip_suffix(":80"),
        "https" => text.strip_suffix(":443"),
        _ => None,
    };
    Ok(default_port.unwrap_or(&text).into())
}
