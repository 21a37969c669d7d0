//! Features together: route tables that are generated from the field table, and generated requests over each protocol.
//!
//! The client has no credentials, and the authentication service refuses it. `ROO_SEED` replays a run.

mod exceptions;
mod requests;
mod tables;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use roo_proxy::ExplainRequest;
use roo_route::Scheme;

use crate::paths::lenient_upstreams::{is_in, readings};
use requests::{HOST, Outcome, Protocol, Request, Site};
use tables::{Generator, Rule};

const TABLES: u64 = 60;

/// Few enough for three protocols to stay within the example of a rate limit.
const REQUESTS_PER_TABLE: usize = 24;

/// The share of `ROO_SOAK_MINUTES` that this test takes.
const SOAK_SECONDS_PER_MINUTE: u64 = 5;

#[tokio::test]
async fn guards_hold_protocols_agree_and_explain_predicts() {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let soak = number("ROO_SOAK_MINUTES").map(|minutes| Duration::from_secs(minutes * SOAK_SECONDS_PER_MINUTE));
    let first = number("ROO_SEED").unwrap_or_else(|| if soak.is_some() { fastrand::u32(..).into() } else { 1 });
    let mut site = Site::start().await;
    let generator = Generator::new(&mut site).await;
    let (began, mut counts) = (Instant::now(), BTreeMap::<u16, u32>::new());
    // Each table has a seed of its own, so a run that starts with it fails at once.
    for table in (0..).take_while(|table| *table < TABLES || soak.is_some_and(|time| began.elapsed() < time)) {
        let seed = first.wrapping_add(table);
        let mut random = fastrand::Rng::with_seed(seed);
        let rules = generator.rules(&mut site, &mut random).await;
        site.reconnect().await;
        for _ in 0..REQUESTS_PER_TABLE {
            let request = Request::random(&mut random, &rules);
            match check(&mut site, &rules, &request).await {
                Ok(status) => *counts.entry(status).or_default() += 1,
                Err(fault) => {
                    let rules: String = rules.iter().map(|rule| format!("\n{} {}", rule.key, rule.document)).collect();
                    panic!("ROO_SEED={seed}: {fault}\n{request:?}{rules}");
                }
            }
        }
    }
    println!("requests by status: {counts:?}");
    for status in [200, 400, 401, 403, 503] {
        assert!(counts.get(&status).is_some_and(|count| *count >= 5), "too few requests got {status}: {counts:?}");
    }
}

/// Sends a request over each protocol, and returns one of the statuses.
async fn check(site: &mut Site, rules: &[Rule], request: &Request) -> Result<u16, String> {
    let mut seen: Vec<(Option<String>, Outcome)> = Vec::new();
    for protocol in [Protocol::Http1, Protocol::Http2, Protocol::Http3] {
        // Before each request, since weighted rules take turns.
        let prediction = Prediction::of(site, rules, request).await;
        let outcome = site.send(protocol, request).await;
        let fault = |fault: String| format!("{fault}\n{protocol:?}: {outcome:?}");
        check_guards(rules, &outcome).map_err(fault)?;
        if !prediction.allows(&outcome) {
            return Err(fault(format!("explain predicts {prediction:?}")));
        }
        if let Some((_, other)) = seen.iter().find(|(rule, other)| *rule == prediction.rule && *other != outcome) {
            return Err(fault(format!("an earlier protocol got {other:?}")));
        }
        seen.push((prediction.rule, outcome));
    }
    Ok(seen[0].1.status)
}

/// A forwarded request must not be one that a rule with a guard is there to refuse, for any model of an upstream.
fn check_guards(rules: &[Rule], outcome: &Outcome) -> Result<(), String> {
    let Some(target) = &outcome.target else { return Ok(()) };
    let own = Rule::of(rules, outcome);
    if outcome.is_forged {
        return Err("the upstream got a forged header".to_owned());
    }
    if own.refuses {
        return Err(format!("the request passed the guard of {}", own.key));
    }
    for guard in rules.iter().filter(|rule| rule.refuses && rule.document["match"].is_null() && !rule.is_closed) {
        let is_canary =
            own.prefix == guard.prefix && own.document["weight"].is_number() && own.document["match"].is_null();
        if is_canary && guard.key.name.is_none() && own.document["auth"] != "none" {
            return Err(format!("{} got a share of the requests of {}", own.key, guard.key));
        }
        // A rule that points into the guarded paths is open on purpose, for its own paths.
        let is_meant = |path: &str| {
            is_in(&own.area, &guard.area)
                && (is_in(path, &own.area.to_lowercase()) || !own.document["rewrite"].is_null())
        };
        let is_guarded = |path: &str| {
            let public = format!("{}{}", guard.prefix, &path[guard.area.len()..]);
            let takes = |rule: &Rule| {
                rule.key != guard.key && is_in(&rule.prefix, &guard.prefix) && is_in(&public, &rule.prefix)
            };
            !rules.iter().any(takes)
        };
        let mut entered = readings(target).filter(|(_, path)| is_in(path, &guard.area));
        if let Some((model, path)) = entered.find(|(_, path)| is_guarded(path) && !is_meant(&path.to_lowercase())) {
            return Err(format!("{} led to {path} ({model}), which {} guards", own.key, guard.key));
        }
    }
    Ok(())
}

/// What `roo route explain` says.
#[derive(Debug)]
struct Prediction {
    rule: Option<String>,
    expected: Expected,
}

#[derive(Debug)]
enum Expected {
    Status(u16),
    Unauthenticated,
    Forwarded { marker: Option<String>, target: String },
}

impl Prediction {
    async fn of(site: &Site, rules: &[Rule], request: &Request) -> Prediction {
        let asked = ExplainRequest {
            method: request.method.to_owned(),
            path: request.target.clone(),
            headers: request.headers.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect(),
            client: Some([127, 0, 0, 1].into()),
            ..ExplainRequest::new(Scheme::Https, HOST.parse().unwrap(), None)
        };
        let explained = site.bench.control.explain(&asked).await;
        let reply = explained.reply.as_ref();
        let names = explained.policies.iter().map(|effect| &effect.policy);
        let mut before = names.take_while(|name| reply.is_none_or(|reply| reply.policy != **name));
        let authenticates = before.any(|name| name.starts_with("auth."));
        let expected = match (&reply, &explained.refusal) {
            (None, Some(refusal)) => Expected::Status(refusal.status),
            _ if authenticates => Expected::Unauthenticated,
            (Some(reply), _) => Expected::Status(reply.status),
            (None, None) => {
                let rule = rules.iter().find(|rule| Some(rule.key.to_string()) == explained.matched).unwrap();
                let target = format!("{}{}", rule.base, explained.upstream_path.unwrap());
                Expected::Forwarded { marker: rule.marker.clone(), target }
            }
        };
        Prediction { rule: explained.matched, expected }
    }

    fn allows(&self, outcome: &Outcome) -> bool {
        match &self.expected {
            Expected::Status(status) => outcome.target.is_none() && outcome.status == *status,
            Expected::Unauthenticated => outcome.error.as_ref().is_some_and(|reason| reason.starts_with("auth-")),
            Expected::Forwarded { marker, target } => {
                outcome.marker == *marker && outcome.target.as_ref() == Some(target)
            }
        }
    }
}
