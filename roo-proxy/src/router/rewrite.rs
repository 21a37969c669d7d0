//! Computes the path that the upstream gets, and the location of a redirect.

use std::borrow::Cow;

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, percent_encode};
use regex::bytes::Captures;
use regex_automata::util::interpolate;
use roo_route::Scheme;
use roo_route::policy::{Redirect, Rewrite};

use super::Entry;
use super::index::AMBIGUOUS_PATH;
use super::spelling::{TargetScan, below, cleaned, decoded_and_cleaned, merged};
use crate::message::failure::Failure;
use crate::message::path::has_parent_segment;

/// Rewrites can multiply the length of a path.
const PATH_BYTES_MAX: usize = 64 * 1024;
const TOO_LONG: Failure = Failure::BadRequest { why: "the rewritten path is too long" };

/// What is text in a path, and has a meaning in a query.
pub(crate) const QUERY_DELIMITERS: &AsciiSet = &CONTROLS.add(b'&').add(b';').add(b'=').add(b'+').add(b'#');

/// The request target after `strip_prefix` and `rewrite`; `None` if they do not change it.
///
/// # Errors
///
/// If the new path may have a `..` segment, which would leave the place that the rule points to.
pub(crate) fn rewritten(entry: &Entry, target: &str) -> Result<Option<String>, Failure> {
    if !target.starts_with('/') {
        return Ok(None);
    }
    let (settings, TargetScan { path, query, .. }) = (entry.route.settings(), TargetScan::new(target));
    let (mut changed, mut query) = (None, Cow::Borrowed(query));
    if let Some(prefix) = entry.stripped_prefix().filter(|prefix| !prefix.is_root()) {
        changed = Some(stripped(path, prefix.as_str()).to_owned());
    }
    for rewrite in &settings.rewrites {
        changed = replaced(entry, rewrite, changed.as_deref().unwrap_or(path), &mut query)?.or(changed);
    }
    match changed {
        Some(path) if has_parent_segment(&path) => Err(Failure::Policy(&AMBIGUOUS_PATH)),
        changed => Ok(changed.map(|path| path + &query)),
    }
}

/// The path that the rule changes to `path`, in the way in which it has changed `sent` to `changed`.
pub(crate) fn public_path(entry: &Entry, sent: &str, changed: &str, path: &str) -> Option<String> {
    let both =
        [sent, changed].map(|it| if TargetScan::new(it).is_regular() { Cow::from(it) } else { merged(it).into() });
    let [mut from, mut to] = both.each_ref().map(|it| it.trim_end_matches('/'));
    let is_same = |a: &str, b: &str| a == b || percent_decode_str(a).eq(percent_decode_str(b));
    // What remains are the prefix that the rule has replaced, and its replacement.
    while let (Some(sent), Some(changed)) = (from.rsplit_once('/'), to.rsplit_once('/'))
        && is_same(sent.1, changed.1)
    {
        (from, to) = (sent.0, changed.0);
    }
    let leads_there =
        |public: &String| matches!(rewritten(entry, public), Ok(Some(it)) if is_same(TargetScan::new(&it).path, path));
    let mount = entry.stripped_prefix().map(|prefix| prefix.without_final_slash());
    below(path, to).map(|rest| [from, rest].concat()).filter(leads_there).or_else(|| Some([mount?, path].concat()))
}

/// Cuts by segments, since the request may spell them with more bytes than the prefix does.
fn stripped<'a>(path: &'a str, prefix: &str) -> &'a str {
    let segments = prefix.bytes().filter(|byte| *byte == b'/').count() - 1;
    path.match_indices('/').nth(segments).map_or("/", |(at, _)| &path[at..])
}

/// What a pattern is tried on if it does not match the path as it came.
fn other_spellings(entry: &Entry, path: &str) -> impl Iterator<Item = String> {
    cleaned(path).into_iter().chain((entry.cleans_paths && path.contains('%')).then(|| decoded_and_cleaned(path)))
}

/// The new path, if the rewrite applies. `query` is empty or starts with `?`.
fn replaced(entry: &Entry, rewrite: &Rewrite, path: &str, query: &mut Cow<'_, str>) -> Result<Option<String>, Failure> {
    let matches = |path: &str| rewrite.from.regex().is_match(path.as_bytes());
    let own = TargetScan::new(path).canonical();
    let clean = other_spellings(entry, path).find(|clean| matches(clean)).filter(|_| !matches(&own));
    let path = clean.map_or(own, Cow::Owned);
    let Some(groups) = rewrite.from.regex().captures(path.as_bytes()) else { return Ok(None) };
    if rewrite.to.matches('$').count().max(1) * path.len() > PATH_BYTES_MAX {
        return Err(TOO_LONG);
    }
    let mut to = rewrite.to.as_str();
    if let Some((to_path, to_query)) = to.split_once('?') {
        to = to_path;
        *query = new_query(rewrite, &groups, to_query, query).into();
        if query.len() > PATH_BYTES_MAX {
            return Err(TOO_LONG);
        }
    }
    let whole = groups.get_match();
    let mut new = path[..whole.start()].to_owned();
    expand(Some(&groups), to, &mut new);
    new.push_str(&path[whole.end()..]);
    if !new.starts_with('/') {
        new.insert(0, '/');
    }
    Ok(Some(new))
}

