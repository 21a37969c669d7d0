//! A route document as a flat list of settings, and the protections among them.

use std::collections::BTreeMap;

use roo_route::Route;
use roo_route::fields::{self, Field};
use roo_route::parse::PemBundle;
use roo_route::policy::NamedPolicy;
use serde_json::Value;
use x509_parser::prelude::{CertificateRevocationList, FromDer, Pem, X509Certificate};

use crate::cli::output;
use crate::features::routes::protections::Protections;
use crate::features::routes::{credentials, secrets, value};
use crate::input;

/// A route or a named policy in canonical form: settings that have their default value are absent.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Document {
    /// With placeholders for its secrets.
    pub(super) json: Value,
    /// Only to tell whether two documents are equal.
    secrets: Vec<String>,
    /// The settings by dotted name, such as `client_tls.ca`.
    pub(crate) settings: BTreeMap<String, Value>,
}

impl Document {
    /// `None` if `value` is neither a route nor a JSON object. A node of a later release may accept such an object.
    pub(super) fn parse(value: &[u8]) -> Option<Self> {
        let text = input::text::decode(value).ok()?;
        let new = Route::parse_new(text.as_bytes()).ok().map(|route| value::document(&route));
        new.or_else(|| Self::canonical(value)).map(Self::new)
    }

    /// The JSON of a stored route, with its secrets.
    pub(super) fn canonical(value: &[u8]) -> Option<Value> {
        let text = input::text::decode(value).ok()?;
        let text = Route::parse(text.as_bytes()).map_or(text, |route| route.to_json().into());
        serde_json::from_str(&text).ok().filter(Value::is_object)
    }

    /// As [`parse`](Self::parse), for a named policy.
    pub(crate) fn of_policy(text: &str) -> Option<Self> {
        let text = NamedPolicy::parse_new(text.as_bytes()).map_or_else(|_| text.to_owned(), |policy| policy.to_json());
        serde_json::from_str(&text).ok().filter(Value::is_object).map(Self::new)
    }

    pub(crate) fn new(mut json: Value) -> Self {
        let mut secrets = secrets::redact(&mut json);
        secrets.extend(credentials::redact(&mut json).into_values());
        let mut settings = BTreeMap::new();
        for (name, value) in json.as_object().into_iter().flatten() {
            flatten(name.clone(), value, &mut settings);
        }
        Self { json, secrets, settings }
    }

    /// Where requests go, for a report.
    pub(super) fn target(&self) -> String {
        match self.text("to") {
            to if !to.is_empty() => to,
            _ if !self.json["redirect"].is_null() => "a redirect".to_owned(),
            _ if !self.json["respond"].is_null() => "a fixed response".to_owned(),
            _ => "no destination".to_owned(),
        }
    }

    /// The URL of the first redirect.
    pub(super) fn redirect_url(&self) -> Option<&Value> {
        let redirects = self.json.get("redirect")?;
        let first = redirects.get(0).unwrap_or(redirects);
        Some(first.get("to").unwrap_or(first))
    }

    /// A line for each setting that `next` changes or drops, and for each option that it adds to a setting.
    pub(crate) fn differences_in(&self, next: &Self) -> Vec<String> {
        let mut lines = Vec::new();
        // The node decides on `scoped`.
        for (name, was) in self.settings.iter().filter(|(name, _)| *name != "scoped") {
            let now = next.in_any_form(name);
            let prefix = format!("{name}.");
            let options: Vec<&String> = next.settings.keys().filter(|option| option.starts_with(&prefix)).collect();

            // A switch that has options is on.
            let is_kept = now == Some(was) || *was == Value::Bool(true) && !options.is_empty();
            if is_kept {
                let added = options.into_iter().filter(|option| self.in_any_form(option).is_none());
                lines.extend(added.map(|option| format!("  added `{option}`")));
            } else {
                let action = if now.is_some() || !options.is_empty() { "changed" } else { "dropped" };
                lines.push(format!("  {action} `{name}` (was {})", self.text(name)));
            }
        }
        lines
    }

    /// The value of a setting, also if it is in its other form: `auth.forward` is short for `auth.forward.url`.
    fn in_any_form(&self, name: &str) -> Option<&Value> {
        let field = fields::get(name);
        let long = field.and_then(Field::shorthand);
        let short = field.and_then(Field::parent).filter(|parent| parent.shorthand() == field);
        self.settings.get(name).or_else(|| self.settings.get(long.or(short)?.path()))
    }

