//! The title lines and the header row above the entries of a text or CSV list.

use std::borrow::Cow;

use super::{is_like_address, without_comment, words};

/// The last word in the name of a column that has the addresses, as in `dst_ip` or `IP address`.
const ADDRESS_NAMES: [&str; 8] = ["ip", "address", "ipaddress", "cidr", "network", "prefix", "range", "subnet"];

const DELIMITERS: [char; 4] = ['\t', ';', ',', '|'];

/// The most line breaks in the quoted cells of one row.
const CELL_LINES_MAX: usize = 100;

#[derive(Default)]
pub(super) struct Heading {
    /// The number of lines that it takes.
    lines: usize,
    /// Whether it has several lines, or punctuation.
    pub(super) is_prose: bool,
    /// Set if the rows do not start with their address.
    column: Option<Column>,
}

impl Heading {
    pub(super) fn of(text: &str) -> Self {
        let mut heading = Self::default();

        for (index, line) in text.lines().enumerate().filter(|(_, line)| !is_blank(line)) {
            // The first row may have its address after a line break in a quoted cell.
            if heading.column.is_some() && opens_quoted_cell(line) {
                break;
            }
            if !is_title(line) {
                if words(line).next().is_some_and(is_like_address) {
                    heading.column = None;
                }
                break;
            }
            heading.is_prose |= heading.lines > 0 || without_comment(line).contains(['.', ':']);
            heading.column = Column::named_in(line);
            heading.lines = index + 1;
        }
        heading
    }

    /// The rows below the heading, each with the number of its first line. In a table, a quoted cell may span lines.
    pub(super) fn rows<'a>(&self, text: &'a str) -> impl Iterator<Item = (Cow<'a, str>, usize)> {
        let mut lines = text.lines().zip(1..).skip(self.lines);
        std::iter::from_fn(move || {
            let (line, number) = lines.next()?;
            if self.lines == 0 || !opens_quoted_cell(line) {
                return Some((Cow::Borrowed(line), number));
            }

            // A quote that never closes must not swallow the rest of a list of bans.
            let mut following = lines.clone().take(CELL_LINES_MAX);
            let mut row = line.to_owned();
            let mut joined = 0;
            while has_odd_quotes(&row) {
                let Some((next, _)) = following.next() else { return Some((Cow::Borrowed(line), number)) };
                row = row + " " + next;
                joined += 1;
            }
            lines.nth(joined - 1);
            Some((Cow::Owned(row), number))
        })
    }

    /// The part of a row that has its addresses.
    pub(super) fn entries<'a>(&self, row: &'a str) -> Result<&'a str, String> {
        let Some(column) = &self.column else { return Ok(without_comment(row)) };
        let cell = cells(row, column.delimiter).nth(column.index);

        // With `;` as the delimiter, a row whose first cell is empty looks like a comment.
        let has_empty_first_cell = row.starts_with(column.delimiter) && cell.is_some_and(has_address);
        if is_blank(row) && !has_empty_first_cell {
            return Ok("");
        }
        cell.map(without_comment)
            .ok_or_else(|| format!("it lacks column {}, which has the addresses", column.index + 1))
    }
}

struct Column {
    delimiter: char,
    index: usize,
}

impl Column {
    /// The address column of a header row, if it has exactly one.
    fn named_in(header: &str) -> Option<Self> {
        let delimiter = DELIMITERS.into_iter().find(|delimiter| cells(header, *delimiter).count() > 1)?;
        let mut candidates = cells(header, delimiter).enumerate().filter(|(_, name)| is_address_name(name));

        let (index, _) = candidates.next()?;
        candidates.next().is_none().then_some(Self { delimiter, index })
    }
}

fn is_address_name(name: &str) -> bool {
    let last_word = name.rsplit(|c: char| !c.is_alphanumeric()).find(|word| !word.is_empty());
    last_word.is_some_and(|word| ADDRESS_NAMES.iter().any(|known| word.eq_ignore_ascii_case(known)))
}

