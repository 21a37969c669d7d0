//! The session cookie (RFC 6265).

use axum::http::header::{COOKIE, SET_COOKIE};
use axum::http::{HeaderMap, HeaderValue};

use crate::api::server::Client;

/// The cookie's name, and its attributes besides `Max-Age`. Browsers accept `Secure` cookies only over HTTPS. The
/// prefix `__Host-` keeps sibling domains from setting the cookie.
fn form(client: Client) -> (&'static str, &'static str) {
    match client.at_dashboard_host || client.over_tls {
        true => ("__Host-roo-session", "Path=/; HttpOnly; SameSite=Strict; Secure"),
        false => ("roo-session", "Path=/; HttpOnly; SameSite=Strict"),
    }
}

/// The value that a request carries.
pub(crate) fn value(client: Client, request: &HeaderMap) -> Option<&[u8]> {
    let (name, _) = form(client);
    // As bytes: another application's cookie need not be ASCII.
    let mut pairs = request.get_all(COOKIE).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    pairs.find_map(|pair| pair.trim_ascii().strip_prefix(name.as_bytes())?.strip_prefix(b"="))
}

/// The header that sets the cookie for so many seconds.
pub(crate) fn set(client: Client, value: &str, seconds: i64) -> HeaderMap {
    let (name, attributes) = form(client);
    let cookie = HeaderValue::try_from(format!("{name}={value}; Max-Age={seconds}; {attributes}"));
    cookie.into_iter().map(|cookie| (SET_COOKIE, cookie)).collect()
}

/// The header that removes the cookie.
pub(crate) fn remove(client: Client) -> HeaderMap {
    set(client, "", 0)
}