    /// A setting as one line of text; empty if it is absent.
    pub(crate) fn text(&self, name: &str) -> String {
        match self.settings.get(name) {
            Some(Value::String(pem)) if name.ends_with(".ca") => subjects(pem),
            Some(Value::String(pem)) if name.ends_with(".crl") => revocation_lists(pem),
            Some(Value::Array(to)) if matches!(name, "to" | "standby") => {
                to.iter().map(destination).collect::<Vec<_>>().join(" ")
            }
            Some(Value::String(text)) if name.ends_with("timeout") || name.contains("backoff") => readable(text),
            value => value.map(output::cell).unwrap_or_default(),
        }
    }

    /// Short names of what protects the route.
    pub(crate) fn protections(&self) -> Vec<String> {
        Protections(&self.json).names()
    }
}

fn flatten(name: String, value: &Value, settings: &mut BTreeMap<String, Value>) {
    match value.as_object().filter(|group| !group.is_empty()) {
        Some(group) => group.iter().for_each(|(part, value)| flatten(format!("{name}.{part}"), value, settings)),
        None => drop(settings.insert(name, value.clone())),
    }
}

fn destination(to: &Value) -> String {
    match to.get("weight") {
        Some(weight) => format!("{} (weight {weight})", output::cell(&to["url"])),
        None => output::cell(to),
    }
}

/// `1m30s` for the canonical `90000ms`.
fn readable(duration: &str) -> String {
    let parsed = input::duration(duration).ok().and_then(|duration| jiff::SignedDuration::try_from(duration).ok());
    parsed.map_or_else(|| duration.to_owned(), |duration| format!("{duration:#}").replace(' ', ""))
}

/// The subjects of the certificates in a PEM bundle.
fn subjects(pem: &str) -> String {
    let bundle = PemBundle::parse(pem).unwrap_or_default();
    let parsed = bundle.certificates.iter().filter_map(|der| X509Certificate::from_der(der).ok());
    parsed.map(|(_, certificate)| certificate.subject().to_string()).collect::<Vec<_>>().join("; ")
}

/// The issuer and the size of each list in a PEM text.
fn revocation_lists(pem: &str) -> String {
    let summary = |block: Pem| {
        let (_, list) = CertificateRevocationList::from_der(&block.contents).ok()?;
        Some(format!("{}: {} revoked", list.issuer(), list.iter_revoked_certificates().count()))
    };
    Pem::iter_from_buffer(pem.as_bytes()).map_while(Result::ok).filter_map(summary).collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn document(mut settings: Value) -> Document {
        settings["to"] = json!("https://a");
        assert!(Route::parse(settings.to_string().as_bytes()).is_ok(), "{settings}");
        Document::parse(settings.to_string().as_bytes()).expect("a document")
    }

    fn ca() -> String {
        rcgen::generate_simple_self_signed(["ca".to_owned()]).expect("a certificate").cert.pem()
    }

    #[test]
    fn protections_are_named() {
        for (settings, expected) in [
            (json!({ "client_tls": { "min_version": "1.2" }, "response_timeout": "5s" }), ""),
            (json!({ "client_tls": { "ca": ca(), "optional": false, "min_version": "1.3" } }), "mTLS,TLS1.3"),
            (json!({ "client_tls": { "ca": ca(), "optional": true } }), "optional-mTLS"),
            (json!({ "tls": { "client_certificate": "billing" } }), "upstream-mTLS"),
        ] {
            assert_eq!(document(settings).protections().join(","), expected);
        }
    }

    #[test]
    fn a_document_is_understood_in_every_encoding_and_with_unknown_fields() {
        for (name, bytes) in input::text::variants(r#"{"to": "http://a", "client_tls": {"min_version": "1.3"}}"#) {
            assert_eq!(Document::parse(&bytes).expect(name).protections(), ["TLS1.3"]);
        }
        let later = json!({ "to": "http://a", "later": 1, "client_tls": { "ca": ca() } }).to_string();
        assert_eq!(Document::parse(later.as_bytes()).expect("an object").protections(), ["mTLS"]);
    }
}
