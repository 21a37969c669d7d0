//! Which rule a request would match, and why the others would not.

use std::net::IpAddr;
use std::sync::Arc;

use http::Version;
use roo_route::policy::PolicyName;
use roo_route::{HostName, Scheme};
use serde::Serialize;

use super::Control;
use super::explain::{Explanation, forwarding};
use crate::codec::{Fields, Framing, Request};
use crate::message::failure::{Failure, Refusal};
use crate::pipeline::explain::{Explainer, Lookup, PolicyEffect, PolicyReply, explain_lookup};
use crate::pipeline::{check_path, is_unknown_challenge};
use crate::router::choice::{Choice, Member};
use crate::router::conditions::MatchInput;
use crate::router::index::{AMBIGUOUS_PATH, Index, UNKNOWN_PATH};
use crate::router::inheritance::https::OnlyHttps;
use crate::router::inheritance::report::{Inheritance, InheritanceEffect};
use crate::router::rewrite::Url;
use crate::router::rules::Rules;
use crate::router::{Entry, RouteTable};

/// A request to explain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExplainRequest {
    /// The listener that it comes to.
    pub scheme: Scheme,
    /// The host that it names.
    pub host: HostName,
    /// The port that it names, if any.
    pub port: Option<u16>,
    /// Such as `GET`.
    pub method: String,
    /// Path and query, not decoded.
    pub path: String,
    /// Names and values.
    pub headers: Vec<(String, String)>,
    /// The client's address. Without one, `match.clients` does not hold.
    pub client: Option<IpAddr>,
}

/// What would become of a request.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct RequestExplanation {
    /// The matched rule's destinations and instances. [`Explanation::UnknownHost`] also if no rule matches.
    pub explanation: Explanation,
    /// The key of the rule that matches.
    pub matched: Option<String>,
    /// All rules of the origin, in the order in which they are tried.
    pub rules: Vec<RuleView>,
    /// The policies of the matched rule, in the order in which they run.
    pub policies: Vec<PolicyEffect>,
    /// The first policy that answers in place of the upstream. An earlier policy may still refuse the request for its
    /// credentials or for a limit.
    #[serde(skip)]
    pub reply: Option<PolicyReply>,
    /// The error that routing itself answers with. The refusals of policies are in `policies`.
    pub refusal: Option<RefusalView>,
    /// The path and query after stripping and rewrites, without the destination's path; `None` if nothing is forwarded.
    pub upstream_path: Option<String>,
    /// See [`RouteTable::warnings`](crate::RouteTable::warnings).
    pub warnings: Vec<String>,
}

/// One rule of the origin.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RuleView {
    /// Its key.
    pub key: String,
    /// Whether it takes the request.
    pub matched: bool,
    /// Why, or why not.
    pub why: String,
}

/// An error response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct RefusalView {
    /// The status code.
    pub status: u16,
    /// The value of `Roo-Error`.
    pub reason: String,
}

/// The way of a request through routing, the policies and the search for a file.
pub(super) struct Trace {
    pub(super) explained: RequestExplanation,
    /// The version of the rule that takes it.
    pub(super) entry: Option<Arc<Entry>>,
    pub(super) lookup: Option<Lookup>,
    pub(super) fallback: Fallback,
}

/// Whether the search for a file has passed the request on to a version of its rule with more policies.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fallback {
    None,
    AtFile,
    /// The request names a directory that exists.
    AtDirectory,
}

impl Trace {
    fn add_lookup(&mut self, effect: PolicyEffect, lookup: Option<Lookup>) {
        match lookup {
            None | Some(Lookup::File { .. } | Lookup::Script(_)) => {}
            Some(Lookup::Reply(status)) => {
                self.explained.reply = Some(PolicyReply { policy: effect.policy.clone(), status: status.as_u16() });
                self.explained.upstream_path = None;
            }
            Some(Lookup::Guarded { .. }) => {
                self.explained.refusal = Some(Failure::Policy(&AMBIGUOUS_PATH).into());
                self.explained.upstream_path = None;
            }
        }

        self.explained.policies.push(effect);
        self.lookup = lookup;
    }
}

