//! YAML documents as trees that keep Compose's `!reset` and `!override` tags and remember repeated keys.

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;

use serde_saphyr::granit_parser::{ErrorKind, Event, Parser, ScalarStyle, ScanError, Tag};

/// The deepest nesting of lists and mappings, with aliases expanded.
const DEPTH_MAX: usize = 64;
/// The size limit of a file with its aliases expanded, and of all that is read from a project.
pub(crate) const EXPANDED_BYTES_MAX: usize = 64 << 20;
/// What a value counts towards that limit besides its text.
pub(crate) const NODE_BYTES: usize = 8;
/// The keys and values of a file. Each takes about 100 bytes of memory, however short its text is.
const NODES_MAX: usize = 1_000_000;

/// A value. Clones share their content, so an alias costs nothing.
#[derive(Debug, Clone, Default)]
pub(crate) struct Node {
    pub(crate) value: Value,
    pub(crate) merge: Merge,
    pub(crate) line: usize,
    /// The line of its key, if it is a value of a mapping.
    pub(crate) key_line: usize,
    /// Whether it has a tag outside YAML's core schema.
    pub(crate) has_custom_tag: bool,
    expanded_bytes: usize,
    depth: usize,
}

#[derive(Debug, Clone, Default)]
pub(crate) enum Value {
    #[default]
    Null,
    Bool(bool),
    /// A string or a number.
    Text(Rc<str>),
    List(Rc<[Node]>),
    Map(Rc<Map>),
}

/// How a value combines with that of an earlier file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Merge {
    #[default]
    Add,
    /// `!reset`: the earlier value is removed.
    Reset,
    /// `!override`: the earlier value is replaced.
    Override,
}

/// A mapping with its merge keys (`<<`) resolved.
#[derive(Debug, Default)]
pub(crate) struct Map {
    pub(crate) entries: BTreeMap<Rc<str>, Node>,
    /// Keys that appear again, with the line. `entries` has the last value.
    pub(crate) repeated: Vec<(Rc<str>, usize)>,
    /// The line of a key that is not text. `entries` lacks it.
    pub(crate) skipped_key: Option<usize>,
}

impl Node {
    pub(crate) fn get(&self, key: &str) -> Option<&Node> {
        match &self.value {
            Value::Map(map) => map.entries.get(key),
            _ => None,
        }
    }

    pub(crate) fn text(&self) -> Option<&str> {
        match &self.value {
            Value::Text(text) => Some(text),
            _ => None,
        }
    }

    /// The items of a list; any other value but null is a list of one.
    pub(crate) fn items(&self) -> &[Node] {
        match &self.value {
            Value::Null => &[],
            Value::List(items) => items,
            _ => std::slice::from_ref(self),
        }
    }

    /// The entries of a mapping; none for any other value.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (&str, &Node)> {
        let map = if let Value::Map(map) = &self.value { Some(map) } else { None };
        map.into_iter().flat_map(|map| &map.entries).map(|(key, node)| (&**key, node))
    }

    pub(crate) fn expanded_bytes(&self) -> usize {
        self.expanded_bytes
    }

    /// The type, for messages.
    pub(crate) fn kind(&self) -> &'static str {
        match self.value {
            Value::Null => "empty",
            Value::Bool(_) | Value::Text(_) => "a single value",
            Value::List(_) => "a list",
            Value::Map(_) => "a mapping",
        }
    }
}

/// Parses all documents in `text`.
///
/// # Errors
/// A sentence that starts with the line.
pub(crate) fn parse(text: &str) -> Result<Vec<Node>, String> {
    let mut builder = Builder::default();
    for event in Parser::new_from_str(text) {
        let (event, span) = event.map_err(|error| explain(&error, text))?;
        let line = span.start.line();
        builder.take(event, line).map_err(|problem| format!("line {line}: {problem}"))?;
    }
    Ok(builder.documents)
}

#[derive(Default)]
struct Builder {
    documents: Vec<Node>,
    open: Vec<Open>,
    anchors: HashMap<usize, Node>,
    expanded_bytes: usize,
    nodes: usize,
}

/// A list or mapping whose end is still to come.
struct Open {
    node: Node,
    anchor: usize,
    /// For a mapping, keys and values in turn.
    children: Vec<Node>,
}

