//! Tests a request against the `match` of a rule.

use std::borrow::Cow;
use std::fmt;

use percent_encoding::percent_decode;
use roo_route::policy::{Exceptions, Match, ValueMatch};

use super::spelling::{TargetScan, below, folded};
use crate::codec::{Request, items};
use crate::message::cors::preflight_method;
use crate::net::client_address::{ClientAddress, Grant};
use crate::router::client_lists::excepts_client;

/// The parts of a request that the conditions of a rule can test.
#[derive(Clone, Copy)]
pub(crate) struct MatchInput<'a> {
    pub(super) request: &'a Request<'a>,
    method: &'a [u8],
    pub(super) target: TargetScan<'a>,
    /// The client's address behind any trusted proxies. Few rules ask for it.
    pub(super) client: &'a dyn Fn() -> Option<ClientAddress>,
    /// Whether the path names a file or a script, so that no upstream adds or drops a final slash.
    keeps_slash: bool,
}

impl<'a> MatchInput<'a> {
    #[inline]
    pub(crate) fn new(request: &'a Request<'a>, client: &'a dyn Fn() -> Option<ClientAddress>) -> MatchInput<'a> {
        let target = TargetScan::new(&request.path);
        MatchInput { request, method: request.method.as_bytes(), target, client, keeps_slash: false }
    }

    /// The same request from a client that is in no list.
    pub(super) fn of_stranger(self) -> MatchInput<'a> {
        MatchInput { client: &|| None, ..self }
    }

    /// The same request from another client.
    pub(super) fn with_client<'b>(&self, client: &'b dyn Fn() -> Option<ClientAddress>) -> MatchInput<'b>
    where
        'a: 'b,
    {
        MatchInput { client, ..*self }
    }

    /// Sets [`MatchInput::keeps_slash`].
    pub(super) fn with_slash_kept(self, keeps_slash: bool) -> MatchInput<'a> {
        MatchInput { keeps_slash, ..self }
    }

    /// The same request for another path and query.
    pub(crate) fn with_target(self, target: &'a str) -> MatchInput<'a> {
        MatchInput { target: TargetScan::new(target), ..self }
    }

    /// The same request for another path.
    pub(crate) fn with_path(self, path: &'a str) -> MatchInput<'a> {
        MatchInput { target: self.target.with_path(path), ..self }
    }

    pub(crate) fn is_excepted_by(&self, exceptions: &Exceptions) -> bool {
        exceptions.has_path(&self.target.canonical()) || excepts_client(exceptions, self.client)
    }

    /// Whether another client would get the policy for the same path.
    pub(crate) fn is_excepted_by_client_only(&self, exceptions: &Exceptions) -> bool {
        !exceptions.has_path(&self.target.canonical()) && excepts_client(exceptions, self.client)
    }

    /// For a CORS preflight, the request that it asks about.
    pub(super) fn of_preflight(&self) -> Option<MatchInput<'a>> {
        preflight_method(self.request).map(|method| MatchInput { method, ..*self })
    }

    fn header_values(&self, name: &'a str) -> impl Iterator<Item = Cow<'a, [u8]>> {
        let named = self.request.fields.iter().filter(move |field| field.name.eq_ignore_ascii_case(name.as_bytes()));
        named.map(|field| field.value.into())
    }

    /// `Upgrade` and `Connection` are lists of tokens, in which case does not matter (RFC 9110 sections 7.6.1, 7.8).
    fn has_header(&self, name: &'a str, wanted: &ValueMatch) -> bool {
        let is_wanted = |token: &[u8]| match wanted {
            ValueMatch::Exact(text) => token.eq_ignore_ascii_case(text.as_bytes()),
            ValueMatch::Regex(pattern) => pattern.is_match_ignoring_case(token),
            ValueMatch::Present | ValueMatch::Absent => false,
        };
        has(self.header_values(name), wanted)
            || matches!(name, "upgrade" | "connection")
                && self.header_values(name).any(|line| items(&line).any(is_wanted))
    }

    fn query_values(&self, name: &'a str) -> impl Iterator<Item = Cow<'a, [u8]>> {
        let pairs = self.target.query.get(1..).unwrap_or_default().split('&');
        let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        pairs.filter(move |(own, _)| *form_decoded(own) == *name.as_bytes()).map(|(_, value)| form_decoded(value))
    }
}

fn form_decoded(text: &str) -> Cow<'_, [u8]> {
    if text.contains('+') {
        return Cow::Owned(percent_decode(text.replace('+', " ").as_bytes()).collect());
    }
    percent_decode(text.as_bytes()).into()
}

/// How paths are compared.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PathComparison {
    Exactly,
    /// The conditions hold if they may for an upstream that ignores case or a final slash.
    Possibly,
    /// They hold if they do for all upstreams.
    Certainly,
}

