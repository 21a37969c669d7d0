//! The parser: reads each field as its row in the table says.

use std::time::Duration;

use http::{HeaderValue, Method};
use serde_json::Value;

use crate::document::Source;
use crate::fields::{Field, Kind};
use crate::input::{Input, Result};
use crate::parse::{self, shortened};
use crate::parsed::{Parsed, duration_text};
use crate::policy::{Pattern, RegexBudget, read_conditions, read_matches, read_users};
use crate::{RouteError, networks};

pub(crate) fn read(input: &Input<'_>) -> Result<Parsed> {
    let field = input.field;
    match (field.kind(), input.value) {
        (_, value) if input.is_forwarding() && is_left_out(input, value) => Ok(Parsed::Unset),
        (Kind::Object, _) if field.is_repeated() => input.list(field.items_max(), object).map(Parsed::List),
        (Kind::Object, Value::String(word)) if field.keyword() == Some(word.as_str()) => Ok(word.as_str().into()),
        (Kind::Object, _) | (Kind::Switch, Value::Object(_)) => object(input),
        (Kind::Switch, Value::Bool(true)) => with_defaults(input, Parsed::object([])),
        (Kind::Switch, Value::Bool(false)) => Ok(Parsed::Off),
        (Kind::Switch, _) => Err(input.error("write true or false, without quotes, or an object")),
        (Kind::Networks, _) if input.is_forwarding() => networks::read_addresses(input),
        (Kind::Statuses, Value::Array(items)) if items.is_empty() => {
            Err(input.fault("is empty: list at least one status"))
        }
        (Kind::Words | Kind::Methods | Kind::HeaderNames | Kind::Networks | Kind::Statuses, _) => {
            input.words(scalar).map(Parsed::List)
        }
        (Kind::Map | Kind::MultiMap, _) if field.entry_name() == Some("Name") => headers(input),
        (Kind::Map | Kind::MultiMap, _) => {
            let entries = input.entries()?.into_iter().map(|(name, value)| Ok((name, scalar(&value)?)));
            let map = Parsed::object(entries.collect::<Result<Vec<_>>>()?);
            field.check_object.map_or(Ok(()), |check| check(input, &map))?;
            Ok(map)
        }
        (Kind::Users, _) => read_users(input),
        (Kind::Conditions, _) => read_conditions(input),
        (Kind::Matches, _) => read_matches(input),
        // They depend on the transport: see `to`.
        (Kind::Destinations, _) => Ok(Parsed::Unset),
        _ => scalar(input),
    }
}

/// Forwarding fields take `null` if their type has no value of its own for "not set", and `[]` for an empty object.
fn is_left_out(input: &Input<'_>, value: &Value) -> bool {
    match input.field.kind() {
        Kind::Text | Kind::Pem | Kind::Duration { .. } | Kind::Number { .. } => value.is_null(),
        Kind::Choice(_) => value.is_null() && input.field.path() == "send_proxy",
        Kind::Object => value.as_array().is_some_and(Vec::is_empty),
        _ => false,
    }
}

pub(crate) fn object(input: &Input<'_>) -> Result<Parsed> {
    let mut parsed = Parsed::object([]);
    if let Some(short) = input.shorthand() {
        parsed.set(short.field.name(), read(&short)?);
    } else {
        input.check_names(input.field.children().map(|child| child.name()))?;
        for (name, value) in input.value.as_object().into_iter().flatten() {
            parsed.set(name, read(&input.member(name, value))?);
        }
    }
    input.field.check_object.map_or(Ok(()), |check| check(input, &parsed))?;
    with_defaults(input, parsed)
}

fn with_defaults(input: &Input<'_>, mut parsed: Parsed) -> Result<Parsed> {
    for child in input.field.children().filter(|child| child.is_required() || child.default().is_some()) {
        match (parsed[child.name()].is_unset(), child.default()) {
            (true, Some(text)) => parsed.set(child.name(), read(&input.member(child.name(), &text.into()))?),
            (true, None) => return Err(input.missing(child.name(), child.examples().pop().unwrap_or_default())),
            (false, _) => {}
        }
    }
    Ok(parsed)
}

/// The row's default or fallback. `Unset` if it has none that is valid.
pub(crate) fn default_of(field: &'static Field) -> Parsed {
    let Some(text) = field.default().or(field.fallback) else { return Parsed::Unset };
    let value = serde_json::from_str(text).unwrap_or_else(|_| Value::from(text));
    read_alone(field, &value).unwrap_or_default()
}

/// The value of one field, outside a document.
pub(crate) fn read_alone(field: &'static Field, value: &Value) -> Result<Parsed> {
    let budget = RegexBudget::new(Source::New);
    read(&Input { field, ..Input::root(value, &budget) })
}

