//! One row of the table, and its columns.

use std::time::Duration;

use crate::input::{Input, Result};
use crate::parsed::Parsed;

pub(crate) type ReadValue = fn(&Input<'_>) -> Result<Parsed>;
pub(crate) type CheckObject = fn(&Input<'_>, &Parsed) -> Result<()>;

/// A field of the route document.
#[derive(Clone, Debug)]
pub struct Field {
    pub(super) path: &'static str,
    pub(super) kind: Kind,
    pub(super) help: &'static str,
    pub(super) section: Section,
    pub(super) heading: &'static str,
    pub(super) default: Option<&'static str>,
    pub(crate) fallback: Option<&'static str>,
    pub(crate) read_value: Option<ReadValue>,
    pub(crate) check_object: Option<CheckObject>,
    pub(super) unset: Option<&'static str>,
    pub(super) label: Option<String>,
    pub(super) label_alias: Option<&'static str>,
    pub(super) stream_label: Option<String>,
    pub(super) flag: Option<String>,
    pub(super) value_name: Option<&'static str>,
    pub(super) entry_name: &'static str,
    pub(super) shorthand: Option<&'static str>,
    pub(super) keyword: Option<&'static str>,
    pub(super) items_max: Option<usize>,
    pub(super) needs: &'static [&'static str],
    pub(super) is_required: bool,
    pub(super) is_secret: bool,
    pub(super) recipients: &'static [&'static str],
    pub(super) placeholders: Option<&'static [&'static str]>,
    pub(crate) items_have_spaces: bool,
    pub(super) is_admin_only: bool,
    pub(super) replaces_to: bool,
    pub(super) restricts_access: bool,
    pub(super) protects: bool,
    pub(super) limits: bool,
    pub(super) is_limit: bool,
    pub(super) protection: Option<(&'static str, &'static str)>,
    pub(super) merge: Merge,
    pub(super) per_origin: Option<PerOrigin>,
    pub(super) transports: &'static [&'static str],
    pub(super) level: u8,
    pub(super) examples: Vec<&'static str>,
    /// Indexes into the table.
    pub(super) children: Vec<usize>,
}

/// The type of a field's value. A list of words may also be written as one comma-separated string.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// `true` or `false`.
    Flag,
    /// `true`, `false` or text.
    FlagOrText,
    /// Text.
    Text,
    /// One of these words.
    Choice(&'static [&'static str]),
    /// A whole number.
    Number {
        /// The smallest value.
        min: i64,
        /// The largest value.
        max: i64,
    },
    /// Text such as `1m30s`, or a number of seconds.
    Duration {
        /// The shortest value.
        min: Duration,
        /// The longest value.
        max: Duration,
    },
    /// Text such as `10MB`, or a number of bytes.
    Size,
    /// A regular expression.
    Regex,
    /// Certificates in PEM.
    Pem,
    /// A list of words.
    Words,
    /// A list of HTTP methods.
    Methods,
    /// A list of header names.
    HeaderNames,
    /// A list of networks and addresses.
    Networks,
    /// A list of status codes and ranges.
    Statuses,
    /// A list of `user:hash`.
    Users,
    /// Names, each with a text.
    Map,
    /// Names, each with a text or a list of texts.
    MultiMap,
    /// Names, each with an exact value, `{"regex": …}`, `true` or `false`.
    Conditions,
    /// A list of `match` objects.
    Matches,
    /// A list of URLs, each alone or with a weight.
    Destinations,
    /// An object of the field's children.
    Object,
    /// `true`, `false`, or an object of the field's children.
    Switch,
}

/// The part of the document that a field belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Section {
    /// The destinations, and how they are reached.
    Forwarding,
    /// Only for TCP and UDP routes.
    Stream,
    /// Which requests a rule takes.
    Rule,
    /// What a named policy can have too.
    Policy,
}

/// How the value of a named policy is merged into that of a route or an earlier policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Merge {
    /// The first value wins, also if it is `false`.
    First,
    /// The lists add up.
    Append,
    /// Only the networks or words that are in both lists remain.
    Intersect,
    /// The smaller number holds.
    Min,
    /// Different values close the rule.
    Equal,
    /// For each name the first value wins. A name that is in the sibling `remove` list already is skipped.
    Entries,
    /// Each child merges by its own rule.
    Children,
}

/// How a top-level field applies to more than the rule that sets it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PerOrigin {
    /// It is needed before a rule is chosen, so the root rule sets it for all rules of the origin.
    Routing,
    /// The same, for the TLS handshake. An origin without TLS cannot have it.
    Handshake,
    /// Any rule or named policy may set it for all origins of the host. The first value counts.
    Host,
}