/// The first condition that a request does not meet.
#[derive(Clone, Copy)]
pub(crate) enum Mismatch<'a> {
    Exact(&'a str),
    Prefix(&'a str),
    Regex(&'a str),
    Method(&'a [http::Method]),
    Header(&'a str, &'a ValueMatch),
    Query(&'a str, &'a ValueMatch),
    Client,
    /// The client is a relay or another proxy that stands for others, and the list does not name it.
    Relay(ClientAddress),
    Not,
    Any,
}

/// `path` is canonical.
pub(super) fn test<'a>(
    conditions: &'a Match,
    facts: &MatchInput<'a>,
    path: &str,
    compare: PathComparison,
) -> Result<(), Mismatch<'a>> {
    let Match { methods, headers, query, clients, not, any, all, .. } = conditions;
    test_path(conditions, path, compare == PathComparison::Possibly, facts.keeps_slash)?;

    // Upstreams answer HEAD with their handler for GET.
    let is_method = |own: &str| facts.method.eq_ignore_ascii_case(own.as_bytes());
    if !methods.is_empty() && !methods.iter().any(|own| is_method(own.as_str()) || own == "GET" && is_method("HEAD")) {
        return Err(Mismatch::Method(methods));
    }

    if let Some((name, wanted)) = headers.iter().find(|(name, wanted)| !facts.has_header(name.as_str(), wanted)) {
        return Err(Mismatch::Header(name.as_str(), wanted));
    }
    if let Some((name, wanted)) = query.iter().find(|(name, wanted)| !has(facts.query_values(name), wanted)) {
        return Err(Mismatch::Query(name, wanted));
    }

    if !clients.is_empty() {
        let client = (facts.client)().ok_or(Mismatch::Client)?;
        if !client.is_in(Grant::MatchClients, clients) {
            return Err(if client.stands_for_others() { Mismatch::Relay(client) } else { Mismatch::Client });
        }
    }

    let negated = match compare {
        PathComparison::Exactly => PathComparison::Exactly,
        PathComparison::Possibly => PathComparison::Certainly,
        PathComparison::Certainly => PathComparison::Possibly,
    };
    if not.iter().any(|inner| test(inner, facts, path, negated).is_ok()) {
        return Err(Mismatch::Not);
    }
    if !any.is_empty() && any.iter().all(|inner| test(inner, facts, path, compare).is_err()) {
        return Err(Mismatch::Any);
    }
    all.iter().try_for_each(|inner| test(inner, facts, path, compare))
}

/// Whether the conditions hold for a relay's address when it counts like any other address.
pub(super) fn hold_for_plain_address(
    conditions: &Match,
    facts: &MatchInput<'_>,
    path: &str,
    compare: PathComparison,
) -> bool {
    let Some(relay) = (facts.client)().filter(|client| client.stands_for_others()) else { return false };
    let client = || Some(ClientAddress { is_relay: false, visitor: None, ..relay });
    test(conditions, &MatchInput { client: &client, ..*facts }, path, compare).is_ok()
}

pub(super) fn test_path<'a>(
    conditions: &'a Match,
    path: &str,
    is_lenient: bool,
    keeps_slash: bool,
) -> Result<(), Mismatch<'a>> {
    if let Some(exact) = &conditions.exact
        && exact != path
        && !(is_lenient && may_be_same(&folded(exact), &folded(path), keeps_slash))
    {
        return Err(Mismatch::Exact(exact));
    }
    if let Some(prefix) = conditions.prefix.as_ref().map(|prefix| prefix.without_final_slash())
        && below(path, prefix).is_none()
        && !(is_lenient && below(&folded(path), &folded(prefix)).is_some())
    {
        return Err(Mismatch::Prefix(prefix));
    }
    if let Some(pattern) = &conditions.regex
        && !pattern.regex().is_match(path.as_bytes())
    {
        let matches = |path: &str| {
            if keeps_slash {
                return pattern.is_match_ignoring_case(path.as_bytes());
            }
            let bare = path.trim_end_matches('/');
            [bare, &format!("{bare}/")].iter().any(|path| pattern.is_match_ignoring_case(path.as_bytes()))
        };
        if !(is_lenient && (matches(path) || !TargetScan::new(path).is_regular() && matches(&folded(path)))) {
            return Err(Mismatch::Regex(pattern.as_str()));
        }
    }
    Ok(())
}

