//! The TLS settings of a route: `tls` towards its upstreams, and `client_tls` and the certificate towards clients.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::RouteError;
use crate::defaulted::group_defaults;
use crate::input::Input;
use crate::parse::shortened;
use crate::parsed::Parsed;
use crate::view::{View, choice_view, view};

/// How the certificate of an `https` destination is judged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct UpstreamTls {
    /// Accept any certificate. Only ever set by a person's explicit choice.
    pub insecure: bool,
    /// PEM certificates trusted besides the system's roots.
    pub ca: Option<String>,
    /// The name to send as SNI and to verify; the destination's host otherwise.
    pub server_name: Option<String>,
    /// The name of the certificate to show if the destination asks for one.
    pub client_certificate: Option<String>,
}

/// What a route asks of the handshakes of its clients. The default asks for nothing special.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsPolicy {
    /// The oldest version spoken.
    pub min_version: TlsVersion,
    /// PEM certificates of authorities, one of which must have signed the certificate that a client shows. No session
    /// is resumed.
    pub ca: Option<String>,
    /// PEM revocation lists of those authorities.
    pub crl: Option<String>,
    /// Lets in clients that show none; one that can't be verified is refused even so.
    pub optional: bool,
}

impl TlsPolicy {
    /// Whether both ask the same of a handshake. The revocation lists are not compared, so that a new list disturbs only the
    /// clients that it names.
    pub fn asks_same_as(&self, other: &TlsPolicy) -> bool {
        self.min_version == other.min_version && self.ca == other.ca && self.optional == other.optional
    }
}

/// Who signs the certificate of a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateIssuer {
    /// Roo's own CA.
    Internal,
    /// The ACME CA.
    Acme,
}

view!(UpstreamTls { insecure, ca, server_name, client_certificate });
group_defaults!(UpstreamTls);
view!(TlsPolicy { min_version, ca, crl, optional });
choice_view!(TlsVersion { "1.2" => Tls12, "1.3" => Tls13 } or Tls12);
choice_view!(CertificateIssuer { "internal" => Internal, "acme" => Acme });

/// A version of TLS.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum TlsVersion {
    /// RFC 5246, with the suites that are still good.
    #[default]
    #[serde(rename = "1.2")]
    Tls12,
    /// RFC 8446.
    #[serde(rename = "1.3")]
    Tls13,
}

impl TlsVersion {
    /// `"1.3"`, `1.3` or `"TLSv1.3"`.
    fn from_json(value: &Value) -> Option<TlsVersion> {
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_ascii_lowercase);
        match text.trim_start_matches("tls").trim_start_matches(['v', ' ']) {
            "1.2" => Some(TlsVersion::Tls12),
            "1.3" => Some(TlsVersion::Tls13),
            _ => TlsVersion::deserialize(value).ok(),
        }
    }
}

pub(crate) fn min_version(input: &Input<'_>) -> Result<Parsed, RouteError> {
    TlsVersion::from_json(input.value)
        .map(|version| version.write())
        .ok_or_else(|| input.error(r#"write "1.2" or "1.3""#))
}

pub(crate) fn server_name(input: &Input<'_>) -> Result<Parsed, RouteError> {
    let name = input.text()?;
    rustls_pki_types::ServerName::try_from(name).map_err(|_| RouteError::ServerName { name: shortened(name) })?;
    Ok(name.into())
}

pub(crate) fn check_client_tls(_: &Input<'_>, client_tls: &Parsed) -> Result<(), RouteError> {
    let Some(name) = ["optional", "crl"].into_iter().find(|name| client_tls[name].is_on()) else { return Ok(()) };
    if client_tls["ca"].is_unset() {
        let fault = format!(
            "client_tls.{name} is set without client_tls.ca: set it to the CA that signs the client certificates"
        );
        return Err(RouteError::ClientTls { fault });
    }
    Ok(())
}
