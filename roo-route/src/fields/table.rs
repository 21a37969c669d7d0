//! The finished table, and how its rows relate.

use std::sync::LazyLock;
use std::time::Duration;

use super::field::{Field, Kind, Merge, Section};
use super::row::row;
use super::rows;
use crate::parser;
use crate::view::View;

/// The root comes first, and each object before its children.
static TABLE: LazyLock<Vec<Field>> = LazyLock::new(|| {
    let mut table = vec![row("", Kind::Object, "a route").merged(Merge::Children).on(&["http"])];
    for (section, heading, fields) in rows::groups() {
        for field in fields {
            let parent = table.iter().position(|known| known.path == field.parent_path());
            let (parent, index) = (parent.expect("an object comes before its children"), table.len());
            table[parent].children.push(index);
            table.push(Field { section, heading, ..field }.below(&table[parent]));
        }
    }
    table
});

/// Every field, with each object before its children.
pub fn all() -> &'static [Field] {
    &TABLE[1..]
}

/// The document itself: an object with an empty path, whose children are the top-level fields.
pub fn root() -> &'static Field {
    &TABLE[0]
}

/// The field with this dotted path.
pub fn get(path: &str) -> Option<&'static Field> {
    path.split('.').try_fold(root(), |field, name| field.child(name))
}

/// The default of the timeout or other duration with this path.
///
/// # Panics
///
/// If the table has no such row.
pub fn default_duration(path: &str) -> Duration {
    default_value(path)
}

/// The default of the row with this path. Each call parses it, so keep it off the request path.
pub(crate) fn default_value<T: View>(path: &str) -> T {
    let default = get(path).and_then(|field| T::read(&parser::default_of(field)));
    default.unwrap_or_else(|| panic!("the row {path} has no default of this type"))
}

impl Field {
    /// The object that contains it; `None` for a top-level field.
    pub fn parent(&self) -> Option<&'static Field> {
        get(self.parent_path())
    }

    /// The fields of an object.
    pub fn children(&self) -> impl Iterator<Item = &'static Field> + Clone + use<'_> {
        self.children.iter().map(|index| &TABLE[*index])
    }

    /// The field of an object that has this name.
    pub fn child(&self, name: &str) -> Option<&'static Field> {
        let start = if self.path.is_empty() { 0 } else { self.path.len() + 1 };
        self.children().find(|child| &child.path[start..] == name)
    }

    /// The child that a value sets if it stands in place of the object, as in `"rate_limit": "100/m"`.
    pub fn shorthand(&self) -> Option<&'static Field> {
        self.child(self.shorthand?)
    }

    /// It is valid only with one of these fields, unless there are none.
    pub fn needs(&self) -> impl Iterator<Item = &'static Field> + use<> {
        self.needs.iter().filter_map(|path| get(path))
    }

    /// Whether a named policy can have it: the policy fields, and the timeouts.
    pub fn is_in_policies(&self) -> bool {
        self.section == Section::Policy || self.is_timeout()
    }

    pub(crate) fn is_timeout(&self) -> bool {
        self.section == Section::Forwarding && matches!(self.kind, Kind::Duration { .. }) && !self.path.contains('.')
    }

    fn parent_path(&self) -> &'static str {
        self.path.rsplit_once('.').map_or("", |(parent, _)| parent)
    }

    fn below(mut self, parent: &Field) -> Field {
        if self.transports.is_empty() {
            self.transports = parent.transports;
        }
        self.level = self.level.max(parent.level);
        self.protects |= parent.protects;
        self.limits |= parent.limits();
        if self.stream_label.is_none() && (self.applies_to("tcp") || self.applies_to("udp")) {
            self.stream_label = self.label.as_ref().map(|label| label.trim_start_matches("roo.").to_owned());
        }
        if self.applies_to("http") { self } else { self.without_label() }
    }
}