impl Control {
    /// What would become of a request. It takes no turn, touches no upstream, checks no credentials and counts against no limit.
    /// Names that were never asked for are looked up, which may take as long as a connection may. Dropping the future loses nothing.
    pub async fn explain(&self, asked: &ExplainRequest) -> RequestExplanation {
        let table = Arc::clone(&self.0.routes.load());
        let Trace { mut explained, entry, .. } = self.trace(&table, asked).await;

        if let Some(rules) = self.rules_for(&table, asked).filter(|_| !explained.rules.is_empty()) {
            let warnings = table.warnings(&rules.origin().host);
            explained.warnings = warnings.into_iter().map(|warning| warning.message).collect();
        }
        if let Some(entry) = entry {
            explained.explanation = Explanation::Forward(Box::new(forwarding(&self.0, &entry).await));
        }

        explained
    }

    /// Follows a request through `table` and to its file. If a version of its rule may not serve that file, the next one is tried.
    pub(super) async fn trace(&self, table: &RouteTable, asked: &ExplainRequest) -> Trace {
        let mut trace = self.trace_version(table, asked, None).await;

        while let Some(Lookup::Guarded { is_directory }) = trace.lookup
            && let Some(refused) = trace.entry.clone().filter(|entry| !entry.lifted.is_empty())
        {
            trace = self.trace_version(table, asked, Some(&refused)).await;
            trace.fallback = if is_directory { Fallback::AtDirectory } else { Fallback::AtFile };
        }

        trace
    }

    /// `refused` is a version of the request's rule that may not serve the file that it has found.
    async fn trace_version(&self, table: &RouteTable, asked: &ExplainRequest, refused: Option<&Entry>) -> Trace {
        let (explained, entry) = self.explain_routing(table, asked, refused);
        let mut trace = Trace { explained, entry, lookup: None, fallback: Fallback::None };

        if trace.explained.reply.is_none()
            && let Some(entry) = &trace.entry
            && let Some(target) = &trace.explained.upstream_path
            && let Some((effect, lookup)) =
                explain_lookup((entry, &self.0), table, &asked.head(), target, asked.client).await
        {
            trace.add_lookup(effect, lookup);
        }

        trace
    }

