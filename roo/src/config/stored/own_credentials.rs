//! Keeps a stored address from receiving a credential that only the node's machine has.
//!
//! Suppose that a node has the Docker secret `roo_crowdsec_key`. Whoever stores `crowdsec=https://their.example` would get that
//! key with the first poll. So the node uses a stored address only if the cluster stores the same credential too.

use std::collections::BTreeMap;

use super::{CATALOG, Definition, OwnValue, Values};
use crate::config::{Process, Surroundings};
use crate::input::boolean;

/// The words in the names of a DNS provider's variables that decide which server is called. A region is part of a host name.
const ADDRESS_WORDS: [&str; 6] = ["URL", "HOST", "PORT", "SCHEME", "ENDPOINT", "REGION"];

const OTLP_HEADER_VARIABLES: [&str; 2] = ["OTEL_EXPORTER_OTLP_HEADERS", "OTEL_EXPORTER_OTLP_TRACES_HEADERS"];

type Own = BTreeMap<&'static str, OwnValue>;

/// One error for each such address in `used`, which is a part of `stored`.
pub(super) fn misdirected(own: &Own, stored: &Values, used: &Values) -> Vec<String> {
    let own_provider = own.get("acme-dns").and_then(|own| own.text.as_ref());
    let provider = used.get("acme-dns").or(own_provider).map(|name| name.to_ascii_lowercase()).unwrap_or_default();

    let mut errors = Vec::new();
    for (address, value) in used {
        for credential in credentials_for(address, value, &provider) {
            let source = match own.get(credential) {
                Some(own) if used.contains_key(credential) || own.text.as_ref() == stored.get(credential) => None,
                Some(own) => Some(own.source.as_str()),
                None if credential == "otlp-headers" && !used.contains_key(credential) => otlp_header_variable(),
                None => None,
            };
            let Some(source) = source else { continue };

            let can_store = Definition::find(credential).is_some_and(Definition::is_storable);
            let store_it = if can_store { format!("store the same {credential} too, or ") } else { String::new() };
            errors.push(format!(
                "{address}: a stored address must not get the node's own credential from {source}; {store_it}set both on the node"
            ));
        }
    }
    errors
}

/// The credentials that Roo sends to the address `value` of the setting `name`.
fn credentials_for(name: &str, value: &str, provider: &str) -> Vec<&'static str> {
    match name {
        "crowdsec" => vec!["crowdsec-key"],
        "otlp-endpoint" if value != "env" && boolean(value) != Ok(false) => vec!["otlp-headers"],
        "acme-dns" if value.starts_with("acme-dns:") => vec!["acme-dns-accounts"],
        _ if name.split('_').any(|word| ADDRESS_WORDS.contains(&word)) => {
            let variables: Vec<_> = CATALOG.iter().filter(|it| it.providers.contains(&provider)).collect();
            let is_read = variables.iter().any(|it| it.name == name);
            variables.iter().filter(|it| is_read && it.is_secret).map(|it| it.name).collect()
        }
        _ => Vec::new(),
    }
}

fn otlp_header_variable() -> Option<&'static str> {
    OTLP_HEADER_VARIABLES.into_iter().find(|name| Process.env(name).is_some_and(|text| !text.trim().is_empty()))
}
