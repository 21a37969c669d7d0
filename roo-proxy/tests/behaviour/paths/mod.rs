//! Path routing, rewrites and redirects.

mod bypass;
mod cleaned;
mod explain;
mod final_dot;
mod guard_examples;
mod hidden;
mod inheritance;
pub(crate) mod lenient_upstreams;
mod matching;
mod model;
mod mounted;
mod rewrites;
mod shares;
mod spelling;
mod table;
mod upgrades;
mod with_policies;

use roo_proxy::{Certificates, RouteTable};
use roo_route::{Route, RuleKey};
use serde_json::{Value, json};

use crate::bench::Bench;
use crate::client::{field, raw, status};
use crate::upstream::Upstream;

fn key(text: &str) -> RuleKey {
    text.parse().unwrap()
}

fn table(rules: &[(&str, Value)]) -> RouteTable {
    let mut table = RouteTable::default();
    for (text, document) in rules {
        table.set_rule(&key(text), Route::parse(document.to_string().as_bytes()).unwrap());
    }
    table
}

/// A route to `upstream` with further fields.
fn to(upstream: &Upstream, mut fields: Value) -> Value {
    fields["to"] = upstream.url().into();
    fields
}

fn open(upstream: &Upstream) -> Value {
    to(upstream, json!({}))
}

/// Open also below a protected rule.
fn public(upstream: &Upstream) -> Value {
    to(upstream, json!({"auth": "none"}))
}

/// Answers 403 to every client.
fn protected(upstream: &Upstream) -> Value {
    to(upstream, json!({"allow_clients": []}))
}

fn start(rules: &[(&str, Value)]) -> Bench {
    let bench = Bench::start();
    bench.control.set_routes(table(rules));
    bench.control.set_certificates(Certificates::new([bench.authority.issue(&["shop.test"])]));
    bench
}

/// Sends `METHOD target`, and any header lines after it, to `shop.test` over plain HTTP.
async fn send(bench: &Bench, request: &str) -> String {
    let (line, headers) =
        request.split_once('\n').map_or((request, String::new()), |(line, rest)| (line, format!("{rest}\r\n")));
    raw(bench.http, &format!("{line} HTTP/1.1\r\nHost: shop.test\r\n{headers}Connection: close\r\n\r\n")).await
}

fn echoed(response: &str) -> Value {
    serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
}

/// The upstream's name and the target that it got, or Roo's status and its reason or location.
fn outcome(response: &str) -> String {
    match field(response, "x-upstream") {
        Some(name) => format!("{name} {}", echoed(response)["uri"].as_str().unwrap()),
        None => {
            let detail = field(response, "roo-error").or(field(response, "location")).unwrap_or_default();
            format!("{} {detail}", status(response))
        }
    }
}

/// Each outcome must start as expected, with whole words.
async fn expect(bench: &Bench, cases: &[(&str, &str)]) {
    for (request, expected) in cases {
        let outcome = outcome(&send(bench, request).await);
        assert!(format!("{outcome} ").starts_with(&format!("{expected} ")), "{request:?}: {outcome}, not {expected}");
    }
}
