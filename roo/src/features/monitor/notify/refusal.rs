//! The reason that a notification service gives for a refusal, without the secrets of the `--notify` URL.

use std::time::Duration;

use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use url::Url;

use crate::input::printable;

const TIMEOUT: Duration = Duration::from_secs(2);
const BODY_BYTES_MAX: usize = 16 * 1024;
const REASON_CHARS_MAX: usize = 300;
/// Shorter parts of a URL are words such as `api` or `message`, which the reason may need.
const SECRET_BYTES_MIN: usize = 8;

/// The start of the response body on one line. `None` if the body is empty, too large or too slow.
pub(super) async fn reason(body: Incoming, url: &Url) -> Option<String> {
    let body = tokio::time::timeout(TIMEOUT, Limited::new(body, BODY_BYTES_MAX).collect()).await.ok()?.ok()?;
    let text = redact(&String::from_utf8_lossy(&body.to_bytes()), url);

    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let start: String = line.chars().take(REASON_CHARS_MAX).collect();
    (!start.is_empty()).then(|| printable(&start))
}

/// Error pages often quote the request, as in `Cannot POST /hooks/TOKEN`.
fn redact(text: &str, url: &Url) -> String {
    let query = url.query().unwrap_or_default();
    let whole = [url.path(), query, url.password().unwrap_or_default()].into_iter().filter(|part| part.len() > 1);
    let parts = url.path().split('/').chain(query.split(['&', '='])).chain([url.username()]);
    let secrets = whole.chain(parts.filter(|part| part.len() >= SECRET_BYTES_MIN));

    secrets.fold(text.to_owned(), |text, secret| text.replace(secret, "[redacted]"))
}
