//! `/roo/v1/explain`: what would become of a request, and why.

use std::collections::BTreeMap;
use std::net::IpAddr;

use axum::extract::{Query, State};
use axum::http::{HeaderName, Method, Uri};
use roo_proxy::{ExplainRequest, Explanation, Forwarding, PolicyEffect, PolicyReply, RequestExplanation};
use roo_route::policy::PolicyName;
use roo_route::{HostName, HostPattern, Origin, RuleKey, Scheme};
use serde::Deserialize;
use serde_json::Value;
use url::Url;

use super::{MonitorApi, Shared};
use crate::api::{ApiError, InQuery, Json, Rights};
use crate::features::bans::model::Ban;
use crate::features::discovery::docker::{SwarmState, scale};
use crate::features::discovery::model::Outage;
use crate::features::monitor::model::explain::{
    self as model, Candidate, EjectionSettings, ForwardingSettings, MatchedRoute, NearOrigin, TriedRule,
};
use crate::features::routes::api::route_write;
use crate::features::routes::suggest::near;
use crate::features::routes::{self, Stored};
use crate::input::quote;
use crate::model::{Id, name_of};
use crate::store::keys;
use crate::task::spawn_blocking;

/// `?url=&method=&client=`, and any number of `header=`.
#[derive(Debug, Deserialize)]
pub(crate) struct ExplainQuery {
    url: String,
    method: Option<String>,
    client: Option<IpAddr>,
}

/// `GET /roo/v1/explain?url=`: as this node would do. Takes no turn in the route's rotation.
pub(crate) async fn explain(
    State(api): Shared,
    rights: Rights,
    uri: Uri,
    query: InQuery<ExplainQuery>,
) -> Result<Json<model::Explanation>, ApiError> {
    let Query(ExplainQuery { url, method, client }) = query?;
    if let Some(rule) = stream_rule(&api, &url).await? {
        let mut body = super::explain_stream::explain(&api, &rights, &rule, client).await?;
        add_ban(&api, &rights, client, &mut body);
        return Ok(Json(body));
    }

    let asked = RequestTarget::parse(&url)?;
    let mut body = begin(&api, asked.url.to_string());
    let request = ExplainRequest {
        scheme: asked.scheme,
        host: asked.host.clone(),
        port: asked.url.port(),
        method: method_of(method.as_deref())?,
        path: asked.target.clone(),
        headers: headers_in(&uri)?,
        client,
    };

    let mut explained = api.control.explain(&request).await;
    let reply = explained.reply.take();
    match &explained.explanation {
        Explanation::Forward(forwarding) => forward(&api, &rights, &asked, forwarding, &mut body).await?,
        _ if explained.refusal.is_some() => {}
        Explanation::Redirect { port } => {
            body.outcome = "redirect".to_owned();
            body.status = Some(Some(308));
            body.location = Some(asked.redirect(*port));
            body.why = Some(Some(
                "the host has a route for https, and none for http or one that would lack its protection".to_owned(),
            ));
        }
        Explanation::UnknownHost => {
            body.outcome = "unknown-host".to_owned();
            // Over https there is no connection on which a status could be told.
            body.status = Some((asked.scheme == Scheme::Http).then_some(404));
            let domain = crate::features::domains::api::why_unserved(&api.domains, &rights, &asked.host).await;
            body.why = Some(Some(domain.unwrap_or_else(|| "no route has this host, port and scheme".to_owned())));
            body.near = Some(nearest(&api, &rights, asked.origin()).await);
            if rights.may_read(keys::route(&asked.origin()).as_str()) {
                let report = SwarmState::report(api.swarm.as_ref(), &api.store, &api.routes.state()).await;
                body.problems = Some(report.problems_of(&asked.origin()).into_iter().cloned().collect());
            }
        }
    }

    rules_and_policies(&api, &rights, &explained, reply, &mut body).await;
    add_ban(&api, &rights, client, &mut body);
    Ok(Json(body))
}

