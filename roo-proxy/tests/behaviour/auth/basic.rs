//! Basic authentication, with hashes from the real `htpasswd`.

use std::process::Command;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::json;

use super::{ask, check_all_protocols, outcome, parse_error, protect};
use crate::bench::Bench;
use crate::client::{Raw, field, get, status};
use crate::upstream::Upstream;

/// The password is `secret`.
pub(super) const ANN: &str = "ann:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=";

fn htpasswd(options: &[&str], user: &str, password: &str) -> String {
    let output = Command::new("htpasswd").arg("-nb").args(options).args([user, password]).output();
    let output = output.expect("htpasswd should be installed: run misc/install.sh test");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}

fn basic(user: &str, password: &str) -> String {
    format!("Basic {}", STANDARD.encode(format!("{user}:{password}")))
}

async fn log_in(bench: &Bench, user: &str, password: &str) -> String {
    ask(bench, &[&format!("Authorization: {}", basic(user, password))]).await
}

#[tokio::test]
async fn every_hash_of_htpasswd_admits_only_its_password() {
    let (bench, upstream) = (Bench::start(), Upstream::echo("shop").await);
    let formats: [&[&str]; 6] = [&[], &["-B", "-C4"], &["-s"], &["-2"], &["-2", "-r1000"], &["-5", "-r1000"]];
    for options in formats {
        let users = [("ann", "x"), ("jürgen m", "pä:ss wörd that is longer than two blocks of MD5")];
        let lines = users.map(|(user, password)| htpasswd(options, user, password));
        protect(&bench, &upstream, json!({"auth": {"basic": lines}}));
        for (user, password) in users {
            assert_eq!(outcome(&log_in(&bench, user, password).await), (200, ""), "{lines:?}");
            assert_eq!(outcome(&log_in(&bench, user, "y").await), (401, "auth-failed"), "{lines:?}");
        }
    }
}

#[tokio::test]
async fn nothing_but_a_listed_name_with_its_password_passes() {
    let (bench, upstream) = (Bench::start(), Upstream::echo("shop").await);
    protect(&bench, &upstream, json!({"auth": {"basic": [ANN], "realm": "Staff only"}}));
    let challenge = ask(&bench, &[]).await;
    assert_eq!(outcome(&challenge), (401, "auth-required"));
    assert_eq!(field(&challenge, "www-authenticate"), Some(r#"Basic realm="Staff only", charset="UTF-8""#));

    let good = format!("Authorization: {}", basic("ann", "secret"));
    for lines in
        [&["Authorization: Basic"][..], &["Authorization: Basic !"], &["Authorization: Basic YW5u"], &[&good, &good]]
    {
        assert_eq!(status(&ask(&bench, lines).await), 401, "{lines:?}");
    }
    // An unknown user is checked against ann's hash, which must not admit them.
    let (long, hash) = ("x".repeat(5000), &ANN[4..]);
    for (user, password) in
        [("eve", "secret"), ("", "secret"), ("Ann", "secret"), ("ann", ""), ("ann", &long), ("ann", hash)]
    {
        assert_eq!(outcome(&log_in(&bench, user, password).await), (401, "auth-failed"), "{user}");
    }
    assert_eq!(upstream.connections(), 0);
    assert_eq!(status(&ask(&bench, &[&good.replace("Basic", "bASIC ")]).await), 200);

    // What is remembered belongs to the route as it was.
    assert_eq!(status(&log_in(&bench, "ann", "secret").await), 200);
    for users in [json!([htpasswd(&[], "ann", "changed")]), json!([])] {
        protect(&bench, &upstream, json!({"auth": {"basic": users}}));
        assert_eq!(status(&log_in(&bench, "ann", "secret").await), 401);
    }
}

#[tokio::test]
async fn hashing_delays_neither_other_routes_nor_a_remembered_password() {
    let (bench, upstream) = (Bench::start(), Upstream::echo("shop").await);
    let users = [ANN.to_owned(), htpasswd(&["-B", "-C6"], "bob", "secret")];
    let route = json!({"to": upstream.url(), "auth": {"basic": users}});
    bench.routes(&[("shop.test:http", route.to_string()), ("open.test:http", upstream.url())]);
    assert_eq!(status(&log_in(&bench, "ann", "secret").await), 200);

    let mut guesses = Vec::new();
    for guess in 0..200 {
        let (mut raw, credentials) = (Raw::connect(bench.http).await, basic("bob", &guess.to_string()));
        raw.send(&format!("GET / HTTP/1.1\r\nHost: shop.test\r\nAuthorization: {credentials}\r\n\r\n")).await;
        guesses.push(raw);
    }
    assert_eq!(status(&get(bench.http, "open.test").await), 200);
    assert_eq!(status(&log_in(&bench, "ann", "secret").await), 200);
    let is_waiting = guesses.last().unwrap().0.try_read(&mut [0]).is_err();
    assert!(is_waiting, "both requests should overtake the queue of password checks");
    for guess in guesses {
        // A reset, which frees the place in the queue at once.
        guess.0.set_zero_linger().unwrap();
    }
}

#[tokio::test]
async fn it_works_on_every_protocol() {
    let header = ["authorization", &basic("ann", "secret"), &basic("ann", "wrong")];
    check_all_protocols(&Bench::start(), json!({"auth": {"basic": [ANN]}}), header, (401, "16")).await;
}

#[test]
fn an_unusable_entry_is_refused_without_showing_it() {
    let costly = format!("ann:$2y$15${}", ".".repeat(53));
    for (users, expected) in [
        (json!(["ann:hunter2"]), "htpasswd -nB"),
        (json!(["hunter2"]), "user:hash"),
        (json!([htpasswd(&["-d"], "ann", "hunter2")]), "htpasswd -nB"),
        (json!([htpasswd(&[], "ann", "hunter2").replace('$', "$$")]), "doubled"),
        (json!([costly]), "4 to 14"),
        (json!([ANN, ANN]), "twice"),
    ] {
        let error = parse_error(json!({"basic": users}));
        assert!(error.contains("auth.basic") && error.contains(expected) && !error.contains("hunter2"), "{error}");
    }
}

#[tokio::test]
async fn a_user_who_is_commented_out_cannot_log_in() {
    let (bench, upstream) = (Bench::start(), Upstream::echo("shop").await);
    let bob = ANN.replace("ann", "bob");
    for users in [
        json!(format!("{ANN}\n#{bob}\n")),
        json!(format!("\u{feff}# Office\r\n  # {bob}\r\n{ANN}")),
        json!(format!("# left in May, {bob}\n{ANN}")),
        json!(format!("{ANN},#{bob}")),
        json!(format!("{ANN} # {bob}")),
        json!([format!("#{bob}"), ANN]),
        json!([format!("# Office\n{ANN}\n#{bob}")]),
    ] {
        protect(&bench, &upstream, json!({"auth": {"basic": users}}));
        for (user, expected) in [("ann", 200), ("#bob", 401), ("bob", 401)] {
            assert_eq!(status(&log_in(&bench, user, "secret").await), expected, "{user} in {users}");
        }
    }

    for users in [json!(format!("#{bob}")), json!([format!("#{bob}")])] {
        protect(&bench, &upstream, json!({"auth": {"basic": users}}));
        assert_eq!(status(&log_in(&bench, "#bob", "secret").await), 401, "{users}");
    }
}
