//! The key of a rule: origin, path prefix and name.

use std::fmt::{self, Write};
use std::str::FromStr;
use std::sync::{Arc, LazyLock};

use crate::origin::{Origin, OriginError, Scheme};
use crate::parse::shortened;
use crate::stream::Transport;

/// Identifies one rule. `Display` gives the canonical form, which `FromStr` reads:
///
/// ```text
/// shop.example:https             the path /
/// shop.example:https/api/        /api and everything below it
/// shop.example:https/api/;beta   a named rule of the same prefix
/// *:5432:tcp                     every TCP connection to a port
/// db.example:443:tcp             TLS connections with this SNI
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RuleKey {
    /// Host, port and scheme.
    pub origin: Origin,
    /// The paths that the rule is for.
    pub path: PathPrefix,
    /// Tells apart several rules of one prefix; `None` for the plain rule.
    pub name: Option<RuleName>,
    /// Set for a TCP or UDP rule. Its origin always has a port, and its scheme only says whether clients come over TLS.
    pub transport: Option<Transport>,
}

impl RuleKey {
    /// Reads what people type: a key, a URL, `shop.example/api` without a scheme, or Docker's `5432/tcp`.
    ///
    /// # Errors
    ///
    /// The part that is not valid.
    pub fn parse_typed(text: &str, default_scheme: Scheme) -> Result<RuleKey, RuleKeyError> {
        RuleKey::parse_docker_port(text.trim()).unwrap_or_else(|| RuleKey::parse(text, Some(default_scheme)))
    }

    fn parse(text: &str, default_scheme: Option<Scheme>) -> Result<RuleKey, RuleKeyError> {
        let text = text.trim();
        if let Some(stream) = RuleKey::parse_stream(text) {
            return stream;
        }
        let host_start = text.find('/').filter(|at| text[..*at].ends_with(':') && text[*at..].starts_with("//"));
        let host_start = host_start.map_or(0, |at| at + 2);
        let host_end = text[host_start..].find(['/', ';']).map_or(text.len(), |at| host_start + at);
        let (origin, rest) = text.split_at(host_end);
        let origin = match (origin.parse(), default_scheme) {
            (Err(OriginError::SchemeMissing), Some(scheme)) => format!("{origin}:{scheme}").parse(),
            (parsed, _) => parsed,
        };
        let (path, name) = rest.split_once(';').map_or((rest, None), |(path, name)| (path, Some(name)));
        Ok(RuleKey { origin: origin?, path: path.parse()?, name: name.map(str::parse).transpose()?, transport: None })
    }

    /// Whether the key is only an origin.
    pub fn is_root(&self) -> bool {
        self.path.is_root() && self.name.is_none()
    }
}

impl From<Origin> for RuleKey {
    fn from(origin: Origin) -> RuleKey {
        RuleKey { origin, path: PathPrefix::root(), name: None, transport: None }
    }
}

impl FromStr for RuleKey {
    type Err = RuleKeyError;

    fn from_str(text: &str) -> Result<RuleKey, RuleKeyError> {
        RuleKey::parse(text, None)
    }
}

impl fmt::Display for RuleKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some((transport, port)) = self.stream_port() {
            return write!(f, "{}:{port}:{transport}", self.origin.host);
        }
        match &self.name {
            Some(name) => write!(f, "{}{};{name}", self.origin, self.path),
            None if self.path.is_root() => write!(f, "{}", self.origin),
            None => write!(f, "{}{}", self.origin, self.path),
        }
    }
}

/// Whole path segments, with a `/` at both ends. Unreserved characters are decoded, and other escapes are in upper case.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PathPrefix(Arc<str>);

impl PathPrefix {
    /// `/`: all paths.
    pub fn root() -> PathPrefix {
        static ROOT: LazyLock<PathPrefix> = LazyLock::new(|| PathPrefix("/".into()));
        ROOT.clone()
    }

    /// Whether this is `/`.
    pub fn is_root(&self) -> bool {
        self.0.len() == 1
    }

    /// `/` or `/api/`.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Empty or `/api`.
    pub fn without_final_slash(&self) -> &str {
        &self.0[..self.0.len() - 1]
    }
}

impl FromStr for PathPrefix {
    type Err = RuleKeyError;

    /// The slashes at both ends are optional.
    fn from_str(text: &str) -> Result<PathPrefix, RuleKeyError> {
        let text = text.trim();
        let mut path = text.to_owned();
        if !path.starts_with('/') {
            path.insert(0, '/');
        }
        if !path.ends_with('/') {
            path.push('/');
        }
        Ok(if path == "/" { PathPrefix::root() } else { PathPrefix(canonical_path(&path)?.into()) })
    }
}

impl fmt::Display for PathPrefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The name of a rule: 1 to 128 letters, digits and `-_.`, in lower case.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct RuleName(Arc<str>);

impl RuleName {
    /// The name.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for RuleName {
    type Err = RuleKeyError;

    fn from_str(text: &str) -> Result<RuleName, RuleKeyError> {
        checked_name(text, "-_.").map(RuleName)
    }
}

