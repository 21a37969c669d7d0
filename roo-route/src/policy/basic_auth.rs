//! `auth.basic`: users and their password hashes.

mod hash;

use std::collections::HashSet;

use serde_json::Value;

use super::Secret;
use crate::Defaulted;
use crate::input::{Input, Result};
use crate::json::trimmed;
use crate::parse::shortened;
use crate::parsed::Parsed;
use crate::view::View;
pub use hash::PasswordHash;

/// HTTP basic authentication.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BasicAuth {
    /// An empty list admits nobody.
    pub users: Vec<BasicUser>,
    /// The realm of the challenge.
    pub realm: Defaulted<String>,
}

/// One line of an `htpasswd` file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BasicUser {
    /// The user name.
    pub name: String,
    /// The password hash.
    pub hash: Secret,
}

impl View for BasicUser {
    fn read(parsed: &Parsed) -> Option<BasicUser> {
        let (name, hash) = parsed.as_str()?.split_once(':')?;
        Some(BasicUser { name: name.to_owned(), hash: Secret(hash.to_owned()) })
    }

    fn write(&self) -> Parsed {
        format!("{}:{}", self.name, self.hash.0).into()
    }
}

/// The lines of an `htpasswd` file that name a user. A line that starts with `#` is a comment.
pub fn password_lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().map(trimmed).filter(|line| !line.is_empty() && !is_comment(line))
}

/// As [`password_lines`], for a text that may also separate users by commas, such as a label.
pub fn password_entries(text: &str) -> impl Iterator<Item = &str> {
    password_lines(text).flat_map(|line| line.split(',')).flat_map(password_lines)
}

fn is_comment(entry: &str) -> bool {
    entry.starts_with('#')
}

pub(crate) fn read_users(input: &Input<'_>) -> Result<Parsed> {
    let users = match input.value {
        // A file whose users are all commented out admits nobody. An empty text is more likely an unset variable.
        Value::String(text) if text.contains('#') => {
            let entries = password_entries(text);
            let words = entries.flat_map(|entry| entry.split_whitespace().take_while(|word| !is_comment(word)));
            users_in(input, words)?
        }
        _ => input.words(users_of_item)?.concat(),
    };

    let mut names = HashSet::new();
    if let Some(user) = users.iter().find(|user| !names.insert(&user.name)) {
        return Err(input.fault(format!("lists the user {:?} twice: keep one entry", shortened(&user.name))));
    }
    Ok(users.write())
}

/// An item of a list may be a whole file, as in `["${file:staff.htpasswd}"]`.
fn users_of_item(item: &Input<'_>) -> Result<Vec<BasicUser>> {
    match item.value.as_str() {
        Some(text) if !trimmed(text).is_empty() => {
            password_lines(text).map(|line| user(&Input { value: &line.into(), ..item.clone() })).collect()
        }
        _ => Ok(vec![user(item)?]),
    }
}

fn users_in<'t>(input: &Input<'_>, entries: impl Iterator<Item = &'t str>) -> Result<Vec<BasicUser>> {
    let list: Value = entries.collect();
    Input { value: &list, ..input.clone() }.words(user)
}

fn user(input: &Input<'_>) -> Result<BasicUser> {
    let line = trimmed(input.value.as_str().unwrap_or_default());
    let Some((name, rest)) = line.split_once(':').filter(|(name, _)| !name.is_empty()) else {
        return Err(input.fault("is not user:hash: use the output of `htpasswd -nB USER`"));
    };
    // A line of an htpasswd file may have a comment as its third field.
    let hash = rest.split(':').next().unwrap_or_default();
    PasswordHash::parse(hash).map_err(|error| input.fault(format!("for {:?} {error}", shortened(name))))?;
    Ok(BasicUser { name: name.to_owned(), hash: Secret(hash.to_owned()) })
}

pub(crate) fn realm(input: &Input<'_>) -> Result<Parsed> {
    let realm = input.text()?;
    if realm.chars().any(|c| !(' '..='~').contains(&c) || matches!(c, '"' | '\\')) {
        return Err(input.error("write ASCII text without quotes or backslashes"));
    }
    Ok(realm.into())
}
