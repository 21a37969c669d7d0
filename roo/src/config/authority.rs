//! Who signs certificates: CAs in order of preference, Roo's own CA, or nobody.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;

use roo_acme::{
    AcmeConfig, Authority, Cas, ExternalAccount, LETS_ENCRYPT_PRODUCTION, LETS_ENCRYPT_STAGING, Limits, Verifier,
};
use roo_proxy::trust::{Roots, server_verifier};
use roo_route::parse::PemBundle;

use super::reader::Separator;
use super::source::Surroundings;
use super::{Mode, Reader, boolean, challenge, items};
use crate::input::quote;

/// Reads all that begins with `--acme-`; `server` answers questions unless another is given.
pub(super) fn read(
    mode: Mode,
    reader: &mut Reader<'_>,
    surroundings: &dyn Surroundings,
    server: Option<SocketAddr>,
) -> Authority {
    let staging = reader.value("acme-staging", boolean);
    let default = match (mode, staging) {
        (_, true) => LETS_ENCRYPT_STAGING,
        (Mode::Run, false) => LETS_ENCRYPT_PRODUCTION,
        (Mode::Dev, false) => "internal",
    };
    let given = reader.read("acme-directory", directories).filter(|given| !given.is_empty());
    let directories = given.unwrap_or_else(|| vec![default.to_owned()]);
    let email = reader.read("acme-email", email);
    let mut roots = reader
        .list("acme-ca-file", Separator::CommaOrLineBreak, |items| {
            for_each(items, &directories, |path| ca_file(path, surroundings))
        })
        .unwrap_or_default();
    let mut accounts = reader
        .list("acme-eab", Separator::CommaOrLineBreak, |items| for_each(items, &directories, ExternalAccount::parse))
        .unwrap_or_default();
    let limits = reader.read("acme-limits", |text| limits(text, &directories)).unwrap_or_default();
    let mut profiles = reader
        .list("acme-profile", Separator::CommaOrLineBreak, |items| for_each(items, &directories, profile))
        .unwrap_or_default();
    // A CA of one's own sees other things than the DNS tells here.
    let is_public =
        directories.iter().any(|url| [LETS_ENCRYPT_PRODUCTION, LETS_ENCRYPT_STAGING].contains(&url.as_str()));
    let challenges = challenge::read(reader, surroundings, server, is_public);
    let mut cas = directories.iter().map(|url| {
        let (extra_roots_pem, verifier) = roots.remove(url).unzip();
        AcmeConfig {
            email: email.clone(),
            extra_roots_pem,
            verifier,
            external_account: accounts.remove(url),
            challenges: challenges.clone(),
            limits: limits.get(url).copied().unwrap_or_else(|| Limits::known(url)),
            profile: profiles.remove(url),
            ..AcmeConfig::at(url)
        }
    });
    match (directories[0].as_str(), cas.next()) {
        ("internal", _) => Authority::Internal,
        ("off", _) | (_, None) => Authority::Off,
        (_, Some(first)) => Authority::Acme(Cas::new(first, cas)),
    }
}

/// The directories of CAs, or `internal` or `off` alone.
fn directories(text: &str) -> Result<Vec<String>, String> {
    let given: Vec<String> = items(text).map(str::to_owned).collect();
    for item in &given {
        let https = url::Url::parse(item).is_ok_and(|url| url.scheme() == "https" && url.has_host());
        let alone = matches!(item.as_str(), "internal" | "off");
        if !https && !alone {
            return Err(format!("invalid directory {}: expected an https:// URL, `internal` or `off`", quote(item)));
        }
        if alone && given.len() > 1 {
            return Err(format!("`{item}` cannot be combined with other directories; only ACME URLs can be listed"));
        }
        if given.iter().filter(|other| *other == item).count() > 1 {
            return Err(format!("{} is listed twice; remove one", quote(item)));
        }
    }
    Ok(given)
}

/// What is said for each CA: one value for all, or `URL=VALUE` for one of the directories.
/// What is said for one comes before what is said for all.
fn for_each<T: Clone>(
    items: &[&str],
    directories: &[String],
    parse: impl Fn(&str) -> Result<T, String>,
) -> Result<BTreeMap<String, T>, String> {
    let (mut for_all, mut values) = (None, BTreeMap::new());
    for item in items {
        let one = directories.iter().find_map(|url| Some((url, item.strip_prefix(url.as_str())?.strip_prefix('=')?)));
        let again = match one {
            Some((url, value)) => values.insert(url.clone(), parse(value.trim())?).map(|_| url.as_str()),
            None if item.starts_with("https://") => {
                // It may hold a key, so it is not quoted.
                return Err(format!(
                    "a value that starts with https:// must be URL=VALUE, with one of the URLs in --acme-directory: {}",
                    directories.join(", ")
                ));
            }
            None => for_all.replace(parse(item)?).map(|_| "all CAs"),
        };
        if let Some(whom) = again {
            return Err(format!("two values for {whom}; write URL=VALUE for each, URL as in --acme-directory"));
        }
    }
    for url in directories {
        if let Some(value) = for_all.clone().filter(|_| !values.contains_key(url)) {
            values.insert(url.clone(), value);
        }
    }
    Ok(values)
}

/// Limits separated by commas; those behind `URL=` are that CA's, all before are for every CA.
fn limits(text: &str, directories: &[String]) -> Result<BTreeMap<String, Limits>, String> {
    let mut limits: BTreeMap<_, _> = directories.iter().map(|url| (url.clone(), Limits::known(url))).collect();
    let mut whose: Option<&String> = None;
    for item in items(text) {
        let one = directories.iter().find_map(|url| Some((url, item.strip_prefix(url.as_str())?.strip_prefix('=')?)));
        let item = one.map_or(item, |(url, item)| {
            whose = Some(url);
            item
        });
        for (url, limits) in &mut limits {
            if whose.is_none_or(|whose| whose == url) {
                limits.set(item, super::duration)?;
            }
        }
    }
    Ok(limits)
}

/// The certificates of a CA file as canonical PEM, and a verifier that trusts them.
fn ca_file(path: &str, surroundings: &dyn Surroundings) -> Result<(Vec<u8>, Verifier), String> {
    let bytes = surroundings.read_bytes(Path::new(path)).map_err(|error| error.to_string())?;
    let bundle = PemBundle::parse(bytes).map_err(|error| format!("{path}: {error}"))?;
    if bundle.certificates.is_empty() {
        return Err(format!("{path} holds no certificate in PEM form; give the CA's root or its server certificate"));
    }
    let verifier = server_verifier(&bundle.certificates, Roots::Listed).map_err(|error| format!("{path}: {error}"))?;
    Ok((bundle.certificates_pem().into_bytes(), Verifier(verifier)))
}

fn profile(text: &str) -> Result<String, String> {
    let plain = text.bytes().all(|b| b.is_ascii_graphic());
    if plain {
        Ok(text.to_owned())
    } else {
        Err(format!("invalid profile {}: expected a name such as shortlived", quote(text)))
    }
}

fn email(text: &str) -> Result<String, String> {
    let config = AcmeConfig { email: Some(text.to_owned()), ..AcmeConfig::lets_encrypt() };
    config.check().map(|()| text.to_owned()).map_err(|error| error.to_string())
}