impl fmt::Display for RuleName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Why a text is not a rule key, or a part of one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RuleKeyError {
    /// The origin does not parse.
    #[error(transparent)]
    Origin(#[from] OriginError),
    /// The path cannot be matched unambiguously.
    #[error("the path {path:?} is not valid: {fix}")]
    Path {
        /// The path as found.
        path: String,
        /// What to write instead.
        fix: &'static str,
    },
    /// The key of a TCP or UDP rule has a part that it must not have, or lacks its port.
    #[error("a {transport} route {why}: write a key such as *:5432:{transport}")]
    Stream {
        /// The key's scheme.
        transport: Transport,
        /// What is wrong.
        why: &'static str,
    },
    /// The name of a rule or a policy does not parse.
    #[error("the name {name:?} is not valid: use 1 to 128 letters, digits and {punctuation}, not starting with a dot")]
    Name {
        /// The name as found.
        name: String,
        /// The other characters that are allowed.
        punctuation: &'static str,
    },
}

const PATH_BYTES_MAX: usize = 512;
const NAME_BYTES_MAX: usize = 128;

pub(crate) fn checked_name(text: &str, punctuation: &'static str) -> Result<Arc<str>, RuleKeyError> {
    let name = text.trim();
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || punctuation.contains(c);
    if name.is_empty() || name.len() > NAME_BYTES_MAX || name.starts_with('.') || !name.chars().all(is_allowed) {
        return Err(RuleKeyError::Name { name: shortened(text), punctuation });
    }
    Ok(name.to_ascii_lowercase().into())
}

/// The spelling in which rules hold a path that starts with `/`. Refuses what upstreams read in different ways.
pub(crate) fn canonical_path(text: &str) -> Result<String, RuleKeyError> {
    let error = |fix| RuleKeyError::Path { path: shortened(text), fix };
    let (mut path, mut rest) = (String::new(), text.as_bytes());
    while let Some((byte, is_escaped, after)) = next_byte(rest) {
        rest = after;
        match (byte, is_escaped) {
            (b'*', false) => {
                return Err(error("remove the *; a prefix covers all paths below it, and match.regex takes patterns"));
            }
            (b'?' | b'#', false) => return Err(error("remove the query or fragment; match.query matches a query")),
            (b' ', false) => return Err(error("write a space as %20")),
            (b'%', false) => return Err(error("% must be followed by two hexadecimal digits")),
            (b'\\' | b';' | 0..0x20 | 0x7f, _) | (b'/' | b'%', true) => {
                return Err(error(
                    "remove \\, ;, %2F, %25 and control characters, which servers read in different ways",
                ));
            }
            _ => push_canonical(&mut path, byte, is_escaped),
        }
    }
    if path.contains("//") || path.split('/').any(|segment| matches!(segment, "." | "..")) {
        return Err(error("remove empty, . and .. segments"));
    }
    if path.len() > PATH_BYTES_MAX {
        return Err(error("use at most 512 bytes"));
    }
    Ok(path)
}

/// The first byte of a path, whether it was percent-encoded, and the rest.
pub fn next_byte(path: &[u8]) -> Option<(u8, bool, &[u8])> {
    let digit = |byte: &u8| char::from(*byte).to_digit(16);
    if let [b'%', high, low, rest @ ..] = path
        && let (Some(high), Some(low)) = (digit(high), digit(low))
    {
        return Some(((high * 16 + low) as u8, true, rest));
    }
    path.split_first().map(|(byte, rest)| (*byte, false, rest))
}

/// Appends a byte as RFC 3986 §6.2.2 normalizes it. Bytes that are not visible ASCII are always encoded.
pub fn push_canonical(path: &mut String, byte: u8, is_escaped: bool) {
    let is_unreserved = byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_' | b'~');
    if is_unreserved || !is_escaped && byte.is_ascii_graphic() {
        path.push(char::from(byte));
    } else {
        let _ = write!(path, "%{byte:02X}");
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn typed_keys_become_canonical() {
        for (typed, canonical) in [
            ("shop.example", "shop.example:https"),
            ("Shop.Example/", "shop.example:https"),
            ("shop.example/api", "shop.example:https/api/"),
            ("shop.example:8443/api;Beta", "shop.example:8443:https/api/;beta"),
            ("shop.example;beta", "shop.example:https/;beta"),
            ("shop.example:http/API/v1/", "shop.example:http/API/v1/"),
            ("http://shop.example:80/a:b", "shop.example:http/a:b/"),
            ("*.example/%61%20b/caf\u{e9}/%c3%a9", "*.example:https/a%20b/caf%C3%A9/%C3%A9/"),
        ] {
            let key = RuleKey::parse_typed(typed, Scheme::Https).unwrap();
            assert_eq!(key.to_string(), canonical);
            assert_eq!(canonical.parse(), Ok(key));
        }
    }

    #[test]
    fn errors_name_the_fix() {
        for (text, fix) in [
            ("shop.example/api", "scheme is missing"),
            ("[::1]", "IPv6"),
            ("http://[::1]:8080/a", "IPv6"),
            ("2001:db8::1:https", "IPv6"),
            ("[::1]:443:tcp", "IPv6"),
            ("a:https/api/*", "remove the *"),
            ("a:https/a?b", "match.query"),
            ("a:https/a/../b", ".. segments"),
            ("a:https/a/%2e/b", ".. segments"),
            ("a:https//a", "empty"),
            ("a:https/a%2Fb", "%2F"),
            ("a:https/a%", "hexadecimal"),
            ("a:https/a/;", "1 to 128"),
            ("a:https/a;b/c", "1 to 128"),
            (&format!("a:https/{}", "a".repeat(511)), "512"),
        ] {
            let message = text.parse::<RuleKey>().unwrap_err().to_string();
            assert!(message.contains(fix), "{text}: {message}");
        }
    }

    proptest! {
        #[test]
        fn the_canonical_form_parses_to_the_same_key(rest in "[/a-c;.%2-6:\u{e9}]{0,16}") {
            if let Ok(key) = format!("a.example:https{rest}").parse::<RuleKey>() {
                prop_assert_eq!(key.to_string().parse(), Ok(key));
            }
        }
    }
}
