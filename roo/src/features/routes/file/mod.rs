//! Reads route files: YAML or JSON with `routes` and `policies`. It needs no node, and checks only their structure.

pub(crate) mod schema;
pub(crate) mod shown;
pub(crate) mod typed;
pub(crate) mod variables;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use roo_route::fields;
use serde_json::{Map, Value};

use self::variables::Variables;
use crate::features::routes::apply::model::{ApplyRequest, EntryKind, EntryProblem};
use crate::input::text::{self, FILE_BYTES_MAX};
use crate::input::yaml::{self, Node};
use crate::input::{json, nearest, printable, quote};

/// The file name extensions that are read in a directory.
pub(crate) const EXTENSIONS: [&str; 3] = ["yml", "yaml", "json"];
const SECTIONS: [(&str, EntryKind); 2] = [("policies", EntryKind::Policy), ("routes", EntryKind::Route)];
/// The most errors that are reported at once.
pub(crate) const ERRORS_MAX: usize = 100;

/// The entries of one or more files, by their names as written.
#[derive(Debug, Default)]
pub(crate) struct RouteFile {
    routes: BTreeMap<String, Entry>,
    policies: BTreeMap<String, Entry>,
    /// The files that `${file:…}` names.
    pub(crate) included: Vec<PathBuf>,
    /// Whether the file that was read last has a section that is a mapping. Only such a file can mean "no routes".
    has_section: bool,
    /// The names of the files that have none.
    empty: Vec<String>,
}

#[derive(Debug)]
struct Entry {
    value: Value,
    file: String,
    /// By field path. The empty path is the entry's key.
    lines: BTreeMap<String, usize>,
}

/// A line number and an error message.
type LineError = (usize, String);

/// The text of a file, and its name for messages.
pub(crate) struct Source {
    pub(crate) path: PathBuf,
    pub(crate) name: String,
    pub(crate) text: String,
}

/// `path`, or the files directly in it that have one of the `extensions` and are not hidden, sorted.
pub(crate) fn list(path: &Path, extensions: &[&str]) -> Result<Vec<PathBuf>, String> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let unreadable = |error: std::io::Error| text::ReadError::new(path, error.into()).to_string();
    let mut files = Vec::new();
    for entry in std::fs::read_dir(path).map_err(unreadable)? {
        let entry = entry.map_err(unreadable)?;
        let file = entry.path();
        let is_listed = file.extension().is_some_and(|own| extensions.iter().any(|one| own.eq_ignore_ascii_case(one)));
        if is_listed && !entry.file_name().as_encoded_bytes().starts_with(b".") && !file.is_dir() {
            files.push(file);
        }
    }
    if files.is_empty() {
        return Err(format!("the directory {} has no file that ends with .{}", path.display(), extensions.join(", .")));
    }
    files.sort();
    Ok(files)
}

/// Reads files, directories, and standard input for `-`. Together they have at most [`FILE_BYTES_MAX`].
pub(crate) fn sources(paths: &[PathBuf], extensions: &[&str]) -> Result<Vec<Source>, String> {
    let (mut sources, mut bytes) = (Vec::new(), 0);
    for given in paths {
        for path in list(given, extensions)? {
            let text = text::read_file_or_stdin(&path, FILE_BYTES_MAX).map_err(|error| error.to_string())?;
            bytes += text.len();
            if bytes > FILE_BYTES_MAX {
                return Err(format!("the files have more than {} MiB; split them into sets", FILE_BYTES_MAX >> 20));
            }
            let name = if path == Path::new("-") { "standard input".into() } else { path.to_string_lossy() };
            sources.push(Source { name: printable(&name), path, text });
        }
    }
    Ok(sources)
}

impl Source {
    /// Its YAML documents. JSON may have comments and trailing commas.
    pub(crate) fn documents(&self) -> Result<Vec<Node>, String> {
        // Decoding has trimmed the line break that ends a last block scalar.
        let text = json::as_yaml(&self.text).unwrap_or_else(|| format!("{}\n", self.text));
        yaml::parse(&text).map_err(|problem| format!("{}: {problem}", self.name))
    }
}

impl RouteFile {
    pub(crate) fn load(paths: &[PathBuf]) -> Result<Self, String> {
        Self::parse(&sources(paths, &EXTENSIONS)?)
    }

