//! `auth.oidc.refresh`, with a store in memory that can lose its quorum.

use std::time::{Duration, Instant};

use aws_lc_rs::{aead, hmac};
use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};
use roo_proxy::{RenewalStore, RenewalStoreError};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;
use crate::bench::{SOON, until};

#[derive(Default)]
pub(super) struct MemoryStore {
    records: Mutex<HashMap<String, (Bytes, u64)>>,
    /// Writes of this revision and later ones fail with this error.
    failure: Mutex<Option<(u64, RenewalStoreError)>>,
}

impl MemoryStore {
    /// A renewal writes its record twice.
    async fn until_unlocked(&self) {
        until("the renewal ends", || self.records.lock().unwrap().values().all(|record| record.1 % 2 == 0)).await;
    }
}

impl RenewalStore for MemoryStore {
    fn read<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Option<(Bytes, u64)>, RenewalStoreError>> {
        Box::pin(async move { Ok(self.records.lock().unwrap().get(name).cloned()) })
    }

    fn write<'a>(
        &'a self,
        name: &'a str,
        record: Bytes,
        expected: Option<u64>,
    ) -> BoxFuture<'a, Result<(), RenewalStoreError>> {
        Box::pin(async move {
            // The time of a commit, in which other requests read the old record.
            tokio::time::sleep(Duration::from_millis(30)).await;
            let (mut records, revision) = (self.records.lock().unwrap(), expected.unwrap_or(0) + 1);
            if let Some((_, error)) = self.failure.lock().unwrap().filter(|(from, _)| revision >= *from) {
                return Err(error);
            }
            if records.get(name).map(|(_, revision)| *revision) != expected {
                return Err(RenewalStoreError::Conflict);
            }
            records.insert(name.to_owned(), (record, revision));
            Ok(())
        })
    }
}

fn settings() -> Value {
    json!({"refresh": "1s", "allow": {"groups": "ops", "claims": {"acr": "mfa"}}})
}

/// Lets the interval of `refresh: 1s` pass.
pub(super) async fn until_due() {
    tokio::time::sleep(Duration::from_millis(1050)).await;
}

/// Ann's session. A refresh returns no ID token.
async fn log_in(site: Site) -> (Site, Arc<MemoryStore>, Browser) {
    let store = Arc::<MemoryStore>::default();
    site.bench.control.store_renewals_in(store.clone());
    site.store_logouts();
    site.protect(settings());
    site.state.lock().unwrap().refresh_token = Some(0);
    site.state.lock().unwrap().userinfo = json!({"sub": "ann", "groups": "ops"});
    let browser = site.login(json!({"acr": "mfa", "exp": now()})).await;
    (site, store, browser)
}

/// The status after the next renewal. On a busy machine, the request that starts it may not wait for its end.
async fn renewed_status(site: &Site, store: &MemoryStore, browser: &Browser) -> u16 {
    store.until_unlocked().await;
    until_due().await;
    let (began, status) = (Instant::now(), site.status(browser, "/").await);
    if began.elapsed() < Duration::from_millis(750) {
        return status;
    }
    store.until_unlocked().await;
    // A worker keeps the last claims for this long.
    tokio::time::sleep(Duration::from_millis(500)).await;
    site.status(browser, "/").await
}

fn rotations(site: &Site) -> u32 {
    site.state.lock().unwrap().refresh_token.expect("a refresh token was used twice")
}

#[tokio::test]
async fn twenty_requests_on_three_nodes_use_each_token_once_and_see_each_change() {
    let (site, store, browser) = log_in(Site::start().await).await;
    let others = [Bench::start(), Bench::start()];
    for node in &others {
        site.join(node);
        node.control.store_renewals_in(store.clone());
        node.only_routes(&[("shop.test:https", site.rule(settings()))]);
    }
    let (nodes, cookies) = ([&site.bench, &others[0], &others[1]], browser.cookies());
    let headers = [("cookie", &*cookies)];
    let expect = async |status: u16| {
        until_due().await;
        let all = join_all((0..20).map(|n| send(nodes[n % 3], HOST, "GET /", &headers, ""))).await;
        assert_eq!(all.iter().map(|seen| seen.status).collect::<Vec<_>>(), [status; 20]);
    };
    for (groups, status) in [("ops", 200), ("guests", 403), ("ops", 200)] {
        let before = rotations(&site);
        site.state.lock().unwrap().refreshed_id_token = Some(site.token(json!({"groups": groups})));
        site.state.lock().unwrap().userinfo["groups"] = groups.into();
        expect(status).await;
        assert!(rotations(&site) > before);
    }
    let record = store.records.lock().unwrap().values().next().unwrap().0.clone();
    for sealed in [&record[..], browser.session().unwrap().1.as_bytes()] {
        assert!(!String::from_utf8_lossy(&URL_SAFE_NO_PAD.decode(sealed).unwrap()).contains("refresh-"));
    }
    site.state.lock().unwrap().refresh_token = None;
    expect(401).await;
}

