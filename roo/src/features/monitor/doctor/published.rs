//! Ports that a node listens on, but that its container or Swarm service does not publish.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use roo_docker::{KinError, Publication};
use roo_route::ShellWord;
use roo_util::LogThrottle;

use crate::features::monitor::Monitor;
use crate::features::monitor::finding::{Finding, Severity};
use crate::model::check::Check;

const RETRY_INTERVAL: Duration = Duration::from_secs(5);
static FAILURE_LOG: LogThrottle = LogThrottle::new(Duration::from_hours(1));

/// A port that clients outside Docker cannot reach.
pub(crate) struct UnpublishedPort {
    /// `http`, `https`, `http3`, `tcp` or `udp`.
    pub(crate) listener: &'static str,
    pub(crate) address: SocketAddr,
    severity: Severity,
    message: String,
    fix: String,
}

impl UnpublishedPort {
    /// The problem and its fix in one line.
    pub(crate) fn error(&self) -> String {
        format!("{}; {}", self.message, self.fix)
    }

    /// The ID has no IP address, since Docker publishes a port for all addresses of the container.
    pub(crate) fn finding(&self) -> Finding {
        let port = format!("{}/{}", self.address.port(), protocol_of(self.listener));
        let id = Check::Port.finding_id(None, Some(&port));
        Finding::new(Check::Port, self.severity, &self.message, &self.fix).about(self.address).acceptable_as(id)
    }
}

/// Asks Docker until it has said which ports this container has, and which relays forward to them.
pub(in crate::features::monitor) async fn read(monitor: Arc<Monitor>) {
    loop {
        match monitor.read_publication().await {
            Ok(None) => return,
            Ok(Some(publication)) if publication.is_complete() => return,
            Err(error) if FAILURE_LOG.allows() => tracing::warn!(
                %error,
                "cannot read this container's published ports; until Docker answers, the gateway's address counts as Docker's relay"
            ),
            Ok(Some(_)) | Err(_) => {}
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

impl Monitor {
    /// Asks Docker for this container's ports, and keeps the answer. New ports need a new container, but `roo doctor` asks
    /// again, since a running container can join a network with IPv6.
    pub(super) async fn read_publication(&self) -> Result<Option<Publication>, KinError> {
        let Some(docker) = &self.settings.docker else { return Ok(None) };
        let publication = roo_docker::own_ports(docker.host.as_deref(), docker.tls.as_ref()).await?;

        self.set_relays(publication.as_ref());
        *self.settings.publication.lock() = publication.clone().filter(Publication::is_complete);
        Ok(publication)
    }

    /// The listeners and route ports of this node that are not published. Empty outside a container.
    pub(crate) fn unpublished_ports(&self) -> Vec<UnpublishedPort> {
        let Some(publication) = self.settings.publication.lock().clone() else { return Vec::new() };
        // Clients reach such a container in another way, such as a tunnel or a macvlan network.
        if !publication.is_task() && publication.is_empty() {
            return Vec::new();
        }

        let listeners =
            self.settings.listeners.iter().filter(|(name, address)| is_needed(&publication, name, address.port()));
        let listeners = listeners.map(|&(name, address)| (name, address, false));
        let ports = self.route_ports().into_iter().map(|(name, address)| (name, address, true));

        let mut found: Vec<UnpublishedPort> = Vec::new();
        for (listener, address, is_of_route) in listeners.chain(ports) {
            let port = address.port();
            let protocol = protocol_of(listener);
            let is_known = found.iter().any(|known| (known.listener, known.address.port()) == (listener, port));
            if is_known || address.ip().is_loopback() || publication.includes(port, protocol) {
                continue;
            }

            let (user, public_port) = match listener {
                _ if is_of_route => ("a route", None),
                "http" => ("HTTP", None),
                "https" => ("HTTPS", self.settings.published_https),
                _ => ("HTTP/3", self.settings.published_https),
            };
            let kind = if publication.is_task() { "service" } else { "container" };
            let name = publication.service();
            found.push(UnpublishedPort {
                listener,
                address,
                // Other ports, and a service that publishes none, may be meant for the overlay network alone.
                severity: Severity::error_if(user == "HTTPS" && !publication.is_empty()),
                message: format!("{kind} {name} does not publish port {port}/{protocol}, which {user} needs"),
                fix: publish_fix(&publication, listener, public_port.unwrap_or(port), port),
            });
        }
        found
    }

    /// The open ports that routes name.
    fn route_ports(&self) -> Vec<(&'static str, SocketAddr)> {
        let state = self.routes.state();
        let keys = || state.routes.keys().map(roo_kv::Key::as_str);
        let stream_keys: Vec<&str> = keys().filter(|key| key.contains(":tcp") || key.contains(":udp")).collect();
        // Dispatch opens ports too, for local clients.
        let streams = self.control.stream_ports().into_iter().filter(|port| {
            let part = format!(":{}:{}", port.address.port(), port.transport);
            port.error.is_none() && stream_keys.iter().any(|key| key.contains(&part))
        });
        // The public HTTPS port is forwarded to the HTTPS listener.
        let http = self.control.ports().open.clone();
        let http = http.into_iter().filter(|address| Some(address.port()) != self.settings.published_https);
        http.map(|address| ("tcp", address))
            .chain(streams.map(|port| (port.transport.as_str(), port.address)))
            .collect()
    }
}

fn protocol_of(listener: &str) -> &'static str {
    if matches!(listener, "http3" | "udp") { "udp" } else { "tcp" }
}

/// Whether a listener should be published. A Compose file leaves out HTTP or HTTPS on purpose, as behind another proxy.
fn is_needed(publication: &Publication, listener: &str, port: u16) -> bool {
    match listener {
        "http" | "https" => publication.is_task(),
        "http3" => publication.is_task() || publication.includes(port, "tcp"),
        _ => false,
    }
}

fn publish_fix(publication: &Publication, listener: &str, public_port: u16, port: u16) -> String {
    let protocol = protocol_of(listener);
    if !publication.is_task() {
        // Without the address, Docker would also publish it on IPv6, and might hide those clients.
        return format!(
            "add \"0.0.0.0:{public_port}:{port}/{protocol}\" to the container's `ports`, and run `docker compose up -d`; \
             if only other containers need the port, write 127.0.0.1 instead of 0.0.0.0"
        );
    }

    // Docker keeps one entry for each port number when it merges stack files.
    let lasting = match listener {
        "http3" => "deploy with the stack file that has the ports as the last one",
        _ => "add the port to the stack file",
    };
    format!(
        "run `docker service update --publish-add published={public_port},target={port},protocol={protocol},mode=host {}`, \
         and {lasting}",
        ShellWord(publication.service())
    )
}
