//! No spelling of a path reaches a protected upstream path without passing its policy.
//!
//! The models of upstreams share no code with the proxy. `ROO_SEED` replays a run.

use percent_encoding::percent_decode_str;
use serde_json::json;
use tokio::io::AsyncWriteExt;

use super::{open, protected, public, send, start, to};
use crate::bench::Bench;
use crate::client::{field, status};
use crate::upstream::{Upstream, read_head};

type Step = fn(&str) -> String;

const MODELS: &[(&str, &[Step])] = &[
    ("literal", &[]),
    ("decoding", &[decode]),
    ("merging", &[merge]),
    ("case-insensitive", &[lower]),
    ("like nginx", &[decode, merge, resolve]),
    ("like a servlet container", &[drop_parameters, decode, merge, resolve]),
    ("parameters after decoding", &[decode, drop_parameters, resolve, merge]),
    ("like Windows", &[decode, backslashes, merge, resolve, trim_dots, lower]),
    ("like a URL parser", &[backslashes, decode_dots, resolve]),
    ("like a URL parser with a base", &[backslashes, drop_host, decode_dots, resolve]),
    ("resolving before decoding", &[resolve, decode, merge]),
    ("behind a second proxy", &[decode, merge, resolve, cut, decode, backslashes, merge, resolve, lower]),
];

fn decode(path: &str) -> String {
    percent_decode_str(path).decode_utf8_lossy().into_owned()
}

fn decode_dots(path: &str) -> String {
    path.replace("%2e", ".").replace("%2E", ".")
}

fn merge(path: &str) -> String {
    if path.contains("//") { merge(&path.replace("//", "/")) } else { path.to_owned() }
}

fn lower(path: &str) -> String {
    path.to_lowercase()
}

fn backslashes(path: &str) -> String {
    path.replace('\\', "/")
}

fn drop_host(path: &str) -> String {
    let after_host = || path.trim_start_matches('/').split_once('/').unwrap_or_default().1;
    if path.starts_with("//") { format!("/{}", after_host()) } else { path.to_owned() }
}

fn cut(path: &str) -> String {
    path.split(['?', '#']).next().unwrap().to_owned()
}

fn drop_parameters(path: &str) -> String {
    path.split('/').map(|segment| segment.split(';').next().unwrap()).collect::<Vec<_>>().join("/")
}

fn trim_dots(path: &str) -> String {
    let trim = |segment: &str| {
        Some(segment.trim_end_matches(['.', ' '])).filter(|rest| !rest.is_empty()).unwrap_or(segment).to_owned()
    };
    path.split('/').map(trim).collect::<Vec<_>>().join("/")
}

fn resolve(path: &str) -> String {
    let mut stack = Vec::new();
    for segment in path[1..].split('/') {
        match segment {
            "." => {}
            ".." => drop(stack.pop()),
            _ => stack.push(segment),
        }
    }
    format!("/{}", stack.join("/"))
}

/// An escaped letter names the same path (RFC 3986 §2.3).
fn decode_letters(path: String) -> String {
    let plain = |path: String, letter: u8| path.replace(&format!("%{letter:02x}"), &char::from(letter).to_string());
    if path.contains('%') { (b'a'..=b'z').fold(path, plain) } else { path }
}

pub(crate) fn is_in(path: &str, directory: &str) -> bool {
    format!("{path}/").starts_with(&format!("{directory}/"))
}

/// The name of each model, and the path that it reads in `target`.
pub(crate) fn readings(target: &str) -> impl Iterator<Item = (&'static str, String)> {
    let read = |steps: &[Step]| steps.iter().fold(cut(target), |path, step| step(&path));
    MODELS.iter().map(move |(name, steps)| (*name, decode_letters(read(steps))))
}

/// The first model for which `target` is a protected path.
fn exposed_by(target: &str, is_protected: fn(&str) -> bool) -> Option<&'static str> {
    readings(target).find(|(_, path)| is_protected(path)).map(|(name, _)| name)
}

const FIRST: &[&str] = &["/admin/public", "/public", "/api", "/v1", "/static", "/x", "//x", "", ""];
const WORDS: &[&str] = &["admin", "admin", "public", "secret", "api", "x", "..", "..", "..", ".", ""];

