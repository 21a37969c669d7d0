//! What the import, `roo apply` and `roo doctor` say about links and hidden paths.

use std::os::unix::fs::symlink;

use crate::apply::{Cli, contains, start};
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::{Result, ensure};

#[tokio::test]
async fn links_out_of_the_roots_are_named() -> Result<()> {
    let context = Context::new();
    let here = context.dir().canonicalize()?.display().to_string();
    let node = start(Start::new(&context, "node").args(["--file-roots", &format!("{here}/www")])).await?;
    let roo = Cli::new(&context, &node.api);
    for (name, text) in [("www/hidden/a.txt", ""), ("uploads/a.png", ""), ("library/a.js", ""), ("secrets/a.txt", "")] {
        roo.write(name, text)?;
    }
    for (link, target) in [
        ("www/storage", "../uploads"),
        ("uploads/a.js", "../library/a.js"),
        ("www/hidden/keys", "../../secrets"),
        ("www/cycle", "."),
    ] {
        symlink(target, context.path(link))?;
    }
    let check = |text: &str| -> Result<()> {
        let [uploads, library] = ["uploads", "library"].map(|name| format!("add {here}/{name} to --file-roots"));
        contains(text, &[&uploads, &library])?;
        ensure!(!text.contains("/secrets"), "{text}");
        Ok(())
    };
    roo.write("shop.conf", super::site(&format!("root {here}/www; location /hidden/ {{ deny all; }}")))?;
    check(&roo.run("apply --from nginx shop.conf --print", 0).await?)?;
    let routes = format!("shop.test:http: file:{here}/www\n  shop.test:http/hidden: {{respond: {{status: 404}}}}");
    roo.write("shop.yml", format!("routes:\n  {routes}\n"))?;
    check(&roo.run("apply shop.yml", 0).await?)?;
    let doctor = async || Ok::<_, anyhow::Error>(node.api.call(http::Method::GET, DOCTOR, "").await?.text());
    check(&doctor().await?)?;
    roo.run("doctor accept route-link:shop.test:http", 0).await?;
    let report = doctor().await?;
    ensure!(!report.contains("--file-roots"), "{report}");
    Ok(())
}

/// Without the check that looks names up.
const DOCTOR: &str = "/roo/v1/doctor?skip=dns";

#[tokio::test]
async fn a_prefix_that_is_removed_before_a_hidden_path_gets_a_warning() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node")).await?;
    let roo = Cli::new(&context, &node.api);
    let routes = "routes:
  a.test:http: {to: 'http://127.0.0.1:1', rewrite: {from: '^/fr(/.*)', to: '$1'}}
  a.test:http/en: {to: 'http://127.0.0.1:1', strip_prefix: true}
  a.test:http/de: {to: 'http://127.0.0.1:1', rewrite: {from: '^/de(/.*)', to: '$1'}}
  a.test:http/api: {to: 'http://127.0.0.1:2', strip_prefix: true}
  a.test:http/;v2: {to: 'http://127.0.0.1:3', match: {regex: '^/v2/'}, rewrite: {from: '^/v2/', to: '/'}}
";
    roo.write("routes.yml", routes)?;
    roo.run("apply routes.yml", 0).await?;
    let hide = async |path: &str| roo.run(&format!("route add a.test:http{path} --respond-status 404"), 0).await;
    let printed = hide("/metrics").await?;
    contains(&printed, &["'a.test:http/en/metrics'", "'a.test:http/de/metrics'", "'a.test:http/fr/metrics'"])?;
    ensure!(!printed.contains("/api/metrics") && !printed.contains("/v2/metrics"), "{printed}");
    let printed = hide("/en/metrics").await?;
    ensure!(!printed.contains("at /en/") && !printed.contains("hides /en/"), "{printed}");
    contains(&printed, &["'a.test:http/de/metrics'", "'a.test:http/fr/metrics'"])?;
    Ok(())
}
