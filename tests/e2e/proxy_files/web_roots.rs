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