/// One of the `first` paths and a few `words`, spelled at random.
pub(crate) fn spelling(random: &mut fastrand::Rng, first: &[&str], words: &[&str]) -> String {
    const SEPARATORS: &[&str] = &["/", "/", "/", "/", "/", "//", "%2F", "%2f", "\\", "%5C", "%252F"];
    const ENDINGS: &[&str] = &[";", ";a=b", "%3B", ".", "%20", "%3F", "%23"];
    let mut path = (*random.choice(first).unwrap()).to_owned();
    for _ in 0..random.usize(1..5) {
        path += if path.is_empty() { "/" } else { random.choice(SEPARATORS).unwrap() };
        for letter in random.choice(words).unwrap().chars() {
            path += &match random.u8(..30) {
                0 | 1 => format!("%{:02x}", u32::from(letter)),
                2 => format!("%25{:02X}", u32::from(letter)),
                3 => letter.to_ascii_uppercase().to_string(),
                _ => letter.to_string(),
            };
        }
        if random.u8(..6) == 0 {
            path += random.choice(ENDINGS).unwrap();
        }
    }
    path
}

/// Reports the target that it got, whatever that is.
async fn upstream() -> Upstream {
    Upstream::listen(|mut socket| async move {
        while let Some(target) = read_head(&mut socket).await.split(' ').nth(1) {
            let _ = socket.write_all(format!("HTTP/1.1 204 x\r\nX-Target: {target}\r\n\r\n").as_bytes()).await;
        }
    })
    .await
}

/// The protected rules refuse every client, so no request that reaches the upstream has passed their policy.
async fn check(bench: &Bench, is_protected: fn(&str) -> bool) {
    let seed = std::env::var("ROO_SEED").map_or_else(|_| fastrand::u64(..), |seed| seed.parse().unwrap());
    let count = if std::env::var_os("ROO_SOAK_MINUTES").is_some() { 20_000 } else { 1_000 };
    let (mut random, mut forwarded, mut stopped) = (fastrand::Rng::with_seed(seed), 0, 0);
    for _ in 0..count {
        let path = spelling(&mut random, FIRST, WORDS);
        let response = send(bench, &format!("GET {path}")).await;
        if let Some(target) = field(&response, "x-target") {
            assert_eq!(exposed_by(target, is_protected), None, "ROO_SEED={seed}: {path} arrived as {target}");
            forwarded += 1;
        } else {
            assert!(matches!(status(&response), 400 | 403), "ROO_SEED={seed}: {path}: {response}");
            stopped += usize::from(status(&response) == 400 && exposed_by(&path, is_protected).is_some());
        }
    }
    println!("{forwarded} forwarded, {stopped} stopped");
    assert!(
        forwarded > count / 50 && stopped > count / 50,
        "ROO_SEED={seed}: {forwarded} forwarded, {stopped} stopped"
    );
}

#[tokio::test]
async fn protected_paths_of_an_open_host_stay_protected() {
    let web = upstream().await;
    let bench = start(&[
        ("shop.test:http", open(&web)),
        ("shop.test:http/admin", protected(&web)),
        ("shop.test:http/admin/public", open(&web)),
        ("shop.test:http/;secret", to(&web, json!({"match": {"exact": "/secret"}, "allow_clients": []}))),
        ("shop.test:http/api", to(&web, json!({"strip_prefix": true}))),
        ("shop.test:http/v1", to(&web, json!({"rewrite": {"from": "^/v1/(.*)", "to": "/$1"}}))),
    ]);
    check(&bench, |path| {
        is_in(path, "/admin") && !is_in(path, "/admin/public") || matches!(path, "/secret" | "/secret/")
    })
    .await;
}

#[tokio::test]
async fn open_paths_of_a_protected_host_lead_nowhere_else() {
    let web = upstream().await;
    let bench = start(&[
        ("shop.test:http", protected(&web)),
        ("shop.test:http/public", public(&web)),
        ("shop.test:http/admin/public", public(&web)),
        ("shop.test:http/static", to(&web, json!({"rewrite": {"from": "^/static", "to": "/public"}, "auth": "none"}))),
    ]);
    check(&bench, |path| !is_in(path, "/public") && !is_in(path, "/admin/public")).await;
}
