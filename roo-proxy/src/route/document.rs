//! A whole route document: reading it, and writing it back.

use std::borrow::Cow;
use std::ops::{Deref, DerefMut};
use std::str::FromStr;
use std::sync::Arc;

use serde_json::Value;

use super::destination::Destination;
use super::extension::{Extension, VIEW_LEVEL};
use super::files::FileSource;
use super::input::{Input, Result};
use super::key::RuleKey;
use super::parsed::Parsed;
use super::policy::{RegexBudget, Settings, rewrite};
use super::stream::{self, StreamSettings, Transport};
use super::view::{View, choice_view, view};
use super::{
    Balance, RequestIdPolicy, Route, RouteError, TlsPolicy, TlsVersion, UpstreamTls, Weighted, ca, fastcgi, json,
    parser, standby, to,
};
use crate::codec::proxy_protocol::ProxyProtocol;
use crate::fields::{self, Key, keys};
use crate::route::protocol::Protocol;

/// A route with every field of the [table](crate::fields).
///
/// It dereferences to a [`Route`], which has the fields up to feature level 2. Store, copy and compare the document, since
/// the `Route` alone lacks the later fields.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RouteDocument {
    pub(super) route: Route,
    pub(super) extension: Extension,
    /// Set if `to` is a site or a directory. [`Route::to`] is empty then.
    files: Option<Arc<FileSource>>,
    files_root: Option<Arc<FileSource>>,
    is_fastcgi: bool,
    /// The parsed form of the field, which `extension` has too.
    standby: Option<Arc<[Weighted]>>,
    /// Set if it is closed because a setting that protects its whole origin is invalid.
    pub(super) closes_origin: bool,
    /// Set if it is closed because its stored value is invalid, and that value may restrict access.
    pub(super) has_unreadable_protection: bool,
}

/// The `source` of a route from the labels of a Swarm service starts with this.
pub const SWARM_SOURCE_PREFIX: &str = "docker:";
/// The same for a standalone container.
pub const CONTAINER_SOURCE_PREFIX: &str = "container:";

/// Whether a route with this `source` was written from Docker labels.
pub fn is_from_labels(source: &str) -> bool {
    [SWARM_SOURCE_PREFIX, CONTAINER_SOURCE_PREFIX].iter().any(|prefix| source.starts_with(prefix))
}

/// The feature level of `site:` and `file:` destinations.
const FILES_LEVEL: u8 = 3;

/// Where a document comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    /// From the store. What earlier releases accepted must load, unless it is harmful.
    Stored,
    /// From a user.
    New,
}

impl RouteDocument {
    /// Parses a stored value, as [`Route::parse`] describes.
    ///
    /// # Errors
    ///
    /// The first fault found, with the fix; nothing unknown is skipped.
    pub fn parse(bytes: &[u8]) -> std::result::Result<RouteDocument, RouteError> {
        RouteDocument::read(bytes, Source::Stored)
    }

    /// As [`RouteDocument::parse`], for a value from a user. Store its [JSON](RouteDocument::to_json) unless `parse`
    /// gives the same document: items of lists are trimmed only here.
    ///
    /// # Errors
    ///
    /// Also if a CA bundle holds a private key or a truncated block, or if the regular expressions are too large together.
    pub fn parse_new(bytes: &[u8]) -> std::result::Result<RouteDocument, RouteError> {
        RouteDocument::read(bytes, Source::New)
    }

    /// As [`RouteDocument::parse_new`], with the bytes of the regular expressions that were compiled, also if it fails.
    pub fn parse_measured(bytes: &[u8]) -> (std::result::Result<RouteDocument, RouteError>, usize) {
        let budget = RegexBudget::new(Source::New);
        (RouteDocument::read_within(bytes, Source::New, &budget), budget.spent())
    }

    /// The JSON of a route or a named policy, before its fields are checked.
    ///
    /// # Errors
    ///
    /// If it is too long, is not JSON, or has a field twice.
    pub fn unchecked_json(bytes: &[u8]) -> std::result::Result<Value, RouteError> {
        json::parse(json::text(bytes)?)
    }

