//! Joins what nginx tries in several locations into the `files.lookup` of one rule.
//!
//! Until [`finish`], a document spells out its lookup and index files, and `files.headers` holds the edits of the location
//! that serves the files, in the form of `headers.response`.
//!
//! An index file or the last argument of `try_files` makes nginx match a second location. If the second location serves
//! the file, runs the script or proxies the same path, it becomes an item of the lookup or the rule's upstream, and
//! `fastcgi.scripts` admits only those scripts. If it appends `.php`, the item is `{path}.php`. Its response headers
//! become `files.headers` for the requested files, and `headers.response` for the fallback. An index file that it
//! refuses is not used in those directories, and for a script the directory gets 400. An index file that it redirects,
//! rewrites or proxies gives a warning. Anything else that it does with a fallback closes the rule.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::State;
use super::syntax::Directive;
use crate::rule::{self, GUARDS};
use crate::{members, pattern, push, quoted, remove, text, texts};

pub(super) const PATH: &str = "{path}";
pub(super) const DIRECTORY: &str = "{path}/";
/// Marks a document that serves a file of an `internal` location.
pub(super) const INTERNAL: &str = "internal";
const LIMITS: [&str; 3] = ["rate_limit", "max_in_flight_per_client", "max_body_bytes"];
/// Besides the guards and limits, the fields whose values in two locations are joined or compared one by one.
const JOINED_FIELDS: [&str; 5] = ["fastcgi", "files", "headers", "rewrite", INTERNAL];

const DIFFERENT_HEADERS: &str =
    "leads to locations with different response headers, of which Roo sends one set; make them the same";
const OTHER_DIRECTORY: &str = "falls back to another directory, which Roo does not; move the file";
const NOT_SUPPORTED: &str =
    "has a fallback for missing files that Roo lacks; use a file, a script, or an upstream for the same path";

pub(super) fn items(document: &Value) -> Vec<&str> {
    document.pointer("/files/lookup").map_or(vec![PATH], |items| texts(items).collect())
}

pub(super) fn root(document: &Value) -> Option<&str> {
    rule::directory(document).or(document["files"]["root"].as_str())
}

pub(super) fn rewrites(document: &Value) -> &[Value] {
    match document.get("rewrite") {
        Some(Value::Array(all)) => all,
        one => one.map_or(&[], std::slice::from_ref),
    }
}

/// Gives `document` these fields of `other`, or removes them.
pub(super) fn copy(document: &mut Value, other: &Value, names: &[&str]) {
    for name in names {
        match other.get(name) {
            Some(value) => document[name] = value.clone(),
            None => drop(remove(document, name)),
        }
    }
}

/// Adds an alternative to `fastcgi.scripts`, unless all scripts may run.
pub(super) fn admit_script(mut document: Value, script: &str) -> Value {
    if let Some(scripts) = document["fastcgi"]["scripts"].as_str() {
        let mut all: Vec<_> =
            scripts.split('|').filter(|it| it.trim_start_matches('^') != script && *it != script).collect();
        all.extend((!all.contains(&script.trim_start_matches('^'))).then_some(script));
        document["fastcgi"]["scripts"] = all.join("|").trim_start_matches('|').into();
    }
    document
}

/// Whether `headers.response` applies to anything but the files that the path names.
fn has_fallback(document: &Value) -> bool {
    rule::forwards(document) || items(document).iter().any(|item| !item.contains(PATH))
}

/// The path and the query of `second` in terms of the path of `first`. The query may still have groups of `from`.
fn target<'v>(first: &Value, second: &'v Value) -> Option<(String, Option<String>, &'v str)> {
    let (own, theirs) = (rewrites(first), rewrites(second));
    if own == theirs {
        return Some((PATH.into(), None, ""));
    }
    let (last, earlier) = theirs.split_last()?;
    let (from, mut to) = (text(&last["from"]), text(&last["to"]).replace("${1}", "$1"));
    match from {
        "^(.*)$" | "^(.+)$" if earlier == own => to = to.replace(".php/$1", ".php$1").replace("$1", PATH),
        "^/(.*)$" | "^/(.+)$" | "^/?(.*)$" if earlier == own => to = to.replace("/$1", PATH),
        _ if to.contains('$') && earlier != own || !from.ends_with('$') => return None,
        _ => {}
    }
    let loses_query = earlier.iter().any(|it| text(&it["to"]).contains('?') && !own.contains(it));
    let (path, query) = to.split_once('?').map_or((&*to, None), |(path, query)| (path, Some(query.to_owned())));
    (!(path.contains('$') || loses_query && rule::is_php(second))).then(|| (path.to_owned(), query, from))
}

