//! Writes a fixture with the binary under test.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use http::Method;
use serde_json::{Map, Value, json};
use tokio::process::Command;

use super::{IMPORTED, PROTECTED, get, serve, stored_settings, unix_seconds};
use crate::docker::releases::{has_deployments, is_known, run, shop};
use crate::support::api::Api;
use crate::support::cli::ok;
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::docker::Daemon;
use crate::support::pebble::Pebble;
use crate::support::pki::Pki;
use crate::support::ports::free_address;
use crate::support::wait::until;
use crate::support::{Result, ensure};

const ISSUED: &str = "issued.test";
const PASSWORD: &str = "password";
const PASSWORD_HASH: &str = "{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=";
const CENTURY_DAYS: i64 = 36_500;
/// Response fields that depend on the clock, the configuration or the running process.
const VOLATILE: &[&str] = &["left", "revision", "state", "renew_at", "node", "status", "detail", "bytes_max"];

#[tokio::test]
#[ignore = "writes a new fixture into ROO_FIXTURE_DIR; see tests/fixtures/README.md"]
async fn write_fixture() -> Result<()> {
    let out = PathBuf::from(std::env::var_os("ROO_FIXTURE_DIR").context("set ROO_FIXTURE_DIR")?);
    std::fs::create_dir_all(&out)?;
    let context = Context::new();
    create_internal_ca(&context).await?;
    write_from_docker(&context).await?;

    let http_port = free_address()?.port();
    let pebble = Pebble::start(&context, http_port, Ipv4Addr::LOCALHOST).await?;
    let (directory, ca_file) = (pebble.directory(), pebble.ca_file.display().to_string());
    let start = Start::new(&context, "data").secret()?.without_authority().default_lock().http(http_port);
    let mut node = start.args(["--acme-directory", &directory, "--acme-ca-file", &ca_file]).spawn().await?;
    node.ready().await?;

    let mut expected = json!({ "acme_directory": directory, "cluster": node.cluster_id().await? });
    expected["imported_root"] = write_certificates(&context, &node).await?.into();
    expected["scoped_token"] = add_token(&node, &["shop", "--read", "shop/", "--write", "shop/"]).await?.into();
    expected["password"] = PASSWORD.into();
    expected["export_token"] = add_token(&node, &["exporter", "--export"]).await?.into();
    // Once before the snapshot and once after it, so that both the snapshot and the log hold each kind of entry.
    let mut paths = write_entries(&node, "early").await?;
    let mut hosts = write_applied_set(&context, &node, "early").await?;
    hosts.extend(write_host_settings(&node, "early").await?);
    hosts.extend(write_exceptions(&node, "early").await?);
    write_revocation_lists(&node, "early").await?;
    write_level_8(&node, "early").await?;
    paths.extend(write_level_9(&node, "early").await?);
    paths.push(write_level_10(&node, "early", "body-timeout=70s").await?);
    paths.push(write_level_11(&node, "early").await?);
    force_snapshot(&context, &node).await?;
    paths.extend(write_entries(&node, "late").await?);
    hosts.extend(write_applied_set(&context, &node, "late").await?);
    hosts.extend(write_host_settings(&node, "late").await?);
    hosts.extend(write_exceptions(&node, "late").await?);
    write_revocation_lists(&node, "late").await?;
    write_level_8(&node, "late").await?;
    paths.extend(write_level_9(&node, "late").await?);
    paths.push(write_level_10(&node, "late", "notify=http://127.0.0.1:9/a-credential-for-the-fixture").await?);
    paths.push(write_level_11(&node, "late").await?);

    expected["settings"] = stored_settings(&node).await?;
    // The default lock yields to the `ROO_API_LOCKED=false` of the tests.
    expected["is_locked"] = false.into();
    paths.extend(["settings/changes", "changes"].map(str::to_owned));
    for host in hosts {
        let (status, line) = serve(&node, &host).await?;
        expected["served"][host] = json!([status, line]);
    }
    paths.extend(
        ["sites", "bans", "domains", "pauses", "accepted", "export?name=early", "export?name=late"].map(str::to_owned),
    );
    paths.extend(
        ["routes", "kvs/com.roo.host:?meta=1", "tokens", "client-certificates", "ca", "policies"].map(str::to_owned),
    );
    paths.extend([ISSUED, IMPORTED].iter().flat_map(|name| [format!("certs/{name}"), format!("certs/{name}/export")]));

    expected["responses"] = responses(&node, &paths, expected["export_token"].as_str()).await?;
    expected["expiring"] = expiring_responses(&node).await?;

    ok(&node, &["backup", &out.join("store.backup").to_string_lossy()]).await?;
    node.stop().await?;
    expected["written"] = unix_seconds()?.into();
    std::fs::write(out.join("expected.json"), format!("{expected:#}\n"))?;
    pack(&context, &out.join("data.tar.gz")).await
}

