//! The key form: a label named as the key in the store, `com.roo.host:<host>[:<port>]:<scheme>`, with the
//! destination's URL as its value.

use roo_route::Scheme;

use super::label_set::Sheet;
use super::origin::{HostPort, parse_scheme};
use super::table::{Row, row};
use super::{Fault, destination, path, stream};
use crate::snapshot::LabelRoute;

/// What the names of all such labels start with.
pub(super) const PREFIX: &str = "com.roo.host:";

/// What people are told of them.
pub(super) const ROW: Row = row(
    "com.roo.host:<host>[:<port>]:<scheme>",
    "",
    "a route key as in the store, optionally followed by a path; the value is the destination URL",
);

pub(super) fn read(sheet: &mut Sheet) -> Vec<LabelRoute> {
    let labels = sheet.names(PREFIX);
    labels.into_iter().filter_map(|label| read_one(sheet, label)).collect()
}

fn read_one(sheet: &mut Sheet, label: String) -> Option<LabelRoute> {
    let key = label.strip_prefix(PREFIX)?;
    if let Some(parts) = stream::split_key(key) {
        return stream::read_key(sheet, &label, parts);
    }
    let value = sheet.value(&label);
    let (origin, prefix) = key.split_at(key.find('/').unwrap_or(key.len()));
    let origin = sheet.parsed(&label, origin, parse_origin);
    let path = sheet.parsed(&label, prefix, path::parse);
    let to = value.and_then(|value| sheet.parsed(&label, &destination::with_scheme(&value), destination::parse_url));
    let (host, scheme) = origin?;
    Some(LabelRoute { path: path?, ..host.origin(None, scheme).route(&label, to, &label) })
}

fn parse_origin(text: &str) -> Result<(HostPort, Scheme), Fault> {
    let fault = |fault: Fault| Fault::KeyForm { reason: fault.to_string() };
    let missing = || Fault::KeyForm { reason: "the scheme is missing".to_owned() };
    let (host, scheme) = text.rsplit_once(':').ok_or_else(missing)?;
    let scheme = parse_scheme(scheme).map_err(fault)?;
    let host = HostPort::parse_or_any(host).map_err(fault)?;
    Ok((host, scheme))
}
