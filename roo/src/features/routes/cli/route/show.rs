//! `roo route ls` and `roo route show`. Both read the node's own copy and ask the other nodes for the status, so they work
//! without a quorum.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use http::{Method, StatusCode};
use roo_route::{Route, RuleKey};
use serde_json::json;

use super::document::Document;
use super::not_found;
use crate::cli::client::{self, ClientArgs, escape};
use crate::cli::response::{Response, cells};
use crate::cli::{cause, output};
use crate::error::Failure;
use crate::features::routes::cli::entry;
use crate::features::routes::model::{self as routes, RouteDetails};
use crate::store::keys::{self, ROUTE_PREFIX};

/// For more hosts, one scan of all routes is faster than a scan for each host.
const HOST_SCANS_MAX: usize = 20;

/// With `order`, the rows have their status. An empty `host` stands for all hosts.
async fn find(client: &ClientArgs, host: &str, search: &str) -> Result<Response<Vec<routes::Route>>, Failure> {
    client.get(&format!("/roo/v1/routes?order=rule&host={}&search={}", escape(host), escape(search))).await
}

/// The stored values of at least these routes, by key.
async fn stored_values(client: &ClientArgs, routes: &[routes::Route]) -> Result<BTreeMap<String, String>, Failure> {
    let hosts: BTreeSet<&str> = routes.iter().filter_map(|route| route.rule.split_inclusive(':').next()).collect();
    if hosts.len() > HOST_SCANS_MAX {
        return entry::scan(client, ROUTE_PREFIX, "stale").await;
    }

    let mut values = BTreeMap::new();
    for host in hosts {
        values.extend(entry::scan(client, &format!("{ROUTE_PREFIX}{host}"), "stale").await?);
    }
    Ok(values)
}

pub(super) async fn list(client: &ClientArgs, search: &str) -> Result<(), Failure> {
    let mut routes = find(client, "", search).await?;
    let stored = stored_values(client, &routes).await?;
    let is_any_paused = routes.iter().any(|route| matches!(route.paused, Some(Some(_))));
    let has_conditions = routes.iter().any(|route| route.matching.is_some());

    let mut rows = Vec::new();
    for (route, json) in routes.body.iter().zip(routes.json.as_array_mut().into_iter().flatten()) {
        let rule = &route.rule;
        let value = stored.get(&format!("{ROUTE_PREFIX}{rule}")).filter(|_| route.to.is_some());
        let document = value.and_then(|value| Document::parse(&entry::decoded(value))).unwrap_or_default();
        let protections = protections(&document, route);

        // What `--json` adds to the node's response.
        if !protections.is_empty() {
            json["protection"] = json!(protections);
        }

        let problem = route.status.as_ref().filter(|status| status.fix.is_some());
        let problem = problem.and_then(|it| Some(format!("{}: {}", it.state, it.cause.as_ref()?)));
        let mut row =
            cells![rule, route.to, route.source, protections.join(","), problem.as_ref().or(route.error.as_ref())];
        if let Some(url) = document.redirect_url().filter(|_| route.to.iter().all(Vec::is_empty)) {
            row[1] = format!("redirect to {}", output::cell(url));
        }
        if let Some(status) = route.respond {
            row[1] = format!("respond {status}");
        }
        if has_conditions {
            row.insert(4, route.matching.clone().unwrap_or_default());
        }
        if is_any_paused {
            row.insert(4, route.paused.iter().flatten().map(|pause| pause.since.to_string()).collect());
        }
        rows.push(row);
    }

    let mut header = vec!["ORIGIN", "TO", "SOURCE", "PROTECTION", "ERROR"];
    if has_conditions {
        header.insert(4, "MATCH");
    }
    if is_any_paused {
        header.insert(4, "PAUSED SINCE");
    }
    client.print(&routes, |_| output::table(&header, &rows));
    Ok(())
}

