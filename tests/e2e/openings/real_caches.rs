//! nginx and Varnish as caches in front of Roo: a member requests a file, and then a stranger does.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::Context as _;
use serde_json::{Value, json};
use tokio::net::TcpStream;
use tokio::process::Command;

use super::caches::{application, get_from};
use super::{ANN, LOGIN, run};
use crate::support::cluster::{Node, Start};
use crate::support::context::Context;
use crate::support::ports::free_address;
use crate::support::process::{Process, find_program};
use crate::support::server::Server;
use crate::support::upstream::Upstream;
use crate::support::wait::until;
use crate::support::{Result, nginx};

const CACHE: &str = "127.0.0.1";
const MEMBER: &str = "127.0.0.2";
const STRANGER: &str = "127.0.0.3";

/// What a stranger gets after a member's visit.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Stranger {
    Refused,
    Cached,
    Forwarded,
}

struct Site {
    node: Node,
    upstream: Upstream,
    requests: Arc<AtomicUsize>,
    /// Where the cache listens.
    cache: SocketAddr,
}

impl Site {
    async fn start(context: &Context, flags: &[&str]) -> Result<Site> {
        let node = Start::new(context, "node").args(flags.iter().copied()).spawn().await?;
        node.ready().await?;
        let (upstream, requests) = application().await?;
        Ok(Site { node, upstream, requests, cache: free_address()? })
    }

    async fn wait_for(&self, cache: Server) -> Result<Server> {
        let listens = until("the cache listens", async || Ok(TcpStream::connect(self.cache).await?));
        listens.await.with_context(|| cache.output())?;
        Ok(cache)
    }

    /// It ignores the request's `Authorization`, as nginx and many CDNs do.
    async fn varnish(&self, context: &Context, backend_options: &str) -> Result<Server> {
        let port = self.node.http.port();
        let config = format!(
            r#"vcl 4.1;
            backend roo {{ .host = "127.0.0.1"; .port = "{port}"; {backend_options} }}
            sub vcl_recv {{ return (hash); }}"#
        );
        std::fs::write(context.path("varnish.vcl"), config)?;

        let mut command = Command::new(find_program("varnishd").context("Varnish is needed: apt-get install varnish")?);
        command.args(["-F", "-j", "none", "-T", "none", "-s", "malloc,8m", "-p", "thread_pool_min=5"]);
        command.arg("-n").arg(context.path("varnish")).arg("-f").arg(context.path("varnish.vcl"));
        command.arg("-a").arg(self.cache.to_string());
        self.wait_for(Process::spawn(command, &context.path("varnish.log"))?.into()).await
    }

    async fn nginx(&self, context: &Context, location: &str) -> Result<Server> {
        let program = find_program("nginx").context("nginx is needed: apt-get install nginx-light")?;
        let servers = format!(
            "proxy_cache_path cache keys_zone=all:1m; proxy_cache all; proxy_cache_key $host$uri; proxy_cache_lock on;
            proxy_set_header Host $host; proxy_set_header X-Forwarded-For $remote_addr;
            server {{ listen {}; location / {{ {location} }} }}",
            self.cache
        );
        self.wait_for(nginx::spawn(context, &program, "nginx", 64, &servers)?).await
    }

    async fn add_route(&self, origin: &str, mut route: Value) -> Result<()> {
        route["to"] = json!(self.upstream.url());
        self.node.route(origin, &route.to_string()).await
    }

    async fn visit(&self, host: &str) -> Result<Stranger> {
        let member = get_from(MEMBER, self.cache, host, &[LOGIN]).await?;
        assert_eq!(member.text(), "tax return", "{host}");

        let before = self.requests.load(Ordering::SeqCst);
        let stranger = get_from(STRANGER, self.cache, host, &[]).await?;
        Ok(match (stranger.text() == "tax return", self.requests.load(Ordering::SeqCst) == before) {
            (false, _) => Stranger::Refused,
            (true, true) => Stranger::Cached,
            (true, false) => Stranger::Forwarded,
        })
    }