/// The API's responses by path, without their volatile fields.
async fn responses(node: &Node, paths: &[String], export_token: Option<&str>) -> Result<Value> {
    let exporter = Api { address: node.api.address, token: export_token.map(str::to_owned) };
    let mut responses = Map::new();
    for path in paths.iter().map(|path| format!("/roo/v1/{path}")) {
        let mut response = get(if path.ends_with("/export") { &exporter } else { &node.api }, &path).await?;
        remove_volatile(&mut response);
        responses.insert(path, response);
    }
    Ok(responses.into())
}

/// The API's responses for the deployment, the mutes and the recorded requests, by path.
async fn expiring_responses(node: &Node) -> Result<Value> {
    let mut responses = Map::new();
    for (path, count) in [("/roo/v1/deployments", 1), ("/roo/v1/mutes", 2)] {
        let response = get(&node.api, path).await?;
        ensure!(response.as_array().map(Vec::len) == Some(count), "{path}: {response}");
        responses.insert(path.to_owned(), response);
    }

    for name in ["early", "late"] {
        let path = format!("/roo/v1/requests?rule=failing.{name}.test&since=1d");
        let mut request = get(&node.api, &path).await?["requests"][0].take();
        // That is the name of the machine that reads the record.
        request.as_object_mut().context("no request is recorded")?.remove("machine");
        responses.insert(path, json!({ "requests": [request] }));
    }
    Ok(responses.into())
}

async fn create_internal_ca(context: &Context) -> Result<()> {
    let mut node = Start::new(context, "data").secret()?.spawn().await?;
    node.ready().await?;
    node.https_client().await?;
    node.stop().await
}

/// Writes the label settings and a deployment, which only a node that reads Docker stores.
async fn write_from_docker(context: &Context) -> Result<()> {
    let daemon = Daemon::start(context, "docker", shop())?;
    let start = Start::new(context, "data").secret()?.args(daemon.args());
    let mut node = start.args(["--labels-from", "traefik", "--traefik-entrypoints", "none"]).spawn().await?;
    until("the settings are stored", async || {
        ensure!(stored_settings(&node).await?["labels-from"] == "traefik");
        Ok(())
    })
    .await?;

    is_known(&node, "shop").await?;
    daemon.change(|state| run(state, "shop:2", 2, "completed"));
    has_deployments(&node, &["shop:1 to shop:2"]).await?;

    // The nodes that open the fixture have no Docker, so it must have no route from labels.
    daemon.change(|state| {
        state.services.clear();
        state.tasks.clear();
    });
    until("the route is removed", async || {
        ensure!(node.api.value("com.roo.host:shop.test:http").await?.is_none());
        Ok(())
    })
    .await?;
    node.stop().await
}

