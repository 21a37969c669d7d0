//! Typed views of parsed values.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderName, HeaderValue, Method, StatusCode};
use ipnet::IpNet;

use crate::parsed::Parsed;

/// A Rust type for the value of a field. [`view!`] implements it for a struct whose members are named as the rows.
pub(crate) trait View: Sized {
    /// `None` if the type does not fit the row.
    fn read(parsed: &Parsed) -> Option<Self>;

    fn write(&self) -> Parsed;

    /// As a member of an object, where `false` and empty values are left out.
    fn member(&self) -> Parsed {
        match self.write() {
            Parsed::Object(members) if members.is_empty() => Parsed::Unset,
            value if value.is_on() => value,
            _ => Parsed::Unset,
        }
    }
}

impl Parsed {
    /// A member of an object, as a type.
    pub(crate) fn get<T: View>(&self, name: &str) -> Option<T> {
        T::read(&self[name])
    }
}

/// Implements [`View`] for a struct, as in `view!(Files { list, tries = "try", index or "files.index" } without { other })`.
///
/// - `tries = "try"`: the field has another name than the member.
/// - `index or "files.index"`: the member is [`Defaulted`](crate::Defaulted), with the default of that row.
/// - `without`: these members are no field, and get their type's default.
macro_rules! view {
    (@name $member:ident) => { stringify!($member) };
    (@name $member:ident $name:literal) => { $name };
    (@read $value:expr) => { $crate::view::View::read($value) };
    (@read $value:expr, $path:literal) => { $crate::Defaulted::read_or_default($value, $path) };
    ($type:ident { $($member:ident $(= $name:literal)? $(or $path:literal)?),* $(,)? } $(without { $($other:ident),* })?) => {
        impl $crate::view::View for $type {
            fn read(parsed: &$crate::parsed::Parsed) -> Option<$type> {
                Some($type {
                    $($member: view!(@read &parsed[view!(@name $member $($name)?)] $(, $path)?)?,)*
                    $($($other: Default::default(),)*)?
                })
            }

            fn write(&self) -> $crate::parsed::Parsed {
                use $crate::view::View;
                $crate::parsed::Parsed::object([$((view!(@name $member $($name)?), View::member(&self.$member))),*])
            }
        }
    };
}

/// For types whose field is the text of `Display` and `FromStr`.
macro_rules! text_view {
    ($($type:ty),*) => {$(
        impl $crate::view::View for $type {
            fn read(parsed: &$crate::parsed::Parsed) -> Option<$type> {
                parsed.as_str()?.parse().ok()
            }

            fn write(&self) -> $crate::parsed::Parsed {
                self.to_string().into()
            }
        }
    )*};
}

/// `choice_view!(Type { "word" => Variant } or Default)`; a default is left out of the document.
macro_rules! choice_view {
    ($type:ident { $($word:literal => $variant:ident),* } $(or $default:ident)?) => {
        impl $crate::view::View for $type {
            fn read(parsed: &$crate::parsed::Parsed) -> Option<$type> {
                match parsed.as_str() {
                    $(Some($word) => Some($type::$variant),)*
                    $(None => Some($type::$default),)?
                    _ => None,
                }
            }

            fn write(&self) -> $crate::parsed::Parsed {
                match self {
                    $($type::$variant => $word.into(),)*
                }
            }

            $(fn member(&self) -> $crate::parsed::Parsed {
                if *self == $type::$default { Default::default() } else { $crate::view::View::write(self) }
            })?
        }
    };
}

macro_rules! number_view {
    ($($type:ty),*) => {$(
        impl View for $type {
            fn read(parsed: &Parsed) -> Option<$type> {
                if let Parsed::Number(number) = parsed { (*number).try_into().ok() } else { None }
            }

            fn write(&self) -> Parsed {
                Parsed::Number((*self).into())
            }
        }
    )*};
}

/// For the types that are a variant of [`Parsed`].
macro_rules! variant_view {
    ($($type:ty = $variant:ident),*) => {$(
        impl View for $type {
            fn read(parsed: &Parsed) -> Option<$type> {
                if let Parsed::$variant(value) = parsed { Some(Clone::clone(value)) } else { None }
            }

            fn write(&self) -> Parsed {
                Parsed::$variant(Clone::clone(self))
            }
        }
    )*};
}