    /// The canonical JSON, which [`RouteDocument::parse`] turns back into this document.
    pub fn to_json(&self) -> String {
        let mut all = self.tree();
        if let Some(files) = &self.files {
            all.set("to", Parsed::List(vec![files.to_string().into()]));
        }
        if self.is_fastcgi {
            all.set("to", to::write(&self.to, fastcgi::url_of));
        }
        all.to_json(fields::root())
    }

    /// The site or directory that it serves in place of upstreams.
    pub fn files(&self) -> Option<&FileSource> {
        self.files.as_deref()
    }

    /// The directory of `files.root`, whose files it serves before it asks an upstream.
    pub fn files_root(&self) -> Option<&FileSource> {
        self.files_root.as_deref().filter(|_| !self.to.is_empty())
    }

    /// Whether its destinations are FastCGI servers.
    pub fn is_fastcgi(&self) -> bool {
        self.is_fastcgi
    }

    /// As [`Route::url_of`], with `fastcgi://` or `fastcgi+unix:` if the route is for those.
    pub fn url_of(&self, destination: &Destination) -> String {
        if self.is_fastcgi { fastcgi::url_of(destination) } else { self.route.url_of(destination) }
    }

    /// Its destinations as they are written, also a site or a directory.
    pub fn urls(&self) -> impl Iterator<Item = String> {
        self.to.iter().map(|to| self.url_of(&to.destination)).chain(self.files().map(ToString::to_string))
    }

    /// The destinations that get requests while `to` has no available instance.
    pub fn standby(&self) -> &[Weighted] {
        self.standby.as_deref().unwrap_or_default()
    }

    /// All destinations that it may connect to: those of `to`, then those of `standby`.
    pub fn destinations(&self) -> impl Iterator<Item = &Destination> {
        self.to.iter().chain(self.standby()).map(|to| &to.destination)
    }

    /// Its destinations, to compare them with those of another rule. A site or a directory counts as an upstream.
    pub(crate) fn upstreams(&self) -> impl Iterator<Item = &Destination> {
        self.destinations().chain(self.file_source().map(|files| &files.as_upstream))
    }

    /// Whether one of its [upstreams](RouteDocument::upstreams) is only in `standby`.
    pub(crate) fn is_standby(&self, upstream: &Destination) -> bool {
        let has = |list: &[Weighted]| list.iter().any(|to| to.destination == *upstream);
        has(self.standby()) && !has(&self.to)
    }

    /// The site or directory in `to`, or else `files.root`.
    pub(crate) fn file_source(&self) -> Option<&FileSource> {
        self.files().or(self.files_root())
    }

    /// The lowest feature level at which every node understands it.
    pub fn feature_level(&self) -> u8 {
        let levels = self.extension.fields().into_iter().map(|field| field.level());
        let levels = levels.chain(self.has_only_error_pages().then_some(3)).chain(self.files().map(|_| FILES_LEVEL));
        let levels =
            levels.chain(self.is_fastcgi.then_some(fastcgi::LEVEL)).chain(self.has_lists_of_level_7().then_some(7));
        let levels = levels.chain(super::policy::cache::exceptions_level(&self.extension));
        levels.fold(if self.route.needs_level_2() { self.settings().feature_level() } else { 1 }, u8::max)
    }

    /// The directory of `file:` or `files.root`.
    pub fn directory(&self) -> Option<&std::path::Path> {
        self.file_source()?.directory()
    }

    /// Whether a field that is stored encrypted is set.
    pub fn has_secrets(&self) -> bool {
        self.route.settings().has_secrets() || self.extension.fields().iter().any(|field| field.is_secret())
    }

