//! `standby`: the destinations that get requests while `to` has no available instance.

use serde_json::Value;

use super::files::FileSource;
use super::input::{Input, Result};
use super::stream::Transport;
use super::{RouteError, Weighted, fastcgi, to};
use crate::codec::limits::DESTINATIONS_MAX;

pub(super) const FIELD: &str = "standby";

/// The standby of the document `root`, or an empty list. It has the protocol of `to`, which is `has_upstream` if it lists URLs.
pub(super) fn read(root: &Input<'_>, transport: Option<Transport>, has_upstream: bool) -> Result<Vec<Weighted>> {
    let is_set = |input: &Input<'_>| !input.value.is_null() && input.value.as_array().is_none_or(|it| !it.is_empty());
    let Some(input) = root.get(FIELD).filter(is_set) else { return Ok(Vec::new()) };

    if !has_upstream {
        return Err(error("needs a URL in \"to\": add one, or remove the standby"));
    }
    if !matches!(FileSource::read(input.value), Ok(None)) {
        return Err(error("cannot be a site or a directory: write a URL, or use error_pages for a static page"));
    }

    let mut value = input.value.clone();
    if let Some(transport) = transport {
        add_scheme(&mut value, transport);
    }
    let input = Input { value: &value, ..input };
    to::read_as(&input, transport, fastcgi::is_in(&root.value["to"])).map_err(in_standby)
}

/// Makes `db:5432` a URL such as `tcp://db:5432`.
fn add_scheme(value: &mut Value, transport: Transport) {
    match value {
        Value::String(list) => {
            let url = |word: &str| if word.contains("://") { word.to_owned() } else { format!("{transport}://{word}") };
            *list = to::stream_words(list).map(url).collect::<Vec<_>>().join(",");
        }
        Value::Array(items) => items.iter_mut().for_each(|item| add_scheme(item, transport)),
        Value::Object(weighted) => weighted.get_mut("url").into_iter().for_each(|url| add_scheme(url, transport)),
        _ => {}
    }
}

/// The errors about a list of destinations name `to`, or no field.
fn in_standby(found: RouteError) -> RouteError {
    match found {
        RouteError::Setting { field, fault } if field == "to" => error(&fault),
        RouteError::NoDestination => error("has no URL: add one, or remove the standby"),
        RouteError::NoWeight => error("has only the weight 0: give at least one destination a share of the requests"),
        RouteError::TooManyDestinations { count } => {
            error(&format!("has {count} destinations, more than {DESTINATIONS_MAX}"))
        }
        RouteError::Destination { .. } => error(&format!("is invalid, since {found}")),
        other => other,
    }
}

fn error(fault: &str) -> RouteError {
    RouteError::Setting { field: FIELD.to_owned(), fault: fault.to_owned() }
}