    /// # Errors
    /// A line for each fault, with its file and line.
    pub(crate) fn parse(sources: &[Source]) -> Result<Self, String> {
        let (mut file, mut errors) = (Self::default(), Vec::new());
        let mut variables = Variables::default();
        for source in sources {
            variables.directory = source.path.parent().unwrap_or(Path::new("")).to_owned();
            let mut faults = Vec::new();
            match source.documents() {
                Ok(roots) => roots.iter().for_each(|root| file.add(&source.name, root, &mut variables, &mut faults)),
                Err(error) => errors.push(error),
            }
            if !std::mem::take(&mut file.has_section) {
                file.empty.push(source.name.clone());
            }
            faults.sort();
            faults.dedup();
            errors.extend(faults.into_iter().map(|(line, fault)| format!("{}: line {line}: {fault}", source.name)));
        }
        if errors.is_empty() && file.empty.len() == sources.len() {
            errors.extend(file.check_none_empty().err());
        }
        errors.truncate(ERRORS_MAX);
        file.included = variables.included;
        if errors.is_empty() { Ok(file) } else { Err(errors.join("\n")) }
    }

    /// Call it before pruning: a file that a failed command has left empty must not remove what it had.
    pub(crate) fn check_none_empty(&self) -> Result<(), String> {
        self.empty.first().map_or(Ok(()), |name| {
            Err(format!("{name} has no `routes` and no `policies`; an empty set is written as `routes: {{}}`"))
        })
    }

    /// A request for its entries, with default options.
    pub(crate) fn request(&self) -> ApplyRequest {
        let values = |entries: &BTreeMap<String, Entry>| {
            entries.iter().map(|(name, entry)| (name.clone(), entry.value.clone())).collect()
        };
        ApplyRequest { routes: values(&self.routes), policies: values(&self.policies), ..ApplyRequest::default() }
    }

    /// A line for each problem, with its file and line.
    pub(crate) fn describe(&self, problems: &[EntryProblem]) -> String {
        let located = |problem: &EntryProblem| {
            let entries = if problem.kind == EntryKind::Route { &self.routes } else { &self.policies };
            (entries.get(&problem.name).map(|entry| (&entry.file, entry.line_of(problem))), problem.to_string())
        };
        let mut lines: Vec<_> = problems.iter().map(located).collect();
        lines.sort();
        let line = |(place, text): (Option<(&String, usize)>, String)| match place {
            Some((file, line)) => format!("{file}: line {line}: {text}"),
            None => text,
        };
        lines.into_iter().map(line).collect::<Vec<_>>().join("\n")
    }

    fn add(&mut self, file: &str, root: &Node, variables: &mut Variables, faults: &mut Vec<LineError>) {
        if let Some(entries) = shown::entries(root) {
            self.has_section |= !entries.is_empty();
            for (kind, name, node) in entries {
                faults.extend(self.insert(file, kind, name.to_owned(), node, None).err());
            }
            return;
        }
        faults.extend(check_mapping(root, "the file").err());
        for (key, section) in root.entries() {
            let Some((_, kind)) = SECTIONS.iter().find(|(name, _)| *name == key) else {
                let is_ignored = key.starts_with("x-") || json::is_comment_key(key) || key == "$schema";
                faults.extend((!is_ignored).then(|| (section.key_line, unknown_section(key))));
                continue;
            };
            faults.extend(check_mapping(section, &quote(key)).err());
            self.has_section |= matches!(section.value, yaml::Value::Map(_));
            for (name, node) in section.entries() {
                let name = variables.expand(name, false).map_err(|fault| (node.key_line, fault));
                faults.extend(name.and_then(|name| self.insert(file, *kind, name, node, Some(variables))).err());
            }
        }
    }

    fn insert(
        &mut self,
        file: &str,
        kind: EntryKind,
        name: String,
        node: &Node,
        variables: Option<&mut Variables>,
    ) -> Result<(), LineError> {
        let entries = if kind == EntryKind::Route { &mut self.routes } else { &mut self.policies };
        let fault = |(line, fault): LineError| (line, format!("{kind} {}: {fault}", quote(&name)));
        if let Some(first) = entries.get(&name) {
            let place = format!("{}, line {}", first.file, first.lines[""]);
            return Err(fault((node.key_line, format!("it is also in {place}; keep one"))));
        }
        let mut converter = Converter { variables, lines: BTreeMap::from([(String::new(), node.key_line)]) };
        let mut value = converter.value(node, "").map_err(fault)?;
        typed::convert(if value.is_object() { Some(fields::root()) } else { fields::get("to") }, &mut value);
        entries.insert(name, Entry { value, file: file.to_owned(), lines: converter.lines });
        Ok(())
    }
}