fn cells(row: &str, delimiter: char) -> impl Iterator<Item = &str> {
    let mut is_quoted = false;
    row.split(move |c: char| {
        is_quoted ^= c == '"';
        c == delimiter && !is_quoted
    })
}

/// Whether the line ends inside a cell that starts with a quote, as `Oslo,"2nd floor` does. `19" rack` starts no such cell.
fn opens_quoted_cell(line: &str) -> bool {
    let starts_cell = |(index, _): (usize, &str)| index == 0 || line[..index].ends_with(DELIMITERS);
    !line.trim_start().starts_with('#') && has_odd_quotes(line) && line.match_indices('"').any(starts_cell)
}

fn has_odd_quotes(text: &str) -> bool {
    text.matches('"').count() % 2 == 1
}

fn is_blank(line: &str) -> bool {
    words(without_comment(line)).next().is_none()
}

/// Markup is no title, and neither is a line with an address or a mistyped one such as `192.0.2`.
fn is_title(line: &str) -> bool {
    let first_word = words(line).next().unwrap_or_default();
    let is_mistyped = first_word.starts_with(|c: char| c.is_ascii_digit()) && first_word.contains(['.', ':']);
    !(without_comment(line).contains('<') || is_mistyped || has_address(line))
}

/// Also finds an address inside a word, as in `ip=192.0.2.1`.
fn has_address(text: &str) -> bool {
    let mut parts = text.split(|c: char| !c.is_ascii_hexdigit() && !".:/*".contains(c));
    parts.any(|part| is_like_address(part) && part.contains(['.', ':']) && part.contains(|c: char| c.is_ascii_digit()))
}

#[cfg(test)]
mod tests {
    use super::super::parse;

    #[test]
    fn titles_and_header_rows_do_not_change_a_list() {
        let clean = parse(b"192.0.2.1\n2001:db8::/32", "").expect("a list");
        for list in [
            "Blocklist v1.2: scanners...\n=====\n192.0.2.1\n2001:db8::/32",
            "Report,,\nExported: 01/02/2026 12:30:00,,\n,,\nip,no.,note\n192.0.2.1,1,a\n2001:db8::/32,2,b",
            "Offices\n\nname,IP address\n\"Berlin, 2nd floor\",192.0.2.1\n# closed\nOslo,2001:db8::/32",
            "sep=;\nname;dst_ip;reporter\na;192.0.2.1;198.51.100.1\n;2001:db8::/32;\n",
            "name,ip\n\"Berlin\n2nd floor\",192.0.2.1\nOslo,2001:db8::/32",
            "ip,note\n192.0.2.1,\"was\n198.51.100.1\"\n2001:db8::/32,b",
            "ip,note\n192.0.2.1,19\" rack\n2001:db8::/32,23\" rack",
            "ip,note\n192.0.2.1,\"unclosed\n2001:db8::/32,b",
            "name;ip\n;192.0.2.1\nb;2001:db8::/32",
            "\tcidr\n0\t192.0.2.1\n1\t2001:db8::/32",
        ] {
            assert_eq!(parse(list.as_bytes(), "").as_ref(), Ok(&clean), "{list}");
        }
    }

    #[test]
    fn error_pages_and_mistyped_entries_are_no_titles() {
        for list in [
            "<html>\n<pre>\n192.0.2.1\n192.0.2.2",
            "Error 429\nToo many requests.",
            "Access denied\nYour address: 192.0.2.1",
            "Access denied. Your address is:\n192.0.2.1",
            "Denied\n192.0.2.1\nTry again later",
            "192.0.2\n192.0.2.2\n192.0.2.3",
            "ip=192.0.2.1\n192.0.2.2\n192.0.2.3",
            "name,first ip,last ip\na,192.0.2.1,192.0.2.9",
            "name,ip\na,192.0.2.1\nInternal error",
        ] {
            assert!(parse(list.as_bytes(), "").is_err(), "{list}");
        }
    }
}
