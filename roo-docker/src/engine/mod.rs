//! The Docker engine, as far as Roo asks it. The only module that names bollard.
//!
//! Except for those in `scaling`, all calls are GET on `/events`, `/services`, `/tasks`, `/images/<name>/json`, `/containers/json`,
//! `/containers/<id>/json`, `/networks/<id>`, `/volumes` and `/_ping`, so a read-only socket is enough.

pub(crate) mod machines;
pub(crate) mod model;
pub(crate) mod published;
pub(crate) mod scaling;
pub(crate) mod tls;
pub(crate) mod transport;
pub(crate) mod updates;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::Path;
use std::time::Duration;

use bollard::errors::Error as BollardError;
use bollard::query_parameters::{
    EventsOptionsBuilder, InspectImageOptions, InspectNetworkOptionsBuilder, ListTasksOptionsBuilder,
};
use bollard::{API_DEFAULT_VERSION, BollardRequest, Docker, models};
use futures_util::future::BoxFuture;
use futures_util::{Stream, StreamExt};
use roo_util::with_sources;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::timeout;

use crate::engine::model::task::Listed;
use crate::engine::model::{ContainerEvent, Endpoint, OwnContainer, OwnService, container};
use crate::engine::tls::{Tls, TlsError};
use crate::engine::transport::{Transport, TransportError};
use crate::engine::updates::UpdateStatus;
use crate::labels::description::{Description, fingerprint};
use crate::snapshot::Exposed;

