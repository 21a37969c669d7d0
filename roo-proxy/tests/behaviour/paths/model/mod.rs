//! Compares the router with a [model](rule) of inheritance, on generated tables. `ROO_SEED` replays a run.

mod rule;
mod table;

use std::collections::BTreeMap;

use roo_proxy::Config;

use crate::bench::Bench;
use crate::client::{field, raw, status};
use crate::host_policies;
use crate::upstream::Upstream;
use rule::{Answer, answer};
use table::{Action, Request, Rule, random_table, staff_policy};

const TABLES: u64 = 300;
const TABLES_PER_SOAK_MINUTE: u64 = 200;
const REQUESTS_PER_TABLE: usize = 30;

const APPLICATIONS: [&str; 2] = ["first", "second"];

#[tokio::test]
async fn each_request_needs_what_the_model_says() {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().unwrap());
    let first_seed = number("ROO_SEED").unwrap_or(1);
    let tables = TABLES + number("ROO_SOAK_MINUTES").unwrap_or(0) * TABLES_PER_SOAK_MINUTE;

    let bench = Bench::with(Config { trusted_proxies: vec!["127.0.0.0/8".parse().unwrap()], ..Config::default() });
    let applications = [Upstream::echo(APPLICATIONS[0]).await, Upstream::echo(APPLICATIONS[1]).await];
    let urls = applications.each_ref().map(Upstream::url);

    let mut counts = BTreeMap::<u16, u32>::new();
    for seed in (0..tables).map(|table| first_seed.wrapping_add(table)) {
        let mut random = fastrand::Rng::with_seed(seed);
        let rules = random_table(&mut random);
        let documents: Vec<_> = rules.iter().flat_map(|rule| rule.documents(&urls)).collect();
        let routes: Vec<_> = documents.iter().map(|(key, document)| (key.as_str(), document.clone())).collect();
        bench.control.set_routes(host_policies::table(&[("staff", staff_policy())], &routes));

        for _ in 0..REQUESTS_PER_TABLE {
            let request = Request::random(&mut random);
            // A balancer's request for HTTPS goes to the HTTP rules if the host has no others.
            if request.is_https && !request.is_for_own_host && !rules.iter().any(|it| it.is_wildcard && it.is_https) {
                continue;
            }

            match check(&bench, &rules, &request, &mut random).await {
                Ok(status) => *counts.entry(status).or_default() += 1,
                Err(fault) => {
                    let table: Vec<_> = documents.iter().map(|(key, document)| format!("{key} {document}")).collect();
                    panic!("ROO_SEED={seed}: {fault}\n{request:?}\n{}", table.join("\n"));
                }
            }
        }
    }

    for status in [200, 308, 401, 403, 404, 410] {
        assert!(counts.get(&status).is_some_and(|count| *count >= 50), "too few requests got {status}: {counts:?}");
    }
}

/// Sends the request, twice if a canary may take it, and then another spelling of its path. Returns the expected status.
async fn check(bench: &Bench, rules: &[Rule], request: &Request, random: &mut fastrand::Rng) -> Result<u16, String> {
    let answer = answer(rules, request);
    let (expected, application) = expected(answer, request);

    let has_canary = matches!(answer, Answer::Route(rule, _) if rule.has_canary);
    for _ in 0..=usize::from(has_canary) {
        let response = raw(bench.http, &request.text(request.path)).await;
        if (status(&response), field(&response, "x-upstream")) != (expected, application) {
            return Err(format!("the model says {answer:?}, and Roo answers\n{response}"));
        }
    }

    let is_protected =
        matches!(expected, 401 | 403) || matches!(answer, Answer::Refusal(rule) if rule.condition.is_some());
    if is_protected {
        let spelling = other_spelling(request.path, random);
        let response = raw(bench.http, &request.text(&spelling)).await;
        if field(&response, "x-upstream").is_some_and(|name| reaches_same_application(rules, request, answer, name)) {
            return Err(format!("the model says {answer:?}, but {spelling} is served"));
        }
    }
    Ok(expected)
}

/// The status, and the application that answers.
fn expected(answer: Answer<'_>, request: &Request) -> (u16, Option<&'static str>) {
    let (rule, needs) = match answer {
        Answer::NoRoute => return (404, None),
        Answer::ToHttps => return (308, None),
        Answer::Refusal(_) => return (410, None),
        Answer::Route(rule, needs) => (rule, needs),
    };

    if needs.denied == Some(request.client) || needs.allowed.is_some_and(|allowed| allowed != request.client) {
        (403, None)
    } else if needs.login.is_some() && needs.login != request.user {
        (401, None)
    } else {
        (200, application_of(rule))
    }
}

fn application_of(rule: &Rule) -> Option<&'static str> {
    if let Action::Forward(number) = rule.action { Some(APPLICATIONS[number]) } else { None }
}

/// A refusal by HTTPS is only about the application of the HTTP rule, and another spelling may select another rule.
fn reaches_same_application(rules: &[Rule], request: &Request, answer: Answer<'_>, name: &str) -> bool {
    let is_of_https = matches!(answer, Answer::Refusal(refusal) if refusal.is_https != request.is_https);
    let mut of_http = rules.iter().filter(|rule| !rule.is_https);
    !is_of_https || of_http.all(|rule| !rule.opts_out() && application_of(rule).is_none_or(|own| own == name))
}

/// One that some applications read as `path`.
fn other_spelling(path: &str, random: &mut fastrand::Rng) -> String {
    match random.usize(..5) {
        0 => format!("/{path}"),
        1 => format!("/c/..{path}"),
        2 => format!("/a/hook/../..{path}"),
        3 => format!("{path};x"),
        _ => path.to_uppercase(),
    }
}