impl State<'_> {
    /// A document that serves what `first` finds, and is `second` otherwise.
    pub(super) fn or_else(&self, first: &Value, second: &Value, cause: &Directive) -> Result<Value, String> {
        let warn = |message: &str| self.context.warn(cause.fault(message));
        if rule::refuses(second) {
            if second["respond"] != json!({ "status": 404 }) {
                warn("refuses a missing file in its own way, but Roo answers 404");
            }
            return Ok(first.clone());
        }
        if first["files"]["headers"]["add"]["Set-Cookie"].is_array() {
            warn("joins the repeated `Set-Cookie` of a file into one header; set the cookies in the application");
        }

        let target = target(first, second).filter(|_| second.get("to").is_some() && root(first).is_some());
        let (path, query, from) = target.ok_or_else(|| cause.fault(NOT_SUPPORTED))?;
        let mut document = match rule::forwards(second) {
            true if rule::is_php(second) || from.is_empty() => self.with_upstream(first, second, cause),
            true => None,
            false => Some(first.clone()),
        }
        .ok_or_else(|| cause.fault(NOT_SUPPORTED))?;

        let mut own: Vec<_> = items(first).into_iter().map(str::to_owned).collect();
        let mut theirs = match (root(second), rule::is_php(second)) {
            (None, true) => vec![format!("/{}", text(&second["fastcgi"]["index"]))],
            (None, false) => Vec::new(),
            (Some(_), _) => moved_items(second, &path),
        };
        if let Some(scripts) = second["fastcgi"]["scripts"].as_str() {
            document = scripts.split('|').fold(document, admit_script);
        }
        if rule::is_php(second) {
            // The rule has one directory for files, and only its scripts can be in another.
            if root(second) != root(first) && theirs.iter().any(|item| !item.contains(".php")) {
                warn(OTHER_DIRECTORY);
            }
            for item in theirs.iter_mut().filter(|item| item.contains(".php")) {
                let script = &item[..item.find(".php").unwrap_or_default() + 4];
                let (start, script) = script.strip_prefix(PATH).map_or(("^", script), |end| ("", end));
                document = admit_script(document, &format!("{start}{}$", pattern::escape(script)));
                if let Some(query) = query.as_deref()
                    && let Some(rewrite) = self.add_script_query(item, query, from, first, cause)
                {
                    document["rewrite"] = rewrite;
                }
            }
        } else {
            theirs = self.relative_items(theirs, first, second, cause);
        }

        if theirs.iter().any(|item| item == DIRECTORY) && !own.iter().any(|item| item == DIRECTORY) {
            copy(&mut document["files"], &second["files"], &["index"]);
        }
        theirs.retain(|item| !own.contains(item));
        if theirs.iter().any(|item| !item.contains(PATH)) && !rule::forwards(second) {
            self.add_fallback_headers(&mut document, second, &path, cause);
            copy(&mut document, second, &[INTERNAL]);
        }

        own.extend(theirs);
        document["files"]["lookup"] = own.into();
        self.with_guards_of(document, second, cause)
    }

    /// Appends `query` to a script's `item`. If an item cannot hold it, returns the rewrites of `first` and one that adds it.
    fn add_script_query(
        &self,
        item: &mut String,
        query: &str,
        from: &str,
        first: &Value,
        cause: &Directive,
    ) -> Option<Value> {
        let warn = |message: &str| self.context.warn(cause.fault(message));
        if query.is_empty() || query.ends_with('?') {
            warn("drops the request's query, but Roo passes it to the script");
        }

        match query.trim_end_matches('?') {
            "" => {}
            // An item has either a query or a PATH_INFO, and no groups.
            query if query.contains('$') || item.ends_with(PATH) => {
                let query = query.replace(PATH, if from.starts_with("^/") { "/$1" } else { "$1" });
                let all = [rewrites(first), &[json!({ "from": from, "to": format!("${{0}}?{query}") })]].concat();
                if items(first).contains(&DIRECTORY) || rule::is_php(first) {
                    warn("adds to the query, which Roo also does for a script that exists");
                }
                return Some(all.into());
            }
            query => *item = format!("{item}?{query}"),
        }
        None
    }

    /// Makes the items of `second` relative to the root of `first`. Drops scripts, and files outside that root.
    fn relative_items(&self, mut theirs: Vec<String>, first: &Value, second: &Value, cause: &Directive) -> Vec<String> {
        let below = root(second).zip(root(first)).and_then(|(theirs, own)| theirs.strip_prefix(own));
        let below = below.filter(|it| it.is_empty() || it.starts_with('/'));
        if below.is_none() && !theirs.is_empty() {
            self.context.warn(cause.fault(OTHER_DIRECTORY));
        }

        theirs.retain(|item| !item.contains(".php") && (item != DIRECTORY || below == Some("")));
        theirs.iter().filter_map(|it| Some(format!("{}{it}", below?))).collect()
    }

    /// Gives `document` the response headers with which `second` serves the fallback page at `path`.
    fn add_fallback_headers(&self, document: &mut Value, second: &Value, path: &str, cause: &Directive) {
        let headers = if path == PATH { &second["headers"]["response"] } else { &second["files"]["headers"] };
        if !has_fallback(document) {
            document["headers"] = json!({ "response": headers });
        }
        self.compare_headers(document, headers, cause);
    }

    /// `document` with the upstream of `other`, and without its guards. `None` if it has another upstream.
    pub(super) fn with_upstream(&self, document: &Value, other: &Value, cause: &Directive) -> Option<Value> {
        let server = |it: &Value| {
            let scripts = it["fastcgi"]["root"].as_str().or(root(it)).filter(|_| rule::is_php(it));
            ([it["to"].clone(), it["standby"].clone()], it["fastcgi"]["params"].clone(), scripts.map(str::to_owned))
        };
        if has_fallback(document) {
            self.compare_headers(document, &other["headers"]["response"], cause);
        }
        if rule::forwards(document) {
            if server(document) != server(other) {
                return None;
            }
            self.compare_upstream_settings(document, other, cause);
            return Some(document.clone());
        }
        if document["files"]["list"] == true {
            self.context.warn(cause.fault("leads to an upstream, so Roo lists no directory here"));
        }
        let mut joined = other.clone();
        copy(&mut joined, document, &[&GUARDS[..], &LIMITS, &["rewrite", "files", INTERNAL]].concat());
        joined["files"]["root"] = root(document)?.into();
        if let Some(scripts) = server(other).2 {
            joined["fastcgi"]["scripts"] = "".into();
            remove(&mut joined["fastcgi"], "root");
            if Some(&*scripts) != root(document) {
                joined["fastcgi"]["root"] = scripts.into();
            }
        }
        Some(joined)
    }

    fn compare_headers(&self, document: &Value, headers: &Value, cause: &Directive) {
        if values(&document["headers"]["response"]) != values(headers) {
            self.context.warn(cause.fault(DIFFERENT_HEADERS));
        }
    }

    /// Two locations that pass requests to the same server become one rule, which has the settings of `document`. Warns
    /// if `other` has different settings, such as a longer `fastcgi_read_timeout`.
    fn compare_upstream_settings(&self, document: &Value, other: &Value, cause: &Directive) {
        if hidden_headers(document) != hidden_headers(other) {
            self.context.warn(cause.fault(DIFFERENT_HEADERS));
        }

        let is_joined = |name: &&str| [&JOINED_FIELDS[..], &GUARDS, &LIMITS].iter().any(|names| names.contains(name));
        let names = members(document).chain(members(other)).map(|(name, _)| name);
        let different = names.filter(|name| !is_joined(name) && document[name] != other[name]);
        let settings: BTreeSet<_> = different.map(setting_in_words).collect();
        if !settings.is_empty() {
            self.context.warn(cause.fault(format!(
                "leads from the location at {} to two locations that differ in {}; Roo uses the settings of only one \
                 location, so make them the same",
                self.location().place(),
                Vec::from_iter(settings).join(" and "),
            )));
        }
    }

    /// One rule has one set of guards, so those of `other` apply to all its requests.
    pub(super) fn with_guards_of(&self, document: Value, other: &Value, cause: &Directive) -> Result<Value, String> {
        let (mut added, enforced) = (json!({}), self.enforced_guards());
        for name in GUARDS.into_iter().chain(LIMITS) {
            let (own, theirs) = (document.get(name), other.get(name));
            if own.or(enforced.get(name)) == theirs || own.or(theirs).is_none() {
                continue;
            }
            theirs.into_iter().for_each(|value| added[name] = value.clone());
            if name != "max_body_bytes" {
                let fault = format!("leads to a location with another `{name}`, which Roo applies to the files too");
                self.context.warn(cause.fault(fault));
            }
        }
        rule::guarded(document, &added).map_err(|fault| cause.fault(fault))
    }
}

