//! How a row is written. Section, heading, transports, level, `protects` and `limits` pass from an object to its children.

use super::field::{CheckObject, Field, Kind, Merge, PerOrigin, ReadValue, Section};
use crate::BASE_LEVEL;

/// A row with a label and a flag that are derived from its path. An object has neither: its children do.
pub(super) fn row(path: &'static str, kind: Kind, help: &'static str) -> Field {
    let dashed = (kind != Kind::Object).then(|| path.replace('_', "-"));
    Field {
        path,
        kind,
        help,
        section: Section::Policy,
        heading: "",
        default: None,
        fallback: None,
        read_value: None,
        check_object: None,
        unset: None,
        label: dashed.as_ref().map(|path| format!("roo.{path}")),
        label_alias: None,
        stream_label: None,
        flag: dashed.map(|path| path.replace('.', "-")),
        value_name: None,
        entry_name: "Name",
        shorthand: None,
        keyword: None,
        items_max: None,
        needs: &[],
        is_required: false,
        is_secret: false,
        recipients: &[],
        placeholders: None,
        items_have_spaces: false,
        is_admin_only: false,
        replaces_to: false,
        restricts_access: false,
        protects: false,
        limits: false,
        is_limit: false,
        protection: None,
        merge: Merge::First,
        per_origin: None,
        transports: &[],
        level: BASE_LEVEL,
        examples: Vec::new(),
        children: Vec::new(),
    }
}

/// Each method sets the column that [`Field`] documents under a similar name.
impl Field {
    /// `value` is parsed as if the user had written it, and stored with its parent object.
    pub(super) fn defaults_to(self, value: &'static str) -> Field {
        Field { default: Some(value), ..self }
    }

    /// A default that is not stored: the field's typed member has it.
    pub(super) fn falls_back_to(self, value: &'static str) -> Field {
        Field { fallback: Some(value), ..self }
    }

    /// Reads a single value, or an item of a list or map, in place of the parser for its kind.
    pub(super) fn read_by(self, read: ReadValue) -> Field {
        Field { read_value: Some(read), ..self }
    }

    /// Checks the names of a map, or that the children of an object fit together.
    /// Defaults are not filled in yet, and required children may be missing.
    pub(super) fn checked_by(self, check: CheckObject) -> Field {
        Field { check_object: Some(check), ..self }
    }

    pub(super) fn sent_to(self, recipients: &'static [&'static str]) -> Field {
        Field { recipients, ..self }
    }

    pub(super) fn template(self, placeholders: &'static [&'static str]) -> Field {
        Field { placeholders: Some(placeholders), ..self }
    }

    /// The items are names that others choose, so a space does not separate them.
    pub(super) fn with_spaces(self) -> Field {
        Field { items_have_spaces: true, ..self }
    }

    pub(super) fn admin_only(self) -> Field {
        Field { is_admin_only: true, ..self }
    }

    /// Describes a default that is not one fixed value.
    pub(super) fn if_unset(self, markdown: &'static str) -> Field {
        Field { unset: Some(markdown), ..self }
    }

    pub(super) fn with_label(self, label: &str) -> Field {
        Field { label: Some(label.to_owned()), ..self }
    }

    pub(super) fn with_label_alias(self, label: &'static str) -> Field {
        Field { label_alias: Some(label), ..self }
    }

    pub(super) fn with_stream_label(self, suffix: &str) -> Field {
        Field { stream_label: Some(suffix.to_owned()), ..self }
    }

    pub(super) fn with_flag(self, flag: &str) -> Field {
        Field { flag: Some(flag.to_owned()), ..self }
    }

    pub(super) fn without_flag(self) -> Field {
        Field { flag: None, ..self }
    }

    pub(super) fn without_label(self) -> Field {
        Field { label: None, ..self }
    }

    pub(super) fn value(self, name: &'static str) -> Field {
        Field { value_name: Some(name), ..self }
    }

    pub(super) fn entry(self, entry_name: &'static str) -> Field {
        Field { entry_name, ..self }
    }

    pub(super) fn short_for(self, child: &'static str) -> Field {
        Field { shorthand: Some(child), ..self }
    }

    pub(super) fn or_word(self, keyword: &'static str) -> Field {
        Field { keyword: Some(keyword), ..self }
    }

    /// On an object this allows a list of them.
    pub(super) fn up_to(self, items: usize) -> Field {
        Field { items_max: Some(items), ..self }
    }

    /// The field is valid only with one of these.
    pub(super) fn with_one_of(self, paths: &'static [&'static str]) -> Field {
        Field { needs: paths, ..self }
    }

    pub(super) fn required(self) -> Field {
        Field { is_required: true, ..self }
    }

    pub(super) fn secret(self) -> Field {
        Field { is_secret: true, ..self }
    }

    pub(super) fn instead_of_to(self) -> Field {
        Field { replaces_to: true, ..self }
    }

    pub(super) fn restricting(self) -> Field {
        Field { restricts_access: true, protects: true, ..self }
    }

    pub(super) fn protecting(self) -> Field {
        Field { protects: true, ..self }
    }

    pub(super) fn limiting(self) -> Field {
        Field { limits: true, ..self }
    }

    pub(super) fn limit(self) -> Field {
        Field { is_limit: true, ..self }
    }

    pub(super) fn confirm_loss(self, name: &'static str, what: &'static str) -> Field {
        Field { protection: Some((name, what)), ..self }
    }

    pub(super) fn merged(self, merge: Merge) -> Field {
        Field { merge, ..self }
    }

    pub(super) fn of_origin(self, per_origin: PerOrigin) -> Field {
        Field { per_origin: Some(per_origin), ..self }
    }

    /// HTTP only, unless this is called.
    pub(super) fn on(self, transports: &'static [&'static str]) -> Field {
        Field { transports, ..self }
    }

    /// Every row that is added after a release needs the level of the next one.
    pub(super) fn since_level(self, level: u8) -> Field {
        Field { level, ..self }
    }

    /// A valid value: JSON, or else text. Flags, switches and choices need none.
    pub(super) fn example(mut self, value: &'static str) -> Field {
        self.examples.push(value);
        self
    }
}
