//! The proxies. Roo has its defaults. The peers have what they need for WebSockets and upstreams by TLS, and larger buffers.

use anyhow::Result;
use serde_json::json;

use super::service::{CHUNKED_PATH, DOWNLOAD_PATH, GRPC_PREFIX, Service, TLS_PREFIX, UPLOAD_PATH, WEBSOCKET_PATH};
use crate::certificate::Certificate;
use crate::haproxy::Buffers;
use crate::nginx::{LARGE_BUFFERS, PROXY_PASS};
use crate::options::Options;
use crate::peers::Peer;
use crate::proxy::{Front, HOST, Logs};
use crate::roo::Build;
use crate::support::context::Context;
use crate::{caddy, haproxy, nginx};

/// Starts Roo, and then the selected peers.
pub async fn start(
    options: &Options,
    context: &Context,
    service: &Service,
    certificate: &Certificate,
) -> Result<Vec<Front>> {
    let Service { plain, tls, .. } = *service;
    let mut fronts = Vec::new();
    for build in options.builds() {
        fronts.push(start_roo(&build, context, service).await?);
    }
    for build in options.peers.nginx_builds() {
        let upstreams = ["tls", "grpc"].map(|name| nginx::upstream(tls).replace("service", name)).concat();
        let locations = format!(
            "client_max_body_size 0;
             location {CHUNKED_PATH} {{ {PROXY_PASS} {LARGE_BUFFERS} }}
             location {DOWNLOAD_PATH} {{ {PROXY_PASS} {LARGE_BUFFERS} }}
             location {UPLOAD_PATH} {{ {PROXY_PASS} {LARGE_BUFFERS} }}
             location {TLS_PREFIX} {{ {} }}
             location {GRPC_PREFIX} {{ grpc_pass grpcs://grpc; }}
             location {WEBSOCKET_PATH} {{ {} proxy_set_header Upgrade $http_upgrade; }}",
            PROXY_PASS.replace("http://service", "https://tls"),
            PROXY_PASS.replace("Connection ''", "Connection upgrade"),
        );
        fronts.push(nginx::start_with_upstreams(
            build,
            context,
            &(nginx::upstream(plain) + &upstreams),
            certificate,
            &locations,
        )?);
    }
    if options.peers.has(Peer::Haproxy) {
        let lines = format!(
            "  use_backend tls if {{ path_beg {TLS_PREFIX} }}
  use_backend grpc if {{ path_beg {GRPC_PREFIX} }}
backend tls
  server one {tls} ssl verify none
backend grpc
  server one {tls} ssl verify none alpn h2"
        );
        for buffers in Buffers::ALL {
            fronts.push(haproxy::start(buffers, context, plain, certificate, Logs::Off, &lines)?);
        }
    }
    if options.peers.has(Peer::Caddy) {
        let routes = [(TLS_PREFIX, "1.1"), (GRPC_PREFIX, "2")].map(|(prefix, version)| {
            let transport = json!({
                "protocol": "http",
                "versions": [version],
                "tls": { "insecure_skip_verify": true },
                "keep_alive": { "max_idle_conns_per_host": 64 },
            });
            let proxy = json!({ "handler": "reverse_proxy", "upstreams": [{ "dial": tls.to_string() }], "transport": transport });
            json!({ "match": [{ "path": [format!("{prefix}*")] }], "handle": [proxy] })
        });
        fronts.push(caddy::start_with(context, plain, certificate, false, routes.into())?);
    }
    Ok(fronts)
}

async fn start_roo(build: &Build, context: &Context, service: &Service) -> Result<Front> {
    let node = build.start(context).spawn().await?;
    node.ready().await?;
    let to = format!("https://{}", service.tls);
    let insecure = json!({"insecure": true});
    for (path, route) in [
        (TLS_PREFIX, json!({"to": to, "tls": insecure})),
        (GRPC_PREFIX, json!({"to": to, "tls": insecure, "protocol": "h2"})),
        ("", json!({"to": format!("http://{}", service.plain)})),
    ] {
        node.route(&format!("{HOST}:https{path}"), &route.to_string()).await?;
    }
    build.front(node).await
}
