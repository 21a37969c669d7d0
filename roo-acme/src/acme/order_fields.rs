//! Completes the orders of a CA that sends some fields only when it creates an order, as django-ca does. The ACME library
//! requires them in every response.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use http::Response;
use http::header::LOCATION;
use instant_acme::{Error, Problem};
use serde_json::{Map, Value};

const FIELDS: [&str; 3] = ["finalize", "authorizations", "identifiers"];
/// Far more than are in flight at once.
const ORDERS_MAX: usize = 256;

/// The URL and the first response of the latest orders.
#[derive(Default)]
pub(super) struct OrderFields(Mutex<VecDeque<(String, Map<String, Value>)>>);

impl OrderFields {
    /// `response` is that of a request to `url`. Anything but an order stays as it is.
    pub(super) fn complete(&self, url: &str, response: &mut Response<Bytes>) -> Result<(), Error> {
        let Ok(Value::Object(mut order)) = serde_json::from_slice::<Value>(response.body()) else { return Ok(()) };
        if !response.status().is_success() || !order.contains_key("status") {
            return Ok(());
        }

        let mut orders = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let first = orders.iter().find(|(own, first)| own == url || first["finalize"] == url).map(|it| it.1.clone());
        if FIELDS.iter().all(|field| order.contains_key(*field)) {
            let location = response.headers().get(LOCATION).and_then(|value| value.to_str().ok());
            if let (None, Some(location)) = (first, location) {
                orders.truncate(ORDERS_MAX - 1);
                orders.push_front((location.to_owned(), order));
            }
            return Ok(());
        }

        if let Some(first) = first {
            for field in FIELDS {
                order.entry(field).or_insert_with(|| first[field].clone());
            }
        } else if order.contains_key("finalize") || !order.contains_key("authorizations") {
            return Ok(());
        } else if order["status"] == "pending" || order["status"] == "ready" {
            // Another node has created it. The refusal makes this one create a new order.
            let detail = Some("it does not repeat the order's finalize URL".to_owned());
            return Err(Error::Api(Problem { r#type: None, detail, status: None, subproblems: Vec::new() }));
        } else {
            order.insert("finalize".to_owned(), Value::from(""));
        }

        *response.body_mut() = Bytes::from(Value::Object(order).to_string());
        Ok(())
    }
}
