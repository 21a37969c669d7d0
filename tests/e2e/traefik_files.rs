//! Traefik's configuration files.

use serde_json::json;

use crate::apply::{ANN, AS_ANN, Cli, HASH, contains, expect, start};
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::upstream::Upstream;
use crate::support::{Result, ensure};

const YAML: &str = r#"
http:
  middlewares:
    staff:
      basicAuth:
        users: ["{{ env "USERS" }}"]
    frames:
      headers:
        frameDeny: true
    secured:
      chain:
        middlewares: [staff, frames@file]
    strip:
      stripPrefix:
        prefixes: [/admin]
  routers:
    # rule: {{ range }}
    shop:
      rule: Host(`shop.test`)
      entryPoints: [public]
      service: shop
    admin:
      rule: Host(`shop.test`) && PathPrefix(`/admin`)
      entryPoints: [public]
      middlewares: [secured, strip]
      service: shop@file
  services:
    shop:
      loadBalancer:
        servers:
          - url: '{{ env "SHOP" }}'
"#;

const TOML: &str = r#"
[http.middlewares]
  staff.basicAuth.users = ["{{ env "USERS" }}"]
  frames.headers.frameDeny = true
  secured.chain.middlewares = ["staff", "frames@file"]
  strip.stripPrefix.prefixes = ["/admin"]
[http.routers.shop]
  rule = "Host(`shop.test`)"
  entryPoints = ["public"]
  service = "shop"
[http.routers.admin]
  rule = "Host(`shop.test`) && PathPrefix(`/admin`)"
  entryPoints = ["public"]
  middlewares = ["secured", "strip"]
  service = "shop@file"
[[http.services.shop.loadBalancer.servers]]
  url = "{{ env "SHOP" }}"
"#;

const APPLY: &str = "apply --from traefik --traefik-entrypoints public=http";

#[tokio::test]
async fn middlewares_become_policies_and_routers_become_routes() -> Result<()> {
    let (context, upstream) = (Context::new(), Upstream::saying("hello").await?);
    let node = start(Start::new(&context, "node")).await?;
    let roo = Cli::new(&context, &node.api).with("USERS", ANN).with("SHOP", &upstream.url());
    // As a router with the label `middlewares=secured@file` is stored.
    roo.run(&format!("route add wiki.test:http {} --policy secured", upstream.url()), 0).await?;
    expect(&node, "wiki.test/", None, 503).await?;

    roo.write("dynamic/sites.yml", YAML)?;
    let applied = roo.run(&format!("{APPLY} dynamic"), 0).await?;
    contains(&applied, &["+ policy staff", "+ policy secured", "+ route shop.test:http", "set traefik:"])?;
    ensure!(!applied.contains(HASH), "{applied}");
    expect(&node, "shop.test/", None, 200).await?;
    for url in ["shop.test/admin/x", "wiki.test/"] {
        expect(&node, url, None, 401).await?;
        ensure!(expect(&node, url, Some(AS_ANN), 200).await?.header("x-frame-options") == "DENY");
    }

    roo.write("sites.toml", TOML)?;
    roo.run(&format!("{APPLY} sites.toml --prune --exit-code"), 0).await?;
    roo.pipe(TOML, &format!("{APPLY} - --prune --exit-code"), 0).await?;
    roo.write("converted.json", roo.json(&format!("{APPLY} sites.toml --print --json")).await?.to_string())?;
    roo.run("apply converted.json --name traefik --prune --exit-code", 0).await.map(drop)
}

#[tokio::test]
async fn what_cannot_be_converted_is_refused_or_closed() -> Result<()> {
    let (context, upstream) = (Context::new(), Upstream::saying("hello").await?);
    let node = start(Start::new(&context, "node")).await?;
    let roo = Cli::new(&context, &node.api).with("USERS", ANN).with("SHOP", &upstream.url());
    for (file, message) in [
        ("entryPoints:\n  web:\n    address: ':80'", "not a dynamic configuration"),
        ("http:\n  routers:\n{{ range $i := until 3 }}", "line 3: the template"),
        ("http:\n  routers: {a: {rule: '{{ env \"UNSET\" }}'}}", "line 2: the variable UNSET"),
        ("[http.routers.a]\nrule = Host", "line 2: invalid TOML"),
        ("http:\n  routers:\n    a: {}\n    a: {}", "line 4"),
    ] {
        contains(&roo.pipe(file, &format!("{APPLY} -"), 2).await?, &[message])?;
    }
    contains(&roo.pipe("http: {routers: {}}", "apply -", 2).await?, &["--from traefik"])?;

    roo.write("plugin.yml", YAML.replace("basicAuth:", "digestAuth:"))?;
    contains(&roo.run(&format!("{APPLY} plugin.yml"), 1).await?, &["http.middlewares.staff.digestAuth", "--partial"])?;
    ensure!(node.api.get("/roo/v1/routes").await?.json()? == json!([]));
    roo.run(&format!("{APPLY} plugin.yml --partial"), 0).await?;
    roo.run(&format!("route add wiki.test:http {} --policy secured", upstream.url()), 0).await?;
    expect(&node, "shop.test/", None, 200).await?;
    expect(&node, "shop.test/admin", Some(AS_ANN), 503).await?;
    expect(&node, "wiki.test/", Some(AS_ANN), 403).await.map(drop)
}