impl Entry {
    /// The line of the field at fault, or of the nearest field above it.
    fn line_of(&self, problem: &EntryProblem) -> usize {
        let mut path = problem.field.as_deref().unwrap_or_default();
        loop {
            match self.lines.get(path) {
                Some(line) => return *line,
                None => path = &path[..path.rfind(['.', '[']).unwrap_or(0)],
            }
        }
    }
}

/// Whether a document has a section of a route file, and none of a Compose file.
pub(crate) fn is_route_file(root: &Node) -> bool {
    SECTIONS.iter().any(|(name, _)| root.get(name).is_some()) && root.get("services").is_none()
}

/// A YAML value as JSON, with numbers as text.
pub(crate) fn to_json(node: &Node) -> Result<Value, String> {
    let value = Converter { variables: None, lines: BTreeMap::new() }.value(node, "");
    value.map_err(|(line, fault)| format!("line {line}: {fault}"))
}

struct Converter<'a> {
    variables: Option<&'a mut Variables>,
    lines: BTreeMap<String, usize>,
}

impl Converter<'_> {
    fn value(&mut self, node: &Node, path: &str) -> Result<Value, LineError> {
        check_tag(node)?;
        Ok(match &node.value {
            yaml::Value::Null => Value::Null,
            yaml::Value::Bool(flag) => Value::Bool(*flag),
            yaml::Value::Text(text) => match &mut self.variables {
                Some(variables) => {
                    let has_groups = path.starts_with("rewrite") || path.starts_with("redirect");
                    variables.expand(text, has_groups).map_err(|fault| (node.line, fault))?.into()
                }
                None => Value::from(&**text),
            },
            yaml::Value::List(items) => {
                let item = |(index, item): (usize, &Node)| self.child(item, format!("{path}[{index}]"), item.line);
                Value::Array(items.iter().enumerate().map(item).collect::<Result<_, _>>()?)
            }
            yaml::Value::Map(_) => {
                check_mapping(node, "")?;
                let mut members = Map::new();
                for (name, member) in node.entries() {
                    let path = if path.is_empty() { name.to_owned() } else { format!("{path}.{name}") };
                    members.insert(name.to_owned(), self.child(member, path, member.key_line)?);
                }
                Value::Object(members)
            }
        })
    }

    fn child(&mut self, node: &Node, path: String, line: usize) -> Result<Value, LineError> {
        // Aliases can repeat a long key many times.
        if path.len() > PATH_BYTES_MAX {
            return Err((line, format!("the key {} is longer than {PATH_BYTES_MAX} bytes", quote(&path))));
        }
        let value = self.value(node, &path)?;
        self.lines.entry(path).or_insert(line);
        Ok(value)
    }
}

const PATH_BYTES_MAX: usize = 1024;

/// Refuses what would be dropped silently. An empty value passes.
fn check_mapping(node: &Node, what: &str) -> Result<(), LineError> {
    check_tag(node)?;
    match &node.value {
        yaml::Value::Null => Ok(()),
        yaml::Value::Map(map) => match (map.repeated.first(), map.skipped_key) {
            (Some((key, line)), _) => Err((*line, format!("the key {} appears twice; keep one", quote(key)))),
            (_, Some(line)) => Err((line, "a key is not text; put it in quotes".to_owned())),
            _ => Ok(()),
        },
        _ => Err((node.line, format!("{what} is {}, but must be a mapping of `name: value`", node.kind()))),
    }
}

fn check_tag(node: &Node) -> Result<(), LineError> {
    let fault = "YAML tags such as `!env` are not supported; write ${NAME} for a variable, or quote a leading `!`";
    if node.has_custom_tag { Err((node.line, fault.to_owned())) } else { Ok(()) }
}

fn unknown_section(key: &str) -> String {
    let fix = match (key, nearest(key, SECTIONS.map(|(name, _)| name))) {
        ("http" | "tcp" | "udp" | "tls", _) => "for a file of Traefik, use `roo apply --from traefik`".to_owned(),
        ("services", _) => "for the labels of a Compose file, use `roo check`".to_owned(),
        (_, Some(meant)) => format!("did you mean `{meant}`?"),
        _ => "indent routes below `routes:` and policies below `policies:`".to_owned(),
    };
    format!("{} is not a section of a route file; {fix}", quote(key))
}
