//! An upstream with a backup server, in nginx and as an imported standby.

use super::generate::nginx_start;
use super::pair::{Backends, Pair, Request};
use crate::monitor::application::Application;
use crate::support::wait::until;
use crate::support::{Result, ensure};

#[tokio::test]
async fn nginx_and_roo_use_a_backup_for_the_same_requests() -> Result<()> {
    let backends = Backends::start("nginx").await?;
    let mut first = Application::running(204).await?;
    let site = format!(
        "upstream app {{ server {} fail_timeout=1s; server UPSTREAM1 backup; }}
         server {{ listen @MAIN@; server_name shop.test; location / {{ proxy_pass http://app; }} }} }}",
        first.address
    );
    let pair = Pair::start(&backends, "nginx", &(nginx_start() + &site)).await?;
    ensure!(!pair.is_reported(&Request::get("shop.test", "/")), "{}", pair.report);

    let both_answer = async |method, status: u16, handler: &str| {
        let (theirs, ours) = pair.both(&Request { method, ..Request::get("shop.test", "/cart?a=1") }).await?;
        let is_expected = ours.status == status && ours.handler().starts_with(handler);
        ensure!(is_expected && (theirs.status, &theirs.served) == (status, &ours.served), "{theirs:?}\n{ours:?}");
        Ok(())
    };

    for status in [204, 500, 503] {
        first.set_status(status);
        for method in ["GET", "POST", "GET", "GET", "GET", "GET"] {
            both_answer(method, status, "").await?;
        }
    }

    first.stop().await;
    for method in ["POST", "GET", "POST"] {
        both_answer(method, 200, "served by 1").await?;
    }

    first.set_status(204);
    first.start().await?;
    until("requests return to the first server", async || both_answer("GET", 204, "").await).await
}
