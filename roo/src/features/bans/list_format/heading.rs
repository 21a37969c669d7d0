//! The title lines and the header row above the entries of a text or CSV list.

use super::{is_like_address, without_comment, words};

/// The last word in the name of a column that has the addresses, as in `dst_ip` or `IP address`.
const ADDRESS_NAMES: [&str; 8] = ["ip", "address", "ipaddress", "cidr", "network", "prefix", "range", "subnet"];

#[derive(Default)]
pub(super) struct Heading {
    /// The number of lines that it takes.
    pub(super) lines: usize,
    /// Whether it has several lines, or punctuation.
    pub(super) is_prose: bool,
    /// Set if the rows do not start with their address.
    column: Option<Column>,
}

impl Heading {
    pub(super) fn of(text: &str) -> Self {
        let mut heading = Self::default();

        for (index, line) in text.lines().enumerate().filter(|(_, line)| !is_blank(line)) {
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
        let delimiter = ['\t', ';', ',', '|'].into_iter().find(|delimiter| cells(header, *delimiter).count() > 1)?;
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
