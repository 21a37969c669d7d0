//! JWT bearer tokens.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures_util::future::join_all;
use http::Response;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, EncodingKey, Header, get_current_timestamp as now};
use rcgen::KeyPair;
use serde_json::{Value, json};

use super::{ask, check_all_protocols, outcome, parse_error, protect, seen};
use crate::bench::{Bench, SOON};
use crate::client::{field, full, status};
use crate::upstream::Upstream;

const SECRET: &str = "a shared secret of at least 32 bytes";

pub(super) struct Signer {
    header: Header,
    key: EncodingKey,
    pub(super) public: String,
}

impl Signer {
    pub(super) fn new(algorithm: Algorithm, id: &str) -> Signer {
        let (kind, parse): (_, fn(&[u8]) -> _) = match algorithm {
            Algorithm::ES256 => (&rcgen::PKCS_ECDSA_P256_SHA256, EncodingKey::from_ec_pem),
            Algorithm::ES384 => (&rcgen::PKCS_ECDSA_P384_SHA384, EncodingKey::from_ec_pem),
            Algorithm::EdDSA => (&rcgen::PKCS_ED25519, EncodingKey::from_ed_pem),
            _ => (&rcgen::PKCS_RSA_SHA256, EncodingKey::from_rsa_pem),
        };
        let pair = KeyPair::generate_for(kind).unwrap();
        let mut header = Header::new(algorithm);
        header.kid = Some(id.to_owned());
        Signer { header, key: parse(pair.serialize_pem().as_bytes()).unwrap(), public: pair.public_key_pem() }
    }

    pub(super) fn secret(secret: &str) -> Signer {
        let key = EncodingKey::from_secret(secret.as_bytes()).unwrap();
        Signer { header: Header::new(Algorithm::HS256), key, public: String::new() }
    }

    pub(super) fn jwk(&self) -> Jwk {
        let mut jwk = Jwk::from_encoding_key(&self.key, self.header.alg).unwrap();
        jwk.common.key_id.clone_from(&self.header.kid);
        jwk
    }

    /// A valid token with these claims changed; `null` removes one.
    pub(super) fn token(&self, changes: Value) -> String {
        let mut claims = json!({"sub": "ann", "iss": "issuer", "aud": ["shop", "blog"], "exp": now() + 600});
        let all = claims.as_object_mut().unwrap();
        all.extend(changes.as_object().unwrap().clone());
        all.retain(|_, value| !value.is_null());
        jsonwebtoken::encode(&self.header, &claims, &self.key).unwrap()
    }
}

async fn show(bench: &Bench, token: &str) -> String {
    ask(bench, &[&format!("Authorization: Bearer {token}")]).await
}