/// The TCP or UDP rule that `url` names, or that takes its TLS connection.
async fn stream_rule(api: &MonitorApi, url: &str) -> Result<Option<RuleKey>, ApiError> {
    Ok(match url.parse::<RuleKey>() {
        Ok(rule) if rule.transport.is_some() => Some(rule),
        Err(error @ roo_route::RuleKeyError::Stream { .. }) => return Err(bad_url(url, &error)),
        _ => match RequestTarget::parse(url)? {
            RequestTarget { scheme: Scheme::Https, host, url, .. } => {
                super::explain_stream::tcp_origin(&api.control, &host, url.port()).await
            }
            _ => None,
        },
    })
}

fn method_of(text: Option<&str>) -> Result<String, ApiError> {
    let text = text.unwrap_or("GET").to_ascii_uppercase();
    match text.parse::<Method>() {
        Ok(_) => Ok(text),
        Err(_) => Err(ApiError::bad_request("bad-query", format!("{} is not a method, such as POST", quote(&text)))),
    }
}

fn headers_in(uri: &Uri) -> Result<Vec<(String, String)>, ApiError> {
    let parameters = url::form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes());
    let header = |line: &str| {
        let (name, value) = line.split_once(':')?;
        Some((name.trim().parse::<HeaderName>().ok()?.to_string(), value.trim().to_owned()))
    };
    let invalid = || ApiError::bad_request("bad-query", "a `header` is not of the form `Name: value`");
    parameters.filter(|(name, _)| name == "header").map(|(_, line)| header(&line).ok_or_else(invalid)).collect()
}

/// Adds which of the readable rules were tried, and what the policies of the matching one do.
async fn rules_and_policies(
    api: &MonitorApi,
    rights: &Rights,
    explained: &RequestExplanation,
    reply: Option<PolicyReply>,
    body: &mut model::Explanation,
) {
    let may_read = |rule: &str| rights.may_read(&format!("{}{rule}", keys::ROUTE_PREFIX));
    let rules = explained.rules.iter().filter(|rule| may_read(&rule.key)).cloned();
    body.rules = Some(rules.map(|rule| TriedRule { key: rule.key, matched: rule.matched, why: rule.why }).collect());

    if let Some(refusal) = &explained.refusal {
        body.outcome = "refuse".to_owned();
        body.status = Some(Some(refusal.status));
        body.why = Some(Some(format!("{} {}", refusal.status, refusal.reason)));
    } else if explained.policies.iter().any(|effect| effect.policy == "files" || effect.policy == "respond")
        && reply.as_ref().is_none_or(|reply| reply.policy == "respond" || reply.status >= 400)
    {
        body.outcome = "respond".to_owned();
        body.settings = None;
    } else if explained.matched.is_some() && explained.upstream_path.is_none() {
        body.outcome = "redirect".to_owned();
    }

    let matched = explained.matched.as_deref().filter(|rule| may_read(rule));
    let Some(rule) = matched.and_then(|rule| rule.parse::<RuleKey>().ok()) else { return };
    let state = api.routes.state();
    let hidden = hidden_fields(&state, rights, &rule);
    let shown = |policy: &PolicyEffect| match hidden.get(policy.policy.split('.').next().unwrap_or_default()) {
        Some(name) => {
            let effect = format!("set by the policy {name}, which the token may not read");
            model::PolicyEffect { policy: policy.policy.clone(), effect }
        }
        None => model::PolicyEffect { policy: policy.policy.clone(), effect: policy.effect.clone() },
    };
    body.policies = Some(explained.policies.iter().map(shown).collect());

    // Asked for many clients, it would reveal a hidden list.
    let refusal = reply.filter(|reply| reply.status >= 400 && reply.policy != "respond" && hidden.is_empty());
    // A policy may refuse the request before a rewrite finds its path ambiguous.
    if let Some(PolicyReply { policy, status, .. }) = &refusal
        && explained.refusal.as_ref().is_none_or(|later| later.status != *status)
    {
        body.outcome = "refuse".to_owned();
        body.status = Some(Some(*status));
        body.why = Some(Some(format!("{status} by {policy}")));
    }
    body.refused_by = Some(refusal.map(|reply| reply.policy));

    body.upstream_path = Some(explained.upstream_path.clone().filter(|_| !hidden.contains_key("rewrite")));
    body.paused = Some(state.pauses.of(&rule).map(|(target, pause)| pause.describe(target)));
    let files = route_write::files_warning(&api.control, &rule, state.table.rule(&rule)).await;
    body.warnings =
        Some(files.into_iter().chain(state.warnings(&rule, |key| rights.may_read(key.as_str())).await).collect());
}

