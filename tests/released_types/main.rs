//! The public structs and enums of all releases up to e8466bc0 (0.3.0).
//!
//! This target stops compiling when a type loses or changes a public field or variant, or when an exhaustive type gains one or
//! becomes `#[non_exhaustive]`. Do not edit a declaration to make it compile: put the new field into a new type.
//! `make verify` checks functions and traits with cargo-semver-checks.

/// Constructs and matches each declared type without `..` or `_`.
macro_rules! released {
    ($($kind:tt $name:ident $body:tt)*) => {
        $(const _: () = { shape!($kind $name $body); };)*
    };
}

macro_rules! shape {
    (struct $name:ident $fields:tt) => {
        shape!(constructor ($name) $fields);
    };
    (enum $name:ident { $($variant:ident $(($($item:ty),*))? $({ $($field:ident: $kind:ty),* })?),* $(,)? }) => {
        let _ = |value: $name| match value {
            $($name::$variant { .. } => (),)*
        };
        $(shape!(constructor ($name::$variant) $(($($item),*))? $({ $($field: $kind),* })?);)*
    };
    (constructor ($($path:tt)*)) => {
        let _ = || $($path)*;
    };
    (constructor ($($path:tt)*) ($($item:ty),*)) => {
        let _: fn($($item),*) -> _ = $($path)*;
    };
    (constructor ($($path:tt)*) { $($field:ident: $kind:ty),* $(,)? }) => {
        let _ = |$($field: $kind),*| $($path)* { $($field),* };
    };
}

/// Reads each declared field and variant of types that may grow: they are `#[non_exhaustive]` or have private fields.
macro_rules! extensible {
    ($($kind:tt $name:ident $body:tt)*) => {
        $(const _: () = { members!($kind $name $body); };)*
    };
}

macro_rules! members {
    (struct $name:ident { $($field:ident: $kind:ty),* $(,)? }) => {
        $(let _ = |value: $name| { let _: $kind = value.$field; };)*
    };
    (enum $name:ident { $($variant:ident $(($($item:ty),*))? $({ $($field:ident: $kind:ty),* })?),* $(,)? }) => {$(
        $(let _: fn($($item),*) -> _ = $name::$variant;)?
        let _ = |value: $name| {
            if let $name::$variant { $($($field,)*)? .. } = value {
                $($(let _: $kind = $field;)*)?
            }
        };
    )*};
}

mod acme;
mod discovery;
mod docker;
mod kv;
mod proxy;