/// Waits until a token gets this status.
async fn until_status(bench: &Bench, token: &str, expected: u16) {
    let waiting = async {
        while status(&show(bench, token).await) != expected {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(SOON, waiting).await.expect("the status should change");
}

#[tokio::test]
async fn the_route_and_not_the_token_chooses_the_algorithm() {
    let (bench, upstream) = (Bench::start(), Upstream::echo("shop").await);
    for algorithm in [Algorithm::RS256, Algorithm::ES256, Algorithm::ES384, Algorithm::EdDSA] {
        let mut signer = Signer::new(algorithm, "one");
        let token = signer.token(json!({}));
        let (signed, _) = token.rsplit_once('.').unwrap();
        let claims = signed.split_once('.').unwrap().1;
        let forged = [
            format!("{}.{claims}.", URL_SAFE_NO_PAD.encode(r#"{"alg":"none"}"#)),
            format!("{signed}."),
            token.replace(claims, signer.token(json!({"sub": "root"})).split('.').nth(1).unwrap()),
            Signer::secret(signer.public.trim()).token(json!({})),
            "garbage".to_owned(),
        ];
        let one_line = signer.public.replace('\n', "\\n");
        for key in [signer.public.replace('\n', "\r\n"), one_line] {
            protect(
                &bench,
                &upstream,
                json!({"auth": {"jwt": {"key": key, "algorithms": [algorithm], "audience": "shop"}}}),
            );
            assert_eq!(status(&show(&bench, &token).await), 200, "{algorithm:?}");
            for forged in &forged {
                assert_eq!(outcome(&show(&bench, forged).await), (401, "auth-failed"), "{forged}");
            }
        }
        if algorithm == Algorithm::RS256 {
            signer.header.alg = Algorithm::PS256;
            assert_eq!(status(&show(&bench, &signer.token(json!({}))).await), 401);
        }
    }
}

#[tokio::test]
async fn claims_are_checked_and_become_headers() {
    let (bench, upstream, signer) = (Bench::start(), Upstream::echo("shop").await, Signer::secret(SECRET));
    let headers = json!({"sub": "X-User", "realm.roles": "X-Roles", "level": "X-Level", "email": "X-Email"});
    let mut jwt = json!({"key": SECRET, "algorithms": ["HS256"], "issuer": "issuer", "audience": "shop", "claims_to_headers": headers});
    protect(&bench, &upstream, json!({"auth": {"jwt": jwt}}));
    let challenge = ask(&bench, &[]).await;
    assert_eq!((outcome(&challenge), field(&challenge, "www-authenticate")), ((401, "auth-required"), Some("Bearer")));
    for (changes, description) in [
        (json!({"exp": now() - 1}), "expired"),
        (json!({"exp": null}), "missing"),
        (json!({"exp": "never"}), "missing"),
        (json!({"nbf": now() + 300}), "not valid yet"),
        (json!({"iss": "other"}), "issuer"),
        (json!({"iss": ["other", "issuer"]}), "issuer"),
        (json!({"iss": null}), "missing"),
        (json!({"aud": "blog"}), "audience"),
        (json!({"aud": null}), "missing"),
        (json!({"aud": 7}), "missing"),
        (json!({"sub": "ann\r\nX-Admin: 1"}), "header value"),
        (json!({"sub": " root"}), "header value"),
    ] {
        let response = show(&bench, &signer.token(changes)).await;
        assert_eq!(outcome(&response), (401, "auth-failed"), "{description}");
        assert!(field(&response, "www-authenticate").unwrap().contains(description), "{description}: {response}");
    }
    assert_eq!(upstream.connections(), 0);

    let token = signer.token(json!({"realm": {"roles": ["a", "b"]}, "level": 3}));
    let authorization = format!("Authorization: Bearer {token}");
    // The second time it is remembered.
    for _ in 0..2 {
        let response = ask(&bench, &[&authorization, "X_User: root", "X-Email: root", "Connection: X-User"]).await;
        let headers = &seen(&response)["headers"];
        assert_eq!([&headers["x-user"], &headers["x-roles"], &headers["x-level"]], ["ann", "a,b", "3"]);
        assert!(!response.contains("root"), "{response}");
    }
    let expires = now() + 3;
    let brief = signer.token(json!({"exp": expires}));
    assert!(status(&show(&bench, &brief).await) == 200 || now() >= expires);
    until_status(&bench, &brief, 401).await;

    jwt["audience"] = "bank".into();
    protect(&bench, &upstream, json!({"auth": {"jwt": jwt}}));
    assert_eq!(status(&show(&bench, &token).await), 401);
}

#[tokio::test]
async fn keys_are_fetched_at_a_bounded_rate_and_rotate() {
    let (old, new) = (Signer::new(Algorithm::ES256, "old"), Signer::new(Algorithm::RS256, "new"));
    let published = Signer::secret(SECRET);
    let keys = Arc::new(Mutex::new(json!({"keys": [{"kty": "unknown"}, published.jwk(), old.jwk()]})));
    let fetches = Arc::new(AtomicUsize::new(0));
    let (served, count) = (keys.clone(), fetches.clone());
    let provider = Upstream::serve(move |request| {
        assert_eq!(request.uri(), "/o/shop/jwks/");
        assert!(!request.headers().contains_key("authorization") && !request.headers().contains_key("x-forwarded-for"));
        count.fetch_add(1, Ordering::SeqCst);
        std::future::ready(Response::new(full(served.lock().unwrap().to_string())))
    })
    .await;
    let (bench, upstream) = (Bench::start(), Upstream::echo("shop").await);
    let jwt = json!({"jwks_url": format!("{}/o/shop/jwks/", provider.url()), "algorithms": ["ES256", "RS256"], "audience": "shop"});
    protect(&bench, &upstream, json!({"auth": {"jwt": jwt}}));

    let (began, token) = (tokio::time::Instant::now(), old.token(json!({})));
    for response in join_all((0..10).map(|_| show(&bench, &token))).await {
        assert_eq!(status(&response), 200);
    }
    for unknown in (0..20).map(|id| Signer::new(Algorithm::ES256, &id.to_string())).chain([published]) {
        assert_eq!(status(&show(&bench, &unknown.token(json!({}))).await), 401);
    }
    assert_eq!(status(&show(&bench, &Signer::new(Algorithm::ES256, "old").token(json!({}))).await), 401);

    *keys.lock().unwrap() = json!({"keys": [new.jwk()]});
    until_status(&bench, &new.token(json!({})), 200).await;
    assert_eq!(status(&show(&bench, &token).await), 401, "a remembered token must end with its key");
    assert!(fetches.load(Ordering::SeqCst) as u64 <= 1 + began.elapsed().as_secs() / 5);
}

#[tokio::test]
async fn keys_are_found_behind_a_redirect_and_with_a_leading_zero_but_not_if_they_encrypt() {
    let (padded, encrypting) = (Signer::new(Algorithm::RS256, "padded"), Signer::new(Algorithm::ES256, "encrypting"));
    let mut keys = json!({"keys": [padded.jwk(), encrypting.jwk()]});
    let modulus = URL_SAFE_NO_PAD.decode(keys["keys"][0]["n"].as_str().unwrap()).unwrap();
    keys["keys"][0]["n"] = base64::engine::general_purpose::STANDARD.encode([&[0][..], &modulus].concat()).into();
    keys["keys"][1]["key_ops"] = json!(["encrypt"]);
    let moved = |location: &str| Response::builder().status(302).header("location", location).body(full("")).unwrap();
    let provider = Upstream::serve(move |request| {
        std::future::ready(if request.uri() == "/keys" {
            Response::new(full(keys.to_string()))
        } else {
            moved("/keys")
        })
    })
    .await;
    let url = provider.url();
    let front = Upstream::serve(move |_| std::future::ready(moved(&url))).await;
    let (bench, upstream) = (Bench::start(), Upstream::echo("shop").await);
    protect(
        &bench,
        &upstream,
        json!({"auth": {"jwt": {"jwks_url": front.url(), "algorithms": ["RS256", "ES256"], "audience": "shop"}}}),
    );
    assert_eq!(status(&show(&bench, &padded.token(json!({}))).await), 200);
    assert_eq!(status(&show(&bench, &encrypting.token(json!({}))).await), 401);
}

#[tokio::test]
async fn without_keys_nobody_passes() {
    let (bench, upstream) = (Bench::start(), Upstream::echo("shop").await);
    let token = Signer::new(Algorithm::ES256, "one").token(json!({}));
    let page = Upstream::says(&["HTTP/1.1 200 OK\r\n\r\n<html>"]).await;
    let moved = Upstream::says(&["HTTP/1.1 302 Found\r\n\r\n{\"keys\": []}"]).await;
    for provider in [page, moved] {
        protect(
            &bench,
            &upstream,
            json!({"auth": {"jwt": {"jwks_url": provider.url(), "algorithms": ["ES256"], "audience": "shop"}}}),
        );
        assert_eq!(outcome(&show(&bench, &token).await), (503, "auth-unavailable"));
        assert_eq!(provider.connections(), 1);
    }
}

#[tokio::test]
async fn it_works_on_every_protocol() {
    let bearer = |secret| format!("Bearer {}", Signer::secret(secret).token(json!({})));
    let route = json!({"auth": {"jwt": {"key": SECRET, "algorithms": ["HS256"], "audience": "shop"}}});
    check_all_protocols(&Bench::start(), route, ["authorization", &bearer(SECRET), &bearer("other")], (401, "16"))
        .await;
}

#[test]
fn settings_that_would_admit_forged_tokens_are_refused() {
    let pair = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let public = pair.public_key_pem();
    let bare: String = public.lines().filter(|line| !line.starts_with('-')).collect();
    for (jwt, expected) in [
        (json!({"key": public, "algorithms": ["HS256"]}), "ES256"),
        (json!({"key": public, "algorithms": ["none"]}), "none"),
        (json!({"key": bare, "algorithms": ["ES256"]}), "without its PEM lines"),
        (json!({"key": public}), "ES256"),
        (json!({"key": public, "algorithms": []}), "empty"),
        (json!({"key": public[..80], "algorithms": ["HS256"]}), "PUBLIC KEY"),
        (json!({"key": pair.serialize_pem()}), "private key"),
        (json!({"key": "hunter2", "algorithms": ["HS256"]}), "32 bytes"),
        (json!({"jwks_url": "http://127.0.0.1:9/", "algorithms": ["HS256"]}), "HS256"),
        (json!({}), "jwks_url"),
    ] {
        let error = parse_error(json!({"jwt": jwt}));
        assert!(error.contains("auth.jwt") && error.contains(expected), "{error}");
        assert!(!error.contains("hunter2") && !error.contains(&bare[..30]), "{error}");
    }
}

#[tokio::test]
async fn a_forward_auth_service_gets_the_claims_and_not_the_clients_headers() {
    let (bench, upstream, signer) = (Bench::start(), Upstream::echo("shop").await, Signer::secret(SECRET));
    let auth = Upstream::serve(|request| {
        let identity =
            request.headers().iter().filter(|(name, _)| ["x-user", "x_user", "x-role"].contains(&name.as_str()));
        let identity: Vec<_> = identity.map(|(name, value)| format!("{name}={}", value.to_str().unwrap())).collect();
        std::future::ready(Response::builder().status(403).body(full(identity.join(" "))).unwrap())
    })
    .await;
    let jwt = json!({"key": SECRET, "algorithms": ["HS256"], "audience": "shop", "claims_to_headers": {"sub": "X-User", "role": "X-Role"}});
    protect(&bench, &upstream, json!({"auth": {"jwt": jwt, "forward": {"url": auth.url()}}}));
    let bearer = format!("Authorization: Bearer {}", signer.token(json!({})));
    let response = ask(&bench, &[&bearer, "X-User: root", "X_User: root", "X-Role: admin"]).await;
    assert_eq!(outcome(&response), (403, "auth-denied"));
    assert_eq!(response.split_once("\r\n\r\n").unwrap().1, "x-user=ann");
}

#[tokio::test]
async fn a_token_with_an_audience_needs_a_route_with_one() {
    let bench = Bench::start();
    let upstream = Upstream::echo("shop").await;
    let signer = Signer::secret(SECRET);
    for (audience, expected) in [(None, [200, 401, 401]), (Some("*"), [200; 3]), (Some("shop"), [401, 200, 401])] {
        let mut jwt = json!({"key": SECRET, "algorithms": "HS256"});
        if let Some(audience) = audience {
            jwt["audience"] = audience.into();
        }
        protect(&bench, &upstream, json!({"auth": {"jwt": jwt}}));
        for (aud, expected) in [Value::Null, json!("shop"), json!(["blog"])].into_iter().zip(expected) {
            assert_eq!(status(&show(&bench, &signer.token(json!({"aud": aud}))).await), expected, "{audience:?} {aud}");
        }
    }
}