impl Builder {
    fn take(&mut self, event: Event<'_>, line: usize) -> Result<(), String> {
        let start = |tag: Option<&Tag>| Node {
            merge: merge(tag),
            line,
            has_custom_tag: tag.is_some_and(is_custom),
            expanded_bytes: NODE_BYTES,
            ..Node::default()
        };

        let (node, anchor) = match &event {
            Event::SequenceStart { anchor_id, tag, .. } | Event::MappingStart { anchor_id, tag, .. } => {
                self.open.push(Open { node: start(tag.as_deref()), anchor: *anchor_id, children: Vec::new() });
                return self.count(NODE_BYTES, 0);
            }
            Event::Scalar { value: text, style, anchor_id, tag, .. } => {
                let is_plain = matches!(style, ScalarStyle::Plain { .. })
                    && !tag.as_ref().is_some_and(|tag| tag.is_yaml_core_schema_tag("str"));
                let node = Node {
                    value: scalar(text, is_plain),
                    expanded_bytes: NODE_BYTES + text.len(),
                    ..start(tag.as_deref())
                };
                self.count(node.expanded_bytes, 0)?;
                (node, *anchor_id)
            }
            Event::Alias { anchor_id, .. } => {
                let node =
                    self.anchors.get(anchor_id).cloned().ok_or("an alias refers to the value that contains it")?;
                self.count(node.expanded_bytes, node.depth)?;
                (node, 0)
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => {
                let Some(Open { mut node, anchor, children }) = self.open.pop() else { return Ok(()) };
                node.expanded_bytes += children.iter().map(Node::expanded_bytes).sum::<usize>();
                node.depth = 1 + children.iter().map(|child| child.depth).max().unwrap_or(0);
                node.value = match event {
                    Event::SequenceEnd { .. } => Value::List(children.into()),
                    _ => Value::Map(Rc::new(mapping(&children)?)),
                };
                (node, anchor)
            }
            _ => return Ok(()),
        };

        if anchor != 0 {
            self.anchors.insert(anchor, node.clone());
        }
        self.open.last_mut().map_or(&mut self.documents, |open| &mut open.children).push(node);
        Ok(())
    }

    fn count(&mut self, bytes: usize, depth: usize) -> Result<(), String> {
        self.expanded_bytes += bytes;
        self.nodes += 1;
        if self.nodes > NODES_MAX {
            return Err(format!("the file has more than {NODES_MAX} keys and values; split it"));
        }
        if self.open.len() + depth > DEPTH_MAX {
            return Err(too_deep());
        }
        if self.expanded_bytes > EXPANDED_BYTES_MAX {
            return Err(format!("with its aliases expanded the file is larger than {} MiB", EXPANDED_BYTES_MAX >> 20));
        }
        Ok(())
    }
}

fn is_custom(tag: &Tag) -> bool {
    !["str", "int", "float", "bool", "null", "seq", "map"].iter().any(|name| tag.is_yaml_core_schema_tag(name))
}

fn merge(tag: Option<&Tag>) -> Merge {
    match tag.map(Tag::suffix) {
        Some("reset") => Merge::Reset,
        Some("override") => Merge::Override,
        _ => Merge::Add,
    }
}

fn scalar(text: &str, is_plain: bool) -> Value {
    match text {
        "" | "~" | "null" | "Null" | "NULL" if is_plain => Value::Null,
        "true" | "True" | "TRUE" if is_plain => Value::Bool(true),
        "false" | "False" | "FALSE" if is_plain => Value::Bool(false),
        _ => Value::Text(text.into()),
    }
}

fn mapping(children: &[Node]) -> Result<Map, String> {
    let (mut map, mut merged) = (Map::default(), Vec::new());
    for [key, node] in children.as_chunks().0 {
        let name: Rc<str> = match &key.value {
            Value::Text(text) => Rc::clone(text),
            Value::Bool(flag) => flag.to_string().into(),
            // As in an unquoted template, `{{ name }}`. No key that matters looks like this.
            _ => {
                map.skipped_key = Some(key.line);
                continue;
            }
        };
        if &*name == "<<" {
            merged.extend(node.items());
        } else if map.entries.insert(Rc::clone(&name), Node { key_line: key.line, ..node.clone() }).is_some() {
            map.repeated.push((name, key.line));
        }
    }
    for source in merged {
        let Value::Map(source) = &source.value else {
            return Err(format!("`<<` merges mappings, but the value from line {} is {}", source.line, source.kind()));
        };
        for (name, node) in &source.entries {
            map.entries.entry(Rc::clone(name)).or_insert_with(|| node.clone());
        }
        map.skipped_key = map.skipped_key.or(source.skipped_key);
        map.repeated.extend(source.repeated.iter().cloned());
    }
    Ok(map)
}

fn too_deep() -> String {
    format!("lists and mappings are nested more than {DEPTH_MAX} levels deep")
}

fn explain(error: &ScanError, text: &str) -> String {
    use ErrorKind as K;
    let nearby = || text.lines().take(error.marker().line()).skip(error.marker().line().saturating_sub(2));
    let line = text.lines().nth(error.marker().line().saturating_sub(1));
    let confusable = line.and_then(|line| super::confusable_at(line, line.char_indices().nth(error.marker().col())?.0));
    let problem = match error.kind() {
        // YAML reads this space as text, so the error follows later.
        _ if nearby().any(|line| line.contains('\u{a0}')) => {
            "this line or the one before has a non-breaking space; replace it with an ordinary space"
        }
        _ if let Some(character) = &confusable => character,
        _ if nearby().any(|line| line.starts_with("```")) => "remove the Markdown code fence (```)",
        _ if nearby().any(|line| line.trim_start().starts_with("*.") || line.trim_start().starts_with("*:")) => {
            "`*` starts an alias; put a key that begins with `*` in quotes, as in \"*.shop.example\""
        }
        K::RecursionLimitExceeded => &too_deep(),
        K::UnknownAnchor | K::MissingAnchorOrAliasName => {
            "`*` starts an alias, and there is no such anchor; put a value that begins with `*` in quotes, as in \"*.shop.example\""
        }
        K::TabNotAllowed
        | K::TabInBlockIndentation
        | K::TabInIndentation
        | K::TabInPlainScalar
        | K::TabAtBlockScalarStart => "YAML does not allow tabs here; indent with spaces",
        K::UnclosedQuotedScalar | K::DocumentIndicatorInQuotedScalar | K::InvalidQuotedScalarIndent => {
            "a quoted value is not closed; add the closing quote"
        }
        K::InvalidTrailingSingleQuotedScalar | K::InvalidTrailingDoubleQuotedScalar => {
            "text follows a closing quote; put the whole value in quotes"
        }
        K::UnknownQuotedScalarEscape | K::InvalidQuotedScalarHexEscape | K::InvalidUnicodeEscape => {
            "a value in double quotes has an invalid escape; write a backslash as \\\\, or use single quotes"
        }
        K::UnclosedFlowCollection { .. }
        | K::MismatchedFlowCollectionEnd { .. }
        | K::MisplacedFlowCollectionEnd
        | K::UnexpectedEofFlowSequence
        | K::UnexpectedEofFlowMapping
        | K::UnexpectedEofImplicitFlowMapping
        | K::ExpectedFlowMappingSeparator
        | K::ExpectedFlowSequenceSeparator => {
            "a bracket or a comma is missing in `[…]` or `{…}`; put values that contain brackets, such as \"${NAME}\", in quotes"
        }
        K::MappingValueNotAllowed | K::InvalidColonPlacement | K::MappingKeyNotAllowed => {
            "unexpected `:`; check the indentation, and put a value that contains `: ` in quotes"
        }
        K::SimpleKeyExpected | K::InvalidSimpleKey => "expected `key: value`; check for a missing colon or space",
        K::InvalidIndentation
        | K::ExpectedBlockMappingKey
        | K::ExpectedBlockSequenceEntry
        | K::BlockSequenceEntryNotAllowed => {
            "the indentation does not match the lines before; align entries of the same level"
        }
        K::UnexpectedCharacter { character } => &format!("unexpected character {character:?}; put the value in quotes"),
        _ => "invalid YAML; check the indentation, and put values with special characters in quotes",
    };
    format!("line {}, column {}: {problem}", error.marker().line(), error.marker().col() + 1)
}

#[cfg(test)]
mod tests {
    use std::fmt::Write;

