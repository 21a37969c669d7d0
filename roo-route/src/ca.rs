//! The CA bundles of a route: `tls.ca` and `client_tls.ca`, and the revocation lists in `client_tls.crl`.

use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;

use crate::document::Source;
use crate::input::Input;
use crate::parse::revocation_list::{self, List};
use crate::parse::{PemBundle, revocation_lists_pem};
use crate::parsed::Parsed;
use crate::{Route, RouteError};

/// Replaces each bundle by its certificates, as canonical PEM, and moves the revocation lists in `client_tls.ca` to
/// `client_tls.crl`, which keeps the newest of each CA. Earlier releases stored bundles with private keys and damaged
/// blocks, and lists with any signature. Those routes must load.
pub(crate) fn normalize(route: &mut Route, source: Source) -> Result<(), RouteError> {
    if route.tls.ca.is_some() {
        normalize_field("tls.ca", &mut route.tls.ca, source, |fault| RouteError::Ca { fault })?;
    }

    let appended = route.client_tls.ca.as_ref().map(revocation_lists_pem);
    normalize_field("client_tls.ca", &mut route.client_tls.ca, source, |fault| RouteError::ClientTls {
        fault: format!("client_tls.ca contains no valid PEM certificate: {fault}"),
    })?;
    let (Some(ca), Some(appended)) = (&route.client_tls.ca, appended) else { return Ok(()) };
    let invalid = |field: &str, fault: String| RouteError::ClientTls { fault: format!("{field} {fault}") };
    let written = route.client_tls.crl.as_deref().unwrap_or_default();
    let both =
        appended.map_err(|error| format!("cannot be read: {error}")).map(|appended| [written, &appended].concat());
    let lists = match both.and_then(|both| checked(&both, ca, source)) {
        Ok(lists) => lists,
        // The fault is in the appended lists, unless the written ones have it by themselves.
        Err(fault) => match (checked(written, ca, source), source) {
            (Err(fault), _) => return Err(invalid("client_tls.crl", fault)),
            (Ok(_), Source::New) => return Err(invalid("client_tls.ca", fault)),
            (Ok(lists), Source::Stored) => lists,
        },
    };
    route.client_tls.crl = Some(lists).filter(|lists| !lists.is_empty());
    Ok(())
}

/// The lists to keep, as canonical PEM. The error continues a sentence about them.
fn checked(pem: &str, ca: &str, source: Source) -> Result<String, String> {
    if pem.is_empty() {
        return Ok(String::new());
    }
    let mut lists = List::all(pem, ca)?;
    revocation_list::check_issuers(&lists)?;
    if source == Source::New {
        revocation_list::check_signatures(&lists)?;
        lists = revocation_list::newest(lists);
    }
    lists
        .iter()
        .map(|list| revocation_lists_pem(&list.der).map_err(|error| format!("cannot be read: {error}")))
        .collect()
}

/// Reads `client_tls.crl`.
pub(crate) fn revocation_lists(input: &Input<'_>) -> Result<Parsed, RouteError> {
    match revocation_lists_pem(input.text()?) {
        Ok(_) if is_file_name(input.text()?) => Err(input.fault(format!("has no X509 CRL block: {NOT_A_FILE}"))),
        Ok(lists) if lists.is_empty() => {
            Err(input.fault("has no X509 CRL block: use the output of `openssl ca -gencrl`"))
        }
        Ok(lists) => Ok(lists.into()),
        Err(error) => Err(input.fault(format!("cannot be read: {error}"))),
    }
}

fn normalize_field(
    field: &'static str,
    pem: &mut Option<String>,
    source: Source,
    invalid: fn(String) -> RouteError,
) -> Result<(), RouteError> {
    let Some(pem) = pem else { return Ok(()) };
    if source == Source::New && is_file_name(pem) {
        return Err(invalid(NOT_A_FILE.to_owned()));
    }

    let bundle = match (PemBundle::parse(&*pem), source) {
        (Ok(bundle), Source::New) if bundle.has_private_key() => return Err(RouteError::PrivateKey { field }),
        (Ok(bundle), _) => bundle,
        (Err(error), Source::New) => return Err(invalid(error.to_string())),
        (Err(error), Source::Stored) => intact_certificates(pem).ok_or_else(|| invalid(error.to_string()))?,
    };
    crate::parse::anchors(&bundle.certificates).map_err(|error| invalid(error.to_string()))?;
    *pem = bundle.certificates_pem();
    Ok(())
}

/// A node never reads its own files for a caller of the API.
const NOT_A_FILE: &str =
    "this field takes the content of the file, not its name. In a shell, write \"$(cat FILE)\" as the value";

/// Whether `text` looks like `device.crt` or `/etc/ssl/ca`. PEM has spaces and line breaks.
fn is_file_name(text: &str) -> bool {
    text.contains(['.', '/']) && !text.trim().contains(char::is_whitespace)
}

/// The certificates that earlier releases found in a damaged bundle.
fn intact_certificates(pem: &str) -> Option<PemBundle> {
    let certificates: Vec<_> = CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<_, _>>().ok()?;
    (!certificates.is_empty()).then(|| PemBundle { certificates, ..PemBundle::default() })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;

    use super::*;

    fn pair() -> (String, String) {
        let made = rcgen::generate_simple_self_signed(["a.example".to_owned()]).unwrap();
        (made.cert.pem(), made.signing_key.serialize_pem())
    }

    fn document(section: &str, ca: &str) -> Vec<u8> {
        json!({"to": "https://a", section: {"ca": ca}}).to_string().into_bytes()
    }

    fn ca(route: Route) -> String {
        route.tls.ca.clone().or(route.client_tls.ca).unwrap()
    }

    #[test]
    fn a_private_key_is_refused_when_new_and_dropped_when_stored() {
        let (certificate, key) = pair();
        for (section, field) in [("tls", "tls.ca"), ("client_tls", "client_tls.ca")] {
            for key in [key.clone(), key.replace("PRIVATE", "ENCRYPTED PRIVATE")] {
                let document = document(section, &format!("{certificate}{key}"));
                assert_eq!(Route::parse_new(&document), Err(RouteError::PrivateKey { field }));
                assert_eq!(ca(Route::parse(&document).unwrap()), certificate);
            }
        }
    }

    #[test]
    fn byte_order_marks_hide_no_certificate() {
        let (a, b) = (pair().0, pair().0);
        for section in ["tls", "client_tls"] {
            let route = Route::parse_new(&document(section, &format!("\u{feff}{a}\u{feff}{b}"))).unwrap();
            assert_eq!(ca(route), format!("{a}{b}"));
        }
    }

    #[test]
    fn a_truncated_block_is_refused_when_new_and_skipped_when_stored() {
        let (a, b) = (pair().0, pair().0);
        let document = document("client_tls", &format!("{}{b}", &a[100..]));
        assert!(Route::parse_new(&document).unwrap_err().to_string().contains("has no BEGIN line"));
        assert_eq!(ca(Route::parse(&document).unwrap()), b);
    }
}