/// A single value, or an item of a list or map.
fn scalar(input: &Input<'_>) -> Result<Parsed> {
    if let Some(read) = input.field.read_value {
        return read(input);
    }
    match (input.field.kind(), input.value) {
        (Kind::Flag | Kind::FlagOrText, Value::Bool(flag)) => Ok(Parsed::Flag(*flag)),
        (Kind::Flag, _) => Err(input.error("write true or false, without quotes")),
        (Kind::Choice(names), _) => choice(input, names),
        (Kind::Number { min, max }, _) => number(input, min, max).map(|number| Parsed::Number(number.into())),
        (Kind::Duration { min, max }, _) => duration(input, min, max).map(Parsed::Duration),
        (Kind::Size, _) => {
            let size = input.scalar().and_then(|text| parse::size(&text).ok()).filter(|bytes| *bytes > 0);
            let size = size.ok_or_else(|| input.error("write a size above 0, such as 65536, 64k or 10MB"))?;
            Ok(Parsed::Number(size.into()))
        }
        (Kind::Regex, _) => Pattern::compile(input).map(Parsed::Pattern),
        (Kind::Methods, _) => {
            let method = input.text()?.to_ascii_uppercase().parse::<Method>();
            Ok(method.map_err(|_| input.error("write a method such as GET"))?.as_str().into())
        }
        (Kind::HeaderNames, _) => Ok(input.editable_header_name(input.text()?)?.as_str().into()),
        (Kind::Networks, _) => networks::read_client(input),
        (Kind::Statuses, _) => statuses(input),
        _ => Ok(input.text()?.into()),
    }
}

fn choice(input: &Input<'_>, names: &[&str]) -> Result<Parsed> {
    let word = input.value.as_str().map(|word| if input.is_forwarding() { word } else { word.trim() });
    match word.filter(|word| names.contains(word)) {
        Some(word) => Ok(word.into()),
        None if input.is_forwarding() => Err(input.error(format!("write \"{}\"", names.join("\" or \"")))),
        None => Err(input.error(format!("write {}", names.join(" or ")))),
    }
}

fn number(input: &Input<'_>, min: i64, max: i64) -> Result<i64> {
    let number = input.scalar().and_then(|text| text.trim().parse().ok()).filter(|number| (min..=max).contains(number));
    match (number, input.is_forwarding(), input.value.as_u64()) {
        (Some(number), false, _) | (Some(number), true, Some(_)) => Ok(number),
        (None, true, Some(number)) if max == 100 => Err(RouteError::Percentage { field: input.field.path(), number }),
        (_, true, _) => Err(input.error(format!("write a whole number from {min} to {max}, without quotes"))),
        (None, false, _) => Err(input.error(format!("write a whole number from {min} to {max}"))),
    }
}

/// In whole milliseconds.
fn duration(input: &Input<'_>, min: Duration, max: Duration) -> Result<Duration> {
    let text = input.scalar();
    let duration = text.as_ref().and_then(|text| parse::duration(text).ok()).filter(|time| (min..=max).contains(time));
    duration.map(|time| Duration::from_millis(time.as_millis() as u64)).ok_or_else(|| match text {
        Some(text) if input.is_forwarding() => {
            RouteError::Duration { field: input.field.path(), text: shortened(&text) }
        }
        None if input.is_forwarding() => input.error(r#"write a duration such as "30s", or a number of seconds"#),
        _ => input.error(format!("write a duration from {} to {}", duration_text(min), duration_text(max))),
    })
}

/// `404`, `"500-599"` or `"5xx"`.
pub(crate) fn statuses(input: &Input<'_>) -> Result<Parsed> {
    let text = input.scalar().unwrap_or_default().to_ascii_lowercase();
    let (first, last) = match text.split_once('-') {
        Some((first, last)) => (first.to_owned(), last.to_owned()),
        None => (text.replace('x', "0"), text.replace('x', "9")),
    };
    match (first.parse::<u16>(), last.parse::<u16>()) {
        (Ok(first @ 200..=599), Ok(last @ 200..=599)) if first <= last => Ok(super::view::View::write(&(first..=last))),
        _ => Err(input.error("write a status from 200 to 599, or a range such as \"500-599\"")),
    }
}

/// Header names with their values.
fn headers(input: &Input<'_>) -> Result<Parsed> {
    let values_max = if input.field.kind() == Kind::MultiMap { input.field.items_max() } else { 1 };
    let mut parsed = Parsed::object([]);
    for (name, entry) in input.entries()? {
        let name = entry.editable_header_name(name)?;
        if !parsed[name.as_str()].is_unset() {
            return Err(entry.fault("is given twice: keep one"));
        }
        let mut values = entry.list(values_max, header_value)?;
        parsed.set(name.as_str(), if values.len() == 1 { values.remove(0) } else { Parsed::List(values) });
    }
    Ok(parsed)
}

fn header_value(input: &Input<'_>) -> Result<Parsed> {
    let text = if input.value.is_number() { input.value.to_string() } else { input.text()?.to_owned() };
    let text = text.trim_matches([' ', '\t']);
    HeaderValue::from_bytes(text.as_bytes())
        .map_err(|_| input.fault("contains a line break or a control character: remove it"))?;
    Ok(text.into())
}