impl Field {
    /// The dotted path, such as `cors.max_age`.
    pub fn path(&self) -> &'static str {
        self.path
    }

    /// The last part of the path.
    pub fn name(&self) -> &'static str {
        self.path.rsplit_once('.').map_or(self.path, |(_, name)| name)
    }

    /// The type of the value.
    pub fn kind(&self) -> Kind {
        self.kind
    }

    /// The part of the document.
    pub fn section(&self) -> Section {
        self.section
    }

    /// The title of its group in `--help` and in forms.
    pub fn heading(&self) -> &'static str {
        self.heading
    }

    /// One line of Markdown, with links relative to `docs/reference`.
    pub fn help(&self) -> &'static str {
        self.help
    }

    /// [`Field::help`] without links and code marks.
    pub fn plain_help(&self) -> String {
        let (mut text, mut rest) = (String::new(), self.help);
        while let Some((before, link)) = rest.split_once("](") {
            let (head, title) = before.rsplit_once('[').unwrap_or((before, ""));
            text.extend([head, title]);
            rest = link.split_once(')').map_or("", |(_, rest)| rest);
        }
        (text + rest).replace('`', "")
    }

    /// The value that the parser fills in when the parent object is given without this field.
    pub fn default(&self) -> Option<&'static str> {
        self.default
    }

    /// What holds if the field is not set, in Markdown.
    pub fn default_text(&self) -> String {
        match (self.default.or(self.fallback), self.unset, self.kind) {
            (_, Some(text), _) => text.to_owned(),
            (Some(value), ..) => format!("`{}`", value.replace(", ", "`, `")),
            _ if self.is_required => "required".to_owned(),
            (.., Kind::Flag | Kind::FlagOrText | Kind::Switch) => "`false`".to_owned(),
            _ => "none".to_owned(),
        }
    }

    /// The Docker label of an HTTP route. For a map, the label of an entry is this, a dot and the entry's name.
    pub fn label(&self) -> Option<&str> {
        self.label.as_deref()
    }

    /// A second label with the same meaning.
    pub fn label_alias(&self) -> Option<&'static str> {
        self.label_alias
    }

    /// What follows `roo.tcp.` or `roo.udp.` in the label of a TCP or UDP route.
    pub fn stream_label(&self) -> Option<&str> {
        self.stream_label.as_deref()
    }

    /// The flag of `roo route add`, without the dashes.
    pub fn flag(&self) -> Option<&str> {
        self.flag.as_deref()
    }

    /// What the names of a map are, as in `roo.match.headers.<Name>`. `None` for other kinds.
    pub fn entry_name(&self) -> Option<&'static str> {
        matches!(self.kind, Kind::Map | Kind::MultiMap | Kind::Conditions).then_some(self.entry_name)
    }

    /// The placeholder for the value in `--help`.
    pub fn value_name(&self) -> &'static str {
        self.value_name.unwrap_or(match self.kind {
            Kind::Flag | Kind::Switch => "BOOL",
            Kind::Number { .. } => "NUMBER",
            Kind::Duration { .. } => "DURATION",
            Kind::Size => "SIZE",
            Kind::Regex => "REGEX",
            Kind::Pem => "FILE",
            Kind::Methods => "METHOD",
            Kind::Words | Kind::HeaderNames => "NAME",
            Kind::Networks => "CIDR",
            Kind::Statuses => "STATUS",
            Kind::Users => "USER:HASH",
            Kind::Map | Kind::MultiMap | Kind::Conditions => "NAME: VALUE",
            Kind::Matches | Kind::Object => "JSON",
            Kind::Destinations => "URL",
            Kind::Text | Kind::FlagOrText | Kind::Choice(_) => "TEXT",
        })
    }

    /// The word that may stand in place of the object, such as `none` for `auth`.
    pub fn keyword(&self) -> Option<&'static str> {
        self.keyword
    }

    /// Whether the value may be a list of such objects.
    pub fn is_repeated(&self) -> bool {
        self.kind == Kind::Object && self.items_max.is_some()
    }

    /// The most items of a list or entries of a map.
    pub fn items_max(&self) -> usize {
        self.items_max.unwrap_or(if self.kind == Kind::Networks { 2048 } else { 64 })
    }

    /// Whether the parent object is invalid without it.
    pub fn is_required(&self) -> bool {
        self.is_required
    }

    /// Whether the value is stored encrypted and never shown.
    pub fn is_secret(&self) -> bool {
        self.is_secret
    }

    /// For a secret that Roo sends out: the fields that decide who receives it.
    pub fn recipients(&self) -> impl Iterator<Item = &'static Field> + use<> {
        self.recipients.iter().filter_map(|path| super::get(path))
    }

    /// For text in which users expect placeholders: those that Roo fills in, such as `{host}`. There may be none.
    pub fn placeholders(&self) -> Option<&'static [&'static str]> {
        self.placeholders
    }

    /// Whether only an administrator may write it.
    pub(crate) fn is_admin_only(&self) -> bool {
        self.is_admin_only
    }

    /// Whether a route with this field needs no `to`.
    pub fn replaces_to(&self) -> bool {
        self.replaces_to
    }

    /// Whether the value decides which clients a rule admits.
    pub fn restricts_access(&self) -> bool {
        self.restricts_access
    }

    /// Whether it configures access control of a rule or its origin. Any invalid label closes a route that has such a field.
    pub fn protects(&self) -> bool {
        self.protects
    }

    /// Whether ignoring it could serve more than was meant. A misspelled label for such a field closes the route.
    pub fn limits(&self) -> bool {
        self.limits || self.protects || self.is_limit
    }

    /// Whether it refuses some requests of admitted clients, as a rate limit does. Only set on top-level fields.
    pub fn is_limit(&self) -> bool {
        self.is_limit
    }

    /// If a write that drops it is reported: a short name for lists, and what the route loses.
    pub fn protection(&self) -> Option<(&'static str, &'static str)> {
        self.protection
    }

    /// How a named policy's value is merged.
    pub fn merge(&self) -> Merge {
        self.merge
    }

    /// Set if this top-level field belongs to the origin or the host instead of one rule.
    pub fn per_origin(&self) -> Option<PerOrigin> {
        self.per_origin
    }

    /// Whether a route of this transport (`http`, `tcp` or `udp`) may have it.
    pub fn applies_to(&self, transport: &str) -> bool {
        self.transports.contains(&transport)
    }

    /// The lowest feature level at which every node understands it.
    pub fn level(&self) -> u8 {
        self.level
    }
}

impl PartialEq for Field {
    fn eq(&self, other: &Field) -> bool {
        self.path == other.path
    }
}

impl Eq for Field {}
