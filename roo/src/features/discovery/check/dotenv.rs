//! The `NAME=value` format of `.env` files and `label_file`.

use std::collections::BTreeMap;

use super::interpolate::interpolate;
use crate::input::yaml::EXPANDED_BYTES_MAX;

/// The assignments of a file. Values that are not in single quotes may use `outer` variables and earlier lines.
///
/// # Errors
/// A sentence that starts with the line. It does not repeat the line, which may hold a password.
pub(super) fn parse(text: &str, outer: &dyn Fn(&str) -> Option<String>) -> Result<BTreeMap<String, String>, String> {
    let (mut values, mut bytes) = (BTreeMap::<String, String>::new(), 0);
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        let start = text.len() - rest.len();
        let invalid = |problem: &str| format!("line {}: {problem}", text[..start].split('\n').count());
        let (line, next_line) = rest.split_once('\n').unwrap_or((rest, ""));
        let Some(separator) = line.find(['=', ':']).filter(|_| !line.starts_with('#')) else {
            // A comment, or a name alone, which takes its value from the environment.
            rest = next_line.trim_start();
            continue;
        };
        let name = line[..separator].trim_start_matches("export ").trim();
        let written = rest[separator + 1..].trim_start_matches([' ', '\t']);
        let (value, after) = split_value(written).ok_or_else(|| invalid("the closing quote is missing"))?;
        let variable = |name: &str| outer(name).or_else(|| values.get(name).cloned());
        // A `$` that starts no variable, as in a password, stays as it is.
        let expanded = (!written.starts_with('\'')).then(|| interpolate(&value, &variable, &mut |_| {}).ok());
        let value = expanded.flatten().unwrap_or(value);
        bytes += value.len();
        if bytes > EXPANDED_BYTES_MAX {
            return Err(invalid(&format!("the values expand to more than {} MiB", EXPANDED_BYTES_MAX >> 20)));
        }
        values.insert(name.to_owned(), value);
        rest = after.split_once('\n').map_or("", |(_, next_line)| next_line).trim_start();
    }
    Ok(values)
}

/// The value at the start of `text`, and what follows it. A value in quotes may span lines.
fn split_value(text: &str) -> Option<(String, &str)> {
    let Some(quote) = text.chars().next().filter(|c| matches!(c, '"' | '\'')) else {
        let (line, after) = text.split_at(text.find('\n').unwrap_or(text.len()));
        return Some((line.split(" #").next().unwrap_or_default().trim_end().to_owned(), after));
    };
    let (mut value, mut chars) = (String::new(), text[1..].chars());
    loop {
        match chars.next()? {
            c if c == quote => return Some((value, chars.as_str())),
            '\\' => match chars.next()? {
                c if c == quote => value.push(c),
                'n' if quote == '"' => value.push('\n'),
                '\\' if quote == '"' => value.push('\\'),
                '$' if quote == '"' => value.push_str("$$"),
                c => value.extend(['\\', c]),
            },
            c => value.push(c),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_read_as_compose_reads_them() {
        let text = "# A=comment\nA=a # comment\nexport B = \"$A \\\"b\\\"\" # comment\n\nC='$A'\nD: ${OUTER}#d\nALONE\nE=\"1\n2\"\nF=\nG=5$";
        let values = parse(text, &|name| (name == "OUTER").then(|| "o".to_owned())).expect("valid");
        let values: Vec<_> = values.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        assert_eq!(
            values,
            [("A", "a"), ("B", "a \"b\""), ("C", "$A"), ("D", "o#d"), ("E", "1\n2"), ("F", ""), ("G", "5$")]
        );
        assert_eq!(parse("A=1\nB=\"x", &|_| None), Err("line 2: the closing quote is missing".to_owned()));
    }
}