/// The top-level fields that a rule gets from named policies that the caller may not read, each with such a policy.
fn hidden_fields(state: &routes::State, rights: &Rights, rule: &RuleKey) -> BTreeMap<String, PolicyName> {
    let names = state.policies_of(rule).into_iter();
    let mut hidden = BTreeMap::new();
    for name in names.filter(|name| !rights.may_read(keys::policy(name).as_str())) {
        let Some(policy) = state.policy(name) else { continue };
        let fields: BTreeMap<String, Value> = serde_json::from_str(&policy.to_json()).unwrap_or_default();
        hidden.extend(fields.into_keys().map(|field| (field, name.clone())));
    }
    hidden
}

/// The parsed URL of the request to explain.
struct RequestTarget {
    url: Url,
    /// The path and query as they were written: `url` has resolved dot segments, which the proxy does not.
    target: String,
    scheme: Scheme,
    host: HostName,
}

impl RequestTarget {
    /// Reads a URL; without a scheme it is https.
    fn parse(text: &str) -> Result<Self, ApiError> {
        let full = if text.contains("://") { text.to_owned() } else { format!("https://{text}") };
        let url = Url::parse(&full).map_err(|error| bad_url(text, &error))?;
        let scheme = url.scheme().parse::<Scheme>().map_err(|error| bad_url(text, &error))?;
        let host = HostName::parse(url.host_str().unwrap_or_default()).map_err(|error| bad_url(text, &error))?;
        let written = full.parse::<Uri>().ok().and_then(|uri| Some(uri.path_and_query()?.to_string()));
        let normalized = || url[url::Position::BeforePath..url::Position::AfterQuery].to_owned();
        let target = written.filter(|target| target.starts_with('/')).unwrap_or_else(normalized);
        Ok(Self { url, target, scheme, host })
    }

    fn origin(&self) -> Origin {
        Origin::new(HostPattern::Exact(self.host.clone()), self.url.port(), self.scheme)
    }

    fn redirect(&self, port: u16) -> String {
        let port = if port == Scheme::Https.default_port() { String::new() } else { format!(":{port}") };
        let query = self.url.query().map(|query| format!("?{query}")).unwrap_or_default();
        format!("https://{}{port}{}{query}", self.host, self.url.path())
    }
}

fn bad_url(text: &str, fault: &dyn std::fmt::Display) -> ApiError {
    let shown: String = text.chars().take(200).collect();
    ApiError::bad_request("bad-url", format!("{shown:?} is not a valid URL: {fault}"))
        .hint("write a URL such as https://shop.example/")
}

async fn forward(
    api: &MonitorApi,
    rights: &Rights,
    asked: &RequestTarget,
    forwarding: &Forwarding,
    body: &mut model::Explanation,
) -> Result<(), ApiError> {
    let rule: RuleKey = forwarding.origin.parse().map_err(|error| bad_url(&forwarding.origin, &error))?;
    let key = keys::rule(&rule);
    rights.check_read(key.as_str())?;

    body.outcome = "forward".to_owned();
    let route = matched_route(&api.routes.state(), &rule, forwarding);
    let matched_by = match &rule.origin.host {
        host if host.is_any() => "catch-all".to_owned(),
        host if !host.matches(&asked.host) => "customer-domain".to_owned(),
        _ => name_of(forwarding.rule),
    };
    let default = rule.origin.host.is_any().then(|| api.control.catch_all_certificate());
    body.route = Some(MatchedRoute { rule: Some(matched_by), ..route });
    body.certificate = Some(match asked.scheme {
        Scheme::Http => None,
        Scheme::Https => Some(api.certificates.explain(default.as_ref().unwrap_or(&asked.host), &api.vault).await),
    });

    let roo_route::Ejection { failures, backoff, backoff_max, percent_max } = forwarding.ejection;
    body.settings = Some(ForwardingSettings {
        balance: name_of(forwarding.balance),
        connect_timeout: Some(text(forwarding.connect_timeout)),
        response_timeout: Some(text(forwarding.response_timeout)),
        ejection: Some(EjectionSettings {
            failures,
            backoff: text(backoff),
            backoff_max: text(backoff_max),
            percent_max,
        }),
    });

    add_instances(api, forwarding, body).await;
    Ok(())
}

