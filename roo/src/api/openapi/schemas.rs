//! The schemas of the document that are derived from Rust types.

use roo_discovery::lobby::Packet;
use roo_discovery::lobby::targets::TargetGroup;
use roo_proxy::fields;
use schemars::generate::SchemaSettings;
use schemars::transform::RecursiveTransform;
use schemars::{Schema, SchemaGenerator};
use serde_json::{Map, Value, json};

use crate::features::certs::model as certs;
use crate::features::cluster::model::{self as cluster, status};
use crate::features::discovery::api::compat::model as compat;
use crate::features::discovery::model as services;
use crate::features::monitor::doctor::Diagnosis;
use crate::features::monitor::finding::Findings;
use crate::features::monitor::model::{diagnostics, explain};
use crate::features::routes::apply::model as apply;
use crate::features::routes::model as routes;
use crate::model::{self, access, store, traffic};

/// Adds the schemas of types, and of the types that they contain, to a generator.
macro_rules! add {
    ($generator:expr, [$($body:ty),* $(,)?]) => { $($generator.subschema_for::<$body>();)* };
}

fn add_requests(generator: &mut SchemaGenerator) {
    add! { generator, [
        access::Login, access::NewSecret, access::NewToken, access::Password, access::Permission,
        access::PermissionCheck,
        apply::ApplyRequest,
        crate::features::bans::model::NewBan, model::domains::NewDomain,
        certs::Import, certs::KeyPair, certs::Revoke,
        cluster::Join, cluster::NodeRemoval, cluster::Rescue,
        compat::NewAddress, compat::NewEvent,
        services::Registration, services::StateChange,
        crate::features::sites::model::Manifest,
        store::NewLease, store::Transaction,
    ] }
}

fn add_responses(generator: &mut SchemaGenerator) {
    add! { generator, [
        model::Done, model::Error, model::Written,
        access::Caller, access::LockChange, access::PasswordHash, access::Revoked, access::RotationStatus, access::Token,
        access::TokenCreated,
        apply::Applied, apply::RouteExport,
        crate::features::bans::model::BanAdded, crate::features::bans::model::BanList, model::domains::DomainList,
        certs::Ca, certs::Certificate, certs::CertificateDeleted, certs::CertificateDetails, certs::ClientCertificate,
        certs::Exported, certs::Imported, certs::Requested, certs::RolledOver,
        cluster::Node, cluster::NodeDetails, cluster::Rescued, cluster::Restored, cluster::Upgraded,
        compat::ApiVersion, compat::Application, compat::Endpoints, compat::GossipError, compat::GossipRound, compat::Leader,
        compat::LobbyTargetGroup, compat::RegisteredAddress, compat::ServiceNames, Packet, TargetGroup,
        diagnostics::Connection, diagnostics::Upstream,
        explain::Explanation,
        routes::Pause, routes::PauseChanged, routes::Policy, routes::PolicyChanged, routes::PolicyDetails,
        routes::RolledBack, routes::Route, routes::RouteDetails, routes::RouteField, routes::Validation,
        routes::PolicyValidation, routes::Version,
        services::Registered, services::ServiceList,
        crate::features::sites::model::SiteList, crate::features::sites::model::SitePublished,
        status::Status,
        store::KeyChanged, store::KeyPage, store::LeasePage, store::LeaseState,
        store::TransactionResult, store::WatchEvent,
        traffic::RouteHealth, traffic::Traffic,
        crate::features::monitor::model::requests::LiveRequests, crate::features::monitor::model::requests::Top,
        Diagnosis, Findings,
    ] }
}

/// Each schema with the name of its type. A type that is in requests and in responses appears twice.
pub(super) fn derived() -> impl Iterator<Item = (String, Value)> {
    let settings = SchemaSettings::draft2020_12()
        .with(|settings| settings.definitions_path = "/components/schemas".into())
        .with_transform(RecursiveTransform(drop_number_format));
    let mut requests = settings.clone().for_deserialize().into_generator();
    let mut responses = settings.for_serialize().with_transform(RecursiveTransform(as_sent)).into_generator();
    add_requests(&mut requests);
    add_responses(&mut responses);
    requests.take_definitions(true).into_iter().chain(responses.take_definitions(true))
}

/// The schemas that come from the table of route fields.
pub(super) fn of_fields() -> Map<String, Value> {
    let mut schemas = fields::schemas();
    for (name, path) in [("Ejection", "ejection"), ("Maintenance", "maintenance")] {
        schemas.extend(fields::get(path).map(|field| (name.to_owned(), field.schema())));
    }
    let optional = json!({ "oneOf": [{ "$ref": "RouteDocument" }, { "type": "null" }] });
    schemas.insert("OptionalRouteDocument".to_owned(), optional);
    schemas
}

/// OpenAPI has no formats such as `uint64`.
fn drop_number_format(schema: &mut Schema) {
    if schema.get("format").and_then(Value::as_str).is_some_and(|format| format.starts_with("uint")) {
        schema.remove("format");
    }
}

/// In a response, an optional field is absent instead of null, and defaults only serve the CLI.
fn as_sent(schema: &mut Schema) {
    schema.remove("default");
    let required = schema.get("required").and_then(Value::as_array).cloned().unwrap_or_default();
    for (name, field) in schema.get_mut("properties").and_then(Value::as_object_mut).into_iter().flatten() {
        if let Some(field) = field.as_object_mut()
            && field.remove("x-nullable").is_none()
            && !required.contains(&json!(name))
        {
            drop_null(field);
        }
    }
}

fn drop_null(field: &mut Map<String, Value>) {
    if let Some(Value::Array(types)) = field.get("type")
        && let [only, null] = &types[..]
        && null == "null"
    {
        field.insert("type".to_owned(), only.clone());
    } else if let Some(Value::Array(choices)) = field.get("anyOf")
        && let [Value::Object(only), null] = &choices[..]
        && null["type"] == "null"
    {
        field.extend(only.clone());
        field.remove("anyOf");
    }
}