/// The items of a document for a request whose path there is `path`.
fn moved_items(document: &Value, path: &str) -> Vec<String> {
    let moved = |item: &str| match item {
        DIRECTORY if path.ends_with('/') => {
            texts(&document["files"]["index"]).map(|name| format!("{path}{name}")).collect()
        }
        // The other names of a fallback page are taken to be missing.
        _ if item.contains(PATH) && path != PATH && (item != PATH || path.ends_with('/')) => Vec::new(),
        _ => vec![item.replace(PATH, path)],
    };
    items(document).into_iter().flat_map(moved).collect()
}

/// The headers that these edits set or add, each with its values joined.
pub(super) fn values(edits: &Value) -> serde_json::Map<String, Value> {
    let joined = |value: &Value| value.as_str().map_or_else(|| Vec::from_iter(texts(value)).join(", "), str::to_owned);
    members(&edits["set"])
        .chain(members(&edits["add"]))
        .map(|(name, value)| (name.to_ascii_lowercase(), joined(value).into()))
        .collect()
}

/// Describes a field of a route for somebody who knows only nginx's directives.
fn setting_in_words(field: &str) -> String {
    match field {
        "response_timeout" | "body_timeout" => "the read or send timeout".into(),
        "connect_timeout" => "the connect timeout".into(),
        "compress" => "compression".into(),
        other => quoted(other),
    }
}

