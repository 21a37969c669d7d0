//! An imported certificate without its intermediate.

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, CustomExtension, DnType, IsCa, KeyPair};

use super::{NAME, findings};
use crate::support::cli::{roo, text};
use crate::support::cluster::Start;
use crate::support::context::Context;
use crate::support::pki::Pki;
use crate::support::wait::until;
use crate::support::{Result, ensure};

/// The last number in the OID of an access method (RFC 5280 section 4.2.2.1).
const OCSP: u8 = 1;
const CA_ISSUERS: u8 = 2;

/// An Authority Information Access extension with one URL.
fn authority_access(method: u8) -> CustomExtension {
    let mut der = vec![0x30, 28, 0x30, 26, 0x06, 8, 0x2b, 6, 1, 5, 5, 7, 48, method, 0x86, 14];
    der.extend_from_slice(b"http://ca.test");
    CustomExtension::from_oid_content(&[1, 3, 6, 1, 5, 5, 7, 1, 1], der)
}

/// A certificate with its key, and the root that has signed the certificate directly.
fn signed_by_root(root_name: &str, access_method: u8) -> Result<(String, String)> {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, root_name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let root = CertifiedIssuer::self_signed(params, KeyPair::generate()?)?;

    let key = KeyPair::generate()?;
    let mut params = CertificateParams::new([NAME.to_owned()])?;
    params.custom_extensions.push(authority_access(access_method));
    let leaf = params.signed_by(&key, &root)?;
    Ok((leaf.pem() + &key.serialize_pem(), root.pem()))
}

#[tokio::test]
async fn the_import_and_doctor_warn_until_the_issuer_is_added() -> Result<()> {
    let context = Context::new();
    let bought = Pki::new()?.issue(&[NAME], 1, 90)?;
    let self_signed = rcgen::generate_simple_self_signed([NAME.to_owned()])?;
    let (private, private_root) = signed_by_root("private root", CA_ISSUERS)?;
    let (origin, _) = signed_by_root("origin CA", OCSP)?;
    let (trusted, system_root) = signed_by_root("system root", CA_ISSUERS)?;
    std::fs::write(context.path("roots.pem"), system_root)?;

    let node = Start::new(&context, "node").environment("SSL_CERT_FILE", context.path("roots.pem")).spawn().await?;
    node.ready().await?;
    node.route(&format!("{NAME}:https"), r#"{"respond": "here"}"#).await?;

    // Doctor's result alternates at first, so that the previous certificate cannot satisfy a case.
    for (case, pem, import_warns, doctor_warns) in [
        ("with an issuer URL", private.clone(), true, true),
        ("with only an OCSP URL", origin, true, false),
        ("with an issuer URL again", private.clone(), true, true),
        ("with its private root", private + &private_root, false, false),
        ("without any URL", format!("{}{}", bought.leaf, bought.key), true, false),
        ("the full chain", bought.chain() + &bought.key, false, false),
        ("signed by a system root", trusted, false, false),
        ("self-signed", self_signed.cert.pem() + &self_signed.signing_key.serialize_pem(), false, false),
    ] {
        let file = context.path("import.pem").display().to_string();
        std::fs::write(&file, pem)?;
        let output = roo(Some(&node), &["cert", "import", "--cert", &file]).await?;
        ensure!(
            output.status.success() && text(&output).contains("no intermediate") == import_warns,
            "{case}: {}",
            text(&output)
        );

        until(case, async || {
            let found = findings(&node).await?;
            ensure!(
                found.iter().any(|finding| finding.message.contains("no intermediate")) == doctor_warns,
                "{found:?}"
            );
            Ok(())
        })
        .await?;
    }
    Ok(())
}
