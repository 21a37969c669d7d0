//! Values that would cost too much, or would open a route.

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use roo_route::policy::NamedPolicy;
use roo_route::{Route, fields};
use serde_json::{Value, json};

use super::parse;

fn expressions(text: &str, count: usize) -> Value {
    let all: Vec<Value> = (0..count).map(|number| json!({"regex": format!("{text}{number}")})).collect();
    json!({"to": "http://a", "match": {"any": all.chunks(64).map(|any| json!({"any": any})).collect::<Vec<_>>()}})
}

#[test]
fn regular_expressions_share_one_budget() {
    let stored = |document: Value| Route::parse(document.to_string().as_bytes()).map_err(|error| error.to_string());
    assert!(parse(expressions(r"^/api/v\d+/[^/]+/item", 200)).is_ok());
    // An earlier release may have stored it, and it does no harm.
    assert!(parse(expressions(r"\w{10}", 16)).unwrap_err().contains("more than 8 MiB together"));
    assert!(stored(expressions(r"\w{10}", 16)).is_ok());
    for harmful in [expressions(r"\w{19}", 128), expressions(&r"[\s\S]".repeat(150), 4)] {
        assert!(stored(harmful).unwrap_err().contains("more than 32 MiB together"));
    }
    let rewrites = json!({"rewrite": vec![json!({"from": r"\w{19}", "to": "/"}); 16]}).to_string();
    assert!(NamedPolicy::parse_new(rewrites.as_bytes()).unwrap_err().to_string().contains("together"));
}

#[test]
fn what_is_not_secret_is_no_hmac_secret() {
    let pem = fields::get("auth.jwt.key").unwrap().examples()[0].as_str().unwrap().to_owned();
    let body: String = pem.split_inclusive('\n').filter(|line| !line.starts_with('-')).collect();
    let der = STANDARD.decode(body.replace('\n', "")).unwrap();
    let with = |key: &str| {
        let document = json!({"to": "http://a", "auth": {"jwt": {"key": key, "algorithms": "HS256"}}});
        Route::parse(document.to_string().as_bytes()).map(drop).map_err(|error| error.to_string())
    };
    for (key, cause) in [
        (body.clone(), "without its PEM lines"),
        (body.replace('\n', "\\n"), "without its PEM lines"),
        (URL_SAFE_NO_PAD.encode(&der), "without its PEM lines"),
        (der.iter().map(|byte| format!("{byte:02x}")).collect(), "without its PEM lines"),
        (STANDARD.encode(&pem), "without its PEM lines"),
        ("/run/secrets/JWT_public_key_of_the_shop".to_owned(), "is a path"),
        ("keys/the-public-key-of-the-login-service.pem".to_owned(), "is a path"),
        ("https://login.example/.well-known/jwks".to_owned(), "jwks_url"),
        ("${JWT_PUBLIC_KEY_OF_THE_LOGIN_SERVICE}".to_owned(), "is a variable"),
        ("$JWT_PUBLIC_KEY_OF_THE_LOGIN_SERVICE".to_owned(), "is a variable"),
    ] {
        let message = with(&key).unwrap_err();
        assert!(message.contains(cause) && !message.contains(&key[..20]), "{key}: {message}");
    }
    for secret in ["/Zk3+9qXbT0uLw8sVn2YhR5cJm7AeD1fGp4oKi6xUtE=", "30f1c2d3e4a5b6978877665544332211aabbccdd"] {
        assert_eq!(with(secret), Ok(()));
    }
}