#[tokio::test]
async fn tcp_routers_and_https_routers_are_converted() -> Result<()> {
    let context = Context::new();
    let file = "
http:
  routers:
    nas: {rule: Host(`nas.test`), service: nas, tls: {certResolver: le}}
  services:
    nas:
      loadBalancer: {serversTransport: lax, servers: [{url: 'https://127.0.0.1:9'}, {url: 'https://127.0.0.1:10'}]}
  serversTransports:
    lax: {insecureSkipVerify: true}
tcp:
  routers:
    db: {rule: HostSNI(`*`), entryPoints: [db], service: db}
  services:
    db: {loadBalancer: {servers: [{address: '127.0.0.1:11'}]}}
";
    let roo = Cli::offline(&context);
    roo.write("dynamic.yml", file)?;
    let converted =
        roo.json("apply --from traefik dynamic.yml --traefik-entrypoints db=tcp:5432 --print --json").await?;
    ensure!(converted["routes"]["https://nas.test"]["tls"]["insecure"] == true, "{converted}");
    let checked = roo.pipe(&converted.to_string(), "check -", 0).await?;
    contains(&checked, &["https://127.0.0.1:9 https://127.0.0.1:10", "*:5432:tcp", "tcp://127.0.0.1:11"])
}

#[tokio::test]
async fn check_names_the_settings_for_a_static_file() -> Result<()> {
    let context = Context::new();
    let roo = Cli::offline(&context);
    roo.write("stack.yml", "services:\n  web: {image: shop}")?;
    roo.write(
        "traefik.yml",
        "entryPoints:\n  web:\n    address: ':80'\n    http: {redirections: {entryPoint: {to: websecure}}}\n  websecure:\n    \
         address: ':443'\n    http: {middlewares: [sso@file]}\nproviders:\n  docker: {}",
    )?;
    let said = roo.run("check stack.yml --labels-from traefik --traefik-file traefik.yml", 0).await?;
    contains(&said, &["--traefik-entrypoints web=redirect,websecure=https+sso@file --traefik-exposed-by-default"])
}

#[tokio::test]
async fn the_whole_tree_is_read_and_a_client_list_is_warned_of() -> Result<()> {
    let context = Context::new();
    std::fs::create_dir_all(context.path("dynamic/guards/deep"))?;
    std::os::unix::fs::symlink("..", context.path("dynamic/guards/cycle"))?;
    for (name, file) in [("nested", "guards/deep/a.toml"), ("hidden", ".b.toml")] {
        let text = format!("[http.middlewares.{name}.ipAllowList]\nsourceRange = ['10.0.0.0/8']\n");
        std::fs::write(context.path(&format!("dynamic/{file}")), text)?;
    }
    let mut command = tokio::process::Command::new(crate::support::context::roo_bin());
    let output = command.args(["apply", "--from", "traefik", "--print"]).arg(context.path("dynamic")).output().await?;
    let printed = crate::support::cli::text(&output);
    let has_all = ["nested", "hidden", "--trusted-proxies"].iter().all(|part| printed.contains(part));
    ensure!(output.status.success() && has_all, "{printed}");
    Ok(())
}

#[tokio::test]
async fn a_users_file_is_read_and_a_named_transport_is_printed_for_labels() -> Result<()> {
    let context = Context::new();
    let roo = Cli::offline(&context);
    let file = "http:\n  middlewares: {staff: {basicAuth: {usersFile: users.txt}}}\n  \
                serversTransports: {own: {insecureSkipVerify: true, forwardingTimeouts: {dialTimeout: 3}}}";
    roo.write("dynamic.yml", file)?;
    let apply = "apply --from traefik dynamic.yml --print";
    contains(&roo.run(apply, 0).await?, &["usersFile is 'users.txt'", "refuses all clients"])?;
    roo.write("users.txt", format!("\u{feff}# staff\r\n\r\n{ANN}\r\n"))?;
    contains(&roo.run(apply, 0).await?, &[HASH, "--traefik-transports own=insecure+connect:3s"])
}

#[tokio::test]
async fn a_policy_with_only_a_login_is_not_explained_as_open() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node")).await?;
    let roo = Cli::new(&context, &node.api);
    let login = "--oidc-issuer https://127.0.0.1:9 --oidc-client-id shop --oidc-client-secret SECRET";
    roo.run(&format!("policy add login {login} --oidc-allow-groups GROUP"), 0).await?;
    roo.run("route add wiki.test 127.0.0.1:9 --policy login", 0).await?;
    let said = roo.run("route explain https://wiki.test/", 0).await?;
    ensure!(said.contains("auth.oidc") && !said.contains("open on purpose"), "{said}");
    Ok(())
}
