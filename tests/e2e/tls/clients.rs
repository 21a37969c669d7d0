//! Revocation lists as OpenSSL writes them, from files and from standard input.

use std::path::Path;

use tokio::process::Command;

use super::openssl;
use crate::support::cluster::{Node, Start};
use crate::support::context::{Context, roo_bin};
use crate::support::wait::until;
use crate::support::{Result, cli, ensure};

/// Runs a command in `directory`, with the file `input` as its standard input. Returns whether it succeeded, and its output.
async fn roo(node: &Node, directory: &Path, arguments: &str, input: &str) -> Result<(bool, String)> {
    let mut command = Command::new(roo_bin());
    command.args(cli::with_timeout(arguments.split(' '))).env_clear().env("ROO_ADDR", node.api.address.to_string());
    let output = command.current_dir(directory).stdin(std::fs::File::open(directory.join(input))?).output().await?;
    Ok((output.status.success(), cli::text(&output)))
}

async fn is_admitted(node: &Node, directory: &Path, client: &str) -> Result<bool> {
    let port = node.https.port();
    let arguments =
        format!("-sk --cert {client}.pem --key {client}.key --resolve a.test:{port}:127.0.0.1 https://a.test:{port}/");
    Ok(Command::new("curl").args(arguments.split(' ')).current_dir(directory).output().await?.stdout == b"app")
}

#[tokio::test]
async fn revoked_clients_are_refused_and_logged() -> Result<()> {
    let context = Context::new();
    let (node, directory) = (Start::new(&context, "node").spawn().await?, &context.path("ca"));
    std::fs::create_dir(directory)?;
    std::fs::write(directory.join("ca.cnf"), "[ca]\ndefault_ca=c\n[c]\ndatabase=index\ndefault_md=sha256\n")?;
    std::fs::write(directory.join("index"), "")?;
    let new = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes";
    let (signed, ca) = ("-CA ca.pem -CAkey ca.key", "ca -config ca.cnf -cert ca.pem -keyfile ca.key");
    for (name, issuer) in [("ca", "-days 9"), ("anna", signed), ("bob", signed), ("stranger", "-days 9")] {
        let leaf = if name == "ca" { "" } else { " -addext basicConstraints=CA:FALSE" };
        openssl(directory, &format!("{new} {issuer} -subj /CN={name} -keyout {name}.key -out {name}.pem{leaf}"))
            .await?;
    }
    let expired = "-crl_lastupdate 20010101000000Z -crl_nextupdate 20020101000000Z -out expired.pem";
    for step in ["-revoke bob.pem", "-gencrl -crldays 9 -out crl.pem", &format!("-gencrl {expired}")] {
        openssl(directory, &format!("{ca} {step}")).await?;
    }
    openssl(directory, "crl -in crl.pem -outform DER -out crl.der").await?;
    let both = [std::fs::read(directory.join("ca.pem"))?, std::fs::read(directory.join("crl.pem"))?].concat();
    std::fs::write(directory.join("both.pem"), both)?;
    node.ready().await?;

    let add = async |flags: &str, input| {
        roo(&node, directory, &format!("route add a.test --respond app {flags}"), input).await
    };
    for (flags, input) in [
        ("--client-ca -", "both.pem"),
        ("--client-ca ca.pem --client-crl -", "crl.der"),
        ("--client-ca - --client-crl expired.pem", "ca.pem"),
    ] {
        for (flags, input, admits_bob) in [("--client-ca ca.pem --yes", "index", true), (flags, input, false)] {
            let (is_done, said) = add(flags, input).await?;
            ensure!(is_done && said.contains("expired at 2002") == flags.contains("expired"), "{flags}: {said}");
            until(flags, async || {
                let admitted =
                    (is_admitted(&node, directory, "anna").await?, is_admitted(&node, directory, "bob").await?);
                ensure!(admitted == (true, admits_bob), "{admitted:?}");
                Ok(())
            })
            .await?;
        }
    }
    ensure!(cli::ok(&node, &["status"]).await?.contains("it stays in force"));
    let shown = cli::ok(&node, &["route", "show", "a.test"]).await?;
    ensure!(shown.contains("CN=ca: 1 revoked") && !shown.contains("BEGIN"), "{shown}");
    for (client, reason) in [("bob", "refused: it is revoked"), ("stranger", "refused: no CA in client_tls.ca")] {
        until(reason, async || {
            ensure!(!is_admitted(&node, directory, client).await? && node.process.output().contains(reason));
            Ok(())
        })
        .await?;
    }

    let file = "routes: {a.test: {respond: app, client_tls: {ca: '${file:ca.pem}', crl: '${file:long.der}'}}}";
    std::fs::write(directory.join("sites.yml"), file)?;
    let entries =
        (0..10_000).map(|n| format!("R\t400101000000Z\t250101000000Z,keyCompromise\t4{n:039X}\tunknown\t/CN={n}\n"));
    std::fs::write(
        directory.join("index"),
        std::fs::read_to_string(directory.join("index"))? + &String::from_iter(entries),
    )?;
    openssl(directory, &format!("{ca} -gencrl -crldays 9 -out long.pem")).await?;
    openssl(directory, "crl -in long.pem -outform DER -out long.der").await?;
    let (is_done, said) = roo(&node, directory, "apply sites.yml --adopt", "index").await?;
    ensure!(is_done && said.len() < 10_000, "{said:.2000}");
    ensure!(is_admitted(&node, directory, "anna").await? && !is_admitted(&node, directory, "bob").await?);
    let (_, said) = add("--client-ca ca.pem --client-crl crl.der --yes", "index").await?;
    ensure!(said.contains("may admit clients that `client_tls.crl` refused"), "{said}");

    for (flags, cause) in [
        ("--client-ca - --client-crl -", "has read it already"),
        ("--client-ca ca.pem --client-crl -", "holds no X509 CRL"),
        ("--client-ca -", "the revocation list (client_tls.crl)"),
    ] {
        let (_, said) = add(flags, "ca.pem").await?;
        ensure!(said.contains(cause), "{flags}: {said}");
    }
    let (is_done, said) = roo(&node, directory, "route add b.test https://127.0.0.1:9 --tls-ca -", "both.pem").await?;
    ensure!(is_done && said.contains("checks only for clients"), "{said}");
    Ok(())
}
