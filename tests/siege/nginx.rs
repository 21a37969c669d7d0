//! nginx in the node's place, to measure what a load costs good clients on this machine with another proxy.

use std::net::SocketAddr;

use anyhow::{Context as _, Result, ensure};

use crate::front::{Listeners, serve};
use crate::support::certificate::Certificate;
use crate::support::context::Context;
use crate::support::https::Https;
use crate::support::ports::free_address;
use crate::support::server::Server;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{nginx, program};
use crate::{HOST, options};

/// One worker, as the node has one proxy thread.
pub struct Nginx {
    pub listeners: Listeners,
    _server: Server,
    _service: Upstream,
    _context: Context,
}

impl Nginx {
    /// `large` is the upstream of `/large`.
    pub async fn start(large: SocketAddr) -> Result<Nginx> {
        program::check(&["nginx"]).map_err(anyhow::Error::msg)?;
        let (context, service) = (Context::new(), Upstream::serve(serve).await?);
        let (certificate, http, https) = (Certificate::make(&context, HOST)?, free_address()?, free_address()?);
        // nginx limits temporary files only per response, so stalled downloads would fill the disk.
        let config = format!(
            "upstream service {{ server {}; keepalive 64; }}
             server {{
               listen {http} backlog=4096;
               listen {https} backlog=4096 ssl http2;
               ssl_certificate {};
               ssl_certificate_key {};
               ssl_protocols TLSv1.3;
               proxy_http_version 1.1;
               proxy_set_header Connection '';
               proxy_max_temp_file_size 0;
               location / {{ proxy_pass http://service; }}
               location /large {{ proxy_pass http://{large}; }}
             }}",
            service.address,
            certificate.certificate.display(),
            certificate.key.display(),
        );
        let server = nginx::spawn(&context, &program::path("nginx"), "nginx", options::descriptors()?, &config)?;
        let tls = Https::trusting(&certificate.pem)?;
        let serves = until("nginx serves", async || {
            ensure!(tls.get(https, HOST, "/").await?.status == 200);
            Ok(())
        });
        serves.await.with_context(|| server.output())?;
        Ok(Nginx { listeners: Listeners { http, https, tls }, _server: server, _service: service, _context: context })
    }
}