#[tokio::test]
async fn only_a_refusal_ends_a_session_and_an_outage_loses_no_token() {
    type Change = fn(&mut ProviderState);
    let cases: [(Change, u16); 21] = [
        (|state| state.token_response = Some((500, r#"{"error": "invalid_request"}"#)), 401),
        (|state| state.token_response = Some((500, r#"{"error": "invalid_grant"}"#)), 401),
        (|state| state.token_response = Some((500, r#"{"error": "unknown_error"}"#)), 200),
        (|state| state.token_response = Some((503, r#"{"error": "invalid_request"}"#)), 200),
        (|state| state.userinfo_page = Some((403, "<html>")), 200),
        (|state| state.token_response = Some((503, "")), 200),
        (|state| state.token_response = Some((429, r#"{"error": "slow_down"}"#)), 200),
        (|state| state.token_response = Some((404, "no such route")), 200),
        (|state| state.token_response = Some((403, "<html>")), 200),
        (|state| state.token_response = Some((200, "<html>")), 200),
        (|state| state.token_response = Some((400, r#"{"error": "temporarily_unavailable"}"#)), 200),
        (|state| state.userinfo_status = Some(503), 200),
        (|state| state.userinfo_page = Some((404, "no such route")), 200),
        (|state| state.userinfo_page = Some((200, "<html>")), 200),
        (|state| state.refreshed_id_token = Some("malformed".to_owned()), 200),
        (|state| state.userinfo = json!({"sub": "ann"}), 403),
        (|state| state.token_response = Some((400, "")), 401),
        (|state| state.token_response = Some((400, r#"{"error": "interaction_required"}"#)), 401),
        (|state| state.userinfo_status = Some(401), 401),
        (|state| state.userinfo_status = Some(404), 401),
        (|state| state.userinfo["sub"] = "bob".into(), 401),
    ];
    let check = async |(number, (change, status)): (usize, (Change, u16))| {
        let (site, store, browser) = log_in(Site::start().await).await;
        let userinfo = site.state.lock().unwrap().userinfo.clone();
        change(&mut site.state.lock().unwrap());
        assert_eq!(renewed_status(&site, &store, &browser).await, status, "case {number}");
        store.until_unlocked().await;

        let before = rotations(&site);
        *site.state.lock().unwrap() = ProviderState { userinfo, refresh_token: Some(before), ..Default::default() };
        let recovered = (renewed_status(&site, &store, &browser).await, rotations(&site) > before);
        assert_eq!(recovered, if status == 401 { (401, false) } else { (200, true) }, "case {number}");
    };
    join_all(cases.into_iter().enumerate().map(check)).await;
}

#[tokio::test]
async fn a_provider_that_fails_discovery_gets_no_refresh_token() {
    let (site, store, browser) = log_in(Site::start().await).await;
    site.state.lock().unwrap().is_down = true;
    // A changed rule has no result of an earlier discovery.
    site.protect(json!({"refresh": "1s", "allow": {"groups": "ops"}}));
    assert_eq!(renewed_status(&site, &store, &browser).await, 200);
    assert_eq!(store.records.lock().unwrap().len(), 1);
    assert_eq!(site.state.lock().unwrap().token_calls, 1);
}

#[tokio::test]
async fn a_refresh_may_take_longer_than_other_calls() {
    let (site, store, browser) = log_in(Site::start().await).await;
    site.state.lock().unwrap().token_delay = Some(Duration::from_millis(10_500));
    until_due().await;
    assert_eq!(site.status(&browser, "/").await, 200);
    until("the renewal ends", || store.records.lock().unwrap().values().any(|record| record.1 == 2)).await;
    assert_eq!(rotations(&site), 1);
}

#[tokio::test]
async fn no_request_waits_a_second_for_a_provider_that_hangs() {
    // A busy machine may delay a session's requests, but not those of each one.
    for _ in 0..5 {
        let (site, _, browser) = log_in(Site::start().await).await;
        site.state.lock().unwrap().token_delay = Some(Duration::from_mins(10));
        until_due().await;
        let began = Instant::now();
        assert_eq!(join_all([site.status(&browser, "/"), site.status(&browser, "/")]).await, [200; 2]);
        assert_eq!(site.status(&browser, "/").await, 200);
        if began.elapsed() < Duration::from_secs(1) {
            return;
        }
    }
    panic!("requests waited for the provider");
}

#[tokio::test]
async fn userinfo_overrides_an_id_token_that_repeats_the_login() {
    let ann = |groups: Value| json!({"sub": "ann", "email": "ann@shop.example", "groups": groups});
    let (ops, member, outage) = (json!({"groups": "ops"}), ann(json!(["ops"])), Value::Null);
    // The allow rule, UserInfo at the login, and UserInfo at each renewal with the status that follows.
    let cases = [
        (&ops, member.clone(), vec![(ann(json!(["guests"])), 403), (outage.clone(), 403), (member.clone(), 200)]),
        (&ops, member.clone(), vec![(outage.clone(), 200), (ann(Value::Null), 403)]),
        (&ops, member.clone(), vec![(json!({"sub": "ann"}), 401)]),
        (&json!("any"), member.clone(), vec![(outage, 200), (json!({"sub": "ann"}), 401)]),
        // Entra ID has groups only in the ID token, and AD FS has only `sub` in UserInfo.
        (&ops, ann(Value::Null), vec![(ann(Value::Null), 200)]),
        (&ops, json!({"sub": "ann"}), vec![(json!({"sub": "ann"}), 200)]),
    ];
    let checks = cases.into_iter().enumerate().map(async |(number, (allow, at_login, renewals))| {
        let (site, store, _) = log_in(Site::start().await).await;
        let claims = json!({"groups": ["ops"], "email_verified": true});
        site.protect(json!({"refresh": "1s", "allow": allow}));
        site.state.lock().unwrap().userinfo = at_login;
        site.state.lock().unwrap().refreshed_id_token = Some(site.token(claims.clone()));
        let browser = site.login(claims).await;
        for (userinfo, status) in renewals {
            store.until_unlocked().await;
            site.state.lock().unwrap().userinfo_status = userinfo.is_null().then_some(503);
            site.state.lock().unwrap().userinfo = userinfo;
            assert_eq!(renewed_status(&site, &store, &browser).await, status, "case {number}");
        }
    });
    join_all(checks).await;
}

#[tokio::test]
async fn keycloak_is_not_asked_for_offline_access() {
    for (path, is_asked) in [("/realms/shop/protocol/openid-connect/auth", false), ("/dex/auth", true)] {
        let site = Site::start().await;
        site.state.lock().unwrap().discovery = json!({"authorization_endpoint": format!("{}{path}", site.provider.url()), "scopes_supported": ["offline_access"]});
        site.protect(settings());
        let redirect = Browser::default().open(&site.bench, "/").await;
        assert_eq!(parameters(redirect.header("location"))["scope"].contains("offline_access"), is_asked, "{path}");
    }
}

#[tokio::test]
async fn an_address_stays_unverified_until_the_provider_says_otherwise() {
    let (site, ..) = log_in(Site::start().await).await;
    let mut browser = site.login(json!({"acr": "mfa", "email_verified": false})).await;
    for (verified, expected) in [(None, None), (Some(true), Some("ann@shop.example"))] {
        site.state.lock().unwrap().userinfo =
            json!({"sub": "ann", "groups": "ops", "email": "ann@shop.example", "email_verified": verified});
        until_due().await;
        assert_eq!(browser.open(&site.bench, "/").await.forwarded()["x-forwarded-email"].as_str(), expected);
    }
}

#[tokio::test]
async fn a_session_survives_a_lost_quorum_before_and_during_its_renewal() {
    let (site, store, browser) = log_in(Site::start().await).await;
    for (revision, expected) in [(1, 0), (2, 1)] {
        *store.failure.lock().unwrap() = Some((revision, RenewalStoreError::Unavailable));
        until_due().await;
        assert_eq!((site.status(&browser, "/").await, rotations(&site)), (200, expected));
    }
    *store.failure.lock().unwrap() = None;
    until("the rotated token is stored", || store.records.lock().unwrap().values().all(|record| record.1 == 2)).await;
    until_due().await;
    assert_eq!((site.status(&browser, "/").await, rotations(&site)), (200, 2));
}

#[tokio::test]
async fn no_session_goes_without_renewal_or_beyond_its_end() {
    let (site, store, browser) = log_in(Site::start().await).await;
    let refused = site.login(json!({})).await;
    until_due().await;
    assert_eq!((site.status(&refused, "/").await, store.records.lock().unwrap().len()), (403, 0));
    *store.failure.lock().unwrap() = Some((1, RenewalStoreError::Full));
    assert_eq!(site.status(&browser, "/").await, 401);

    *store.failure.lock().unwrap() = None;
    site.protect(json!({"refresh": "1s", "session": "1s"}));
    assert_eq!((site.status(&browser, "/").await, rotations(&site)), (401, 0));
    site.state.lock().unwrap().refresh_token = None;
    let (browser, page) = site.try_login("/", json!({})).await;
    assert!(browser.session().is_none() && page.body.contains("no refresh token"), "{}", page.body);
}

#[tokio::test]
async fn a_user_who_leaves_the_group_loses_open_streams() {
    let (site, store, browser) = log_in(Site { service: crate::bans::endless().await, ..Site::start().await }).await;
    let (mut stream, mut seen) = (site.bench.tls(HOST, &[]).await.unwrap(), Vec::new());
    let head = format!("GET /download HTTP/1.1\r\nHost: {HOST}\r\nCookie: {}\r\n\r\n", browser.cookies());
    stream.write_all(head.as_bytes()).await.unwrap();
    while !seen.ends_with(b"begun") {
        seen.push(stream.read_u8().await.unwrap());
    }
    site.state.lock().unwrap().userinfo = json!({"sub": "ann"});
    assert_eq!(renewed_status(&site, &store, &browser).await, 403);
    tokio::time::timeout(SOON, stream.read_u8()).await.unwrap().unwrap_err();
}

/// A recorded cookie would expire, so this writes one in the format of 0.2.0.
#[tokio::test]
async fn a_session_of_the_previous_release_stays_valid() {
    let site = Site::start().await;
    let hash = |parts: &[&str]| {
        let framed = parts.iter().flat_map(|part| (part.len() as u64).to_be_bytes().into_iter().chain(part.bytes()));
        URL_SAFE_NO_PAD.encode(&digest(&SHA256, &framed.collect::<Vec<_>>()).as_ref()[..16])
    };
    let (issuer, started) = (site.provider.url(), (now() - 60) * 1000);
    let session = json!({"id": "a", "started": started, "expires": started + 3_600_000, "claims": {"sub": "ann", "groups": ["ops"]}});
    let key = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &[7; 32]), b"oidc\0");
    let key = aead::LessSafeKey::new(aead::UnboundKey::new(&aead::AES_256_GCM_SIV, key.as_ref()).unwrap());
    let context = aead::Aad::from(format!("session {} {HOST}", hash(&[&issuer, "shop", "a:secret"])));
    let mut sealed = session.to_string().into_bytes();
    key.seal_in_place_append_tag(aead::Nonce::assume_unique_for_key([1; 12]), context, &mut sealed).unwrap();
    let name = format!("__Host-roo-oidc-{:.8}", hash(&[&issuer, "shop"]));
    let browser = Browser([(name, URL_SAFE_NO_PAD.encode([&[1; 12], &sealed[..]].concat()))].into());
    site.protect(json!({"refresh": "1s", "allow": {"groups": "ops"}}));
    assert_eq!(site.status(&browser, "/").await, 200);
}