/// Returns the root of the imported certificate.
async fn write_certificates(context: &Context, node: &Node) -> Result<String> {
    let pki = Pki::new()?;
    let issued = pki.issue(&[IMPORTED], 1, CENTURY_DAYS)?;
    let (cert, key) = (context.path("own.crt"), context.path("own.key"));
    std::fs::write(&cert, issued.chain())?;
    std::fs::write(&key, &issued.key)?;
    let (cert, key) = (cert.to_string_lossy(), key.to_string_lossy());
    ok(node, &["cert", "import", "--cert", &cert, "--key", &key]).await?;
    ok(node, &["cert", "client", "add", "upstream", "--cert", &cert, "--key", &key]).await?;
    let route = json!({
        "to": ["https://127.0.0.1:9", { "url": "https://127.0.0.2:9", "weight": 3 }],
        "balance": "least-requests",
        "response_timeout": "90s",
        "tls": { "client_certificate": "upstream", "ca": pki.root() },
        "client_tls": { "min_version": "1.3" },
    });
    node.route(&format!("{IMPORTED}:https"), &route.to_string()).await?;
    node.route(&format!("{ISSUED}:https"), "http://127.0.0.1:9").await?;
    until("Pebble issues the certificate", async || {
        let certificate = get(&node.api, &format!("/roo/v1/certs/{ISSUED}")).await?;
        ensure!(certificate["state"] == "ready", "{certificate}");
        Ok(())
    })
    .await?;
    Ok(pki.root())
}

async fn add_token(node: &Node, args: &[&str]) -> Result<String> {
    Ok(ok(node, &[&["token", "add"], args].concat()).await?.trim().to_owned())
}

/// Writes keys, a lease, routes and instances. Returns the API paths that show them.
async fn write_entries(node: &Node, name: &str) -> Result<Vec<String>> {
    node.api.put(&format!("{name}/text"), "first version").await?;
    node.api.put(&format!("{name}/text"), "grüße").await?;
    node.api.put(&format!("{name}/binary"), vec![0, 0xff, 0xfe, b'\r', b'\n']).await?;
    node.api.put(&format!("{name}/deleted"), "gone").await?;
    ok(node, &["kv", "del", &format!("{name}/deleted")]).await?;
    let lease = ok(node, &["lease", "grant", "24h"]).await?;
    let lease = lease.trim();
    ok(node, &["kv", "put", &format!("{name}/leased"), "held", "--lease", lease]).await?;
    node.route(&format!("{name}.test:http"), &format!("http://{name}.service.roo")).await?;
    write_protected_rules(node, name).await?;
    let instances = [
        ("static", json!({ "address": "127.0.0.1:9", "weight": 2, "metadata": { "zone": "a" } })),
        ("leased", json!({ "address": "127.0.0.2:9", "ttl": "24h" })),
    ];
    for (id, instance) in instances {
        let response =
            node.api.call(Method::PUT, &format!("/roo/v1/services/{name}/{id}"), instance.to_string()).await?;
        ensure!(response.status.is_success(), "{}", response.text());
    }
    Ok(vec![
        format!("kvs/{name}/?meta=1"),
        format!("kv/{name}/binary"),
        format!("leases/{lease}?keys=1"),
        format!("services/{name}"),
    ])
}

/// One path with a password of its own, and one with that of a named policy.
async fn write_protected_rules(node: &Node, name: &str) -> Result<()> {
    let auth = json!({ "basic": [format!("{name}:{PASSWORD_HASH}")] });
    let policy = json!({ "auth": auth, "rate_limit": { "rate": "100/s", "scope": "cluster" } });
    let response = node.api.call(Method::PUT, &format!("/roo/v1/policies/{name}"), policy.to_string()).await?;
    ensure!(response.status.is_success(), "{}", response.text());
    for (path, mut rule) in PROTECTED.iter().zip([json!({ "auth": auth }), json!({ "policies": [name] })]) {
        rule["to"] = json!(["http://127.0.0.1:9"]);
        node.route(&format!("{name}.test:http{path}"), &rule.to_string()).await?;
    }
    Ok(())
}