    /// Each way to admit a visitor, behind a cache that passes addresses on.
    async fn assert_each_admission(&self) -> Result<()> {
        let password = json!({ "basic": [ANN] });
        let esi =
            json!({ "response": { "set": { "surrogate-control": "content=\"ESI/1.0\"", "x-accel-expires": "60" } } });
        for (host, route, expected) in [
            ("open.test", json!({}), Stranger::Cached),
            ("password.test", json!({ "auth": password }), Stranger::Refused),
            ("own-headers.test", json!({ "auth": password, "headers": esi }), Stranger::Refused),
            ("allow.test", json!({ "allow_clients": [MEMBER] }), Stranger::Refused),
            ("match.test", json!({ "match": { "clients": [MEMBER] } }), Stranger::Refused),
            ("maintenance.test", json!({ "maintenance": { "allow_clients": [MEMBER] } }), Stranger::Refused),
            ("deny.test", json!({ "deny_clients": ["192.0.2.0/24"] }), Stranger::Cached),
            ("switch.test", json!({ "auth": password, "cdn_cache": true }), Stranger::Cached),
        ] {
            self.add_route(&format!("{host}:http"), route).await?;
            assert_eq!(self.visit(host).await?, expected, "{host}");
        }

        for (host, except, expected) in
            [("network.test", MEMBER, Stranger::Refused), ("path.test", "path.test/files", Stranger::Cached)]
        {
            self.add_route(&format!("{host}:http"), json!({})).await?;
            run(&self.node, &format!("policy add {host} --hosts {host} --except {except} --basic-auth {ANN}")).await?;
            assert_eq!(self.visit(host).await?, expected, "{host}");
        }
        Ok(())
    }

    /// Roo sees only the cache's own address.
    async fn assert_unlisted_cache(&self) -> Result<()> {
        self.add_route("password.test:http", json!({ "auth": { "basic": [ANN] } })).await?;
        assert_eq!(self.visit("password.test").await?, Stranger::Refused);

        self.add_route("only-the-cache.test:http", json!({ "allow_clients": [CACHE] })).await?;
        assert_eq!(self.visit("only-the-cache.test").await?, Stranger::Cached);
        Ok(())
    }
}

#[tokio::test]
async fn nginx_as_a_trusted_proxy_keeps_only_what_a_stranger_may_get() -> Result<()> {
    let context = Context::new();
    let site = Site::start(&context, &["--trusted-proxies", CACHE]).await?;
    let _nginx = site.nginx(&context, &format!("proxy_pass http://{};", site.node.http)).await?;
    site.assert_each_admission().await
}

#[tokio::test]
async fn nginx_as_an_unlisted_cache_keeps_nothing_that_needed_a_password() -> Result<()> {
    let context = Context::new();
    let site = Site::start(&context, &[]).await?;
    let _nginx = site.nginx(&context, &format!("proxy_pass http://{};", site.node.http)).await?;
    site.assert_unlisted_cache().await
}

#[tokio::test]
async fn nginx_with_a_client_certificate_keeps_a_public_site() -> Result<()> {
    let context = Context::new();
    let site = Site::start(&context, &["--trusted-proxies", CACHE]).await?;

    let mut authority = rcgen::CertificateParams::default();
    authority.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    authority.distinguished_name.push(rcgen::DnType::CommonName, "CDN authority");
    let authority = rcgen::CertifiedIssuer::self_signed(authority, rcgen::KeyPair::generate()?)?;
    let key = rcgen::KeyPair::generate()?;
    let certificate = rcgen::CertificateParams::new(["cdn.test".to_owned()])?.signed_by(&key, &authority)?;
    let file = context.path("cdn.pem");
    std::fs::write(&file, certificate.pem() + &key.serialize_pem())?;

    let location = format!(
        "proxy_ssl_server_name on; proxy_ssl_name $host; proxy_ssl_certificate {0}; proxy_ssl_certificate_key {0};
        proxy_pass https://{1};",
        file.display(),
        site.node.https
    );
    let _nginx = site.nginx(&context, &location).await?;
    site.add_route("shop.test:https", json!({ "client_tls": { "ca": authority.pem() } })).await?;
    until("the site has a certificate", async || {
        anyhow::ensure!(site.node.api.get("/roo/v1/certs/shop.test").await?.json()?["state"] == "ready");
        Ok(())
    })
    .await?;
    assert_eq!(site.visit("shop.test").await?, Stranger::Cached);
    Ok(())
}

#[tokio::test]
async fn varnish_as_a_trusted_proxy_keeps_only_what_a_stranger_may_get() -> Result<()> {
    let context = Context::new();
    let site = Site::start(&context, &["--trusted-proxies", CACHE]).await?;
    let _varnish = site.varnish(&context, "").await?;
    site.assert_each_admission().await
}

#[tokio::test]
async fn varnish_with_the_proxy_protocol_keeps_only_what_a_stranger_may_get() -> Result<()> {
    let context = Context::new();
    let site = Site::start(&context, &["--proxy-protocol-from", CACHE]).await?;
    let _varnish = site.varnish(&context, ".proxy_header = 2;").await?;
    site.assert_each_admission().await
}

#[tokio::test]
async fn varnish_as_an_unlisted_cache_keeps_nothing_that_needed_a_password() -> Result<()> {
    let context = Context::new();
    let site = Site::start(&context, &[]).await?;
    let _varnish = site.varnish(&context, "").await?;
    site.assert_unlisted_cache().await
}