/// As in nginx, the former query follows the new one, unless the rewrite ends with `?`.
fn new_query(rewrite: &Rewrite, groups: &Captures<'_>, template: &str, former: &str) -> String {
    let escaped = |group, out: &mut String| {
        out.extend(percent_encode(groups.get(group).map_or(&[][..], |text| text.as_bytes()), QUERY_DELIMITERS));
    };
    let by_name = |name: &str| rewrite.from.regex().capture_names().position(|own| own == Some(name));
    let mut query = String::from("?");
    interpolate::string(template.strip_suffix('?').unwrap_or(template), escaped, by_name, &mut query);
    if former.len() > 1 && !rewrite.to.ends_with('?') {
        query.extend(["&", &former[1..]]);
    }
    if query == "?" { String::new() } else { query }
}

fn expand(groups: Option<&Captures<'_>>, template: &str, out: &mut String) {
    let Some(groups) = groups else { return out.push_str(template) };
    let mut bytes = Vec::new();
    groups.expand(template.as_bytes(), &mut bytes);
    out.push_str(&String::from_utf8_lossy(&bytes));
}

/// The URL that a client asked for.
pub(crate) struct Url<'a> {
    pub(crate) scheme: Scheme,
    pub(crate) host: &'a str,
    pub(crate) port: Option<u16>,
    /// Path and query.
    pub(crate) target: &'a str,
}

impl Url<'_> {
    pub(super) fn origin(&self) -> String {
        match self.port.filter(|port| *port != self.scheme.default_port()) {
            Some(port) => format!("{}://{}:{port}", self.scheme, self.host),
            None => format!("{}://{}", self.scheme, self.host),
        }
    }
}

/// The first redirect that applies, and its location. One that leads to the requested URL does not apply.
pub(crate) fn redirected<'a>(entry: &'a Entry, url: &Url<'_>) -> Option<(&'a Redirect, String)> {
    entry.route.settings().redirects.iter().find_map(|redirect| Some((redirect, location(entry, redirect, url)?)))
}

fn location(entry: &Entry, redirect: &Redirect, url: &Url<'_>) -> Option<String> {
    let target = TargetScan::new(url.target);
    let subject;
    let groups = match &redirect.from {
        None => None,
        Some(from) => {
            let is_for_path = from.as_str().trim_start_matches("(?i)").trim_start_matches('^').starts_with('/');
            let origin = if is_for_path { String::new() } else { url.origin() };
            let with_path = |path: &str| format!("{origin}{path}{}", target.query);
            let matches = |text: &String| from.regex().is_match(text.as_bytes());
            let own = with_path(&target.canonical());
            let clean = other_spellings(entry, target.path).map(|path| with_path(&path)).find(matches);
            subject = clean.filter(|_| !matches(&own)).unwrap_or(own);
            Some(from.regex().captures(subject.as_bytes())?)
        }
    };

    // Piece by piece, so that the client's text is never read as a placeholder.
    let mut location = String::new();
    let mut start = 0;
    for (at, _) in redirect.to.match_indices('{').filter(|(at, _)| !redirect.to[..*at].ends_with('$')) {
        let (name, value) = match &redirect.to[at..] {
            rest if rest.starts_with("{path}") => ("{path}", [target.path, target.query]),
            rest if rest.starts_with("{host}") => ("{host}", [url.host, ""]),
            _ => continue,
        };
        expand(groups.as_ref(), &redirect.to[start..at], &mut location);
        location.extend(value);
        start = at + name.len();
    }
    expand(groups.as_ref(), &redirect.to[start..], &mut location);

    // A browser reads `//evil.example`, `/\evil.example` and `https:evil.example` as other hosts. Only the route may
    // name a host, itself or by a group that starts the requested URL.
    let names_host = redirect.to.starts_with("//") || !redirect.to.starts_with(['/', '{', '$']);
    let own_scheme = format!("{}://", url.scheme);
    let starts_as_url = groups.iter().flat_map(Captures::iter).skip(1).flatten().any(|group| {
        group.start() == 0
            && group.as_bytes().starts_with(own_scheme.as_bytes())
            && location.as_bytes().starts_with(group.as_bytes())
    });
    if !names_host && !starts_as_url {
        location = format!("/{}", location.trim_start_matches(['/', '\\']));
    }

    let own_target = location.strip_prefix(&url.origin()).unwrap_or(&location);
    let is_loop =
        own_target.strip_suffix(target.query).is_some_and(|path| path == target.path || path == target.canonical());
    (!is_loop).then_some(location)
}
