//! What every write of a route through the API goes through: validation, encryption and attribution.

use std::borrow::Cow;

use axum::body::Bytes;
use axum::http::StatusCode;
use roo_kv::{Key, Op, ReadLevel, Revision, SealError};
use roo_proxy::{RouteDocument, RuleKey, fields};

use crate::api::{Api, ApiError, Rights};
use crate::features::routes::history::{self, Author};
use crate::features::routes::{self, Invalid, level, secrets, value};
use crate::input::text;
use crate::model::ErrorDetails;
use crate::store::keys;

/// The value to store for a write to `key`. Other keys than routes keep their value, and so does a route without secrets
/// that is in UTF-8.
pub(crate) async fn prepare(api: &Api, rights: &Rights, key: &Key, value: Bytes) -> Result<Bytes, ApiError> {
    let Some(rule) = keys::rule_of(key.as_str()) else { return Ok(value) };
    let (route, value) = validate(api, rights, &rule, value).await?;
    stored_value(api, key, &route, value)
}

/// As [`prepare`], with the memory that the route's regular expressions take on every node.
pub(crate) async fn prepare_measured(
    api: &Api,
    rights: &Rights,
    key: &Key,
    value: Bytes,
) -> Result<(Bytes, usize), ApiError> {
    let Some(rule) = keys::rule_of(key.as_str()) else { return Ok((value, 0)) };
    let (route, value) = validate(api, rights, &rule, value).await?;
    let (_, regex_bytes) = RouteDocument::parse_measured(&value);
    Ok((stored_value(api, key, &route, value)?, regex_bytes))
}

fn stored_value(api: &Api, key: &Key, route: &RouteDocument, text: Bytes) -> Result<Bytes, ApiError> {
    if route.has_secrets() { Ok(value::encode(&api.vault, key, route)?) } else { Ok(text) }
}

/// The route that a write of `value` would store, and its text.
pub(crate) async fn validate(
    api: &Api,
    rights: &Rights,
    rule: &RuleKey,
    mut value: Bytes,
) -> Result<(RouteDocument, Bytes), ApiError> {
    if let Some(reason) = api.routes.state().reserved(rule) {
        return Err(ApiError::new(StatusCode::CONFLICT, "reserved-host", reason).hint("use another host name"));
    }
    let decoded = text::decode(&value).ok().filter(|text| text.as_bytes() != value.trim_ascii_end());
    if let Some(text) = decoded.filter(|_| RouteDocument::parse_new(&value).is_err()).map(Cow::into_owned) {
        value = text.into();
    }
    if let Some(mut document) = secrets::with_placeholders(&value) {
        let key = keys::rule(rule);
        let entry = api.store.get(&key, ReadLevel::Linearizable).await?;
        let stored = entry.and_then(|entry| value::decode(&api.vault, &key, &entry.value).ok());
        secrets::fill(&mut document, stored.as_ref().map(value::document).unwrap_or_default()).map_err(bad_route)?;
        value = document.to_string().into();
    }
    let route = check(rights, rule, &value)?;
    require(api, level::needed(rule, &route))?;
    super::policies::check_new_user(&api.routes.state(), rule, &route)?;
    Ok((route, value))
}

fn check(rights: &Rights, rule: &RuleKey, value: &[u8]) -> Result<RouteDocument, ApiError> {
    let route = routes::validate(rule, value)?;
    if route.source.as_deref().is_some_and(value::is_from_labels) {
        return Err(bad_route("`source` says that a label wrote this route")
            .hint("leave `source` out: Roo removes routes from labels when their service is gone"));
    }
    // Such a route leads where no other may.
    if !route.allow_addresses.is_empty() {
        rights.check_allow_addresses()?;
    }
    if route.bans_clients() {
        rights.check_ban_settings()?;
    }
    Ok(route)
}

pub(crate) fn require_level(api: &Api) -> Result<(), ApiError> {
    require(api, 2)
}

pub(crate) fn require(api: &Api, level: u8) -> Result<(), ApiError> {
    let outcome = if level > 1 { api.store.require_feature_level(level) } else { Ok(()) };
    outcome.map_err(|error| ApiError::new(StatusCode::CONFLICT, "feature-level", error.to_string()))
}