macro_rules! pointer_view {
    ($($pointer:ident),*) => {$(
        impl<T: View> View for $pointer<T> {
            fn read(parsed: &Parsed) -> Option<$pointer<T>> {
                T::read(parsed).map($pointer::new)
            }

            fn write(&self) -> Parsed {
                T::write(self)
            }
        }
    )*};
}

pub(crate) use {choice_view, text_view, view};

text_view!(HeaderName, Method);
pointer_view!(Box, Arc);
number_view!(u8, u16, u32, u64);
variant_view!(String = Text, Duration = Duration, IpNet = Network, crate::policy::Pattern = Pattern);

impl View for bool {
    fn read(parsed: &Parsed) -> Option<bool> {
        Some(parsed.is_on())
    }

    fn write(&self) -> Parsed {
        Parsed::Flag(*self)
    }
}

/// 0 unless it is set.
impl View for i64 {
    fn read(parsed: &Parsed) -> Option<i64> {
        if let Parsed::Number(number) = parsed { (*number).try_into().ok() } else { Some(0) }
    }

    fn write(&self) -> Parsed {
        if *self == 0 { Parsed::Unset } else { Parsed::Number((*self).into()) }
    }
}

impl View for StatusCode {
    fn read(parsed: &Parsed) -> Option<StatusCode> {
        StatusCode::from_u16(View::read(parsed)?).ok()
    }

    fn write(&self) -> Parsed {
        self.as_u16().write()
    }
}

impl View for HeaderValue {
    fn read(parsed: &Parsed) -> Option<HeaderValue> {
        // Parsing a string would refuse text that is not ASCII, such as `Büro`.
        HeaderValue::from_bytes(parsed.as_str()?.as_bytes()).ok()
    }

    fn write(&self) -> Parsed {
        String::from_utf8_lossy(self.as_bytes()).into_owned().into()
    }
}

/// A range of statuses.
impl View for RangeInclusive<u16> {
    fn read(parsed: &Parsed) -> Option<RangeInclusive<u16>> {
        let text = parsed.as_str()?;
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        Some(first.parse().ok()?..=last.parse().ok()?)
    }

    fn write(&self) -> Parsed {
        match (self.start(), self.end()) {
            (first, last) if first == last => first.to_string().into(),
            (first, last) => format!("{first}-{last}").into(),
        }
    }
}

/// `Some` is never left out, even if it is `false` or empty.
impl<T: View> View for Option<T> {
    fn read(parsed: &Parsed) -> Option<Option<T>> {
        if matches!(parsed, Parsed::Unset | Parsed::Off) { Some(None) } else { T::read(parsed).map(Some) }
    }

    fn write(&self) -> Parsed {
        self.as_ref().map(T::write).unwrap_or_default()
    }

    fn member(&self) -> Parsed {
        self.write()
    }
}

impl<T: View> View for Vec<T> {
    fn read(parsed: &Parsed) -> Option<Vec<T>> {
        let mut items = parsed.items().iter().map(T::read).collect::<Option<Vec<T>>>()?;
        items.shrink_to_fit();
        Some(items)
    }

    fn write(&self) -> Parsed {
        Parsed::List(self.iter().map(T::write).collect())
    }
}

/// A map. A name occurs once for each of its values.
impl<N: std::str::FromStr + AsRef<str>, T: View> View for Vec<(N, T)> {
    fn read(parsed: &Parsed) -> Option<Vec<(N, T)>> {
        let pairs = parsed.members().flat_map(|(name, values)| values.items().iter().map(move |value| (name, value)));
        pairs.map(|(name, value)| Some((name.parse().ok()?, T::read(value)?))).collect()
    }

    fn write(&self) -> Parsed {
        let mut map = Parsed::object([]);
        for (name, value) in self {
            let values = match map.take(name.as_ref()) {
                Parsed::Unset => value.write(),
                Parsed::List(mut values) => {
                    values.push(value.write());
                    Parsed::List(values)
                }
                first => Parsed::List(vec![first, value.write()]),
            };
            map.set(name.as_ref(), values);
        }
        map
    }
}