/// The names of the response headers that a document removes.
pub(super) fn hidden_headers(document: &Value) -> BTreeSet<String> {
    texts(&document["headers"]["response"]["remove"]).map(str::to_ascii_lowercase).collect()
}

/// Writes a document in Roo's form, without what Roo does by default.
pub(super) fn finish(mut document: Value) -> Value {
    if remove(&mut document, INTERNAL).is_some() && document.get("auth").is_none() {
        // Otherwise the 404 for the file's own path would cover it here.
        document["auth"] = "none".into();
    }

    let has_fallback = has_fallback(&document);
    let mut files = remove(&mut document, "files").unwrap_or_default();
    match remove(&mut files, "headers") {
        Some(own) if has_fallback => set_file_headers(&mut files, &own, &document),
        Some(own) => document["headers"] = json!({ "response": own }),
        None => {}
    }
    if document.get("headers") == Some(&json!({ "response": null })) {
        remove(&mut document, "headers");
    }

    if let Some(written) = remove(&mut files, "lookup") {
        set_lookup(&mut files, &written, &document);
    }

    if members(&files).next().is_some() {
        document["files"] = files;
    }
    document
}

/// Writes the headers in which the edits for files, `own`, differ from the document's edits for its fallback.
fn set_file_headers(files: &mut Value, own: &Value, document: &Value) {
    let mut own = values(own);
    let others = values(&document["headers"]["response"]);
    for name in others.keys() {
        own.entry(name).or_insert(if name == "cache-control" { "no-cache" } else { "" }.into());
    }

    // A file has a Cache-Control of Roo's, to which the others' would be added.
    let is_added =
        |name: &str| name == "cache-control" && document.pointer("/headers/response/set/Cache-Control").is_none();
    own.retain(|name, value| others.get(name) != Some(value) || is_added(name));

    // This replaces the `Vary` that Roo gives a file.
    if let Some(Value::String(vary)) = own.get_mut("vary").filter(|it| !text(it).contains("Accept-Encoding")) {
        vary.push_str(if vary.is_empty() { "Accept-Encoding" } else { ", Accept-Encoding" });
    }
    own.into_iter().for_each(|(name, value)| files["headers"][name] = value);
}

/// Writes the lookup unless it is Roo's default, and removes index files that are the default.
fn set_lookup(files: &mut Value, written: &Value, document: &Value) {
    let is_php = rule::is_php(document);
    let script = document["fastcgi"]["index"].as_str().unwrap_or("index.php");
    let index: Vec<_> = texts(&files["index"]).collect();
    let lookup: Vec<_> = texts(written).filter(|item| *item != DIRECTORY || !index.is_empty()).collect();
    let front = format!("/{script}");
    let only_front = format!("^/{}$", pattern::escape(script));

    let is_default = match &lookup[..] {
        [PATH, DIRECTORY] => !rule::forwards(document),
        [PATH] => rule::forwards(document) && !is_php,
        [PATH, DIRECTORY, last] => *last == front && index == [script],
        [PATH, last] => *last == front && document["fastcgi"]["scripts"] == only_front,
        _ => false,
    };

    let has_default_index =
        if is_php { is_default || index == [script, "index.html"] } else { index == ["index.html"] };
    let ends = is_php && lookup.last().is_none_or(|last| !last.contains(".php") || last.starts_with(PATH));
    let lookup: Vec<_> = lookup.into_iter().chain(ends.then_some("=404")).map(str::to_owned).collect();
    lookup.into_iter().filter(|_| !is_default).for_each(|item| push(&mut files["lookup"], item));
    if has_default_index {
        remove(files, "index");
    }
}