    fn rules_for<'a>(&self, table: &'a RouteTable, asked: &ExplainRequest) -> Option<&'a Arc<Rules>> {
        let listener = self.0.listener_for(asked.scheme, asked.port.unwrap_or(asked.scheme.default_port()));
        let own = table.find_on(listener, &asked.host, asked.port, asked.scheme);
        own.or_else(|| table.find_catch_all(listener, &asked.host, asked.port, asked.scheme))
    }

    fn explain_routing(
        &self,
        table: &RouteTable,
        asked: &ExplainRequest,
        refused: Option<&Entry>,
    ) -> (RequestExplanation, Option<Arc<Entry>>) {
        let has_https = table.serves(&asked.host, Scheme::Https) || table.catches(Some(&asked.host), Scheme::Https);
        let is_redirected = asked.scheme == Scheme::Http && has_https;
        let explanation = if is_redirected {
            Explanation::Redirect { port: table.redirect_port(&asked.host, self.0.https_port) }
        } else {
            Explanation::UnknownHost
        };
        let mut explained = RequestExplanation::without_rule(explanation);

        let listener = self.0.listener_for(asked.scheme, asked.port.unwrap_or(asked.scheme.default_port()));
        let request = asked.head();
        let client = || asked.client.map(|ip| self.0.client_of_request(ip, &request.fields, false));
        if asked.scheme == Scheme::Http
            && is_unknown_challenge(&self.0, listener, (&asked.host, asked.port), &request.path)
        {
            explained.refusal = Some(Failure::UnknownChallenge.into());
            return (explained, None);
        }

        let Some(rules) = self.rules_for(table, asked) else { return (explained, None) };
        let facts = MatchInput::new(&request, &client);
        let index = rules.index();
        let own = crate::pipeline::endpoint_rule(rules, &request);
        let place = own.as_ref().map_or_else(|| index.find(&facts), |own| place_of(index, own));
        let admitted = place.filter(|_| own.is_none()).map(|place| index.admit(place, &facts, refused));
        let choice = admitted.and_then(Result::ok).or(place.map(|place| &index.choices[place]));
        let entry = choice.map(|choice| (own.as_ref().or_else(|| choice.peek(&facts)), &choice.members[0].entry));
        let found = place.zip(choice);
        explained.rules =
            rule_views(index, &facts, found, entry.and_then(|(picked, _)| picked).map(|picked| picked.id));
        let (Some(place), Some((picked, first))) = (place, entry) else {
            explained.refusal = (!is_redirected).then(|| Failure::Policy(&UNKNOWN_PATH).into());
            return (explained, None);
        };

        let mut entry = picked.unwrap_or(first);
        let version = admitted.and_then(Result::ok);
        let only_https = version.and_then(|choice| index.over_http(choice, entry, &facts, Some(&self.0.admission)));
        let refusal = version.and_then(|choice| index.inherited_refusal(place, choice));
        let inheritance = match refusal {
            Some(refusal) => Inheritance::of_request(refusal, InheritanceEffect::Refused),
            None => only_https.and_then(OnlyHttps::report),
        };
        let heir = &index.choices[place].members[0].entry.origin;
        explained.policies.extend(inheritance.map(|inheritance| inherited_effect(heir, &inheritance)));

        match only_https {
            Some(OnlyHttps::Redirect(_)) => {
                explained.matched = Some(entry.origin.to_string());
                return (explained, None);
            }
            Some(OnlyHttps::Hidden(block)) => entry = block,
            None => {}
        }

        let url = Url { scheme: asked.scheme, host: asked.host.as_str(), port: asked.port, target: &request.path };
        explained.matched = Some(entry.origin.to_string());
        let Explainer { effects, reply, forwarded, .. } =
            Explainer::run((&**entry, &*self.0), &request, &url, asked.client);
        explained.policies.extend(effects);

        let routed = match admitted.and_then(Result::err) {
            Some(other) => {
                let refusal = index.refusal(place, &facts);
                let opt_out = index.hidden_path_opt_out(place, other, &facts);
                explained.policies.insert(0, bypass_effect(refusal, other, opt_out));
                Err(Failure::Policy(refusal))
            }
            None if picked.is_none() => Err(Failure::NoUpstream),
            None => check_path(entry, url.target),
        };
        explained.policies.splice(..0, host_policy_effects(table, entry, &facts));

        let forwarded = routed.and(forwarded);
        explained.refusal = forwarded.as_ref().err().map(|failure| (*failure).into());
        explained.upstream_path = forwarded.unwrap_or_default();
        explained.reply = reply.filter(|_| routed.is_ok());
        (explained, Some(entry.clone()))
    }
}

impl ExplainRequest {
    /// `GET /` without headers.
    pub fn new(scheme: Scheme, host: HostName, port: Option<u16>) -> ExplainRequest {
        ExplainRequest { scheme, host, port, method: "GET".into(), path: "/".into(), headers: Vec::new(), client: None }
    }

    pub(crate) fn head(&self) -> Request<'_> {
        let path = self.path.split('#').next().unwrap_or_default();
        Request {
            method: &self.method,
            version: Version::HTTP_11,
            scheme: None,
            authority: None,
            path: if path.starts_with('/') { path.into() } else { format!("/{path}").into() },
            fields: Fields::of(self.headers.iter().map(|(name, value)| (name.trim(), value.trim().as_bytes()))),
            framing: Framing::None,
        }
    }
}

impl RequestExplanation {
    fn without_rule(explanation: Explanation) -> RequestExplanation {
        RequestExplanation {
            explanation,
            matched: None,
            rules: Vec::new(),
            policies: Vec::new(),
            reply: None,
            refusal: None,
            upstream_path: None,
            warnings: Vec::new(),
        }
    }
}

impl From<Failure> for RefusalView {
    fn from(failure: Failure) -> RefusalView {
        RefusalView { status: failure.status().as_u16(), reason: failure.reason().to_owned() }
    }
}

