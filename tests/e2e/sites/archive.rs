//! `roo site publish NAME -`, with the archives of GNU tar.

use tokio::process::Command;

use super::*;
use crate::support::context::roo_bin;

/// Publishes the output of a shell command that runs in `directory`.
async fn publish(node: &Node, directory: &str, script: &str, code: i32, part: &str) -> Result<()> {
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("({script}) | \"$0\" \"$@\"")]).arg(roo_bin()).current_dir(directory);
    shell.args(cli::with_timeout(["site", "publish", "docs", "-"]));
    shell.env("ROO_ADDR", node.api.address.to_string()).envs(node.api.token.as_ref().map(|token| ("ROO_TOKEN", token)));
    let output = shell.output().await?;
    ensure!(
        output.status.code() == Some(code) && cli::text(&output).contains(part),
        "{script}: {}",
        cli::text(&output)
    );
    Ok(())
}

#[tokio::test]
async fn an_archive_gives_the_same_site_as_its_directory_and_cannot_leave_it() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node").args(["--site-bytes", "1MB"])).await?;
    let long = format!("v1/{}/caf\u{e9} 1.txt", "n".repeat(120));
    let www =
        directory(&context, "www", &[("index.html", b"home"), (&long, b"long"), (".git/a", b""), ("empty", b"")])?;
    let links = "ln -s v1 latest; ln -s ../index.html v1/index.html; ln index.html hard.html; tar -cf - .";
    publish(&node, &www, links, 0, "left out 1 hidden name").await?;
    roo(&node, &format!("site publish docs {www}"), 0, &["is unchanged"]).await?;
    for script in ["tar -czf - .", "tar -cf - --format=pax --pax-option=comment=a *", "tar -chf - -b1 ."] {
        publish(&node, &www, script, 0, "is unchanged").await?;
    }

    let refused = [
        ("tar -cPf - ../www/index.html", "leaves the site"),
        ("tar -cPf - \"$PWD/a\"", "leaves the site"),
        ("ln -s ../www out; tar -cf - .", "link out of"),
        ("ln -s \"$PWD/a\" out; tar -cf - .", "link out of"),
        ("mkdir d; ln -s .. d/up; ln -s d/up/.. c; tar -cf - .", "link out of"),
        ("ln a c; tar -cPf - --transform='s,^,../,RSh' a c", "link out of"),
        ("mkdir d; ln -s . d/self; tar -cf - .", "directory that holds it"),
        ("ln -s c c; tar -cf - .", "loop of links"),
        ("ln -s none c; tar -cf - .", "not in the archive"),
        ("touch 'c\\d'; tar -cf - .", "rename it"),
        ("mkdir wal; touch node wal/1; tar -cf - .", "is a Roo data directory"),
        ("echo ROOBACK > c; tar -cf - .", "is a Roo backup"),
        ("touch c.backup.secret; tar -cf - .", "is the cluster's secret"),
        ("truncate -s 10G c; tar -cSf - .", "more than 1.00 MiB"),
        ("truncate -s 100k c; tar -cSf - --format=pax .", "sparse"),
        ("tar -cf - a b | head -c 1024", "ends early"),
        ("tar -czf - . | head -c -4", "not a complete tar"),
        ("tar -cf - a; tar -cf - b", "data follows"),
        ("seq 1000", "not a complete tar"),
        ("true", "ends early"),
    ];
    for (number, (script, part)) in refused.into_iter().enumerate() {
        publish(&node, &directory(&context, &number.to_string(), &[("a", b"a"), ("b", b"b")])?, script, 1, part)
            .await?;
    }
    roo(&node, "route add docs.test:http site:docs", 0, &[]).await?;
    expect(&node, "/latest/", 200, "home").await.map(drop)
}

#[tokio::test]
async fn neither_a_directory_nor_its_archive_publishes_what_a_route_would_withhold() -> Result<()> {
    let context = Context::new();
    let node = start(Start::new(&context, "node")).await?;
    let files: [(&str, &[u8]); 7] = [
        ("index.html", b"home"),
        ("db.inc", b"<?php $password;"),
        ("config.php", b"secret"),
        (".git/config", b"secret"),
        ("v2/data/.htaccess", b"Require all denied\n<Files *.css>\nRequire all granted\n</Files>"),
        ("v2/data/orders.csv", b"secret"),
        ("v2/data/a.css", b"style"),
    ];
    let www = directory(&context, "www", &files)?;
    publish(&node, &www, "ln -s v2 latest; tar -cf - .", 0, "left out 2 files").await?;
    roo(&node, &format!("site publish docs {www}"), 0, &["is unchanged", "remove the .htaccess file"]).await?;

    roo(&node, "route add docs.test:http site:docs", 0, &[]).await?;
    expect(&node, "/latest/data/a.css", 200, "style").await?;
    for path in ["/v2/data/orders.csv", "/latest/data/orders.csv", "/db.inc"] {
        expect(&node, path, 404, "").await?;
    }

    for target in [".git", ".git/config", "config.php"] {
        publish(&node, &www, &format!("ln -sfn {target} link; tar -cf - ."), 1, "copy what it points to").await?;
        roo(&node, &format!("site publish docs {www}"), 1, &["copy what it points to"]).await?;
    }
    Ok(())
}
