//! `match`: the conditions of a rule beyond its path prefix.

use http::{HeaderName, Method};
use ipnet::IpNet;
use serde_json::Value;

use super::Pattern;
use crate::input::{Input, Result};
use crate::key::{PathPrefix, canonical_path};
use crate::parsed::Parsed;
use crate::parser;
use crate::view::{View, text_view, view};

/// Conditions that must all hold. Paths are whole request paths, without the query.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Match {
    /// The path is this one.
    pub exact: Option<String>,
    /// The path is this one or below it.
    pub prefix: Option<PathPrefix>,
    /// The path contains a match.
    pub regex: Option<Pattern>,
    /// The method is one of these, unless the list is empty.
    pub methods: Vec<Method>,
    /// Conditions on request headers.
    pub headers: Vec<(HeaderName, ValueMatch)>,
    /// Conditions on decoded query parameters.
    pub query: Vec<(String, ValueMatch)>,
    /// The client is in one of these networks, unless the list is empty.
    pub clients: Vec<IpNet>,
    /// None of these holds.
    pub not: Vec<Match>,
    /// One of these holds, unless the list is empty.
    pub any: Vec<Match>,
    /// All of these hold.
    pub all: Vec<Match>,
}

/// A condition on a header or a query parameter. If it is repeated, one matching value is enough.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ValueMatch {
    /// It has this value.
    Exact(String),
    /// Its value contains a match.
    Regex(Pattern),
    /// It is present, with any value or none.
    Present,
    /// It is not present.
    Absent,
}

const DEPTH_MAX: usize = 8;

view!(Match { exact, prefix, regex, methods, headers, query, clients, not, any, all });

text_view!(PathPrefix);

impl View for ValueMatch {
    fn read(parsed: &Parsed) -> Option<ValueMatch> {
        match parsed {
            Parsed::Flag(true) => Some(ValueMatch::Present),
            Parsed::Flag(false) => Some(ValueMatch::Absent),
            Parsed::Text(text) => Some(ValueMatch::Exact(text.clone())),
            _ => parsed.get("regex").map(ValueMatch::Regex),
        }
    }

    fn write(&self) -> Parsed {
        match self {
            ValueMatch::Exact(text) => text.write(),
            ValueMatch::Regex(pattern) => Parsed::object([("regex", pattern.write())]),
            ValueMatch::Present => Parsed::Flag(true),
            ValueMatch::Absent => Parsed::Flag(false),
        }
    }
}

pub(crate) fn check(input: &Input<'_>, matching: &Parsed) -> Result<()> {
    // An empty list would mean the same as no condition, which is the opposite of what it says.
    if let Some((name, _)) = matching.members().find(|(_, condition)| !condition.is_on()) {
        return Err(input.member(name, input.value).fault("is empty: list at least one value, or remove the field"));
    }
    if matching.members().all(|(_, condition)| *condition == Parsed::object([])) {
        let names: Vec<_> = input.field.children().map(|child| child.name()).collect();
        return Err(input.fault(format!("has no condition: add one of {}, or remove it", names.join(", "))));
    }
    Ok(())
}

/// `not`, `any` or `all`.
pub(crate) fn read_matches(input: &Input<'_>) -> Result<Parsed> {
    let nested = |item: &Input<'_>| {
        if item.path.split('.').count() > DEPTH_MAX {
            return Err(item.fault(format!("is nested too deeply: use at most {DEPTH_MAX} levels")));
        }
        parser::object(&Input { field: item.field.parent().unwrap_or(item.field), ..item.clone() })
    };
    input.list(input.field.items_max(), nested).map(Parsed::List)
}

/// `headers` or `query`.
pub(crate) fn read_conditions(input: &Input<'_>) -> Result<Parsed> {
    let mut conditions = Parsed::object([]);
    for (name, entry) in input.entries()? {
        let name = if input.field.name() == "headers" { entry.header_name(name)?.to_string() } else { name.to_owned() };
        if !conditions[name.as_str()].is_unset() {
            return Err(entry.fault("is given twice: keep one, or use \"all\""));
        }
        conditions.set(&name, condition(&entry)?);
    }
    Ok(conditions)
}

fn condition(input: &Input<'_>) -> Result<Parsed> {
    match input.value {
        Value::Bool(is_present) => Ok(Parsed::Flag(*is_present)),
        Value::Object(_) => {
            input.check_names(["regex"].into_iter())?;
            let regex = input.get("regex").ok_or_else(|| input.missing("regex", "\"^beta\""))?;
            Ok(ValueMatch::Regex(Pattern::compile(&regex)?).write())
        }
        _ => input
            .scalar()
            .map(Parsed::Text)
            .ok_or_else(|| input.error("write the exact value, {\"regex\": …}, true for present or false for absent")),
    }
}

pub(crate) fn exact(input: &Input<'_>) -> Result<Parsed> {
    let text = input.text()?;
    if !text.starts_with('/') {
        return Err(input.error("write the whole path, starting with /"));
    }
    canonical_path(text).map(Parsed::Text).map_err(|error| input.fault(format!("is not valid: {error}")))
}

pub(crate) fn prefix(input: &Input<'_>) -> Result<Parsed> {
    input.text()?.parse::<PathPrefix>().map_err(|error| input.fault(format!("is not valid: {error}")))?;
    Ok(input.text()?.into())
}
