//! The table of all labels that people read, written from what each family says of its own.

use super::{key_form, legacy, native, settings};

/// A label as it is told of: the texts are Markdown.
#[derive(Debug)]
pub(super) struct Row {
    pub(super) label: &'static str,
    default: &'static str,
    meaning: &'static str,
}

pub(super) const fn row(label: &'static str, default: &'static str, meaning: &'static str) -> Row {
    Row { label, default, meaning }
}

impl Row {
    /// Whether it describes `label`. In a row that ends like `.<Name>`, the user chooses the last part.
    pub(super) fn stands_for(&self, label: &str) -> bool {
        match self.label.strip_suffix('>').and_then(|row| row.split_once('<')) {
            Some((prefix, _)) => label.len() > prefix.len() && label.starts_with(prefix),
            None => self.label == label,
        }
    }
}

/// Every label that is understood, with its default and its meaning, as a Markdown table.
#[must_use]
pub fn label_table() -> String {
    // A TCP and a UDP label for the same field share a line.
    let twin = |row: &Row, own: &str, other: &str| {
        let twin = format!("{other}{}", row.label.strip_prefix(own)?);
        settings::field_of(&twin).map(|_| twin)
    };
    let rows = native::rows().filter(|row| twin(row, "roo.udp.", "roo.tcp.").is_none());
    let rows = rows.chain([&key_form::ROW]).chain(&legacy::ROWS);
    let line = |row: &Row| {
        let twin = twin(row, "roo.tcp.", "roo.udp.").map(|twin| format!(", `{twin}`")).unwrap_or_default();
        let default = if row.default.is_empty() { String::new() } else { format!("{} ", row.default) };
        format!("| `{}`{twin} | {default}| {} |\n", row.label, row.meaning)
    };
    std::iter::once("| label | default | meaning |\n|---|---|---|\n".to_owned()).chain(rows.map(line)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_label_of_the_original_is_told_of() {
        assert!(legacy::ROWS.iter().map(|row| row.label).eq(legacy::ALL));
    }
}
