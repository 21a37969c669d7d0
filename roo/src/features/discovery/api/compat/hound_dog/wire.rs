//! Hound Dog's messages and parameters.

use std::collections::BTreeSet;
use std::sync::Arc;

use roo_discovery::registry::{Cause, Notice, Snapshot};
use roo_discovery::{Instance, ServiceName, State};

use crate::api::ApiError;
use crate::features::discovery::api::compat::check_service_count;
use crate::features::discovery::api::compat::model::{Endpoint, SubscriberMessage};
use crate::features::discovery::protocol::encode;

/// The addresses of the instances that are up, sorted and unique. With `shown`, they are taken from that snapshot.
pub(super) fn endpoints<'a>(
    instances: impl Iterator<Item = &'a Arc<Instance>>,
    shown: Option<&Snapshot>,
) -> Vec<Endpoint> {
    let address = |instance: &Instance| shown.map_or_else(|| instance.address.clone(), |it| it.address_of(instance));
    let up = instances.filter(|instance| instance.state == State::Up);
    let addresses: BTreeSet<_> = up.map(|instance| address(instance)).collect();
    addresses.into_iter().map(|address| Endpoint { ip: address.host.to_string(), port: address.port }).collect()
}

/// The message for a subscriber. `shown` is the subscriber's own snapshot, if it gets other addresses than the notice has.
pub(super) fn message(notice: &Notice, shown: Option<&Snapshot>) -> String {
    let message = match notice {
        Notice::Service { gone, name, instances, .. } => {
            let kind = match gone {
                None => "PUT",
                Some(Cause::Expired) => "EXPIRE",
                Some(_) => "DELETE",
            };
            SubscriberMessage::Service {
                key_event: kind,
                event_type: kind,
                r#type: kind,
                service: name,
                services: endpoints(instances.iter(), shown),
            }
        }
        Notice::Event(event) => {
            SubscriberMessage::Event { event_type: &event.event_type, event_body: &event.event_body }
        }
        _ => unreachable!("only agents subscribe to all changes"),
    };
    encode(&message)
}

pub(super) fn service(name: &str) -> Result<ServiceName, ApiError> {
    name.trim().parse().map_err(invalid)
}

/// Parses service names. Each item may be a comma-separated list.
pub(super) fn services<'a>(lists: impl IntoIterator<Item = &'a str>) -> Result<BTreeSet<ServiceName>, ApiError> {
    let names = lists.into_iter().flat_map(|list| list.split(',')).filter(|name| !name.trim().is_empty());
    let services: BTreeSet<_> = names.map(service).collect::<Result<_, _>>()?;
    check_service_count(&services)?;
    Ok(services)
}

pub(super) fn invalid(error: impl ToString) -> ApiError {
    ApiError::bad_request("bad-query", error.to_string())
}
