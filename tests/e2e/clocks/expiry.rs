//! Everything in use is reported before it expires, and again when it has.

use std::sync::{Arc, Mutex};

use http_body_util::BodyExt;
use hyper::body::Incoming;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, KeyPair};
use serde_json::{Value, json};

use super::ca::Ca;
use super::day;
use super::machine::{Machine, SITE};
use crate::support::cli::ok;
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::dns::Dns;
use crate::support::pki::Pki;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, ensure};

pub fn client_ca(name: &str, from: i64, to: i64) -> Result<String> {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    (params.not_before, params.not_after) = (day(from).into(), day(to).into());
    Ok(params.self_signed(&KeyPair::generate()?)?.pem())
}

/// The subject and the status of each problem that a webhook has received.
type Notified = Arc<Mutex<Vec<(Value, Value)>>>;

async fn webhook(notified: Notified) -> Result<Upstream> {
    Upstream::serve(move |request: http::Request<Incoming>| {
        let notified = notified.clone();
        async move {
            let body = request.into_body().collect().await.expect("a body").to_bytes();
            let message: Value = serde_json::from_slice(&body).expect("JSON");
            let problems = message["problems"].as_array().into_iter().flatten();
            notified
                .lock()
                .expect("a lock")
                .extend(problems.map(|it| (it["subject"].clone(), message["status"].clone())));
            http::Response::default()
        }
    })
    .await
}