    use super::*;

    #[test]
    fn own_keys_win_over_merged_ones_and_earlier_merges_over_later() {
        let documents = parse("a: &a {x: 1, y: 1}\nb: &b {y: 2, z: 2}\nc: {x: 0, <<: [*a, *b]}").expect("valid");
        let merged: Vec<_> =
            documents[0].get("c").expect("c").entries().map(|(key, node)| (key, node.text())).collect();
        assert_eq!(merged, [("x", Some("0")), ("y", Some("1")), ("z", Some("2"))]);
    }

    #[test]
    fn syntax_errors_name_the_line_and_the_fix() {
        for (text, expected) in [
            ("a:\n  b: *.shop.example", "line 2, column 6: `*` starts an alias"),
            ("a:\n\tb: 1", "indent with spaces"),
            ("a: \"b\nc: 1", "closing quote"),
            ("a: [b", "a bracket or a comma is missing"),
            ("a: b: c", "unexpected `:`"),
            ("a:\n    b: 1\n  c: 2", "indentation"),
            ("a:\u{a0}1\nb: 2", "non-breaking space"),
            ("a: \"b\"\u{200b}", "an invisible character (U+200B)"),
            ("```yaml\na: 1\n```", "Markdown code fence"),
            ("a: @b", "put the value in quotes"),
            ("a: &a [*a]", "the value that contains it"),
        ] {
            let error = parse(text).expect_err(text);
            assert!(error.contains(expected), "{text}: {error}");
        }
    }

    #[test]
    fn depth_and_expansion_are_limited() {
        let aliased = |levels: usize, width: usize| {
            let mut text = "a0: &a0 x\n".to_owned();
            for level in 1..=levels {
                let _ = writeln!(text, "a{level}: &a{level} [{}]", vec![format!("*a{}", level - 1); width].join(","));
            }
            text
        };
        for (text, expected) in [
            ("[".repeat(100_000), "more than 64 levels"),
            ("- ".repeat(100_000), "more than 64 levels"),
            (aliased(1000, 1), "more than 64 levels"),
            (format!("a: [{}]", "a,".repeat(NODES_MAX)), "more than 1000000 keys and values"),
            (aliased(12, 10), "larger than 64 MiB"),
        ] {
            let error = parse(&text).expect_err(expected);
            assert!(error.contains(expected), "{error}");
        }
    }
}