/// Adds the instances, with the scaling and the outages of their Docker services.
async fn add_instances(api: &MonitorApi, forwarding: &Forwarding, body: &mut model::Explanation) {
    let report = SwarmState::report(api.swarm.as_ref(), &api.store, &api.routes.state()).await;
    let scaled = api.scaled.services();

    let mut instances = forwarding.instances.clone();
    let mut outages = Vec::new();
    let mut scaling = Vec::new();
    for instance in &mut instances {
        if let Some(status) = scale::status_of(&scaled, &instance.destination) {
            if instance.address.is_none() {
                instance.why = format!("the service is {}; a request waits for it to start", status.state);
            }
            if !scaling.contains(&status.describe()) {
                scaling.push(status.describe());
            }
        }

        let Some(outage) = report.outage_of(&instance.destination) else { continue };
        if instance.address.is_none() {
            instance.why.clone_from(&outage.message);
        }
        if !outages.contains(&outage) {
            outages.push(outage);
        }
    }

    body.instances = Some(instances.iter().map(Candidate::from).collect());
    body.outages = Some(outages.into_iter().map(Outage::from).collect());
    body.scaling = Some(scaling);
}

pub(crate) fn begin(api: &MonitorApi, url: String) -> model::Explanation {
    model::Explanation { url, node: Id::of(api.store.status().node_id), ..Default::default() }
}

pub(crate) fn matched_route(state: &routes::State, rule: &RuleKey, forwarding: &Forwarding) -> MatchedRoute {
    let key = keys::rule(rule);
    let stored = state.routes.get(&key);
    MatchedRoute {
        origin: forwarding.origin.clone(),
        rule: None,
        key: key.to_string(),
        source: stored.and_then(Stored::source).map(str::to_owned),
        revision: stored.map(|stored| stored.revision.0),
        error: state.closed(rule).map(str::to_owned),
    }
}

fn text(duration: std::time::Duration) -> String {
    format!("{duration:?}")
}

/// Among many routes this takes a while: it is done apart from the calls that do not.
async fn nearest(api: &MonitorApi, rights: &Rights, asked: Origin) -> Vec<NearOrigin> {
    let origins = api.routes.origins(|key| rights.may_read(key.as_str()));
    let found = spawn_blocking(move || near(&asked, origins.into_iter())).await.unwrap_or_default();
    found.into_iter().map(|near| NearOrigin { origin: near.origin.to_string(), why: near.why }).collect()
}

/// Adds the ban that refuses `client`. Only administrators see its author and its reason.
fn add_ban(api: &MonitorApi, rights: &Rights, client: Option<IpAddr>, body: &mut model::Explanation) {
    let Some(client) = client.map(|client| client.to_canonical()) else { return };
    let table = api.bans.table();
    let rule = body.route.as_ref().map(|route| route.origin.clone());
    let effective = table
        .covering(client)
        .filter(|ban| ban.route.is_none() || ban.route == rule.as_deref())
        .filter(|ban| !api.control.is_ban_exempt(ban.cause, client));
    let Some(longest) = effective.max_by_key(|ban| ban.until.unwrap_or(i64::MAX)).map(|ban| ban.describe()) else {
        return;
    };
    let ban = if rights.admin { longest } else { Ban { by: String::new(), reason: String::new(), ..longest } };
    body.outcome = "refuse".to_owned();
    body.why = Some(Some(ban.to_string()));
    // With a ban from all routes, only a trusted proxy gets a status.
    (body.status, body.location, body.refused_by) = (Some(ban.route.is_some().then_some(403)), None, None);
    body.ban = Some(ban);
}