async fn has_received(notified: &Notified, subject: &str, expected: &[&str]) -> Result<()> {
    until(&format!("{subject} is notified as {expected:?}"), async || {
        let all = notified.lock().expect("a lock").clone();
        ensure!(all.iter().filter(|(own, _)| own == subject).map(|(_, status)| status).eq(expected), "{all:?}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn everything_in_use_warns_and_then_becomes_an_error_in_every_view() -> Result<()> {
    let (context, pki, notified) = (Context::new(), Pki::new()?, Notified::default());
    let hook = webhook(notified.clone()).await?;
    let flags = ["--acme-directory", "off", "--notify", &hook.url(), "--notify-after", "1s"];
    let mut machine = Machine::start(&context, Start::new(&context, "node").without_authority().args(flags)).await?;
    for name in ["*.shop.example", "one.blog.example", "unused.example", "*.unused.example"] {
        machine.upload("certs", &pki.issue(&[name], 1, 100)?).await?;
    }
    machine.upload("certs", &pki.issue(&["ca.example", "crl.example", "renewed.example"], 1, 900)?).await?;
    for name in ["billing", "unused"] {
        machine.upload(&format!("client-certificates/{name}"), &pki.issue(&["roo.example"], 1, 100)?).await?;
    }
    let (old, new) = (client_ca("Staff", -1, 100)?, client_ca("Staff", -1, 900)?);
    for (rule, route) in [
        ("a.shop.example:https", json!({ "respond": "here" })),
        ("*.blog.example:https", json!({ "respond": "here" })),
        ("pay.example:http", json!({ "to": "https://127.0.0.1:1", "tls": { "client_certificate": "billing" } })),
        ("ca.example:https", json!({ "respond": "here", "client_tls": { "ca": old } })),
        ("renewed.example:https", json!({ "respond": "here", "client_tls": { "ca": format!("{new}{old}") } })),
        (
            "crl.example:https",
            json!({ "respond": "here", "client_tls": { "ca": pki.root(), "crl": pki.revocation_lists(1, 100)? } }),
        ),
    ] {
        machine.node.route(rule, &route.to_string()).await?;
    }
    for (name, ttl) in [("deploy", "100d"), ("short", "29d")] {
        ok(&machine.node, &["token", "add", name, "--read", "a", "--ttl", ttl]).await?;
    }
    let in_use = [
        ("certificate", "*.shop.example"),
        ("certificate", "one.blog.example"),
        ("client-certificate", "billing"),
        ("client-ca", "ca.example:https"),
        ("revocation-list", "crl.example:https"),
        ("token", "deploy"),
    ];
    let subjects =
        in_use.map(|(kind, name)| if kind == "certificate" { name.into() } else { format!("{kind} {name}") });
    for (today, state) in [(0, "ok"), (90, "warning"), (101, "error")] {
        machine.set_day(today)?;
        let mut expected: Vec<_> = subjects.iter().filter(|_| today > 0).map(|it| format!("{state} {it}")).collect();
        expected.extend((state == "error").then(|| "error a.shop.example".to_owned()));
        machine.reports(&expected.iter().map(String::as_str).collect::<Vec<_>>()).await?;
        let series =
            in_use.map(|(kind, name)| format!(r#"roo_expiry_seconds{{kind="{kind}",name="{name}",state="{state}"}} "#));
        machine.shows("/metrics", |text| series.iter().all(|one| text.contains(one))).await?;
        if today == 0 {
            ensure!(machine.get("certs/*.shop.example").await?["state"] == "ready");
            continue;
        }
        // The dashboard's list.
        machine.shows("/roo/v1/attention", |text| subjects.iter().all(|subject| text.contains(subject))).await?;
        for subject in &subjects {
            has_received(&notified, subject, &["firing"].repeat(if state == "error" { 2 } else { 1 })).await?;
        }
    }
    ok(&machine.node, &["token", "rm", "deploy"]).await?;
    has_received(&notified, "token deploy", &["firing", "firing", "resolved"]).await
}

#[tokio::test]
async fn short_lifetimes_warn_only_after_the_usual_renewal_and_are_reported_once() -> Result<()> {
    let (context, pki) = (Context::new(), Pki::new()?);
    let mut machine = Machine::start(&context, Start::new(&context, "node")).await?;
    // Both are valid for 24 days.
    machine.upload("certs", &pki.issue(&["own.test"], 1, 23)?).await?;
    let client_tls = json!({ "ca": pki.root(), "crl": pki.revocation_lists(1, 23)? });
    machine.node.route("own.test:https", &json!({ "respond": "here", "client_tls": client_tls }).to_string()).await?;
    machine.set_day(19)?;
    machine.reports(&["warning own.test"]).await?;
    machine.set_day(16)?;
    machine.reports(&[]).await?;
    machine.set_day(24)?;
    machine.reports(&["error own.test", "error revocation-list own.test:https"]).await?;
    machine.shows("/roo/v1/attention", |text| text.matches("set client_tls.crl").count() == 1).await
}

#[tokio::test]
async fn the_internal_root_is_signed_again_a_year_before_its_end() -> Result<()> {
    let context = Context::new();
    let mut machine = Machine::start(&context, Start::new(&context, "node")).await?;
    machine.node.route("app.test:https", SITE).await?;
    let old = machine.internal_root().await?;
    machine.go_to(3650 - 370).await?;
    machine.serves("app.test", &old).await?;
    ensure!(machine.internal_root().await? == old);

    // No certificate is due, so the issuer has nothing to sign.
    machine.set_day(3650 - 360)?;
    let new = ok(&machine.node, &["ca", "root"]).await?;
    ensure!(new != old && machine.internal_root().await? == new);
    machine.reports(&[]).await?;
    machine.go_to(3650 - 70).await?;
    machine.reports(&["warning internal-root root"]).await?;
    machine.serves("app.test", &old).await?;
    machine.go_to(3650 + 2).await?;
    machine.reports(&["error internal-root root"]).await?;
    machine.go_to(3650 + 8).await?;
    machine.serves("app.test", &new).await?;
    machine.reports(&[]).await
}

#[tokio::test]
async fn on_demand_names_with_a_stored_certificate_are_not_new_after_three_months() -> Result<()> {
    let (context, dns) = (Context::new(), Dns::start(vec![[127, 0, 0, 1].into()]).await?);
    let flags = ["--acme-visits", "1", "--acme-resolver", &dns.address.to_string()];
    let (ca, start) = Ca::start(&context, Start::new(&context, "node").args(flags)).await?;
    let mut machine = Machine::start(&context, start).await?;
    machine.node.route("*.shop.example:https", SITE).await?;
    for (today, name) in [(0, "a.shop.example"), (8, "b.shop.example"), (16, "c.shop.example")] {
        ca.set_day(today);
        machine.set_day(today)?;
        machine.serves(name, &ca.root()).await?;
    }
    ca.set_day(120);
    machine.restart_on(120).await?;
    for name in ["new.shop.example", "a.shop.example", "b.shop.example"] {
        machine.serves(name, &ca.root()).await?;
    }
    ok(&machine.node, &["cert", "renew", "c.shop.example"]).await?;
    machine.handshake("c.shop.example", &ca.root()).await
}
