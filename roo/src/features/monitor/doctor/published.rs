//! Ports that a node listens on, but that its Swarm service does not publish.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use crate::features::monitor::Monitor;
use crate::features::monitor::finding::{Finding, Severity};

const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// A port that clients outside the swarm cannot reach.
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

    pub(in crate::features::monitor) fn finding(self) -> Finding {
        Finding::new("port", self.severity, self.message, self.fix).about(self.address)
    }
}

/// Asks Docker until it has said which ports this task has.
pub(super) async fn read(monitor: Arc<Monitor>) {
    let Some(docker) = &monitor.settings.docker else { return };
    loop {
        match roo_docker::publication(docker.host.as_deref(), docker.tls.as_ref()).await {
            Ok(Some(publication)) => return drop(monitor.settings.publication.set(publication)),
            Ok(None) => return,
            Err(error) => tracing::debug!(%error, "cannot read the published ports; retrying"),
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

impl Monitor {
    /// The listeners and route ports of this node that are not published. Empty outside a Swarm service.
    pub(crate) fn unpublished_ports(&self) -> Vec<UnpublishedPort> {
        let Some(publication) = self.settings.publication.get() else { return Vec::new() };
        let listeners = self.settings.listeners.iter().filter(|(name, _)| ["http", "https", "http3"].contains(name));
        let listeners = listeners.map(|&(name, address)| (name, address, false));
        let ports = self.route_ports().into_iter().map(|(name, address)| (name, address, true));

        let mut found: Vec<UnpublishedPort> = Vec::new();
        for (listener, address, is_of_route) in listeners.chain(ports) {
            let port = address.port();
            let protocol = if matches!(listener, "http3" | "udp") { "udp" } else { "tcp" };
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
            let service = publication.service();
            let public_port = public_port.unwrap_or(port);
            // Docker keeps one entry for each port number when it merges stack files.
            let lasting = match user {
                "HTTP/3" => "deploy with the stack file that has the ports as the last one",
                _ => "add the port to the stack file",
            };

            found.push(UnpublishedPort {
                listener,
                address,
                // Other ports, and a service that publishes none, may be meant for the overlay network alone.
                severity: Severity::error_if(user == "HTTPS" && !publication.is_empty()),
                message: format!("service {service} does not publish port {port}/{protocol}, which {user} needs"),
                fix: format!(
                    "run `docker service update --publish-add \
                     published={public_port},target={port},protocol={protocol},mode=host {service}`, and {lasting}"
                ),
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
