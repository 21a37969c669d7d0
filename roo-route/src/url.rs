//! The URL of a service that Roo calls itself.

use std::fmt;
use std::str::FromStr;

use crate::destination::{Destination, DestinationError};

/// A destination with an exact path and query, such as `http://auth.service.roo/verify/?group=staff`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ServiceUrl {
    /// The server. Its `path` is empty.
    pub destination: Destination,
    /// Starts with `/`. A final slash is kept.
    pub path_and_query: String,
}

impl FromStr for ServiceUrl {
    type Err = DestinationError;

    fn from_str(text: &str) -> Result<ServiceUrl, DestinationError> {
        let text = text.trim();
        if text.len() > URL_BYTES_MAX {
            return Err(DestinationError::TooLong);
        }
        let (base, query) = text.split_at(text.find('?').unwrap_or(text.len()));
        if let Some(character) = query.chars().find(|c| !c.is_ascii_graphic() || *c == '#') {
            return Err(DestinationError::Path { character });
        }
        let mut destination: Destination = base.parse()?;
        let path = std::mem::take(&mut destination.path);
        let slash = if path.is_empty() || base.ends_with('/') { "/" } else { "" };
        Ok(ServiceUrl { destination, path_and_query: format!("{path}{slash}{query}") })
    }
}

impl fmt::Display for ServiceUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Destination { path: self.path_and_query.clone(), ..self.destination.clone() }.fmt(f)
    }
}

const URL_BYTES_MAX: usize = 2048;

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_path_and_query_are_kept() {
        for (text, path_and_query) in [
            ("http://auth:9091", "/"),
            ("https://id.example/o/app/jwks/", "/o/app/jwks/"),
            ("auth:9091/verify?rd=https://login.example/", "/verify?rd=https://login.example/"),
            ("http://auth.service.roo?groups=a,b", "/?groups=a,b"),
            ("unix:/run/auth.sock:/check/", "/check/"),
            ("unix:/run/auth.sock", "/"),
        ] {
            let url: ServiceUrl = text.parse().unwrap();
            assert_eq!(url.path_and_query, path_and_query);
            assert_eq!(url.to_string().parse(), Ok(url));
        }
        for text in ["auth", "http://auth/?a b", "http://auth/?a#b", "http://me:secret@auth/"] {
            assert!(text.parse::<ServiceUrl>().is_err(), "{text}");
        }
    }
}
