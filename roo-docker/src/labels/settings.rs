//! The labels that set one field of the route document each. They come from the field table.

use std::sync::LazyLock;

use roo_route::fields::{self, Field, Kind};
use serde_json::{Value, json};

use super::label_set::Sheet;
use super::native::Group;
use super::row_index::RowIndex;
use super::table::{Row, row};
use super::{Fault, destination, guards};
use crate::parse_bool;
use crate::snapshot::{Secret, Setting, SettingValue};

/// A label and the field that it sets.
#[derive(Debug)]
pub(super) struct FieldLabel {
    /// Its label is that of the first route. For a map it ends like `.<Name>`.
    pub(super) row: Row,
    pub(super) field: &'static Field,
    /// `http`, `tcp` or `udp`.
    pub(super) transport: &'static str,
}

/// Fields whose labels are part of a route's origin or destination, and are read with those.
const READ_APART: [&str; 2] = ["to", "terminate_tls"];

static LABELS: LazyLock<Vec<FieldLabel>> = LazyLock::new(|| {
    let mut labels = Vec::new();
    for transport in ["http", "tcp", "udp"] {
        let own = |field: &&Field| field.applies_to(transport) && !READ_APART.contains(&field.path());
        for field in fields::all().iter().filter(own) {
            let names: Vec<String> = match transport {
                "http" => field.label().into_iter().chain(field.label_alias()).map(str::to_owned).collect(),
                _ => field.stream_label().map(|name| format!("roo.{transport}.{name}")).into_iter().collect(),
            };
            let entry = field.entry_name().map(|name| format!(".<{name}>")).unwrap_or_default();
            // The label of a shorthand switches its feature on, so a route need not have it.
            let is_switch = field.is_required() && field.parent().and_then(Field::shorthand) == Some(field);
            let default: &str = if is_switch { "none" } else { field.default_text().leak() };
            for name in names {
                let row = row((name + &entry).leak(), default, meaning(field).leak());
                labels.push(FieldLabel { row, field, transport });
            }
        }
    }
    labels
});

/// The labels for routes of a transport. A feature's switch comes before its options.
pub(super) fn of(transport: &str) -> impl Iterator<Item = &'static FieldLabel> {
    LABELS.iter().filter(move |label| label.transport == transport)
}

/// The field that a label of the first route sets.
pub(super) fn field_of(label: &str) -> Option<&'static Field> {
    static INDEX: LazyLock<RowIndex> = LazyLock::new(|| RowIndex::of(LABELS.iter().map(|known| &known.row)));
    INDEX.find(label).map(|place| LABELS[place].field)
}

/// The valid settings of a route, and whether all are valid.
pub(super) fn read(sheet: &mut Sheet, group: &Group, transport: &str) -> (Vec<Setting>, bool) {
    let (mut settings, mut are_valid) = (Vec::new(), true);
    for kind in of(transport) {
        let row = group.label(kind.row.label);
        for label in sheet.matching(&row) {
            let member = row.find('<').map_or("", |start| &label[start..]);
            let parse = |text: &str| parse(kind, member, text);
            let parsed = sheet.value(&label).and_then(|value| sheet.parsed(&label, &value, parse));
            are_valid &= parsed.is_some();
            settings.extend(parsed.map(|(field, value)| Setting { label, field: field.to_owned(), value }));
        }
    }
    (settings, are_valid)
}

/// The help of a field, as it applies to its label.
fn meaning(field: &Field) -> String {
    let help = field.help();
    match field.kind() {
        Kind::Object if field.keyword() == Some("none") => "`none` marks a rule as open on purpose".to_owned(),
        Kind::Object if field.keyword().is_some() => help.to_owned(),
        Kind::Object if field.is_repeated() => format!("a JSON array; each item {help}"),
        Kind::Object | Kind::Matches => format!("as JSON: {help}"),
        Kind::Conditions => "the exact value that the request must have; `roo.match` takes other conditions".to_owned(),
        _ if list_of(field).is_some() => format!("{help}; or several as a JSON array"),
        _ => help.to_owned(),
    }
}

/// The parent, if the label of this field can hold a JSON array of several such parents.
fn list_of(field: &Field) -> Option<&'static Field> {
    field.parent().filter(|parent| parent.is_repeated() && parent.shorthand() == Some(field))
}