/// Writes a site with two versions, a set of routes and policies, a pause, a ban and a customer domain. Returns the hosts that
/// respond without an upstream.
async fn write_applied_set(context: &Context, node: &Node, name: &str) -> Result<Vec<String>> {
    let site = context.path(&format!("site-{name}"));
    std::fs::create_dir(&site)?;
    for version in [1, 2] {
        std::fs::write(site.join("index.html"), format!("version {version} of {name}\n"))?;
        ok(node, &["site", "publish", name, &site.to_string_lossy()]).await?;
    }
    let [files, fixed, paused] = ["files", "fixed", "paused"].map(|label| format!("{label}.{name}.test"));
    let oidc = json!({ "issuer": "https://127.0.0.1:9", "client_id": "roo", "client_secret": name, "allow": "any" });
    let set = json!({
        "policies": { format!("{name}-sso"): { "auth": { "oidc": oidc } } },
        "routes": {
            format!("{files}:http"): format!("site:{name}"),
            format!("{fixed}:http"): { "respond": { "body": name }, "ban": { "paths": ["/.env"] } },
            format!("{paused}:http"): {
                "to": "http://127.0.0.1:9",
                "buffer": true,
                "queue": { "timeout": "5s" },
                "max_in_flight_per_instance": 4,
                "fail_fast": true,
                "clean_paths": true,
                "files": {
                    "root": "/srv/shop",
                    "follow_links": true,
                    "lookup": ["{path}", "{path}/"],
                    "headers": { "x-robots-tag": "none" },
                },
                "headers": { "response": { "default": { "cache-control": "no-store" } } },
                "scoped": true,
            },
        },
    });
    let file = context.path("set.json");
    std::fs::write(&file, set.to_string())?;
    ok(node, &["apply", "--name", name, &file.to_string_lossy()]).await?;
    ok(node, &["route", "pause", &paused, "--message", "Back at noon."]).await?;
    ok(node, &["ban", "add", &format!("192.0.2.{}", name.len()), "--reason", name]).await?;
    ok(node, &["domain", "add", &format!("{name}-customer.test"), "--route", IMPORTED]).await?;
    Ok(vec![files, fixed, paused])
}