/// The place of the choice that has `entry`.
fn place_of(index: &Index, entry: &Entry) -> Option<usize> {
    index.choices.iter().position(|choice| choice.members.iter().any(|member| member.entry.id == entry.id))
}

fn inherited_effect(heir: &str, inheritance: &Inheritance) -> PolicyEffect {
    PolicyEffect { policy: "inherited".to_owned(), effect: format!("the route {heir} {}", inheritance.with_opt_out()) }
}

/// Describes the refusal of a request that would bypass a guard of `guarded`.
fn bypass_effect(refusal: &Refusal, guarded: &Choice, opt_out: Option<&str>) -> PolicyEffect {
    let other = &guarded.members[0].entry.origin;
    let how = if refusal.status.is_redirection() { "redirected to its final slash" } else { "refused with 400" };
    let opt_out = opt_out.map(|fix| format!("; {fix}")).unwrap_or_default();
    let effect = format!("{how}: an upstream may read it as a path of {other}{opt_out}");
    PolicyEffect { policy: "path".to_owned(), effect }
}

/// Which policies with `hosts` cover the rule, and whether they apply to this request.
fn host_policy_effects(table: &RouteTable, entry: &Entry, facts: &MatchInput<'_>) -> Vec<PolicyEffect> {
    let exceptions = entry.key.iter().filter_map(|key| table.entry(key)).flat_map(|written| written.exceptions());
    let excepting = Vec::from_iter(exceptions.filter(|own| facts.is_excepted_by(own)).map(|own| &own.policy));
    let effect = |name: &PolicyName| match entry.lifted.iter().any(|own| own.policy == *name) {
        true => format!("the policy {name} does not apply, because its except has this path or client"),
        false if excepting.contains(&name) => {
            format!("the policy {name} applies despite its except, because the request leads to another path")
        }
        false => format!("the policy {name} applies, because its hosts cover this route"),
    };
    let mut names = Vec::from_iter(entry.key.iter().flat_map(|key| table.host_policies(key)));
    names.extend(Vec::from_iter(excepting.iter().filter(|name| !names.contains(name))));
    names.into_iter().map(|name| PolicyEffect { policy: "policies".to_owned(), effect: effect(name) }).collect()
}

/// `found` is the place of the choice that matches, and its version for the request.
fn rule_views(
    index: &Index,
    facts: &MatchInput<'_>,
    found: Option<(usize, &Choice)>,
    picked: Option<u64>,
) -> Vec<RuleView> {
    let refused = found.filter(|(own, version)| index.inherited_refusal(*own, version).is_some()).map(|(own, _)| own);

    let mut views = Vec::new();
    for (place, written) in index.choices.iter().enumerate() {
        let found = found.filter(|(own, _)| *own == place && refused.is_none());
        let choice = found.map_or(written, |(_, version)| version);
        for member in &choice.members {
            let why = match choice.miss(facts) {
                Some(miss) => miss.to_string(),
                None if found.is_some() => why_matched(choice, member),
                None if refused == Some(place) => "it matches, but inherits the refusal of a later rule".to_owned(),
                None if Some(member.entry.id) == picked => {
                    "it matches, and an earlier rule inherits its refusal".to_owned()
                }
                None => "it matches too, but an earlier rule takes the request".to_owned(),
            };
            views.push(RuleView {
                key: member.entry.origin.to_string(),
                matched: Some(member.entry.id) == picked,
                why,
            });
        }
    }
    views
}

fn why_matched(choice: &Choice, member: &Member) -> String {
    let settings = member.entry.route.settings();
    let mut why = format!("the path is below {}", member.entry.prefix());
    if settings.matching.is_some() {
        why += " and its conditions hold";
    }
    if member.is_excluded {
        why += "; it gets no share, because it lacks a restriction of another rule in the share";
    } else if choice.members.len() > 1 || settings.weight.is_some() {
        let total: u32 = choice.members.iter().map(|member| member.share).sum();
        why +=
            &format!("; it gets {:.0} % of these requests", f64::from(member.share) * 100.0 / f64::from(total.max(1)));
    }
    why
}
