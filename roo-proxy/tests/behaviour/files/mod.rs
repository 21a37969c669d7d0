//! Static files from a site and from a directory, and fixed responses, over all three protocols.

mod accel_redirect;
mod cached;
mod documents;
mod htaccess;
mod listing;
mod paths;
mod policies;
mod serving;
mod settings;
mod streaming;
mod variants;
mod withheld;

use std::path::{Path, PathBuf};

use bytes::Bytes;
use http_body_util::BodyExt;
use roo_proxy::files::{Content, Site, SiteFile, Sites, precompress};
use roo_proxy::{Config, ExplainRequest};
use roo_route::Scheme;
use roo_route::files::is_served;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::bench::{Bench, SOON};
use crate::client::{request1, request2};
use crate::http3::{self, client::Response};

const HOST: &str = "shop.test";
const AS_BROWSER: Headers<'_> = &[("accept", "text/html,*/*;q=0.8")];

type Headers<'a> = &'a [(&'static str, &'a str)];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Protocol {
    Http1,
    Http2,
    Http3,
}

const PROTOCOLS: [Protocol; 3] = [Protocol::Http1, Protocol::Http2, Protocol::Http3];

/// A proxy that has the same files as the site `docs` and in the directory `www`, which is its only root.
struct Server {
    bench: Bench,
    directory: TempDir,
}

impl Server {
    fn with(config: Config, files: &[(&str, &[u8])]) -> Server {
        let directory = tempfile::tempdir().unwrap();
        let file_roots = [directory.path().join("www")].into();
        let server = Server { bench: http3::start(Config { file_roots, ..config }), directory };
        std::fs::create_dir(server.path("")).unwrap();
        for (path, content) in files {
            server.write(path, content);
            for (coding, bytes) in precompress(path, content).unwrap() {
                server.write(&format!("{path}.{}", &coding[..2]), &bytes);
            }
        }
        server.publish(Site::new(site_files(files)));
        server.bench.routes(&[("shop.test:https", "site:docs")]);
        server
    }

    fn start(files: &[(&str, &[u8])]) -> Server {
        Server::with(Config::default(), files)
    }

    fn publish(&self, site: Site) {
        self.bench.control.set_sites(Sites::new([("docs".parse().unwrap(), site.into())]));
    }

    fn path(&self, path: impl AsRef<Path>) -> PathBuf {
        self.directory.path().join("www").join(path)
    }

    fn write(&self, path: &str, content: &[u8]) {
        std::fs::create_dir_all(self.path(path).parent().unwrap()).unwrap();
        std::fs::write(self.path(path), content).unwrap();
    }

    fn on_disk(&self) -> String {
        format!("file:{}", self.path("").display())
    }

    /// The two destinations.
    fn sources(&self) -> [String; 2] {
        ["site:docs".to_owned(), self.on_disk()]
    }

    /// Sets rules of [`HOST`] by their paths, for both schemes. A rule without `to` or `respond` gets `source`.
    fn rules(&self, source: &str, rules: &[(&str, Value)]) {
        let mut all = Vec::new();
        for (path, document) in rules {
            let mut document = document.clone();
            if document.get("to").or(document.get("respond")).is_none() {
                document["to"] = source.into();
            }
            all.extend(["http", "https"].map(|scheme| (format!("{HOST}:{scheme}{path}"), document.to_string())));
        }
        self.bench.only_routes(&all.iter().map(|(key, document)| (key.as_str(), document)).collect::<Vec<_>>());
    }

    fn route(&self, source: &str) {
        self.rules(source, &[("", json!({}))]);
    }

    async fn get(&self, target: &str, headers: Headers<'_>) -> Response {
        self.send(Protocol::Http1, "GET", target, headers).await
    }

    /// The last effect that `roo route explain` lists.
    async fn explained(&self, path: &str) -> String {
        let mut asked = ExplainRequest::new(Scheme::Http, HOST.parse().unwrap(), None);
        asked.path = path.to_owned();
        self.bench.control.explain(&asked).await.policies.pop().unwrap().effect
    }

    /// Requires a complete response.
    async fn send(&self, protocol: Protocol, method: &str, target: &str, headers: Headers<'_>) -> Response {
        let exchange = async {
            if protocol == Protocol::Http3 {
                let client = http3::connect(&self.bench, HOST).await.unwrap();
                let response = client.send(&http3::client::request(method, HOST, target, headers)).await;
                assert!(response.error.is_none(), "{target}: {:?}", response.error);
                return response;
            }
            let (head, body) = self.begin(protocol, method, target, headers).await.into_parts();
            let headers =
                head.headers.iter().map(|(name, value)| (name.to_string(), value.to_str().unwrap().to_owned()));
            let body = body.collect().await.unwrap().to_bytes().into();
            Response { status: head.status.as_u16(), headers: headers.collect(), body, ..Response::default() }
        };
        tokio::time::timeout(SOON, exchange).await.unwrap_or_else(|_| panic!("{protocol:?} {target} hangs"))
    }

    /// The response head over HTTP/1.1 or HTTP/2.
    async fn begin(
        &self,
        protocol: Protocol,
        method: &str,
        target: &str,
        headers: Headers<'_>,
    ) -> http::Response<hyper::body::Incoming> {
        let mut request = if protocol == Protocol::Http1 { request1 } else { request2 }(method, HOST, target);
        for (name, value) in headers {
            request.headers_mut().append(*name, value.parse().unwrap());
        }
        match protocol {
            Protocol::Http1 => self.bench.http1().await.send_request(request).await.unwrap(),
            _ => self.bench.https2(HOST).await.send_request(request).await.unwrap(),
        }
    }
}

/// As `roo site publish` makes them, but in chunks that are small enough for ranges to span several.
fn site_files(files: &[(&str, &[u8])]) -> Vec<(String, SiteFile)> {
    let content = |bytes: &[u8]| Content::new(bytes.chunks(100_000).map(Bytes::copy_from_slice).collect(), bytes);
    let file = |(path, bytes): &(&str, &[u8])| {
        let variants = precompress(path, bytes).unwrap().into_iter();
        let variants = variants.map(|(coding, bytes)| (coding.to_owned(), content(&bytes)));
        ((*path).to_owned(), SiteFile::new(content(bytes), variants))
    };
    files.iter().filter(|(path, _)| is_served(path)).map(file).collect()
}

fn noise(length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    fastrand::Rng::with_seed(1).fill(&mut bytes);
    bytes
}

/// The status, and the body or else the reason of Roo's own error.
fn outcome(response: &Response) -> (u16, &str) {
    (response.status, response.header("roo-error").unwrap_or_else(|| std::str::from_utf8(&response.body).unwrap()))
}

fn gunzip(bytes: &[u8]) -> Vec<u8> {
    let mut plain = Vec::new();
    std::io::copy(&mut flate2::read::GzDecoder::new(bytes), &mut plain).unwrap();
    plain
}
