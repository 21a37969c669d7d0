//! Outgoing calls: `HTTPS_PROXY`, `NO_PROXY` and `--outgoing-ca-file`.

use std::path::Path;

use http::HeaderValue;
use roo_proxy::trust::{Roots, server_verifier};
use roo_route::parse::{PemBundle, TrustError};
use roo_util::outgoing::{Ca, Settings};

use super::Reader;

pub(super) fn read(reader: &mut Reader<'_>, warnings: &mut Vec<String>) -> Settings {
    let mut settings = Settings::default();
    settings.set_user_agent(HeaderValue::from_static(concat!("roo/", env!("CARGO_PKG_VERSION"))));

    let surroundings = reader.sources.surroundings;
    let variable = |names: [&'static str; 2]| {
        names.into_iter().find_map(|name| Some((name, surroundings.env(name).filter(|text| !text.trim().is_empty())?)))
    };
    let (_, no_proxy) = variable(["NO_PROXY", "no_proxy"]).unwrap_or_default();
    if let Some((name, url)) = variable(["HTTPS_PROXY", "https_proxy"])
        && let Err(error) = settings.set_proxy(&url, &no_proxy)
    {
        warnings.push(format!("{name} is ignored, except for DNS providers, so other calls are direct: {error}"));
    }

    reader.read("outgoing-ca-file", |path| {
        let bytes = surroundings.read_bytes(Path::new(path)).map_err(|error| error.to_string())?;
        let bundle = PemBundle::parse(bytes).map_err(|error| format!("{path}: {error}"))?;
        if bundle.certificates.is_empty() {
            return Err(format!("{path}: {}", TrustError::Empty));
        }

        let verifier = server_verifier(&bundle.certificates, Roots::ListedAndSystem)
            .map_err(|error| format!("{path}: {error}"))?;
        settings.set_ca(Ca { pem: bundle.certificates_pem(), verifier });
        Ok(())
    });
    settings
}
