//! The arguments of the commands that Roo prints for users to run.

use std::fmt;

/// A value as one argument of a POSIX shell command. It is quoted if a shell would change it.
///
/// ```
/// use roo_route::ShellWord;
///
/// assert_eq!(ShellWord("shop.example/api").to_string(), "shop.example/api");
/// assert_eq!(ShellWord("shop.example/;beta").to_string(), "'shop.example/;beta'");
/// ```
pub struct ShellWord<T>(pub T);

impl<T: fmt::Display> fmt::Display for ShellWord<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = self.0.to_string();
        let is_literal = |character: char| character.is_ascii_alphanumeric() || "+,-./:=@_".contains(character);

        // Zsh replaces a word that starts with `=` by the path of a program.
        if text.is_empty() || text.starts_with('=') || !text.chars().all(is_literal) {
            write!(f, "'{}'", text.replace('\'', r"'\''"))
        } else {
            f.write_str(&text)
        }
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::process::Command;

    use super::*;

    #[test]
    fn a_shell_reads_each_value_as_one_unchanged_argument() {
        let values =
            ["a.example:http/api", "*", "/l'hotel/", "/$(echo x)", "`echo x`", "a;b", "a b", "~", "#", "", "a\nb"];
        for value in values {
            let script = format!("printf '[%s]' {}", ShellWord(value));
            let output = Command::new("sh").args(["-c", &script]).output().unwrap();
            assert_eq!(String::from_utf8(output.stdout).unwrap(), format!("[{value}]"));
        }
    }
}
