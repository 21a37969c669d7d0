//! An imported certificate without its intermediate.

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

use super::{NAME, findings};
use crate::support::cli::{roo, text};
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::pki::Pki;
use crate::support::wait::until;
use crate::support::{Result, ensure};

/// A certificate with its key, and the root that has signed the certificate directly.
fn signed_by_root(root_name: &str) -> Result<(String, String)> {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, root_name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let root = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;

    let key = KeyPair::generate()?;
    let leaf = CertificateParams::new([NAME.to_owned()])?.signed_by(&key, &root)?;
    Ok((leaf.pem() + &key.serialize_pem(), root.pem()))
}

#[tokio::test]
async fn the_import_and_doctor_warn_until_the_issuer_is_added() -> Result<()> {
    let context = Context::new();
    let bought = Pki::new()?.issue(&[NAME], 1, 90)?;
    let self_signed = rcgen::generate_simple_self_signed([NAME.to_owned()])?;
    let (private, private_root) = signed_by_root("private root")?;
    let (trusted, system_root) = signed_by_root("system root")?;
    std::fs::write(context.path("roots.pem"), system_root)?;

    let node = Start::new(&context, "node").environment("SSL_CERT_FILE", context.path("roots.pem")).spawn().await?;
    node.ready().await?;
    node.route(&format!("{NAME}:https"), r#"{"respond": "here"}"#).await?;

    for (case, pem, warns) in [
        ("the leaf alone", format!("{}{}", bought.leaf, bought.key), true),
        ("the full chain", bought.chain() + &bought.key, false),
        ("an unknown issuer", private.clone(), true),
        ("with its private root", private + &private_root, false),
        ("signed by a system root", trusted, false),
        ("self-signed", self_signed.cert.pem() + &self_signed.signing_key.serialize_pem(), false),
    ] {
        let file = context.path("import.pem").display().to_string();
        std::fs::write(&file, pem)?;
        let output = roo(Some(&node), &["cert", "import", "--cert", &file]).await?;
        ensure!(
            output.status.success() && text(&output).contains("no intermediate") == warns,
            "{case}: {}",
            text(&output)
        );

        until(case, async || {
            let found = findings(&node).await?;
            ensure!(found.iter().any(|finding| finding.message.contains("no intermediate")) == warns, "{found:?}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}
