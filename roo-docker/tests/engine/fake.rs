//! The mock Docker daemon with a directory of its own, and objects as a real daemon lists them.

use std::ops::Deref;

use roo_test_support::context::Context;
pub(crate) use roo_test_support::docker::{Answer, fits};
use roo_test_support::docker::{Daemon, State};
use serde_json::{Value, json};

pub(crate) struct FakeEngine {
    daemon: Daemon,
    _context: Context,
}

impl FakeEngine {
    /// A daemon with these services that does not listen yet. It announces no API version, and refuses writes.
    pub(crate) fn new(services: &Value) -> Self {
        let (context, services) = (Context::new(), services.as_array().unwrap().clone());
        let state = State { services, api_version: Some(""), is_read_only: true, ..State::default() };
        Self { daemon: Daemon::stopped(&context, "docker", state), _context: context }
    }

    pub(crate) fn started(services: &Value) -> Self {
        let engine = Self::new(services);
        engine.listen().unwrap();
        engine
    }
}

impl Deref for FakeEngine {
    type Target = Daemon;

    fn deref(&self) -> &Daemon {
        &self.daemon
    }
}

/// A service as the engine lists it, with labels on the service and on its containers.
pub(crate) fn service(name: &str, service_labels: &Value, container_labels: &Value) -> Value {
    json!({
        "ID": format!("id-{name}"),
        "Version": { "Index": 17 },
        "CreatedAt": "2024-05-01T10:00:00.123456789Z",
        "UpdatedAt": "2024-05-01T10:00:00.123456789Z",
        "Spec": {
            "Name": name,
            "Labels": service_labels,
            "TaskTemplate": {
                "ContainerSpec": { "Image": "x:latest", "Labels": container_labels, "Isolation": "default" },
                "ForceUpdate": 0,
                "Runtime": "container",
            },
            "Mode": { "Replicated": { "Replicas": 1 } },
            "EndpointSpec": {
                "Mode": "vip",
                "Ports": [
                    { "Protocol": "tcp", "TargetPort": 3000, "PublishMode": "host" },
                    { "Protocol": "udp", "TargetPort": 53, "PublishMode": "host" },
                ],
            },
        },
        "Endpoint": { "Spec": { "Mode": "vip" } },
    })
}

/// A service with the native label for this host.
pub(crate) fn site(name: &str, host: &str) -> Value {
    service(name, &json!({ "roo.host": host }), &json!({}))
}

/// A task of a service that [`site`] makes, in `forenet`.
pub(crate) fn task(id: &str, service: &str, state: &str, desired: &str, address: &str) -> Value {
    json!({
        "ID": id,
        "Version": { "Index": 21 },
        "CreatedAt": "2024-05-01T10:00:00.123456789Z",
        "Spec": { "ContainerSpec": { "Image": "x:latest" }, "Runtime": "teleport" },
        "ServiceID": format!("id-{service}"),
        "Slot": 1,
        "NodeID": "n1",
        "Status": { "Timestamp": "2024-05-01T10:00:00.123456789Z", "State": state, "ContainerStatus": null },
        "DesiredState": desired,
        "NetworksAttachments": [
            { "Network": { "ID": "ing", "Spec": { "Name": "ingress", "Ingress": true } }, "Addresses": ["10.0.0.9/24"] },
            { "Network": { "ID": "net", "Spec": { "Name": "forenet" } }, "Addresses": [format!("{address}/24")] },
        ],
    })
}

/// A container that `docker run` has started, with the native label for this host.
pub(crate) fn container(id: &str, name: &str, host: &str, address: &str) -> Value {
    json!({
        "Id": id,
        "Names": [format!("/{name}")],
        "Image": "x:latest",
        "Labels": { "roo.host": host },
        "State": "running",
        "Status": "Up 2 seconds",
        "Ports": [{ "PrivatePort": 80, "Type": "tcp" }],
        "NetworkSettings": { "Networks": { "forenet": { "IPAddress": address } } },
    })
}

/// An event of a container that is no task, as one line.
pub(crate) fn plain_event(action: &str, container: &str, name: &str) -> String {
    let actor = json!({ "ID": container, "Attributes": { "name": name, "image": "x:latest" } });
    let event =
        json!({ "Type": "container", "Action": action, "Actor": actor, "scope": "local", "time": 1, "timeNano": 1 });
    format!("{event}\n")
}

/// An event of the container of a task, as one line.
pub(crate) fn container_event(action: &str, container: &str, task: &str, signal: Option<&str>) -> String {
    let event = json!({
        "status": action,
        "id": container,
        "from": "x:latest",
        "Type": "container",
        "Action": action,
        "Actor": { "ID": container, "Attributes": {
            "com.docker.swarm.service.name": "a",
            "com.docker.swarm.task.id": task,
            "image": "x:latest",
            "signal": signal.unwrap_or_default(),
        } },
        "scope": "local",
        "time": 1_700_000_000,
        "timeNano": 1_700_000_000_000_000_000_i64,
    });
    format!("{event}\n")
}

/// A service with this image that publishes nothing.
pub(crate) fn unpublished(name: &str, labels: &Value, image: &str) -> Value {
    let mut service = service(name, labels, &json!({}));
    service["Spec"]["EndpointSpec"]["Ports"] = json!([]);
    service["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"] = json!(image);
    service
}

/// What the engine tells of an image that exposes these.
pub(crate) fn image(exposed: &[&str]) -> Answer {
    let ports: serde_json::Map<String, Value> = exposed.iter().map(|port| ((*port).to_owned(), json!({}))).collect();
    Answer::json(&json!({ "Id": "sha256:1", "Config": { "ExposedPorts": ports } }))
}

/// An event of a service, as one line.
pub(crate) fn event(action: &str) -> String {
    let event = json!({
        "Type": "service",
        "Action": action,
        "Actor": { "ID": "id-a", "Attributes": { "name": "a", "updatestate.new": "updating" } },
        "scope": "swarm",
        "time": 1_700_000_000,
        "timeNano": 1_700_000_000_000_000_000_i64,
    });
    format!("{event}\n")
}