/// Writes the host `*`, a policy with `hosts`, the settings of an origin, a cached route and a purge. Returns the hosts that
/// respond without an upstream.
async fn write_host_settings(node: &Node, name: &str) -> Result<Vec<String>> {
    let [unknown, covered, cached] = ["unknown", "covered", "cached"].map(|label| format!("{label}.{name}.test"));
    let maintenance = format!("--maintenance=Closed by the policy {name}.");
    let policy = format!("{name}-hosts");
    ok(node, &["policy", "add", &policy, "--hosts", &covered, &maintenance, "--response-timeout", "5m"]).await?;
    node.route(&format!("{covered}:http"), "http://127.0.0.1:9").await?;
    node.route("*:http", r#"{"respond": {"status": 410, "body": "No such site"}}"#).await?;
    let mut route = roo_route::fields::get("client_tls.crl").context("a field")?.example_document();
    route["to"] = "http://127.0.0.1:9".into();
    route["headers"] = json!({ "request": { "set": { "x-method": "{method}" } } });
    route["certificate_issuer"] = "internal".into();
    route["cache"] = json!({ "ttl": "1m", "stale": "1h", "ignore_cookies": ["_ga*"], "max_body": "1MB" });
    node.route(&format!("{cached}:https"), &route.to_string()).await?;
    let mounted = json!({ "to": "http://127.0.0.1:9", "strip_prefix": { "path": "/app" } });
    node.route(&format!("{cached}:https/app/admin/"), &mounted.to_string()).await?;
    ok(node, &["cache", "purge", &cached]).await?;
    Ok(vec![unknown, covered])
}

/// Writes policies with a network and a path in `except`, a cache that ignores parameters and all cookies but one, and an exact
/// purge. Returns the hosts that respond without an upstream.
async fn write_exceptions(node: &Node, name: &str) -> Result<Vec<String>> {
    let [inside, outside, cached] = ["inside", "outside", "campaign"].map(|label| format!("{label}.{name}.test"));
    // The tests' client is on loopback, so only the first policy excepts it.
    for (host, network, label, status) in
        [(&inside, "127.0.0.0/8", "inside", 200), (&outside, "192.0.2.0/24", "outside", 503)]
    {
        let (policy, except) = (format!("{name}-{label}"), format!("{network},{host}/healthz"));
        let maintenance = format!("--maintenance=Closed by the policy {policy}.");
        ok(node, &["policy", "add", &policy, "--hosts", host, "--except", &except, &maintenance]).await?;
        node.route(&format!("{host}:http"), r#"{"respond": {"body": "Excepted"}}"#).await?;
        until("the policy is served", async || {
            let served = serve(node, host).await?;
            ensure!(served.0 == status, "{host}: {served:?}");
            Ok(())
        })
        .await?;
    }
    let cache = json!({ "ignore_query": ["utm_*", "!utm_id"], "ignore_cookies": ["*", "!session"] });
    node.route(&format!("{cached}:http"), &json!({ "to": "http://127.0.0.1:9", "cache": cache }).to_string()).await?;
    ok(node, &["cache", "purge", &format!("{cached}/"), "--exact"]).await?;
    Ok(vec![inside, outside])
}

/// Writes a route of more than 64 KiB, with the revocation lists of a root and of its intermediate CA.
async fn write_revocation_lists(node: &Node, name: &str) -> Result<()> {
    let pki = Pki::new()?;
    let lists = pki.revocation_lists(1_000, CENTURY_DAYS)?;
    ensure!(lists.len() > 64 << 10, "the lists have only {} bytes", lists.len());
    let route = json!({
        "to": "http://127.0.0.1:9",
        "certificate_issuer": "internal",
        "client_tls": { "ca": pki.root(), "crl": lists },
    });
    node.route(&format!("revoked.{name}.test:https"), &route.to_string()).await?;
    Ok(())
}

/// Writes a route with the fields of feature level 8, and accepts a finding.
async fn write_level_8(node: &Node, name: &str) -> Result<()> {
    let route = json!({
        "to": "http://127.0.0.1:9",
        "standby": ["http://127.0.0.2:9", { "url": "http://127.0.0.3:9", "weight": 2 }],
        "max_in_flight_per_client": 20,
        "accel_redirect": { "/protected/": "/srv/shop/private" },
        "cdn_cache": true,
    });
    node.route(&format!("downloads.{name}.test:http"), &route.to_string()).await?;

    // The policy's host has no route, which doctor reports.
    let (policy, host) = (format!("{name}-next"), format!("next.{name}.test"));
    ok(node, &["policy", "add", &policy, "--hosts", &host, "--allow-client", "127.0.0.0/8"]).await?;
    let id = format!("route-policy:{policy}/{host}");
    until("the finding is accepted", async || ok(node, &["doctor", "accept", &id, "--reason", name]).await).await?;
    Ok(())
}

/// Writes routes with the fields of feature level 9 and with credentials, a token for hosts, and accepts a finding about a route.
/// Returns the API paths that show the routes, with their secrets.
async fn write_level_9(node: &Node, name: &str) -> Result<Vec<String>> {
    let to = "http://127.0.0.1:9";
    let public = json!({ "to": to, "no_inherit": true });
    let downloads = json!({
        "to": to,
        "standby": "http://127.0.0.2:9",
        "health": { "path": "/", "skip_standby": true },
        "accel_redirect": { "/protected/": "/srv/shop/private" },
        "accel_deny": r"/\.",
    });
    // The key is a secret and the header a credential, so the sealed record has both parts.
    let jwt = json!({ "key": "a key for the fixture that protects nothing", "algorithms": "HS256", "audience": "*" });
    let api = json!({
        "to": to,
        "auth": { "jwt": jwt },
        "headers": { "request": { "set": { "x-api-token": "a-credential-for-the-fixture" } } },
    });

    let mut paths = Vec::new();
    for (rule, route) in [
        (format!("{name}.test:http/admin/public/"), public),
        (format!("invoices.{name}.test:http"), downloads),
        (format!("api.{name}.test:http"), api),
    ] {
        node.route(&rule, &route.to_string()).await?;
        paths.push(format!("kv/com.roo.host:{rule}"));
    }

    add_token(node, &[&format!("{name}-previews"), "--host", &format!("*.preview.{name}.test")]).await?;

    // Doctor reports a weight without a second rule. The acceptance has a digest of `match`.
    let rule = format!("canary.{name}.test:http/api/");
    ok(node, &["route", "add", &rule, "--respond", "hello", "--weight", "50", "--match-method", "GET"]).await?;
    let id = format!("route:{rule}");
    until("the finding is accepted", async || ok(node, &["doctor", "accept", &id, "--reason", name]).await).await?;
    Ok(paths)
}

/// Stores a setting, and writes a route with the field of feature level 10. Returns the API path that shows the route.
async fn write_level_10(node: &Node, name: &str, setting: &str) -> Result<String> {
    ok(node, &["config", "set", setting]).await?;

    let rule = format!("translated.{name}.test:http");
    node.route(&rule, &json!({ "to": "http://127.0.0.1:9", "translated": true }).to_string()).await?;
    Ok(format!("kv/com.roo.host:{rule}"))
}

/// Writes a route with the fields of feature level 11, a policy with a webhook and a mute, and makes a request fail. Returns the
/// API path that shows the route.
async fn write_level_11(node: &Node, name: &str) -> Result<String> {
    let to = "http://127.0.0.1:9";
    let rule = format!("crawled.{name}.test:http");
    let route = json!({
        "to": to,
        "max_in_flight": 100,
        "challenge": { "except": ["192.0.2.0/24"] },
        "files": { "root": "/srv/shop", "htaccess": false },
        "sticky": { "same_site": "strict" },
        "auth": { "forward": { "url": to } },
        "error_pages": { "html": "<h1>{status}</h1>", "login_url": format!("{to}/sign_in?rd={{url}}"), "login_status": 302 },
    });
    node.route(&rule, &route.to_string()).await?;
    ok(node, &["policy", "add", &format!("{name}-team"), "--notify", &format!("{to}/{name}")]).await?;

    let failing = format!("failing.{name}.test");
    node.route(&format!("{failing}:http"), to).await?;
    ok(node, &["notify", "mute", &failing, "--for", "2h"]).await?;
    let (status, _) = serve(node, &failing).await?;
    ensure!(status >= 500, "{failing}: {status}");
    Ok(format!("kv/com.roo.host:{rule}"))
}

/// A snapshot is due after 16 MiB of log. Zeros keep the archive small.
async fn force_snapshot(context: &Context, node: &Node) -> Result<()> {
    for _ in 0..18 {
        node.api.put("filler", vec![0; 1 << 20]).await?;
    }
    ok(node, &["kv", "del", "filler"]).await?;
    until("a snapshot is written", async || {
        ensure!(std::fs::read_dir(context.path("data/snapshots"))?.count() > 0);
        Ok(())
    })
    .await
}

fn remove_volatile(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|name, _| !VOLATILE.contains(&name.as_str()));
            fields.values_mut().for_each(remove_volatile);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_volatile),
        _ => {}
    }
}

async fn pack(context: &Context, archive: &Path) -> Result<()> {
    let mut tar = Command::new("tar");
    tar.args(["--owner=0", "--group=0", "-czf"]).arg(archive).arg("-C").arg(context.dir()).arg("data");
    ensure!(tar.status().await?.success(), "tar failed");
    Ok(())
}
