//! An `internal` location of nginx, imported as `accel_redirect`.

use http::Response;
use http_body_util::Full;

use super::site;
use crate::apply::{Cli, contains, expect, start};
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::upstream::Upstream;
use crate::support::{Result, ensure};

#[tokio::test]
async fn an_imported_internal_location_serves_downloads_but_no_visitor() -> Result<()> {
    let (context, redirect) = (Context::new(), || Response::builder().header("x-accel-redirect", "/protected/a.txt"));
    let app =
        Upstream::serve(move |_| std::future::ready(redirect().body(Full::default()).unwrap_or_default())).await?;
    let root = context.path("private").display().to_string();
    let node = start(Start::new(&context, "node").args(["--file-roots", &root])).await?;

    let roo = Cli::new(&context, &node.api);
    roo.write("private/a.txt", "the invoice")?;
    let internal = format!("location /protected/ {{ internal; alias {root}/; }}");
    roo.write("site.conf", site(&format!("{internal} location / {{ proxy_pass {}; }}", app.url())))?;
    contains(&roo.run("apply --from nginx site.conf", 0).await?, &["0 different, 0 closed"])?;

    ensure!(expect(&node, "shop.test/invoice", None, 200).await?.text() == "the invoice");
    expect(&node, "shop.test/protected/a.txt", None, 404).await.map(drop)
}
