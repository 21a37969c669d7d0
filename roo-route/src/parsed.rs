//! A checked value of a document, and its canonical JSON.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Index;
use std::time::Duration;

use ipnet::IpNet;
use serde::{Serialize, Serializer};

use crate::fields::{Field, Kind, Section};
use crate::policy::Pattern;

/// What the parser makes of a field. Shorthands are expanded, and text is canonical.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) enum Parsed {
    #[default]
    Unset,
    /// A switch that is `false`. Unlike `Unset` it overrides a named policy.
    Off,
    Flag(bool),
    Number(i128),
    Duration(Duration),
    Text(String),
    Network(IpNet),
    Pattern(Pattern),
    List(Vec<Parsed>),
    /// The children of an object, or the entries of a map. None of them is `Unset`.
    Object(BTreeMap<String, Parsed>),
}

impl Parsed {
    pub(crate) fn object<'a>(members: impl IntoIterator<Item = (&'a str, Parsed)>) -> Parsed {
        let set = members.into_iter().filter(|(_, value)| !value.is_unset());
        Parsed::Object(set.map(|(name, value)| (name.to_owned(), value)).collect())
    }

    pub(crate) fn is_unset(&self) -> bool {
        matches!(self, Parsed::Unset)
    }

    /// Whether it is set to anything but `false` or an empty list.
    pub(crate) fn is_on(&self) -> bool {
        !matches!(self, Parsed::Unset | Parsed::Off | Parsed::Flag(false)) && *self != Parsed::List(Vec::new())
    }

    pub(crate) fn as_str(&self) -> Option<&str> {
        if let Parsed::Text(text) = self { Some(text) } else { None }
    }

    /// The items of a list. Any other value that is set is a list of one.
    pub(crate) fn items(&self) -> &[Parsed] {
        match self {
            Parsed::Unset => &[],
            Parsed::List(items) => items,
            one => std::slice::from_ref(one),
        }
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = (&str, &Parsed)> {
        let members = if let Parsed::Object(members) = self { Some(members) } else { None };
        members.into_iter().flatten().map(|(name, value)| (name.as_str(), value))
    }

    /// The value at a dotted path.
    pub(crate) fn at(&self, path: &str) -> &Parsed {
        path.split('.').fold(self, |value, name| &value[name])
    }

    /// A field that this document sets and that only an administrator may write.
    pub(crate) fn admin_field(&self) -> Option<&'static Field> {
        crate::fields::all().iter().find(|field| field.is_admin_only() && self.at(field.path()).is_on())
    }

    /// Removes a member of an object.
    pub(crate) fn take(&mut self, name: &str) -> Parsed {
        if let Parsed::Object(members) = self { members.remove(name).unwrap_or_default() } else { Parsed::Unset }
    }

    /// Sets or removes a member of an object.
    pub(crate) fn set(&mut self, name: &str, value: Parsed) {
        match self {
            Parsed::Object(members) if !value.is_unset() => drop(members.insert(name.to_owned(), value)),
            _ => drop(self.take(name)),
        }
    }

    /// Adds the members of another object.
    pub(crate) fn extend(&mut self, other: Parsed) {
        if let (Parsed::Object(own), Parsed::Object(mut other)) = (self, other) {
            own.append(&mut other);
        }
    }

    /// The canonical JSON of this value of `field`.
    pub(crate) fn to_json(&self, field: &'static Field) -> String {
        serde_json::to_string(&Canonical(field, self)).expect("strings and numbers always serialize")
    }
}

impl Index<&str> for Parsed {
    type Output = Parsed;

    fn index(&self, name: &str) -> &Parsed {
        static UNSET: Parsed = Parsed::Unset;
        if let Parsed::Object(members) = self { members.get(name).unwrap_or(&UNSET) } else { &UNSET }
    }
}

impl From<String> for Parsed {
    fn from(text: String) -> Parsed {
        Parsed::Text(text)
    }
}

impl From<&str> for Parsed {
    fn from(text: &str) -> Parsed {
        Parsed::Text(text.to_owned())
    }
}

/// It may hold secrets.
impl fmt::Debug for Parsed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.members().map(|(name, _)| name)).finish()
    }
}

struct Canonical<'a>(&'static Field, &'a Parsed);

impl Serialize for Canonical<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        let Canonical(field, value) = *self;
        match value {
            Parsed::Unset => out.serialize_none(),
            Parsed::Off => out.serialize_bool(false),
            Parsed::Flag(flag) => out.serialize_bool(*flag),
            Parsed::Number(number) => out.serialize_i128(*number),
            // Zero would not parse.
            Parsed::Duration(time) if field.section() == Section::Forwarding => {
                out.collect_str(&format_args!("{}ms", time.as_millis().max(1)))
            }
            Parsed::Duration(time) => out.serialize_str(&duration_text(*time)),
            Parsed::Text(text) => out.serialize_str(text),
            Parsed::Network(network) => out.collect_str(network),
            Parsed::Pattern(pattern) => out.serialize_str(pattern.as_str()),
            Parsed::List(items) if field.is_repeated() && items.len() == 1 => {
                Canonical(field, &items[0]).serialize(out)
            }
            Parsed::List(items) => out.collect_seq(items.iter().map(|item| Canonical(field, item))),
            Parsed::Object(members) if members.is_empty() && field.kind() == Kind::Switch => out.serialize_bool(true),
            Parsed::Object(_) => {
                // The forwarding fields come first, in the order of the table. The others are sorted by name.
                let first = || field.children().take_while(|child| child.section() == Section::Forwarding);
                let place = |name: &str| first().position(|child| child.name() == name).unwrap_or(usize::MAX);
                let mut members: Vec<_> = value.members().collect();
                members.sort_by_cached_key(|(name, _)| place(name));
                let child = |name: &str| field.child(name).unwrap_or(field);
                out.collect_map(members.into_iter().map(|(name, value)| (name, Canonical(child(name), value))))
            }
        }
    }
}

/// In the largest unit that loses nothing.
pub fn duration_text(duration: Duration) -> String {
    let millis = duration.as_millis();
    let units = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "m"), (1_000, "s")];
    match units.into_iter().find(|(unit, _)| millis >= *unit && millis.is_multiple_of(*unit)) {
        Some((unit, name)) => format!("{}{name}", millis / unit),
        None => format!("{millis}ms"),
    }
}