    /// As [`RuleKey::check`], for all its fields.
    ///
    /// # Errors
    ///
    /// If it cannot be served under `key`.
    pub fn check(&self, key: &RuleKey) -> std::result::Result<(), RouteError> {
        key.check(&self.route)?;
        rewrite::check_stripped_path(self, key)?;
        let Some(transport) = key.transport.filter(|_| self.settings().closed.is_none()) else { return Ok(()) };
        let set =
            self.extension.fields().into_iter().filter(|field| self.extension.at(field.path()) != Some(&Parsed::Off));
        set.map(|field| field.path()).try_for_each(|path| stream::check_field(Some(transport), path))
    }

    /// A field that it sets and that only an administrator may write.
    pub fn admin_field(&self) -> Option<&'static fields::Field> {
        self.tree().admin_field()
    }

    /// Whether a token without admin rights wrote it, so that it must not affect other routes.
    pub fn is_scoped(&self) -> bool {
        self.get(keys::SCOPED)
    }

    /// Sets or removes the field `scoped`.
    pub fn set_scoped(&mut self, is_scoped: bool) {
        self.set_flag(keys::SCOPED, is_scoped);
    }

    /// Removes the field `no_inherit`.
    pub fn remove_no_inherit(&mut self) {
        self.set_flag(keys::NO_INHERIT, false);
    }

    fn set_flag(&mut self, key: Key<bool>, value: bool) {
        let mut rest = self.extension.added_to(Parsed::object([]));
        rest.set(key.path(), value.member());
        self.extension = Extension::of(&rest, true);
    }

    /// Whether it may ban clients or claim domains, by itself or through a named policy.
    pub fn may_affect_other_routes(&self) -> bool {
        self.bans_clients() || self.has(keys::DOMAINS_ASK) || !self.settings().policies.is_empty()
    }

    /// The value of a field, or else the default of its row. Read it once per route, and not per request.
    pub(crate) fn get<T: View>(&self, key: Key<T>) -> T {
        match self.value_of(key.field()) {
            Some(value) => T::read(&value).expect("a document is created only if it fits every key"),
            None => key.default_value(),
        }
    }

    /// Whether the field is set.
    pub(crate) fn has<T: View>(&self, key: Key<T>) -> bool {
        self.value_of(key.field()).is_some()
    }

    /// The value of a field, if it is set.
    pub(crate) fn value_of(&self, field: &fields::Field) -> Option<Cow<'_, Parsed>> {
        if field.level() > VIEW_LEVEL {
            return self.extension.at(field.path()).map(Cow::Borrowed);
        }
        Some(self.tree().at(field.path()).clone()).filter(|value| !value.is_unset()).map(Cow::Owned)
    }

    /// All fields, except a `to` that is a site or a directory.
    pub(super) fn tree(&self) -> Parsed {
        self.extension.added_to(self.route.write_all())
    }

    /// Whether requests that pass its policies get a response from an upstream, a file or `respond`.
    pub(crate) fn has_content(&self) -> bool {
        self.upstreams().next().is_some() || self.extension.at("respond").is_some()
    }

    /// Whether error pages alone stand in for its destinations.
    fn has_only_error_pages(&self) -> bool {
        let Settings { error_pages, closed, policies, redirects, maintenance, .. } = self.settings();
        let has_other = closed.is_some() || !policies.is_empty() || !redirects.is_empty() || maintenance.is_some();
        !self.has_content() && error_pages.is_some() && !has_other
    }

    /// A field that is set and that [`Route`] has no member for.
    pub(super) fn later_field(&self) -> Option<&'static fields::Field> {
        let later = self.extension.fields().into_iter().find(|field| field.level() > VIEW_LEVEL);
        later.or_else(|| fields::get("to").filter(|_| self.files.is_some() || self.is_fastcgi))
    }

    /// Fails instead of dropping a field.
    pub(super) fn into_route(self) -> Result<Route> {
        let Some(field) = self.later_field() else { return Ok(self.route) };
        let fault = "is not a member of Route: parse the value as a RouteDocument".to_owned();
        Err(RouteError::Setting { field: field.path().to_owned(), fault })
    }

    /// The conditions and policies, with the fields of later levels.
    pub(super) fn settings_tree(&self) -> Parsed {
        self.extension.added_to(self.route.settings().write())
    }

    /// Only what is needed to reach the destinations of `to`. The standby is left out: a server that answers every path with
    /// an apology must not approve the domains of `domains.ask`.
    pub(crate) fn without_policies(&self) -> RouteDocument {
        let route = Route { settings: None, client_tls: TlsPolicy::default(), ..self.route.clone() };
        let kept = Parsed::object([("fastcgi", self.extension.at("fastcgi").cloned().unwrap_or_default())]);
        RouteDocument { route, extension: Extension::of(&kept, false), standby: None, ..self.clone() }
    }

    /// This route with other conditions and policies.
    pub(super) fn with_settings(&self, tree: &Parsed) -> Option<RouteDocument> {
        let settings = Settings { stream: self.settings().stream, ..Settings::read(tree)? };
        let extension = Extension::of(tree, !settings.policies.is_empty());
        let route = Route { settings: boxed(settings), ..self.route.clone() };
        keys::fit(tree).then(|| RouteDocument {
            route,
            extension,
            files: self.files.clone(),
            files_root: FileSource::root_of(tree),
            is_fastcgi: self.is_fastcgi,
            standby: self.standby.clone(),
            closes_origin: self.closes_origin,
            has_unreadable_protection: self.has_unreadable_protection,
        })
    }

    pub(super) fn read(bytes: &[u8], source: Source) -> Result<RouteDocument> {
        RouteDocument::read_within(bytes, source, &RegexBudget::new(source))
    }

    fn read_within(bytes: &[u8], source: Source, budget: &RegexBudget) -> Result<RouteDocument> {
        let text = json::text(bytes)?;
        if text.is_empty() {
            return Err(RouteError::Empty);
        }
        if text.starts_with('{') {
            let mut document = RouteDocument::from_json(&json::parse(text)?, budget)?;
            ca::normalize(&mut document, source)?;
            return Ok(document);
        }
        json::check_is_url(text)?;
        if let Some(files) = FileSource::parse(text)? {
            return Ok(RouteDocument { files: Some(Arc::new(files)), ..RouteDocument::default() });
        }
        let transport = Transport::of_url(text).map(|(transport, _)| transport);
        let stream =
            transport.map(|transport| StreamSettings { transport, terminate_tls: false, max_connections: None });
        let settings = boxed(Settings { stream, ..Settings::default() });
        Ok(Route { to: to::parse(text, transport)?, settings, ..Route::default() }.into())
    }

    fn from_json(value: &Value, budget: &RegexBudget) -> Result<RouteDocument> {
        let root = Input::root(value, budget);
        let transport = to::transport(&value["to"]);
        let files = FileSource::read(&value["to"])?.map(Arc::new);
        let to = root
            .get("to")
            .filter(|to| !to.value.is_null() && files.is_none())
            .map(|to| to::read(&to, transport))
            .transpose()?;
        stream::check_document(transport, value)?;
        let mut parsed = parser::object(&root)?;
        let is_answered = || fields::root().children().any(|field| field.replaces_to() && parsed[field.name()].is_on());
        if to.is_none() && files.is_none() && !is_answered() {
            return Err(RouteError::Document { fault: r#""to" is missing: add "to": "http://service:80""#.to_owned() });
        }
        let standby = standby::read(&root, transport, to.is_some())?;
        let files_root = FileSource::root_of(&parsed);
        if let (Some(files), Some(_)) = (&files, &files_root) {
            let fault = format!("is for a route to an upstream, and this one serves {files}: remove it");
            return Err(RouteError::Setting { field: keys::FILES_ROOT.path().to_owned(), fault });
        }
        // Hashing is a policy on top of a balancing algorithm, which serves the requests that lack the key.
        if parsed["balance"].as_str() == Some("hash") {
            parsed.take("balance");
            if parsed["hash_by"].is_unset() {
                parsed.set("hash_by", "client".into());
            }
        }
        let views = || {
            let stream = match transport {
                Some(transport) => Some(StreamSettings::read(transport, &parsed)?),
                None => None,
            };
            let settings = boxed(Settings { stream, ..Settings::read(&parsed)? });
            Some(Route { to: to.unwrap_or_default(), settings, ..Route::read(&parsed)? })
        };
        let route = views().filter(|_| keys::fit(&parsed)).ok_or_else(view_mismatch)?;
        let is_fastcgi = fastcgi::is_in(&value["to"]);
        let url_of = |to: &Destination| if is_fastcgi { fastcgi::url_of(to) } else { route.url_of(to) };
        parsed.set(standby::FIELD, to::write(&standby, url_of));
        let route = RouteDocument {
            route,
            extension: Extension::of(&parsed, parsed["policies"].is_on()),
            files,
            files_root,
            is_fastcgi,
            standby: (!standby.is_empty()).then(|| standby.into()),
            closes_origin: false,
            has_unreadable_protection: false,
        };
        if is_fastcgi {
            fastcgi::check_route(&route)?;
        }
        if route.has_only_error_pages() && !route.settings().error_pages.as_ref().is_some_and(|pages| pages.covers(404))
        {
            let fix = r#"add "to": "http://service:80", or 404 to error_pages.status for a page for unknown paths"#;
            return Err(RouteError::Document { fault: format!(r#""to" is missing: {fix}"#) });
        }
        Ok(route)
    }
}

/// For a value that the parser accepts and its type cannot hold. The rule is closed instead of losing the value.
pub(super) fn view_mismatch() -> RouteError {
    RouteError::Document { fault: "a value does not fit its field, which is a bug in Roo: please report it".to_owned() }
}

fn boxed(settings: Settings) -> Option<Box<Settings>> {
    (settings != *Settings::none()).then(|| Box::new(settings))
}

impl Route {
    pub(super) fn write_all(&self) -> Parsed {
        let mut all = self.settings.as_ref().map_or_else(|| Parsed::object([]), |settings| settings.write());
        self.write().members().for_each(|(name, value)| all.set(name, value.clone()));
        all.set("to", to::write(&self.to, |destination| self.url_of(destination)));
        self.settings().stream.iter().for_each(|stream| stream.write(&mut all));
        all
    }
}

view!(Route {
    balance, ejection, response_timeout, connect_timeout, replacement_timeout, body_timeout, tunnel_timeout, idle_timeout,
    request_id, allow_addresses, send_proxy, protocol, tls, client_tls, certificate_key, source,
} without { to, settings });
view!(UpstreamTls { insecure, ca, server_name, client_certificate });
view!(TlsPolicy { min_version, ca, optional });
choice_view!(Balance { "round-robin" => RoundRobin, "least-requests" => LeastRequests, "latency" => Latency } or RoundRobin);
choice_view!(RequestIdPolicy { "keep" => Keep, "replace" => Replace } or Replace);
choice_view!(Protocol { "http/1.1" => Http1, "h2" => Http2 } or Http1);
choice_view!(ProxyProtocol { "v1" => V1, "v2" => V2 });
choice_view!(TlsVersion { "1.2" => Tls12, "1.3" => Tls13 } or Tls12);

impl From<Route> for RouteDocument {
    fn from(route: Route) -> RouteDocument {
        RouteDocument { route, ..RouteDocument::default() }
    }
}

impl Deref for RouteDocument {
    type Target = Route;

    fn deref(&self) -> &Route {
        &self.route
    }
}

impl DerefMut for RouteDocument {
    fn deref_mut(&mut self) -> &mut Route {
        &mut self.route
    }
}

impl FromStr for RouteDocument {
    type Err = RouteError;

    fn from_str(text: &str) -> std::result::Result<RouteDocument, RouteError> {
        RouteDocument::parse(text.as_bytes())
    }
}
