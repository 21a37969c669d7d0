//! A newcomer's likely mistakes get a message that leads to the working form.

use super::Shell;
use crate::support::cluster::Start;
use crate::support::context::{Context, roo_bin};
use crate::support::wait::until;
use crate::support::{Result, ensure};

#[tokio::test]
async fn a_route_that_will_not_do_what_was_meant_is_explained() -> Result<()> {
    let shell = Shell::start().await?;
    for (line, code, part) in [
        ("route add a.test 127.0.0.1:9 --allow-addresses 192.168.1.0/24", 2, "use allow_clients"),
        ("route add a.test 127.0.0.1:9", 0, "added route"),
        ("route add b.test 127.0.0.1:9 --error-pages-html sorry.html", 0, "the content of a file, not its name"),
        ("route add c.test --respond index.html", 0, "the content of a file, not its name"),
        ("route add db.test:443:tcp 127.0.0.1:9", 0, "start with TLS and send this host name (SNI)"),
        ("route set a.test insecure=true", 2, "did you mean `tls.insecure`?"),
        ("route set a.test proxy_buffering=off", 2, "`buffer`"),
        ("route add d.test 127.0.0.1:9 --private", 2, "--allow-client"),
        ("route add d.test 127.0.0.1:9 --auth anna:x", 2, "--basic-auth"),
    ] {
        shell.roo(line).await?.expect(code, &[part])?;
    }

    shell.file("game.yml", "routes:\n  mc.test:25565:tcp: 127.0.0.1:9\n")?;
    let checked = shell.roo("check game.yml").await?.expect(0, &[])?;
    ensure!((checked.text() + &checked.stderr).contains("write *:25565:tcp"), "{checked:?}");
    Ok(())
}

#[tokio::test]
async fn a_setting_that_gains_or_loses_an_option_is_not_reported_as_dropped() -> Result<()> {
    let shell = Shell::start().await?;
    let plain = "route add a.test/sub 127.0.0.1:9 --strip-prefix --rate-limit 5/s";
    shell.ok(plain).await?;

    let with_options = shell.roo(&format!("{plain} --strip-prefix-location --rate-burst 9")).await?;
    let with_options = with_options.expect(0, &["added `strip_prefix.location`"])?;
    ensure!(!with_options.stderr.contains("dropped"), "{with_options:?}");

    let without = shell.roo(plain).await?.expect(0, &["dropped `strip_prefix.location`"])?;
    ensure!(!without.stderr.contains("`rate_limit.rate`"), "{without:?}");
    Ok(())
}

#[tokio::test]
async fn a_mistake_in_the_options_of_run_names_the_working_form() -> Result<()> {
    let shell = Shell::start().await?;
    shell.file("sites.yml", "routes:\n  app.test: localhost:3000\n")?;

    let run = "run --acme-directory off";
    shell.roo(&format!("{run} sites.yml")).await?.expect(2, &["use `--apply sites.yml`"])?;
    shell.roo(&format!("{run} --trusted-proxies cloudflare")).await?.expect(2, &["the URL of a list"])?;
    Ok(())
}

#[tokio::test]
async fn a_new_node_logs_its_dashboard_and_grants_an_export_token_to_its_own_machine() -> Result<()> {
    let context = Context::new();
    let node = Start::new(&context, "roo-data").spawn().await?;
    node.ready().await?;

    let dashboard = format!("http://{}/", node.api.address);
    until("the node logs that it is ready", async || {
        let log = node.process.output();
        ensure!(log.lines().any(|line| line.contains("Roo is ready") && line.contains(&dashboard)), "{log}");
        Ok(())
    })
    .await?;

    let mut command = tokio::process::Command::new(roo_bin());
    command.env_clear().current_dir(context.dir()).env("ROO_ADDR", node.api.address.to_string());
    let output = command.args(["token", "add", "exporter", "--export"]).output().await?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

#[tokio::test]
async fn tail_names_the_cause_of_requests_after_the_first_failure() -> Result<()> {
    let shell = Shell::start().await?;
    shell.ok("route add http://plain.test 127.0.0.1:9").await?;
    shell.ok("route add http://policy.test 127.0.0.1:9 --compress").await?;

    for host in ["plain.test", "policy.test"] {
        until("a later request has the cause of the first", async || {
            shell.node.ask(host).await?;
            let tail = shell.ok("tail --no-follow").await?;
            let line = format!("{host}/ cause=no-healthy-upstream root_cause=upstream-refused");
            ensure!(tail.contains(&line), "{tail}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}