/// Appends the operation that tells the history who is writing, if `ops` change a route. Its result comes last.
pub(crate) fn attribute(api: &Api, rights: &Rights, via: &str, ops: &mut Vec<Op>) {
    let changes_route = |op: &Op| match op {
        Op::Put { key, .. } | Op::Delete { key } => key.as_str().starts_with(keys::ROUTE_PREFIX),
        Op::DeletePrefix { prefix } => prefix.starts_with(keys::ROUTE_PREFIX),
        Op::Get { .. } | Op::GetPrefix { .. } => false,
    };
    if ops.iter().any(changes_route) && level::check(&api.store).is_ok() {
        ops.push(author(rights, via).to_op());
    }
}

pub(crate) fn author(rights: &Rights, via: &str) -> Author {
    Author {
        by: Some(rights.name().to_owned()),
        address: rights.address.map(|address| address.to_string()),
        via: Some(via.to_owned()),
        time: Some(history::now()),
    }
}

/// The warnings about the routes among `written`, which were written at `revision`.
pub(crate) async fn warnings(api: &Api, rights: &Rights, written: &[&Key], revision: Revision) -> Vec<String> {
    let mut warnings = Vec::new();
    for key in written {
        let Some(rule) = keys::rule_of(key.as_str()) else { continue };
        let state = api.routes.state_after(key, revision).await;
        let files = state.table.document(&rule).and_then(|route| crate::features::sites::api::warning(api, route));
        warnings.extend(files.map(|warning| format!("route {rule} {warning}")));
        for warning in state.warnings(&rule, |key| rights.may_read(key.as_str())) {
            if !warnings.contains(&warning) {
                warnings.push(warning);
            }
        }
    }
    warnings
}

fn bad_route(error: impl ToString) -> ApiError {
    ApiError::bad_request("bad-route", error.to_string())
}

impl From<Invalid> for ApiError {
    fn from(invalid: Invalid) -> Self {
        invalid_document("bad-route", invalid)
    }
}

/// The error for an invalid route or policy, with its field.
pub(crate) fn invalid_document(code: &'static str, Invalid { field, message, hint }: Invalid) -> ApiError {
    let field = field.filter(|path| path.split(['.', '[']).next().and_then(fields::get).is_some());
    let error = ApiError::bad_request(code, message).details(ErrorDetails { field, ..ErrorDetails::default() });
    hint.into_iter().fold(error, |error, hint| error.hint(hint))
}

impl From<SealError> for ApiError {
    fn from(error: SealError) -> Self {
        Self::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", format!("cannot encrypt the value: {error}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::Scope;

    fn refusal(rights: &Rights, rule: &str, value: &str) -> Option<&'static str> {
        check(rights, &rule.parse().expect("a rule"), value.as_bytes()).err().map(|error| error.code)
    }

    #[test]
    fn allow_addresses_is_for_administrators() {
        let exempt = r#"{"to": "http://a", "allow_addresses": ["169.254.0.0/16"]}"#;
        let writer = Rights::within("ci", Scope::All, Scope::All);
        assert_eq!(refusal(&writer, "a.example:http", exempt), Some("not-allowed"));
        assert_eq!(refusal(&writer, "a.example:http", r#"{"to": "http://a"}"#), None);
        assert_eq!(refusal(&Rights::all("ops"), "a.example:http", exempt), None);
    }

    #[test]
    fn tls_settings_belong_to_the_root_rule_of_an_https_origin() {
        for field in [r#""client_tls": {"min_version": "1.3"}"#, r#""certificate_key": "p384""#] {
            let value = format!(r#"{{"to": "http://a", {field}}}"#);
            let rules = ["a.example:https", "a.example:http", "a.example:https/api/", "a.example:https/;beta"];
            let refused = rules.map(|rule| refusal(&Rights::root(), rule, &value).is_some());
            assert_eq!(refused, [false, true, true, true], "{field}");
        }
    }
}
