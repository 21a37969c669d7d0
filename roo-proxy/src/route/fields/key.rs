//! A field's path together with the Rust type of its value.

use std::marker::PhantomData;

use super::Field;
use crate::route::parsed::Parsed;
use crate::route::parser;
use crate::route::view::View;

/// Reads one field: see [`RouteDocument::get`](crate::RouteDocument::get). Only [`keys!`] creates keys.
///
/// `T` is an `Option` unless the row has a default, or the type has a value for "not set", as `bool` and `Vec` do.
pub(crate) struct Key<T> {
    pub(super) path: &'static str,
    pub(super) value: PhantomData<fn() -> T>,
}

impl<T> Clone for Key<T> {
    fn clone(&self) -> Key<T> {
        *self
    }
}

impl<T> Copy for Key<T> {}

impl<T: View> Key<T> {
    pub(crate) const fn path(self) -> &'static str {
        self.path
    }

    pub(crate) fn field(self) -> &'static Field {
        super::get(self.path).expect("a test finds the row of every key")
    }

    /// The value if the field is not set. It is parsed in each call, so keep it off the request path.
    pub(crate) fn default_value(self) -> T {
        T::read(&parser::default_of(self.field())).expect("a test reads the default of every key")
    }

    /// Whether `document` lacks the field, or has a value of this type.
    pub(super) fn fits(self, document: &Parsed) -> bool {
        let value = document.at(self.path);
        value.is_unset() || T::read(value).is_some()
    }

    /// Checks that the type holds the row's default, and its example without loss.
    #[cfg(test)]
    pub(super) fn assert_fits_its_row(self) {
        assert!(T::read(&parser::default_of(self.field())).is_some(), "{} needs a default or an Option", self.path);
        let mut example = self.field().example_document();
        example["to"] = if self.field().applies_to("http") { "http://app:80" } else { "tcp://app:80" }.into();
        let route: crate::RouteDocument = example.to_string().parse().expect(self.path);
        assert!(route.has(self), "{example}");
        assert!(route.get(self).write() == *route.tree().at(self.path), "{} has the wrong type", self.path);
    }
}

/// Declares the keys, the check that a document fits all of them, and their test.
macro_rules! keys {
    ($($name:ident: $type:ty = $path:literal;)*) => {
        $(pub(crate) const $name: Key<$type> = Key { path: $path, value: std::marker::PhantomData };)*

        /// Whether every key can read its value. No other document is created, so no reader can skip a guard.
        pub(in crate::route) fn fit(document: &$crate::route::parsed::Parsed) -> bool {
            $($name.fits(document))&&*
        }

        #[test]
        fn every_key_fits_its_row() {
            $($name.assert_fits_its_row();)*
        }
    };
}

pub(super) use keys;