/// Why the engine told us nothing.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EngineError {
    #[error("--docker-host is '{host}': write unix:///path, tcp://host:port, http://host:port or https://host:port")]
    Host { host: String },
    #[error("no Docker socket at {path}: start Docker, mount the socket, or set --docker-host")]
    NoSocket { path: String },
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error("cannot list services because the Docker daemon is not a swarm manager: {message}")]
    NotManager { message: String },
    #[error("the Docker daemon refused to {call} with status {status}: {message}")]
    Refused { call: &'static str, status: u16, message: String },
    #[error("the Docker daemon did not {call} within {} s", .after.as_secs_f32())]
    Timeout { call: &'static str, after: Duration },
    #[error("the Docker daemon closed the event stream")]
    EventsEnded,
    #[error("the Docker daemon at {host} did not {call}: {reason}")]
    Failed { host: String, call: &'static str, reason: String },
}

/// A client of one engine. Connects per call; holds nothing open but event streams.
pub(crate) struct Engine {
    docker: Docker,
    transport: Transport,
    host: String,
}

/// Which tasks are asked for.
#[derive(Debug)]
pub(crate) enum Which<'a> {
    /// Those that shall run, of these services at least; or of all.
    Wanted(Option<&'a BTreeSet<String>>),
    /// These, whatever shall become of them.
    Ids(&'a [&'a str]),
    /// All current and past tasks of these services.
    History(&'a BTreeSet<String>),
}

/// The services of a swarm. The maps are by their ids.
#[derive(Clone, Default)]
pub(crate) struct ListedServices {
    pub(crate) descriptions: Vec<Description>,
    pub(crate) statuses: BTreeMap<String, UpdateStatus>,
    /// The image that a new task would run.
    pub(crate) next_images: BTreeMap<String, String>,
    /// A fingerprint of the spec without its labels. Swarm changes no task while it stays the same.
    pub(crate) task_specs: BTreeMap<String, u64>,
}

impl Engine {
    /// Prepares to talk to `host` (see [`crate::Config::host`]), by TLS if it is given or asked for. Looks for the socket
    /// file and reads those of TLS, nothing more.
    pub(crate) fn connect(host: Option<&str>, tls: Option<&Tls>) -> Result<Self, EngineError> {
        let host = host.unwrap_or(DEFAULT_SOCKET);
        let transport = if let Some(path) = socket_path(host) {
            if !Path::new(path).exists() {
                return Err(EngineError::NoSocket { path: path.into() });
            }
            Transport::unix(path)
        } else if let Some((authority, is_tls)) = tcp_authority(host) {
            let systems = is_tls.then(Tls::default);
            Transport::tcp(authority, tls.or(systems.as_ref()))?
        } else {
            return Err(EngineError::Host { host: host.into() });
        };
        let carry = {
            let transport = transport.clone();
            move |request: BollardRequest| {
                let transport = transport.clone();
                let path = request.uri().path_and_query().map(ToString::to_string).unwrap_or_default();
                // bollard prefixes its own API version, which an older daemon would refuse.
                let path = path.replacen(&format!("/v{API_DEFAULT_VERSION}/"), "/", 1);
                async move { transport.send(&path).await.map_err(|error| BollardError::IOError { err: error.into_io() }) }
            }
        };
        let seconds = CALL_TIMEOUT.as_secs();
        match Docker::connect_with_custom_transport(carry, Some("http://docker"), seconds, API_DEFAULT_VERSION) {
            Ok(docker) => Ok(Self { docker, transport, host: host.to_owned() }),
            Err(error) => Err(refine(host, "answer", error)),
        }
    }

    /// The services with these IDs, or all of the swarm. Bounded by [`CALL_TIMEOUT`]; may be dropped at any time.
    pub(crate) async fn services(&self, ids: Option<&BTreeSet<String>>) -> Result<ListedServices, EngineError> {
        let ids = ids.map(|ids| Vec::from_iter(ids.iter().map(String::as_str)));
        let query = ids.map(|ids| format!("?filters={}", Which::Ids(&ids).filters())).unwrap_or_default();

        // Each is read for itself: one that is odd must not hide the others.
        let listed: Vec<Value> =
            self.get("list services", &format!("/services{query}")).await.map_err(|error| self.without_swarm(error))?;
        let status = |service: &Value| Some((service["ID"].as_str()?.to_owned(), UpdateStatus::of(service)?));
        let image = |service: &Value| {
            let image = model::task::TaskImage::from(service["Spec"]["TaskTemplate"].clone());
            Some((service["ID"].as_str()?.to_owned(), image.0))
        };
        let task_spec = |service: &Value| {
            let mut spec = service["Spec"].clone();
            spec.as_object_mut()?.remove("Labels");
            Some((service["ID"].as_str()?.to_owned(), fingerprint(&spec)))
        };
        Ok(ListedServices {
            descriptions: listed.iter().filter_map(Description::of).collect(),
            statuses: listed.iter().filter_map(status).collect(),
            next_images: listed.iter().filter_map(image).collect(),
            task_specs: listed.iter().filter_map(task_spec).collect(),
        })
    }

    /// Tasks of the swarm. Bounded by [`CALL_TIMEOUT`]; may be dropped at any time.
    pub(crate) async fn tasks(&self, which: &Which<'_>) -> Result<Vec<Listed>, EngineError> {
        self.get("list tasks", &format!("/tasks?filters={}", which.filters())).await
    }

    /// The containers of this engine, stopped ones too. As [`tasks`](Self::tasks).
    pub(crate) async fn containers(&self) -> Result<Vec<container::Listed>, EngineError> {
        match self.get("list containers", "/containers/json?all=true").await {
            // A socket proxy may allow only the plain list.
            Err(EngineError::Refused { status: 403, .. }) => self.get("list containers", "/containers/json").await,
            listed => listed,
        }
    }

    pub(crate) async fn container_json(&self, id: &str) -> Result<Value, EngineError> {
        self.get("inspect a container", &format!("/containers/{id}/json")).await
    }

    /// The containers of this engine with all their fields, stopped ones too.
    pub(crate) async fn containers_json(&self) -> Result<Vec<Value>, EngineError> {
        self.get("list containers", "/containers/json?all=true").await
    }

    pub(crate) async fn volumes_json(&self) -> Result<Vec<Value>, EngineError> {
        let listed: Value = self.get("list volumes", "/volumes").await?;
        Ok(listed["Volumes"].as_array().cloned().unwrap_or_default())
    }

    /// Known after the first call.
    pub(crate) fn is_podman(&self) -> bool {
        self.transport.is_podman()
    }

    /// Podman has no swarm, and refuses the calls for one as unknown. It closes a stream of swarm events at once.
    pub(crate) fn without_swarm(&self, error: EngineError) -> EngineError {
        match error {
            EngineError::Refused { .. } | EngineError::EventsEnded if self.is_podman() => {
                EngineError::NotManager { message: "Podman has no swarm mode".to_owned() }
            }
            error => error,
        }
    }

    async fn get<T: DeserializeOwned>(&self, call: &'static str, path: &str) -> Result<T, EngineError> {
        let answer = match timeout(CALL_TIMEOUT, self.transport.get(path)).await {
            Err(_) => return Err(EngineError::Timeout { call, after: CALL_TIMEOUT }),
            Ok(answer) => answer.map_err(|error| self.failed(call, error))?,
        };
        serde_json::from_slice(&answer).map_err(|error| self.failed(call, TransportError::Answer(error.to_string())))
    }

    fn failed(&self, call: &'static str, error: TransportError) -> EngineError {
        match error {
            TransportError::Refused { message, .. } if message.contains(NOT_A_MANAGER) => {
                EngineError::NotManager { message }
            }
            TransportError::Refused { status, message } => EngineError::Refused { call, status, message },
            other => EngineError::Failed { host: self.host.clone(), call, reason: other.to_string() },
        }
    }

    /// The TCP ports that an image exposes. A failure is part of the answer: it concerns this image alone.
    /// Bounded by [`IMAGE_TIMEOUT`]; may be dropped at any time.
    pub(crate) async fn exposed(&self, image: &str) -> Exposed {
        match self.inspect_image(image).await {
            Ok(inspected) => {
                let ports = inspected.config.and_then(|config| config.exposed_ports);
                Exposed::Ports(exposed_ports(&ports.unwrap_or_default()))
            }
            Err(EngineError::Refused { status: 404, .. }) => Exposed::Unknown(format!(
                "its image {image} is not on this manager and no other node has reported it, so its exposed ports are unknown"
            )),
            Err(error) => {
                Exposed::Unknown(format!("the exposed ports of its image {image} are unknown because {error}"))
            }
        }
    }

    /// A container with what makes it a task; `None`: the engine has no such container.
    pub(crate) async fn container(&self, id: &str) -> Result<Option<OwnContainer>, EngineError> {
        match self.inspect_container(id).await {
            Ok(container) => Ok(Some(own_container(container))),
            Err(EngineError::Refused { status: 404, .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// The variables of a container that configure another proxy; none if it is gone.
    pub(crate) async fn environment(&self, id: &str) -> Result<BTreeMap<String, String>, EngineError> {
        let entries = match self.inspect_container(id).await {
            Ok(container) => container.config.and_then(|config| config.env).unwrap_or_default(),
            Err(EngineError::Refused { status: 404, .. }) => Vec::new(),
            Err(error) => return Err(error),
        };
        Ok(crate::labels::description::environment(entries.iter().map(String::as_str)))
    }

    /// The endpoints of a service's tasks on a network, as this engine heard of them from the others.
    pub(crate) async fn endpoints(&self, network: &str, service: &str) -> Result<Vec<Endpoint>, EngineError> {
        Ok(task_endpoints(self.inspect_network(network, true).await?, service))
    }

    /// Whether a network ends at its machine.
    pub(crate) async fn is_bridge(&self, network: &str) -> Result<bool, EngineError> {
        Ok(self.inspect_network(network, false).await?.driver.as_deref() == Some("bridge"))
    }

    /// How many tasks of a service are meant to run.
    pub(crate) async fn meant_tasks(&self, service: &str) -> Result<usize, EngineError> {
        Ok(places(self.tasks_of(service).await?))
    }

    /// The nodes on which a task of a service is meant to run.
    pub(crate) async fn wanted_nodes(&self, service: &str) -> Result<BTreeSet<String>, EngineError> {
        Ok(self.tasks_of(service).await?.into_iter().filter(is_meant).filter_map(|task| task.node_id).collect())
    }

    /// The Swarm nodes that run, are to run or have run a task of a service, with the addresses of their current tasks.
    pub(crate) async fn machines(&self, service: &str) -> Result<machines::Machines, EngineError> {
        Ok(machines::of(self.tasks(&Which::History(&[service.to_owned()].into())).await?))
    }

    fn tasks_of(&self, service: &str) -> Call<'_, Vec<models::Task>> {
        let filters = HashMap::from([("service", vec![service.to_owned()])]);
        let list = self.docker.list_tasks(Some(ListTasksOptionsBuilder::new().filters(&filters).build()));
        self.bounded("list tasks", CALL_TIMEOUT, list)
    }

    fn inspect_container<'a>(&'a self, id: &'a str) -> Call<'a, models::ContainerInspectResponse> {
        self.bounded("inspect a container", CALL_TIMEOUT, self.docker.inspect_container(id, None))
    }

    fn inspect_image<'a>(&'a self, image: &'a str) -> Call<'a, models::ImageInspect> {
        self.bounded("inspect an image", IMAGE_TIMEOUT, self.docker.inspect_image(image, None::<InspectImageOptions>))
    }

    fn inspect_network<'a>(&'a self, network: &'a str, is_verbose: bool) -> Call<'a, models::NetworkInspect> {
        let options = is_verbose.then(|| InspectNetworkOptionsBuilder::new().verbose(true).build());
        self.bounded("inspect a network", CALL_TIMEOUT, self.docker.inspect_network(network, options))
    }

    /// For each change of a service its ID, and `None` for that of a node. Ends with the connection or at the first undecodable
    /// event.
    pub(crate) fn events(&self) -> impl Stream<Item = Result<Option<String>, EngineError>> {
        let only = |value: &str| vec![value.to_owned()];
        let kinds = vec!["service".to_owned(), "node".to_owned()];
        let filters = HashMap::from([("scope", only("swarm")), ("type", kinds)]);
        let options = EventsOptionsBuilder::new().filters(&filters).build();
        let refined = |error| self.without_swarm(refine(&self.host, "send events", error));
        self.docker.events(Some(options)).map(move |event| event.map(service_of).map_err(refined))
    }

    /// What happens to containers of this engine, and in which networks they are. Ends as [`events`](Self::events) does.
    pub(crate) fn container_events(&self) -> impl Stream<Item = Result<ContainerEvent, EngineError>> {
        let list = |values: &[&str]| values.iter().map(|value| (*value).to_owned()).collect::<Vec<_>>();
        let actions = list(&[
            "start",
            "kill",
            "stop",
            "die",
            "pause",
            "unpause",
            "health_status",
            "connect",
            "disconnect",
            "create",
            "destroy",
            // Podman 4's filter needs its own names for `die` and `destroy`. It still reports the first as `die`.
            "died",
            "remove",
        ]);
        let filters = HashMap::from([("type", list(&["container", "network"])), ("event", actions)]);
        let options = EventsOptionsBuilder::new().filters(&filters).build();
        let refined = |error| refine(&self.host, "send events", error);
        self.docker.events(Some(options)).map(move |event| event.map(container_event).map_err(refined))
    }

    /// The signal that a container is asked to end with, if its image or somebody chose one. Bounded by
    /// [`CALL_TIMEOUT`]; may be dropped at any time.
    pub(crate) async fn stop_signal(&self, container: &str) -> Option<String> {
        self.inspect_container(container).await.ok()?.config?.stop_signal
    }

    /// Whether the daemon starts the container again after it fails.
    pub(crate) async fn has_restart_policy(&self, id: &str) -> Result<bool, EngineError> {
        let inspected = self.container_json(id).await?;
        Ok(matches!(inspected["HostConfig"]["RestartPolicy"]["Name"].as_str(), Some("always" | "unless-stopped")))
    }

    /// The path of the daemon's socket, unless it is reached by TCP.
    pub(crate) fn socket(host: Option<&str>) -> Option<&str> {
        socket_path(host.unwrap_or(DEFAULT_SOCKET))
    }

    /// Whether the daemon at `host` is reached by a Unix socket or on loopback.
    pub(crate) fn is_local(host: Option<&str>) -> bool {
        let is_loopback = |name: &str| name == "localhost" || name.starts_with("127.") || name == "[::1]";
        let url = host.and_then(|host| url::Url::parse(host).ok());
        Self::socket(host).is_some() || url.as_ref().and_then(url::Url::host_str).is_some_and(is_loopback)
    }

    /// Whether anybody is there: any answer within `limit` counts, a refusal too.
    pub(crate) fn ping(&self, limit: Duration) -> Call<'_, ()> {
        Box::pin(async move {
            match self.bounded("answer a ping", limit, self.docker.ping()).await {
                Ok(_) | Err(EngineError::Refused { .. }) => Ok(()),
                Err(error) => Err(error),
            }
        })
    }

    fn bounded<'a, T>(
        &'a self,
        call: &'static str,
        limit: Duration,
        answer: impl Future<Output = Result<T, BollardError>> + Send + 'a,
    ) -> Call<'a, T> {
        Box::pin(async move {
            match timeout(limit, answer).await {
                Ok(answer) => answer.map_err(|error| refine(&self.host, call, error)),
                Err(_) => Err(EngineError::Timeout { call, after: limit }),
            }
        })
    }
}

/// A call to the daemon. A future is compiled in each crate that polls it; boxed, bollard's are compiled only here.
type Call<'a, T> = BoxFuture<'a, Result<T, EngineError>>;

/// The path of a Unix socket, if `host` names one.
fn socket_path(host: &str) -> Option<&str> {
    host.strip_prefix("unix://").or_else(|| host.starts_with('/').then_some(host))
}

/// Where an engine on the network listens, if `host` names one, and whether it says that TLS is spoken there.
fn tcp_authority(host: &str) -> Option<(&str, bool)> {
    let (scheme, address) = host.split_once("://")?;
    let is_tls = match scheme {
        "tcp" | "http" => false,
        "https" => true,
        _ => return None,
    };
    (!address.trim_matches('/').is_empty()).then_some((address, is_tls))
}

impl Which<'_> {
    /// As the engine wants them: JSON in a query, whose only letters that need it are escaped.
    fn filters(&self) -> String {
        let filters = match self {
            // The engine looks each service up: beyond a few it is less work to be told of all.
            Self::Wanted(Some(services)) if services.len() <= SERVICES_NAMED_MAX => {
                serde_json::json!({ "desired-state": ["running"], "service": services })
            }
            Self::Wanted(_) => serde_json::json!({ "desired-state": ["running"] }),
            Self::History(services) => serde_json::json!({ "service": services }),
            Self::Ids(ids) => serde_json::json!({ "id": ids }),
        };
        url::form_urlencoded::byte_serialize(filters.to_string().as_bytes()).collect()
    }
}

/// bollard's error in our terms.
fn refine(host: &str, call: &'static str, error: BollardError) -> EngineError {
    match error {
        BollardError::DockerResponseServerError { status_code, message } => {
            // The engine has one status (503) for "no manager", "locked" and "no quorum"; the text tells.
            if message.contains(NOT_A_MANAGER) {
                EngineError::NotManager { message }
            } else {
                EngineError::Refused { call, status: status_code, message }
            }
        }
        BollardError::RequestTimeoutError => EngineError::Timeout { call, after: CALL_TIMEOUT },
        other => EngineError::Failed { host: host.to_owned(), call, reason: with_sources(&other) },
    }
}

fn service_of(event: models::EventMessage) -> Option<String> {
    event.actor?.id.filter(|id| event.typ == Some(models::EventMessageTypeEnum::SERVICE) && !id.is_empty())
}

fn container_event(event: models::EventMessage) -> ContainerEvent {
    let actor = event.actor.unwrap_or_default();
    ContainerEvent {
        container: actor.id.unwrap_or_default(),
        action: event.action.unwrap_or_default(),
        attributes: actor.attributes.unwrap_or_default(),
    }
}

/// The labels with which Swarm marks the container of a task.
const SERVICE_ID: &str = "com.docker.swarm.service.id";
const NODE_ID: &str = "com.docker.swarm.node.id";
const SERVICE_NAME: &str = "com.docker.swarm.service.name";

fn own_container(container: models::ContainerInspectResponse) -> OwnContainer {
    let mut labels = container.config.and_then(|config| config.labels).unwrap_or_default();
    let service = labels.remove(SERVICE_ID).zip(labels.remove(SERVICE_NAME)).map(|(id, name)| OwnService { id, name });
    let networks = container.network_settings.and_then(|settings| settings.networks).unwrap_or_default();
    let endpoints = networks
        .into_values()
        .filter_map(|network| Some((network.network_id?, endpoint(network.endpoint_id, network.ip_address)?)));
    OwnContainer { service, node: labels.remove(NODE_ID), endpoints: endpoints.collect() }
}

/// On how many nodes, or in how many slots, a task is to run now or as soon as the one before it has ended: while one takes
/// the place of another the number stays.
fn places(tasks: Vec<models::Task>) -> usize {
    let meant = tasks.into_iter().filter(is_meant);
    let places: BTreeSet<(Option<i64>, Option<String>)> =
        meant.map(|task| if task.slot.is_some() { (task.slot, None) } else { (None, task.node_id) }).collect();
    places.len()
}

/// Whether the desired state of a task is not a final one.
fn is_meant(task: &models::Task) -> bool {
    use models::TaskState::{COMPLETE, FAILED, ORPHANED, REJECTED, REMOVE, SHUTDOWN};
    !matches!(task.desired_state, Some(COMPLETE | FAILED | ORPHANED | REJECTED | REMOVE | SHUTDOWN))
}

/// The endpoints of a service's tasks; a form that this version does not know has none.
fn task_endpoints(network: models::NetworkInspect, service: &str) -> Vec<Endpoint> {
    let info = network.services.unwrap_or_default().remove(service).unwrap_or_default();
    let info: models::ServiceInfo = serde_json::from_value(info).unwrap_or_default();
    let tasks = info.tasks.unwrap_or_default().into_iter();
    tasks.filter_map(|task| endpoint(task.endpoint_id, task.endpoint_ip)).collect()
}

/// `None` while the endpoint has no address, or on a network without any.
fn endpoint(id: Option<String>, address: Option<String>) -> Option<Endpoint> {
    Some(Endpoint { id: id.filter(|id| !id.is_empty())?, address: address?.parse().ok()? })
}

/// Of texts such as `8080/tcp`; without a protocol it is TCP.
fn exposed_ports(texts: &[String]) -> Vec<u16> {
    let tcp = |text: &String| text.strip_suffix("/tcp").unwrap_or(text).parse().ok().filter(|port| *port != 0);
    let mut ports: Vec<u16> = texts.iter().filter_map(tcp).collect();
    ports.sort_unstable();
    ports.dedup();
    ports
}

/// Where Docker listens unless told otherwise.
const DEFAULT_SOCKET: &str = "/var/run/docker.sock";

/// How the engine says that it manages no swarm, under a status that means other things too.
const NOT_A_MANAGER: &str = "not a swarm manager";

/// Services that are named in a question about tasks.
pub(crate) const SERVICES_NAMED_MAX: usize = 20;

/// For a whole answer; listing thousands of services takes well under a second.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// For one image; services wait for it.
const IMAGE_TIMEOUT: Duration = Duration::from_secs(3);

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;

    use super::*;

    fn container(value: Value) -> OwnContainer {
        own_container(serde_json::from_value(value).unwrap())
    }

    #[test]
    fn a_task_is_known_by_the_labels_of_its_container() {
        let networks = json!({
            "forenet": { "NetworkID": "inz", "EndpointID": "3206", "IPAddress": "10.0.1.4" },
            "starting": { "NetworkID": "abc", "EndpointID": "", "IPAddress": "" },
        });
        let labels = json!({ "com.docker.swarm.service.id": "v15", "com.docker.swarm.service.name": "roo_roo" });
        let task = container(json!({ "Config": { "Labels": labels }, "NetworkSettings": { "Networks": networks } }));
        assert_eq!(task.service, Some(OwnService { id: "v15".to_owned(), name: "roo_roo".to_owned() }));
        let endpoint = Endpoint { id: "3206".to_owned(), address: [10, 0, 1, 4].into() };
        assert_eq!(task.endpoints, HashMap::from([("inz".to_owned(), endpoint)]));

        let plain = container(json!({ "Config": { "Labels": { "com.docker.swarm.service.name": "roo_roo" } } }));
        assert_eq!(plain.service, None);
        assert!(plain.endpoints.is_empty() && container(json!({})).service.is_none());
    }

    #[test]
    fn a_task_that_takes_the_place_of_another_is_not_one_more() {
        let task = |node: &str, slot: Option<u64>, desired: &str| json!({ "NodeID": node, "Slot": slot, "DesiredState": desired });
        let count = |tasks: Value| places(serde_json::from_value(tasks).unwrap());
        let global = [task("a", None, "running"), task("b", None, "shutdown"), task("b", None, "ready")];
        assert_eq!(count(json!(global)), 2);
        let replicated = [task("a", Some(1), "running"), task("a", Some(2), "running"), task("b", Some(2), "running")];
        assert_eq!(count(json!(replicated)), 2);
        assert_eq!(count(json!([task("a", None, "shutdown"), task("b", None, "remove")])), 0);
    }

    #[test]
    fn endpoints_are_those_of_the_service_alone() {
        let network = json!({ "Services": {
            "": { "VIP": "<nil>", "Tasks": [{ "Name": "intruder", "EndpointID": "f522", "EndpointIP": "10.0.1.9" }] },
            "roo_roo": { "VIP": "10.0.1.2", "Ports": [], "LocalLBIndex": 256, "Tasks": [
                { "Name": "roo_roo.4lk.7dc", "EndpointID": "3206", "EndpointIP": "10.0.1.4", "Info": { "Host IP": "10.99.0.11" } },
                { "Name": "roo_roo.zbr.mll", "EndpointID": "4f5e", "EndpointIP": "10.0.1.5" },
                { "Name": "roo_roo.zh4.isp", "EndpointIP": "10.0.1.6" },
            ] },
        } });
        let inspected: models::NetworkInspect = serde_json::from_value(network).unwrap();
        let endpoints = |service: &str| -> Vec<String> {
            task_endpoints(inspected.clone(), service).into_iter().map(|endpoint| endpoint.id).collect()
        };
        assert_eq!(endpoints("roo_roo"), ["3206", "4f5e"]);
        assert!(endpoints("other").is_empty());
        assert!(task_endpoints(models::NetworkInspect::default(), "roo_roo").is_empty());
    }
}