pub(super) async fn one(client: &ClientArgs, rule: &RuleKey) -> Result<(), Failure> {
    let key = keys::rule(rule);
    let path = format!("{}?level=stale", entry::path(key.as_str()));
    let (head, value) = client.request(Method::GET, &path, Bytes::new()).await?;
    match head.status {
        StatusCode::OK => {}
        StatusCode::NOT_FOUND if head.headers.contains_key("x-roo-revision") => return Err(not_found(rule)),
        status => return Err(cause::refusal(status, &value)),
    }
    let document = Document::parse(&value).unwrap_or_default();

    let (status, served) =
        client.request(Method::GET, &format!("/roo/v1/routes/{}", escape(&rule.to_string())), Bytes::new()).await?;
    let summary = match status.status {
        StatusCode::OK => client::parse::<RouteDetails>(&served)?.summary,
        // The route was written just now, and the node has not loaded it yet.
        StatusCode::NOT_FOUND => {
            routes::Route { error: Route::parse(&value).err().map(|it| it.to_string()), ..Default::default() }
        }
        status => return Err(cause::refusal(status, &served)),
    };
    let protections = protections(&document, &summary);
    let routes::Route { paused, error, inherited, .. } = summary;
    let name = rule.to_string();
    let found = find(client, &rule.origin.host.to_string(), &name).await?;
    let status = found.body.into_iter().find(|row| row.rule == name).and_then(|row| row.status);

    let origin = rule.origin_text();
    let name = rule.name.as_ref().map(ToString::to_string);
    let path = Some(rule.path.as_str()).filter(|path| *path != "/");
    let source = document.json["source"].as_str().unwrap_or("manual");
    let revision = entry::number(&head, "mod-revision");
    let lease = head.headers.get("x-roo-lease").and_then(|lease| lease.to_str().ok());

    if client.json {
        output::json(&json!({
            "origin": origin, "path": path, "name": name, "paused": paused, "key": key, "source": source,
            "revision": revision, "lease": lease, "error": error, "protection": protections,
            "inherited": inherited, "status": status, "route": document.json,
        }));
    } else {
        let named =
            |names: &[&str], cells: Vec<String>| names.iter().map(|name| (*name).to_owned()).zip(cells).collect();
        let head = named(&["origin", "path", "name"], cells![origin, path, name]);
        // The status has it as its cause.
        let error = error.filter(|_| status.is_none());
        let inherited = inherited.as_ref().map(describe_inherited);
        let tail = named(
            &["inherited", "source", "key", "revision", "lease", "error"],
            cells![inherited, source, key, revision, lease, error],
        );
        let status = status.map(|it| named(&["status", "cause", "fix"], cells![it.state, it.cause, it.fix]));
        let mut lines = [head, settings(&document, &protections), tail, status.unwrap_or_default()].concat();
        lines.retain(|(_, text)| !text.is_empty());
        output::details(&lines);
    }

    super::print_warnings(&served);
    if super::refuse_private_key(&value).is_err() {
        output::warn("the stored route contains a private key; write the route again and replace that key");
    }
    Ok(())
}

/// Those of the route, the policies that cover it by their `hosts`, and the route whose protection it keeps.
fn protections(document: &Document, route: &routes::Route) -> Vec<String> {
    let mut all = document.protections();
    let covering = route.host_policies.iter().map(|name| format!("policy:{name}"));
    all.extend(covering.filter(|name| !all.contains(name)).collect::<Vec<_>>());
    all.extend(route.inherited.iter().map(|inherited| format!("from:{}", inherited.from)));
    all
}

fn describe_inherited(inherited: &routes::InheritedProtection) -> String {
    let routes::InheritedProtection { from, fields, redirects, conditional } = inherited;
    if *redirects {
        format!("redirects to HTTPS where {from} is protected")
    } else if *conditional {
        format!("{} from {from}, for the requests that both match", fields.join(", "))
    } else {
        format!("{} from {from}, whose requests it takes", fields.join(", "))
    }
}

fn settings(document: &Document, protections: &[String]) -> Vec<(String, String)> {
    let protection = if protections.is_empty() { "none".to_owned() } else { protections.join(", ") };
    let setting = |name: &str| (name.to_owned(), document.text(name));
    let mut lines = vec![setting("to"), ("protection".to_owned(), protection)];
    lines.extend(document.settings.keys().filter(|name| *name != "to" && *name != "source").map(|name| setting(name)));
    lines
}