/// Reads the text of a label into the path of a field and its value. `member` is the end of the label's name, for a map.
/// Whether the value is valid is for the receiver to judge.
pub(super) fn parse(label: &FieldLabel, member: &str, text: &str) -> Result<(&'static str, SettingValue), Fault> {
    let (field, value) = (label.field, || text.to_owned());
    if let Some(parent) = list_of(field).filter(|_| text.starts_with('[')) {
        return Ok((parent.path(), parse_json(parent, text)?));
    }
    let parsed = match field.kind() {
        Kind::Number { min: 0.., .. } => {
            SettingValue::Number(text.parse().map_err(|_| Fault::Number { value: value() })?)
        }
        Kind::Flag | Kind::Switch => {
            SettingValue::Flag(parse_bool(text).ok_or_else(|| Fault::Flag { value: value() })?)
        }
        Kind::FlagOrText => parse_bool(text).map_or_else(|| SettingValue::Text(value()), SettingValue::Flag),
        Kind::Words | Kind::Methods | Kind::HeaderNames | Kind::Networks | Kind::Statuses => match parse_list(text)? {
            // `${A},${B}` with unset variables must not switch a restriction off.
            items if items.is_empty() && guards::may_restrict(label.row.label) => return Err(Fault::Empty),
            items => SettingValue::List(items),
        },
        Kind::Destinations => destination::list_setting(&destination::parse_list(text, label.transport)?),
        Kind::Users => SettingValue::List(parse_users(text)?),
        Kind::Map | Kind::MultiMap | Kind::Conditions => SettingValue::Json(json!({ member: text }).to_string()),
        Kind::Object | Kind::Matches => match field.keyword() {
            Some(word) if text.eq_ignore_ascii_case(word) => SettingValue::Text(word.to_owned()),
            Some("none") => return Err(Fault::NotNone),
            Some(word) => return Err(Fault::NotWord { word }),
            None => parse_json(field, text)?,
        },
        _ => SettingValue::Text(value()),
    };
    Ok((field.path(), if field.is_secret() { SettingValue::Secret(Secret(Box::new(parsed))) } else { parsed }))
}

/// As [`split`], or the items of a JSON array, which may have commas.
fn parse_list(text: &str) -> Result<Vec<String>, Fault> {
    if !text.strip_prefix('[').is_some_and(|rest| rest.trim_start().starts_with('"')) {
        return Ok(split(text));
    }
    serde_json::from_str(text)
        .map_err(|error| Fault::Json { reason: error.to_string(), example: r#"["a,b", "c"]"#.to_owned() })
}

/// The items of a list with commas or line breaks.
fn split(text: &str) -> Vec<String> {
    text.split([',', '\n']).map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
}

fn parse_json(field: &Field, text: &str) -> Result<SettingValue, Fault> {
    let fault = |reason: String| {
        let example = field.path().split('.').fold(field.example_document(), |mut parent, name| parent[name].take());
        Fault::Json { reason, example: if field.is_repeated() { json!([example]) } else { example }.to_string() }
    };
    let value: Value = serde_json::from_str(text).map_err(|error| fault(error.to_string()))?;
    let start = if field.is_repeated() { '[' } else { '{' };
    if field.kind() == Kind::Object && !text.starts_with(start) {
        return Err(fault(format!("it does not start with {start}")));
    }
    Ok(SettingValue::Json(value.to_string()))
}

/// Detects the damage that variable interpolation does to hashes. The receiver checks their format.
fn parse_users(text: &str) -> Result<Vec<String>, Fault> {
    let users: Vec<String> = roo_route::policy::password_entries(text).map(str::to_owned).collect();
    for (entry, user) in (1..).zip(&users) {
        match user.split_once(':') {
            Some((_, hash)) if hash.contains("$$") => return Err(Fault::DoubledDollar { entry }),
            Some((_, hash)) if hash.starts_with("{SHA}") || hash.matches('$').count() >= 3 => {}
            _ => return Err(Fault::NoHash { entry }),
        }
    }
    if users.is_empty() { Err(Fault::Empty) } else { Ok(users) }
}
