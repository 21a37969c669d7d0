//! Types for fields in which "not set" differs from every value that a user can write.
//!
//! A named policy fills in what a route does not set. So a route with `"fail_fast": false` overrides a policy that has
//! `"fail_fast": true`, and a route without the field does not. The canonical JSON keeps that difference.

use std::ops::{Deref, DerefMut};

use crate::fields;
use crate::parsed::Parsed;
use crate::view::View;

/// A value as the document has it, or else the field's default. It dereferences to the value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Defaulted<T> {
    value: T,
    is_set: bool,
}

impl<T> Defaulted<T> {
    /// Whether the document has the field.
    pub fn is_set(&self) -> bool {
        self.is_set
    }

    /// The value, if the document has the field.
    pub fn if_set(&self) -> Option<&T> {
        self.is_set.then_some(&self.value)
    }

    /// `true` is set, and `false` is left out of the document.
    pub(crate) fn if_true(value: bool) -> Defaulted<T>
    where
        T: From<bool>,
    {
        Defaulted { value: value.into(), is_set: value }
    }

    /// Reads a field whose row, at `path`, has a default.
    pub(crate) fn read_or_default(parsed: &Parsed, path: &str) -> Option<Defaulted<T>>
    where
        T: View,
    {
        if parsed.is_unset() {
            return Some(Defaulted { value: fields::default_value(path), is_set: false });
        }
        Defaulted::read(parsed)
    }
}

impl<T> Deref for Defaulted<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

/// For flags, lists and maps, whose default is `false` or empty.
impl<T: View> View for Defaulted<T> {
    fn read(parsed: &Parsed) -> Option<Defaulted<T>> {
        Some(Defaulted { value: T::read(parsed)?, is_set: !parsed.is_unset() })
    }

    fn write(&self) -> Parsed {
        self.if_set().map(T::write).unwrap_or_default()
    }

    fn member(&self) -> Parsed {
        self.write()
    }
}

/// A field that is `true`, `false`, or an object of settings, such as `cache`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Switch<T> {
    /// The document does not have it.
    #[default]
    Unset,
    /// It is `false`, which overrides a named policy.
    Off,
    /// It is `true` or an object.
    On(T),
}

impl<T> Switch<T> {
    /// Its settings, if it is on.
    pub fn on(&self) -> Option<&T> {
        match self {
            Switch::On(settings) => Some(settings),
            Switch::Unset | Switch::Off => None,
        }
    }

    /// Whether it is `true` or an object.
    pub fn is_on(&self) -> bool {
        self.on().is_some()
    }

    pub(crate) fn unset_if_off(&mut self) {
        if matches!(self, Switch::Off) {
            *self = Switch::Unset;
        }
    }
}

impl<T: View> View for Switch<T> {
    fn read(parsed: &Parsed) -> Option<Switch<T>> {
        match parsed {
            Parsed::Unset => Some(Switch::Unset),
            Parsed::Off => Some(Switch::Off),
            settings => T::read(settings).map(Switch::On),
        }
    }

    fn write(&self) -> Parsed {
        match self {
            Switch::Unset => Parsed::Unset,
            Switch::Off => Parsed::Off,
            Switch::On(settings) => settings.write(),
        }
    }

    fn member(&self) -> Parsed {
        self.write()
    }
}

/// An object that few routes have, such as `files`. It takes one word if the document lacks it, and then dereferences to
/// the defaults of its fields.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group<T>(Option<Box<T>>);

/// The value of a [`Group`] that the document lacks. `group_defaults!` implements it.
pub trait GroupDefaults: 'static {
    /// All fields have their defaults.
    fn defaults() -> &'static Self;
}

macro_rules! group_defaults {
    ($type:ty) => {
        impl $crate::defaulted::GroupDefaults for $type {
            fn defaults() -> &'static $type {
                static DEFAULTS: std::sync::LazyLock<$type> = std::sync::LazyLock::new(|| {
                    $crate::view::View::read(&Default::default()).expect("no field of a group is required")
                });
                &DEFAULTS
            }
        }
    };
}

pub(crate) use group_defaults;

impl<T: GroupDefaults + Clone> DerefMut for Group<T> {
    fn deref_mut(&mut self) -> &mut T {
        self.0.get_or_insert_with(|| Box::new(T::defaults().clone()))
    }
}

impl<T> Default for Group<T> {
    fn default() -> Group<T> {
        Group(None)
    }
}

impl<T> From<T> for Group<T> {
    fn from(settings: T) -> Group<T> {
        Group(Some(Box::new(settings)))
    }
}

impl<T: GroupDefaults> Deref for Group<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.0.as_deref().unwrap_or_else(|| T::defaults())
    }
}

impl<T: View> View for Group<T> {
    fn read(parsed: &Parsed) -> Option<Group<T>> {
        View::read(parsed).map(Group)
    }

    fn write(&self) -> Parsed {
        self.0.write()
    }

    fn member(&self) -> Parsed {
        self.write()
    }
}
