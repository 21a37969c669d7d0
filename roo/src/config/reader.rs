//! Parses single settings, applies their defaults and collects the errors.

use std::path::Path;

use super::Mode;
use super::setting::by_name;
use super::source::{Given, Sources, unquoted};
use crate::input::ca_file::CaFile;

/// What separates the items of a list that is given as one text.
#[derive(Clone, Copy)]
pub(super) enum Separator {
    Comma,
    CommaOrLineBreak,
    CommaOrSpace,
}

impl Separator {
    fn matches(self, character: char) -> bool {
        match self {
            Self::Comma => character == ',',
            Self::CommaOrLineBreak => character == ',' || character == '\n',
            Self::CommaOrSpace => character == ',' || character.is_whitespace(),
        }
    }
}

pub(super) struct Reader<'a> {
    pub(super) sources: Sources<'a>,
    pub(super) mode: Mode,
    pub(super) mistakes: Vec<String>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(sources: Sources<'a>) -> Self {
        Self { sources, mode: Mode::Run, mistakes: Vec::new() }
    }

    /// The value that was given. `None` if there is none, or after an error was recorded.
    pub(super) fn read<T>(&mut self, name: &str, parse: impl FnOnce(&str) -> Result<T, String>) -> Option<T> {
        let parsed = self.sources.find(name).and_then(|given| {
            given.map(|Given { text, origin }| parse(&text).map_err(|fault| format!("{origin}: {fault}"))).transpose()
        });
        parsed.unwrap_or_else(|mistake| {
            // Some settings are read more than once.
            if !self.mistakes.contains(&mistake) {
                self.mistakes.push(mistake);
            }
            None
        })
    }

    /// As [`Reader::read`], for a list whose items may contain a separator. The items of an array are not split.
    pub(super) fn list<T>(
        &mut self,
        name: &str,
        separator: Separator,
        parse: impl FnOnce(&[&str]) -> Result<T, String>,
    ) -> Option<T> {
        let array = self.sources.array(name);
        self.read(name, |text| {
            let mut items: Vec<&str> = match &array {
                Some(array) => array.iter().map(|item| item.trim()).collect(),
                None => unquoted(text).split(|character| separator.matches(character)).map(str::trim).collect(),
            };
            items.retain(|item| !item.is_empty());
            parse(&items)
        })
    }

    /// Reads a CA file that a setting names. An error counts only once the file is used.
    pub(super) fn ca_file(&self, path: &Path) -> CaFile {
        let content = self.sources.surroundings.read_bytes(path).map_err(|error| error.to_string());
        CaFile { path: path.to_owned(), content }
    }

    /// The value that was given, or else the default.
    pub(super) fn value<T>(&mut self, name: &str, parse: impl Fn(&str) -> Result<T, String>) -> T {
        self.read(name, &parse).unwrap_or_else(|| self.default(name, parse))
    }

    /// The default value from the table of settings.
    pub(super) fn default<T>(&self, name: &str, parse: impl FnOnce(&str) -> Result<T, String>) -> T {
        let parsed = by_name(name).default_value(self.mode).and_then(|text| parse(text).ok());
        parsed.unwrap_or_else(|| panic!("--{name} has no valid default in the table of settings"))
    }
}