fn may_be_same(a: &str, b: &str, keeps_slash: bool) -> bool {
    if keeps_slash { a == b } else { a.trim_end_matches('/') == b.trim_end_matches('/') }
}

fn has<'a>(mut values: impl Iterator<Item = Cow<'a, [u8]>>, wanted: &ValueMatch) -> bool {
    match wanted {
        ValueMatch::Exact(text) => values.any(|value| *value == *text.as_bytes()),
        ValueMatch::Regex(pattern) => values.any(|value| pattern.matches_value(&value)),
        ValueMatch::Present => values.next().is_some(),
        ValueMatch::Absent => values.next().is_none(),
    }
}

/// Whether any condition, at any depth, is about the path.
pub(crate) fn tests_path(conditions: &Match) -> bool {
    let Match { exact, prefix, regex, not, any, all, .. } = conditions;
    exact.is_some() || prefix.is_some() || regex.is_some() || not.iter().chain(any).chain(all).any(tests_path)
}

/// Whether any condition, at any depth, is about the client's address.
pub(super) fn tests_client(conditions: &Match) -> bool {
    let Match { clients, not, any, all, .. } = conditions;
    !clients.is_empty() || not.iter().chain(any).chain(all).any(tests_client)
}

/// The lists in `clients` at any depth: those that select requests, or with `is_negated` those that `not` leaves out.
pub(crate) fn client_lists(conditions: &Match, is_negated: bool) -> Vec<&[ipnet::IpNet]> {
    let own = Some(conditions.clients.as_slice()).filter(|list| !is_negated && !list.is_empty());
    let nested = conditions.any.iter().chain(&conditions.all).flat_map(|inner| client_lists(inner, is_negated));
    let negated = conditions.not.iter().flat_map(|inner| client_lists(inner, !is_negated));
    own.into_iter().chain(nested).chain(negated).collect()
}

impl fmt::Display for Mismatch<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // An exact value is not shown: it may be a token.
        let fault = |wanted: &ValueMatch| match wanted {
            ValueMatch::Exact(_) => "does not have the rule's value".to_owned(),
            ValueMatch::Regex(pattern) => format!("does not match {}", pattern.as_str()),
            ValueMatch::Present => "is missing".to_owned(),
            ValueMatch::Absent => "is present".to_owned(),
        };
        match self {
            Mismatch::Exact(path) => write!(f, "the path is not {path}"),
            Mismatch::Prefix(prefix) => write!(f, "the path is not below {prefix}/"),
            Mismatch::Regex(pattern) => write!(f, "the path does not match {pattern}"),
            Mismatch::Method(methods) => {
                write!(
                    f,
                    "the method is not {}",
                    methods.iter().map(|own| own.as_str()).collect::<Vec<_>>().join(" or ")
                )
            }
            Mismatch::Header(name, wanted) => write!(f, "the header {name} {}", fault(wanted)),
            Mismatch::Query(name, wanted) => write!(f, "the query parameter {name} {}", fault(wanted)),
            Mismatch::Client => f.write_str("the client address is not in match.clients"),
            Mismatch::Relay(client) => f.write_str(&client.rule("match.clients").unwrap_or_default()),
            Mismatch::Not => f.write_str("a condition of match.not holds"),
            Mismatch::Any => f.write_str("no alternative of match.any holds"),
        }
    }
}
