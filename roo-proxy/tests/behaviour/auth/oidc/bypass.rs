//! Ways around a login, and ways to a user's session.

use super::*;

#[tokio::test]
async fn no_header_template_has_the_session_cookie() {
    let site = Site::start().await;
    let cookies = format!("a=1; {}; b=2", site.login(json!({})).await.cookies());
    let edits = json!({"set": {"x-copy": "{header.Cookie}"}});
    let rule = json!({"to": site.service.url(), "headers": {"request": edits, "response": edits}});
    site.bench.only_routes(&[("shop.test:https", rule.to_string())]);
    let seen = send(&site.bench, HOST, "GET /", &[("cookie", &cookies)], "").await;
    assert_eq!(seen.forwarded()["x-copy"], "a=1; b=2");
    assert_eq!(seen.header("x-copy"), "a=1; b=2");
}
