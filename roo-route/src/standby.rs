//! `standby`: the destinations that get requests while `to` has no available instance.

use serde_json::Value;

use crate::files::FileSource;
use crate::input::{Input, Result};
use crate::stream::Transport;
use crate::to::{self, DESTINATIONS_MAX};
use crate::{RouteError, To, Weighted};

pub(crate) const FIELD: &str = "standby";

/// The standby of the document `root`, or an empty list. It has the protocol of `primary`, which is the document's `to`.
pub(crate) fn read(root: &Input<'_>, transport: Option<Transport>, primary: &To) -> Result<Vec<Weighted>> {
    let is_set = |input: &Input<'_>| !input.value.is_null() && input.value.as_array().is_none_or(|it| !it.is_empty());
    let Some(input) = root.get(FIELD).filter(is_set) else { return Ok(Vec::new()) };

    if primary.upstreams().is_empty() {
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
    to::read_servers(&input, transport, matches!(primary, To::FastCgi(_))).map_err(in_standby)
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
