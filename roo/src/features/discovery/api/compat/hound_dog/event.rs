//! `POST /etcd/event`: sends an event to the subscribers of some services, or to all.

use axum::body::Body;
use axum::extract::State;
use axum::http::StatusCode;
use roo_discovery::registry::Event;
use serde_json::Value;

use super::wire;
use crate::api::{ApiError, Rights};
use crate::features::discovery::api::compat::model::NewEvent;
use crate::features::discovery::api::compat::{Compat, EVENT_BYTES_MAX, check_publish};
use crate::input::{self, json};

pub(super) async fn publish(State(compat): State<Compat>, rights: Rights, body: Body) -> Result<(), ApiError> {
    let event = parse(&compat.transit.receive(body, "an event", EVENT_BYTES_MAX).await?)?;
    check_publish(&rights, &event)?;
    let published = compat.dialects.registry.publish(event).await;
    published.map_err(|error| ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, "internal", error))
}

fn parse(body: &[u8]) -> Result<Event, ApiError> {
    let invalid = |error: String| {
        ApiError::bad_request("bad-body", format!("invalid event: {error}"))
            .hint(r#"for example {"event_type":"reload","event_body":"v2","services":["shop"]}"#)
    };
    let request: NewEvent = json::parse(body).map_err(|error| invalid(error.to_string()))?;
    let is_broadcast = match &request.broadcast {
        Value::Null => request.services.is_none(),
        Value::Number(number) => number.as_i64() != Some(0),
        Value::String(text) => input::boolean(text).map_err(invalid)?,
        other => other.as_bool().ok_or_else(|| invalid("`broadcast` must be true or false".to_owned()))?,
    };
    let services = wire::services(request.services.iter().flatten().map(String::as_str))?;
    if !is_broadcast && services.is_empty() {
        return Err(invalid("it has no recipients: list `services`, or set `broadcast` to true".to_owned()));
    }
    let event_body = match request.event_body {
        Value::String(text) => text,
        other => other.to_string(),
    };
    Ok(Event::new(request.event_type, event_body, (!is_broadcast).then_some(services)))
}
