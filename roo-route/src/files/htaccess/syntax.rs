//! Splits an `.htaccess` file into sections and directives, and leaves out those that have nothing to do with access.

const DIRECTIVES: [&str; 9] =
    ["require", "authmerging", "order", "allow", "deny", "satisfy", "setenvif", "setenvifnocase", "setenvifexpr"];

const DEPTH_MAX: usize = 32;

pub(super) struct Directive {
    /// In lower case. That of a section starts with `<`.
    pub(super) name: String,
    /// What follows the name.
    pub(super) text: String,
    pub(super) children: Vec<Directive>,
}

impl Directive {
    /// The arguments, without their quotes.
    pub(super) fn words(&self) -> Vec<String> {
        words(&self.text)
    }

    /// Whether it is no section, or has a directive at any depth.
    pub(super) fn has_effect(&self) -> bool {
        !self.name.starts_with('<') || self.children.iter().any(Directive::has_effect)
    }
}

/// `None` if the sections are nested too deeply. A section without its end tag lasts to the end of the file.
pub(super) fn parse(text: &str) -> Option<Vec<Directive>> {
    let joined = text.replace("\\\r\n", "").replace("\\\n", "");
    directives(&mut joined.lines(), 0)
}

/// Reads up to the end of the current section.
fn directives<'t>(lines: &mut impl Iterator<Item = &'t str>, depth: usize) -> Option<Vec<Directive>> {
    let mut found = Vec::new();

    while let Some(line) = lines.next().map(str::trim) {
        if line.starts_with("</") {
            if depth > 0 {
                break;
            }
            continue;
        }

        let is_section = line.starts_with('<');
        let line = if is_section { line.rsplit_once('>').map_or(line, |(tag, _)| tag) } else { line };
        let (name, text) = line.split_once([' ', '\t']).unwrap_or((line, ""));
        if !is_section && !DIRECTIVES.iter().any(|known| name.eq_ignore_ascii_case(known)) {
            continue;
        }

        let children = match is_section {
            true if depth == DEPTH_MAX => return None,
            true => directives(lines, depth + 1)?,
            false => Vec::new(),
        };
        found.push(Directive { name: name.to_ascii_lowercase(), text: text.trim().to_owned(), children });
    }
    Some(found)
}

/// A backslash escapes only another backslash, and the quote around the word.
pub(super) fn words(text: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut signs = text.chars().peekable();

    loop {
        while signs.next_if(char::is_ascii_whitespace).is_some() {}
        if signs.peek().is_none() {
            return words;
        }

        let quote = signs.next_if(|sign| matches!(sign, '"' | '\''));
        let is_end = |sign: &char| quote.map_or(sign.is_ascii_whitespace(), |quote| *sign == quote);
        let mut word = String::new();
        while let Some(sign) = signs.next().filter(|sign| !is_end(sign)) {
            let escaped = signs.next_if(|next| sign == '\\' && (*next == '\\' || Some(*next) == quote));
            word.push(escaped.unwrap_or(sign));
        }
        words.push(word);
    }
}
