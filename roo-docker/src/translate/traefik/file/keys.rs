//! Flattens Traefik's dynamic files to the keys that labels would have.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

/// By protocol, the sections whose members have names.
const SECTIONS: [(&str, &[&str]); 4] = [
    ("http", &["routers", "services", "middlewares", "serverstransports"]),
    ("tcp", &["routers", "services", "middlewares", "serverstransports"]),
    ("udp", &["routers", "services"]),
    ("tls", &["options", "stores"]),
];
/// Options that mean nothing if they are empty.
const OPTIONAL: [&str; 6] = [
    "customrequestheaders",
    "customresponseheaders",
    "healthcheck",
    "healthcheck.headers",
    "ipstrategy",
    "sourcecriterion",
];
const KEYS_MAX: usize = 100_000;
const NAME_BYTES_MAX: usize = 1024;

/// One value of the files.
pub(super) struct Key {
    /// The protocol, the section, the name and the option, in lower case.
    pub(super) parts: [String; 4],
    /// As written: `http.routers.web.entryPoints[0]`.
    pub(super) name: String,
    pub(super) value: String,
}

#[derive(Default)]
pub(super) struct Keys {
    pub(super) all: Vec<Key>,
    /// What is left out, each with the end of a sentence that starts with it.
    pub(super) ignored: Vec<(String, &'static str)>,
    /// The routers, services and so on as they are written, by that in lower case.
    defined: BTreeMap<String, String>,
}

impl Keys {
    /// Other top-level keys are ignored, as in Traefik. Fails for a file that Traefik would refuse as a whole.
    pub(super) fn of(files: &[Value]) -> Result<Self, String> {
        let (mut keys, mut is_dynamic) = (Self::default(), false);
        for file in files {
            for (protocol, sections) in members("a file", file)? {
                let Some((_, known)) = SECTIONS.iter().find(|(own, _)| protocol.eq_ignore_ascii_case(own)) else {
                    continue;
                };
                is_dynamic = true;
                for (section, named) in members(protocol, sections)? {
                    let place = format!("{protocol}.{section}");
                    if place.eq_ignore_ascii_case("tls.certificates") {
                        keys.ignored.push((place, "is ignored: store the certificates with `roo cert import`"));
                    } else if known.iter().any(|own| section.eq_ignore_ascii_case(own)) {
                        members(&place, named)?
                            .try_for_each(|(name, value)| keys.define([protocol, section, name], value))?;
                    } else {
                        return Err(format!("{place} is not a section of Traefik: expected {}", known.join(", ")));
                    }
                }
            }
        }
        let reason = "this is not a dynamic configuration of Traefik: it has no `http`, `tcp`, `udp` or `tls`";
        if is_dynamic { Ok(keys) } else { Err(reason.to_owned()) }
    }

    fn define(&mut self, owner: [&str; 3], value: &Value) -> Result<(), String> {
        let place = owner.join(".");
        match self.defined.insert(place.to_ascii_lowercase(), place.clone()) {
            None => members(&place, value)?.try_for_each(|(option, value)| self.add(owner, option, value)),
            Some(first) if first == place => {
                self.ignored.push((place, "is defined twice, and the first definition counts"));
                Ok(())
            }
            Some(first) => Err(format!("{first} and {place} differ only in capitals, which Roo ignores: rename one")),
        }
    }

    fn add(&mut self, owner: [&str; 3], option: &str, value: &Value) -> Result<(), String> {
        let name = format!("{}.{option}", owner.join("."));
        if self.all.len() == KEYS_MAX || name.len() > NAME_BYTES_MAX {
            return Err(format!(
                "the files have more than {KEYS_MAX} values, or a key of more than {NAME_BYTES_MAX} bytes"
            ));
        }
        let lower = option.to_ascii_lowercase();
        let value = match value {
            Value::Object(members) if !members.is_empty() => {
                return members.iter().try_for_each(|(key, value)| self.add(owner, &format!("{option}.{key}"), value));
            }
            Value::Array(items) if !items.is_empty() => {
                let mut items = items.iter().enumerate();
                return items.try_for_each(|(place, value)| self.add(owner, &format!("{option}[{place}]"), value));
            }
            // Without this key, `inFlightReq` counts by host.
            Value::Object(_) if lower == "inflightreq.sourcecriterion.ipstrategy" => "true".to_owned(),
            Value::Null | Value::Object(_) if OPTIONAL.iter().any(|end| lower.ends_with(end)) => return Ok(()),
            // `tls: {}` and `compress: {}` switch something on.
            Value::Object(_) => "true".to_owned(),
            Value::Null | Value::Array(_) => String::new(),
            Value::String(text) => text.trim().to_owned(),
            other => other.to_string(),
        };
        let [protocol, section, own] = owner.map(str::to_ascii_lowercase);
        self.all.push(Key { parts: [protocol, section, own, lower], name, value });
        Ok(())
    }
}

fn members<'v>(place: &str, value: &'v Value) -> Result<impl Iterator<Item = (&'v str, &'v Value)> + use<'v>, String> {
    let members: Option<&Map<String, Value>> = value.as_object();
    if members.is_none() && !value.is_null() {
        return Err(format!("{place} must be a mapping: check the indentation"));
    }
    Ok(members.into_iter().flatten().map(|(name, value)| (name.as_str(), value)))
}
