//! The NATS servers that carry Lobby's bus.

use std::path::PathBuf;
use std::time::Duration;

use percent_encoding::percent_decode_str;
use url::Url;

use super::lobby::positive_duration;
use super::{Reader, words};
use crate::input::ca_file::CaFile;
use crate::input::quote;

const PORT: u16 = 4222;

/// How to reach the bus.
pub(crate) struct NatsConfig {
    /// `nats://host:port` or `tls://host:port`, without credentials. At least one.
    pub(crate) servers: Vec<String>,
    pub(crate) credentials: Option<NatsCredentials>,
    pub(crate) ca_file: Option<CaFile>,
    pub(crate) subject: String,
    /// The interval between two announcements of a host.
    pub(crate) keep_alive: Duration,
}

/// The user information of a NATS URL.
#[derive(PartialEq, Eq)]
pub(crate) enum NatsCredentials {
    Token(String),
    Password { user: String, password: String },
}

pub(super) fn read(reader: &mut Reader<'_>) -> Option<NatsConfig> {
    let ca_file = reader.read("nats-ca", |text| Ok(PathBuf::from(text))).map(|path| reader.ca_file(&path));
    let subject = reader.value("nats-subject", subject);
    let keep_alive = reader.value("nats-keep-alive", positive_duration);
    let (servers, credentials) = reader.read("nats-url", urls)?;
    Some(NatsConfig { servers, credentials, ca_file, subject, keep_alive })
}

/// Errors never repeat a URL, because it may hold a password.
fn urls(text: &str) -> Result<(Vec<String>, Option<NatsCredentials>), String> {
    let (mut servers, mut shared) = (Vec::new(), None);
    for (index, word) in words(super::source::unquoted(text)).enumerate() {
        let (server, credentials) = url(word).map_err(|cause| {
            format!("URL {} is invalid: {cause}; write nats://[USER:PASSWORD@]HOST[:PORT], or tls://…", index + 1)
        })?;
        if shared.is_some() && credentials.is_some() && shared != credentials {
            return Err("the URLs have different credentials; use the same for all servers".to_owned());
        }
        shared = shared.or(credentials);
        servers.push(server);
    }
    if servers.is_empty() {
        return Err("there is no URL; write for example nats://127.0.0.1:4222".to_owned());
    }
    Ok((servers, shared))
}

fn url(text: &str) -> Result<(String, Option<NatsCredentials>), String> {
    let text = if text.contains("://") { text.to_owned() } else { format!("nats://{text}") };
    let url = Url::parse(&text).map_err(|error| error.to_string())?;
    if !["nats", "tls"].contains(&url.scheme()) {
        return Err(format!("the scheme {} is not supported", quote(url.scheme())));
    }
    if !["", "/"].contains(&url.path()) || url.query().is_some() || url.fragment().is_some() {
        return Err("it has a path or a query (percent-encode `/`, `?` and `#` in a password)".to_owned());
    }
    let host = url.host_str().filter(|host| !host.is_empty()).ok_or("it has no host")?;
    let decode = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let credentials = match (url.username(), url.password()) {
        ("", None) => None,
        (token, None) => Some(NatsCredentials::Token(decode(token))),
        (user, Some(password)) => Some(NatsCredentials::Password { user: decode(user), password: decode(password) }),
    };
    Ok((format!("{}://{host}:{}", url.scheme(), url.port().unwrap_or(PORT)), credentials))
}

fn subject(text: &str) -> Result<String, String> {
    let is_token = |token: &str| {
        !["", "*", ">"].contains(&token) && !token.contains(|c: char| c.is_whitespace() || c.is_control())
    };
    if text.split('.').all(is_token) {
        Ok(text.to_owned())
    } else {
        Err(format!("invalid subject {}: write words separated by dots, without spaces or wildcards", quote(text)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_taken_out_of_the_urls() {
        let (servers, credentials) = urls("tls://ops:p%40ss@a.example, [::1]:4333").expect("valid");
        assert_eq!(servers, ["tls://a.example:4222", "nats://[::1]:4333"]);
        assert!(credentials == Some(NatsCredentials::Password { user: "ops".into(), password: "p@ss".into() }));
        assert!(urls("s3cret@a.example").expect("valid").1 == Some(NatsCredentials::Token("s3cret".into())));
    }

    #[test]
    fn errors_do_not_repeat_the_password() {
        for (text, cause) in [
            ("redis://ops:s3cret@a.example", "`redis` is not supported"),
            ("nats://ops:s3cret@a.example:99999", "invalid port"),
            ("nats://ops:1/s3cret@a.example", "percent-encode"),
            ("ops:s3cret@a.example,ops:other@b.example", "different credentials"),
            (",", "no URL"),
        ] {
            let error = urls(text).err().expect(text);
            assert!(error.contains(cause) && !error.contains("s3cret"), "{error}");
        }
    }

    #[test]
    fn a_subject_has_no_wildcards_or_spaces() {
        assert!(subject("lobby.discovery").is_ok());
        for text in ["lobby.*", "lobby.>", "a b", "a..b"] {
            assert!(subject(text).is_err(), "{text}");
        }
    }
}
