//! `to`: the destinations of a route, with their weights.

use std::sync::Arc;

use serde_json::Value;

use crate::destination::{Destination, DestinationHost, split_list};
use crate::files::FileSource;
use crate::input::{Input, Result};
use crate::origin::parse_port;
use crate::parse::shortened;
use crate::parsed::Parsed;
use crate::stream::Transport;
use crate::view::View;
use crate::{RouteError, fastcgi};

/// Destinations per route.
pub const DESTINATIONS_MAX: usize = 64;

/// Where the requests of a route go.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum To {
    /// Nowhere: a policy such as `redirect` answers them, or the rule is closed.
    #[default]
    None,
    /// Servers for HTTP, or for the transport of a TCP or UDP route.
    Upstreams(Vec<Weighted>),
    /// FastCGI servers.
    FastCgi(Vec<Weighted>),
    /// A site or a directory.
    Files(Arc<FileSource>),
}

impl To {
    /// The servers, of any protocol. Empty for [`To::None`] and [`To::Files`].
    #[inline]
    pub fn upstreams(&self) -> &[Weighted] {
        match self {
            To::Upstreams(servers) | To::FastCgi(servers) => servers,
            To::None | To::Files(_) => &[],
        }
    }

    /// As [`To::upstreams`], to change them.
    pub fn upstreams_mut(&mut self) -> &mut [Weighted] {
        match self {
            To::Upstreams(servers) | To::FastCgi(servers) => servers,
            To::None | To::Files(_) => &mut [],
        }
    }
}

/// A destination and its share of the requests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Weighted {
    /// Where to.
    pub destination: Destination,
    /// Its share, 0 to 100, beside those of the other destinations, whatever the number of its addresses; 0 gets none.
    /// Where no destination of a route has a weight, every address of all of them counts alike.
    pub weight: Option<u8>,
}

impl From<Destination> for Weighted {
    fn from(destination: Destination) -> Weighted {
        Weighted { destination, weight: None }
    }
}

/// The transport, if a destination is `tcp://` or `udp://`.
pub(crate) fn transport(to: &Value) -> Option<Transport> {
    match to {
        Value::String(url) => Some(Transport::of_url(url)?.0),
        Value::Array(items) => items.iter().find_map(transport),
        Value::Object(weighted) => transport(weighted.get("url")?),
        _ => None,
    }
}

/// The field `to` of the document `root`.
pub(crate) fn read(root: &Input<'_>, transport: Option<Transport>) -> Result<To> {
    let Some(input) = root.get("to").filter(|to| !to.value.is_null()) else { return Ok(To::None) };
    if let Some(files) = FileSource::read(input.value)? {
        return Ok(To::Files(Arc::new(files)));
    }

    let is_fastcgi = fastcgi::is_in(input.value);
    let servers = read_servers(&input, transport, is_fastcgi)?;
    Ok(if is_fastcgi { To::FastCgi(servers) } else { To::Upstreams(servers) })
}

/// A list of URLs whose protocol is known.
pub(crate) fn read_servers(input: &Input<'_>, transport: Option<Transport>, is_fastcgi: bool) -> Result<Vec<Weighted>> {
    checked(input.list(usize::MAX, |entry| read_entry(entry, transport, is_fastcgi))?.concat())
}

/// The destinations of a route that is only a URL, or a list of URLs.
pub(crate) fn parse(urls: &str, transport: Option<Transport>) -> Result<To> {
    if let Some(files) = FileSource::parse(urls)? {
        return Ok(To::Files(Arc::new(files)));
    }
    if fastcgi::is_in_list(urls) {
        return Err(fastcgi::missing_root());
    }
    checked(destinations(urls, None, transport, false)?).map(To::Upstreams)
}

pub(crate) fn write(destinations: &[Weighted], url_of: impl Fn(&Destination) -> String) -> Parsed {
    let entry = |to: &Weighted| match (url_of(&to.destination).into(), to.weight) {
        (url, None) => url,
        (url, weight) => Parsed::object([("url", url), ("weight", weight.write())]),
    };
    if destinations.is_empty() { Parsed::Unset } else { Parsed::List(destinations.iter().map(entry).collect()) }
}

fn read_entry(entry: &Input<'_>, transport: Option<Transport>, is_fastcgi: bool) -> Result<Vec<Weighted>> {
    match entry.value {
        Value::String(urls) => return destinations(urls, None, transport, is_fastcgi),
        Value::Object(_) => entry.check_names(["url", "weight"].into_iter())?,
        _ => return Err(entry.error(r#"write a URL or a list of URLs, each alone or as {"url": …, "weight": …}"#)),
    }
    let member = |name| entry.get(name).filter(|member| !member.value.is_null());
    let weight = member("weight").map(|weight| match weight.value.as_u64() {
        Some(percent @ 0..=100) => Ok(percent as u8),
        Some(number) => Err(RouteError::Percentage { field: "weight", number }),
        None => Err(weight.error("write a whole number from 0 to 100, without quotes")),
    });
    let missing = || format!(r#""{}.url" is missing: add "url": "http://service:80""#, entry.path);
    let url = member("url").ok_or_else(|| RouteError::Document { fault: missing() })?;
    destinations(url.text()?, weight.transpose()?, transport, is_fastcgi)
}

fn destinations(
    urls: &str,
    weight: Option<u8>,
    transport: Option<Transport>,
    is_fastcgi: bool,
) -> Result<Vec<Weighted>> {
    let weighted = |destination| Weighted { destination, weight };
    let Some(transport) = transport else {
        let read = |url| if is_fastcgi { fastcgi::destination(url) } else { destination(url, url) };
        return split_list(urls).into_iter().map(|url| read(url).map(weighted)).collect();
    };
    stream_words(urls).map(|url| stream_destination(transport, url).map(weighted)).collect()
}

/// The items of a list of TCP or UDP destinations.
pub(crate) fn stream_words(urls: &str) -> impl Iterator<Item = &str> {
    urls.split(|c: char| c == ',' || c == ';' || c.is_whitespace()).filter(|url| !url.is_empty())
}

fn destination(url: &str, written: &str) -> Result<Destination> {
    url.parse().map_err(|source| RouteError::Destination { url: shortened(written), source })
}

/// Its scheme is `http`, which stands for a connection without TLS.
fn stream_destination(transport: Transport, url: &str) -> Result<Destination> {
    let invalid = |why: &str| {
        let fault = format!("contains {:?}, which {why}: write a URL such as {transport}://db:5432", shortened(url));
        RouteError::Setting { field: "to".to_owned(), fault }
    };
    let Some((_, rest)) = Transport::of_url(url).filter(|(own, _)| *own == transport) else {
        return Err(invalid("has another scheme than the other destinations"));
    };
    let authority = rest.strip_suffix('/').unwrap_or(rest);
    let destination = destination(&format!("http://{authority}"), url)?;
    let has_port = authority.rsplit_once(':').is_some_and(|(_, port)| parse_port(port).is_ok());
    match destination.host {
        _ if authority.contains('/') => Err(invalid("has a path")),
        DestinationHost::Service(_) => Ok(destination),
        _ if has_port => Ok(destination),
        _ => Err(invalid("has no port")),
    }
}

fn checked(mut to: Vec<Weighted>) -> Result<Vec<Weighted>> {
    if to.is_empty() {
        return Err(RouteError::NoDestination);
    }
    if to.len() > DESTINATIONS_MAX {
        return Err(RouteError::TooManyDestinations { count: to.len() });
    }
    if to.iter().all(|to| to.weight == Some(0)) {
        return Err(RouteError::NoWeight);
    }
    to.shrink_to_fit();
    Ok(to)
}
