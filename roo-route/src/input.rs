//! A value as the user wrote it, with its place in the document. Errors name the field, its value and the fix.

use std::fmt::Display;

use http::HeaderName;
use serde_json::Value;

use crate::RouteError;
use crate::document::Source;
use crate::fields::{self, Field, Section};
use crate::parse::shortened;
use crate::parse::suggest;
use crate::policy::RegexBudget;

pub(crate) type Result<T> = std::result::Result<T, RouteError>;

const TEXT_BYTES_MAX: usize = 8192;

#[derive(Clone)]
pub(crate) struct Input<'a> {
    pub(crate) field: &'static Field,
    /// Such as `rate_limit[1].by`.
    pub(crate) path: String,
    pub(crate) value: &'a Value,
    pub(crate) budget: &'a RegexBudget,
}

impl<'a> Input<'a> {
    pub(crate) fn root(value: &'a Value, budget: &'a RegexBudget) -> Input<'a> {
        Input { field: fields::root(), path: String::new(), value, budget }
    }

    /// "`path` is `value`: `fix`".
    pub(crate) fn error(&self, fix: impl Display) -> RouteError {
        let shown = match self.value {
            Value::Array(_) if self.is_forwarding() => "a list of the wrong kind".to_owned(),
            Value::Array(_) => "a list".to_owned(),
            Value::Object(_) => "an object".to_owned(),
            // It may be a private key in the wrong field.
            Value::String(text) if self.is_forwarding() && text.len() > 60 => "a long text".to_owned(),
            _ if self.field.is_secret() => "not valid".to_owned(),
            Value::String(text) => format!("{:?}", shortened(text)),
            other => other.to_string(),
        };
        self.fault(format!("is {shown}: {fix}"))
    }

    /// "`path` `fault`", without the value.
    pub(crate) fn fault(&self, fault: impl Display) -> RouteError {
        if self.is_forwarding() {
            return RouteError::Document { fault: format!("{} {fault}", self.path) };
        }
        RouteError::Setting { field: self.path.clone(), fault: fault.to_string() }
    }

    pub(crate) fn is_forwarding(&self) -> bool {
        self.field.section() == Section::Forwarding
    }

    /// A member of this object or map. The row stays the same unless `name` is one of its children.
    pub(crate) fn member(&self, name: &str, value: &'a Value) -> Input<'a> {
        let shown = shortened(name).escape_debug().to_string();
        let path = if self.path.is_empty() { shown } else { format!("{}.{shown}", self.path) };
        Input { field: self.field.child(name).unwrap_or(self.field), path, value, budget: self.budget }
    }

    /// A child of this object, also if it is written as the shorthand.
    pub(crate) fn get(&self, name: &str) -> Option<Input<'a>> {
        match self.shorthand() {
            Some(short) => Some(short).filter(|short| short.field.name() == name),
            None => self.value.get(name).map(|value| self.member(name, value)),
        }
    }

    /// This value as that of the child which it stands for.
    pub(crate) fn shorthand(&self) -> Option<Input<'a>> {
        let field = self.field.shorthand().filter(|_| self.value.is_string() || self.value.is_number())?;
        Some(Input { field, ..self.clone() })
    }

    /// `example` is JSON.
    pub(crate) fn missing(&self, name: &str, example: impl Display) -> RouteError {
        self.member(name, self.value).fault(format!("is missing: add \"{name}\": {example}"))
    }

    /// Checks that this is an object with no other members than `known`.
    pub(crate) fn check_names<'n>(&self, known: impl Iterator<Item = &'n str> + Clone) -> Result<()> {
        let list = || known.clone().collect::<Vec<_>>().join(", ");
        let Value::Object(object) = self.value else {
            let fix = format!("write an object with some of the fields {}", list());
            return Err(if self.is_forwarding() {
                self.error(fix)
            } else {
                self.fault(format!("has the wrong type: {fix}"))
            });
        };
        let Some(name) = object.keys().find(|name| known.clone().all(|known| known != name.as_str())) else {
            return Ok(());
        };
        let field = self.member(name, self.value).path;
        let fault = format!("is not a known field{}", self.advice_on_unknown(name, known.clone()));
        let is_route = self.path.is_empty() && known.clone().any(|known| known == "to");
        if is_route || self.is_forwarding() {
            return Err(RouteError::Document { fault: format!("\"{field}\" {fault}") });
        }
        Err(RouteError::Setting { field, fault })
    }

    /// What follows "is not a known field" for the member `name` of this object.
    fn advice_on_unknown<'n>(&self, name: &str, known: impl Iterator<Item = &'n str>) -> String {
        let known: Vec<&str> = known.collect();
        let is_top_level = self.path.is_empty();
        if let Some(sentence) = suggest::needs_no_setting(name).filter(|_| is_top_level) {
            return format!(": {sentence}");
        }

        let meant = self.meant_by(name, &known);
        if !meant.is_empty() {
            format!(". Did you mean {}?", suggest::alternatives(meant))
        } else if is_top_level {
            ": the manual's page docs/reference/route-document.md lists all fields".to_owned()
        } else {
            format!(": use {}", known.join(", "))
        }
    }

    /// The fields that the unknown member `name` most likely means.
    fn meant_by(&self, name: &str, known: &[&str]) -> Vec<String> {
        let path = self.member(name, self.value).path;

        // A label written as nested objects, such as `clients.allow`.
        let inner = self.value[name].as_object().and_then(|inner| inner.keys().next());
        let nested = inner.and_then(|inner| fields::find(&format!("{path}.{}", shortened(inner))));
        if let Some(field) = nested.or_else(|| fields::find(&path)).filter(|field| field.path() != path) {
            return vec![field.path().to_owned()];
        }

        // A member of this object comes first: `host` in a policy is a typo of `hosts`, and not a part of `health.host`.
        let is_near = |known: &&str| known.len().abs_diff(name.len()) <= 1 && strsim::osa_distance(known, name) == 1;
        if let Some(near) = known.iter().copied().find(is_near) {
            return vec![self.member(near, self.value).path];
        }

        let prefix = if self.path.is_empty() { String::new() } else { format!("{}.", self.field.path()) };
        let is_below_known = |meant: &&str| {
            let member = meant.strip_prefix(&prefix).and_then(|rest| rest.split('.').next());
            member.is_some_and(|member| known.contains(&member))
        };
        fields::suggestions(&path).into_iter().map(Field::path).filter(is_below_known).map(str::to_owned).collect()
    }

    /// The entries of a map.
    pub(crate) fn entries(&self) -> Result<Vec<(&'a str, Input<'a>)>> {
        let Value::Object(object) = self.value else { return Err(self.error("write an object of names and values")) };
        self.at_most(object.len(), self.field.items_max())?;
        Ok(object.iter().map(|(name, value)| (name.as_str(), self.member(name, value))).collect())
    }

    /// The items of a list. Any other value is a list of one.
    pub(crate) fn list<T>(&self, most: usize, mut read: impl FnMut(&Input<'_>) -> Result<T>) -> Result<Vec<T>> {
        let Value::Array(items) = self.value else { return Ok(vec![read(self)?]) };
        self.at_most(items.len(), most)?;
        let item = |(at, value)| read(&Input { path: format!("{}[{at}]", self.path), value, ..*self });
        items.iter().enumerate().map(item).collect()
    }

    /// The trimmed items of a list, or of text that separates them by commas or white space.
    ///
    /// A stored list is read as every release reads it: untrimmed, and split at all spaces.
    pub(crate) fn words<T>(&self, mut read: impl FnMut(&Input<'_>) -> Result<T>) -> Result<Vec<T>> {
        let Value::String(text) = self.value else {
            return self.list(self.field.items_max(), |item| match item.value {
                Value::String(text) => read(&Input { value: &self.trimmed(text).into(), ..item.clone() }),
                _ => read(item),
            });
        };
        let keeps_spaces = self.field.items_have_spaces && self.budget.source == Source::New;
        let is_separator = |c: char| c == ',' || c == '\n' || c.is_whitespace() && !keeps_spaces;
        let words = text.split(is_separator).map(str::trim).filter(|word| !word.is_empty());
        let words: Vec<Value> = words.map(Value::from).collect();
        if words.is_empty() {
            return Err(self.error("list at least one value, or remove the field"));
        }
        self.at_most(words.len(), self.field.items_max())?;
        words.iter().map(|value| read(&Input { path: self.path.clone(), value, ..*self })).collect()
    }

    /// An item of a list, as [`Input::words`] trims it.
    pub(crate) fn trimmed<'t>(&self, item: &'t str) -> &'t str {
        if self.budget.source == Source::New { item.trim() } else { item }
    }

    fn at_most(&self, count: usize, most: usize) -> Result<()> {
        if count > most { Err(self.fault(format!("has {count} entries: keep at most {most}"))) } else { Ok(()) }
    }

    pub(crate) fn text(&self) -> Result<&'a str> {
        match self.value {
            Value::String(text) if text.len() <= TEXT_BYTES_MAX || self.is_forwarding() => Ok(text),
            Value::String(text) => {
                Err(self.fault(format!("is {} bytes long: write at most {TEXT_BYTES_MAX}", text.len())))
            }
            _ => Err(self.error("write text in double quotes")),
        }
    }

    /// Text, or a number as text.
    pub(crate) fn scalar(&self) -> Option<String> {
        match self.value {
            Value::String(text) => Some(text.clone()),
            Value::Number(number) => Some(number.to_string()),
            _ => None,
        }
    }

    /// `name` belongs to this field: it is its value or its key.
    pub(crate) fn header_name(&self, name: &str) -> Result<HeaderName> {
        let fault = || format!("names the header {:?}: use letters, digits and -, as in X-User", shortened(name));
        name.trim().parse().map_err(|_| self.fault(fault()))
    }

    /// As [`Input::header_name`], for a header that a policy sets or removes.
    pub(crate) fn editable_header_name(&self, name: &str) -> Result<HeaderName> {
        let name = self.header_name(name)?;
        if is_reserved(&name) {
            return Err(self.fault(format!("names the header {name}, which only Roo may set: remove it")));
        }
        Ok(name)
    }
}

/// Whether a header controls framing or the connection, so that only Roo may set it.
pub fn is_reserved(name: &HeaderName) -> bool {
    let name = name.as_str();
    // Some servers read `content_length` as `Content-Length`.
    let dashed = || name.bytes().map(|byte| if byte.is_ascii_alphanumeric() { byte } else { b'-' });
    let reads_as = |framing: &str| name.len() == framing.len() && dashed().eq(framing.bytes());
    reads_as("content-length")
        || reads_as("transfer-encoding")
        || matches!(name, "connection" | "expect" | "keep-alive" | "proxy-connection" | "te" | "upgrade")
}
