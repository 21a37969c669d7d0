//! Buffering, the memory budget, and clients that are slow, silent or strict, in every HTTP version.

mod budget;
mod connections;
mod requests;
mod responses;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http_body::Frame;
use http_body_util::BodyExt;
use roo_proxy::Config;
use serde_json::Value;
use tempfile::TempDir;
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::bench::{Bench, SOON};
use crate::client::{request1, request2, streamed};
use crate::http3::{self, client as h3};

const HOST: &str = "shop.test";
const VERSIONS: [u8; 3] = [1, 2, 3];

/// A proxy with this route for [`HOST`], and its buffer directory.
fn start(config: Config, route: &Value) -> (Bench, TempDir) {
    let (bench, directory) = (http3::start(config), tempfile::tempdir().unwrap());
    bench.routes(&[("shop.test:https", route.to_string()), ("shop.test:http", route.to_string())]);
    bench.control.set_buffer_directory(directory.path().into(), 1 << 30, 0);
    (bench, directory)
}

/// Text in which a lost or misplaced piece shows.
fn content(bytes: usize) -> Vec<u8> {
    let mut content = (b'#'..=b'{').collect::<Vec<u8>>().repeat(bytes / 89 + 1);
    content.truncate(bytes);
    content
}

/// One request on a connection of its own. Its response is not read until it is asked for.
enum Call {
    Tcp(Option<mpsc::Sender<Frame<Bytes>>>, BoxFuture<'static, hyper::Result<http::Response<hyper::body::Incoming>>>),
    Quic(Box<(h3::Stream, h3::Client)>),
}

impl Call {
    async fn open(bench: &Bench, version: u8, method: &str, headers: &[(&'static str, &str)]) -> Call {
        if version == 3 {
            let client = http3::connect(bench, HOST).await.unwrap();
            return Call::Quic(Box::new((client.open(&h3::request(method, HOST, "/", headers)).await, client)));
        }
        let (sender, body) = streamed();
        let mut request = if version == 1 { request1(method, HOST, "/") } else { request2(method, HOST, "/") };
        *request.body_mut() = body;
        for (name, value) in headers {
            request.headers_mut().insert(*name, value.parse().unwrap());
        }
        let response = match version {
            1 => bench.https1(HOST).await.send_request(request).boxed(),
            _ => bench.https2(HOST).await.send_request(request).boxed(),
        };
        Call::Tcp(Some(sender), response)
    }

    async fn get(bench: &Bench, version: u8) -> Call {
        Call::open(bench, version, "GET", &[]).await.end()
    }

    /// The proxy may refuse the bytes.
    async fn send(mut self, bytes: &[u8]) -> Call {
        let _is_taken = match &mut self {
            Call::Tcp(sender, _) => sender.as_ref().unwrap().send(Frame::data(bytes.to_vec().into())).await.is_ok(),
            Call::Quic(quic) => quic.0.write(&h3::frame(h3::DATA, bytes)).await,
        };
        self
    }

    fn end(mut self) -> Call {
        match &mut self {
            Call::Tcp(sender, _) => *sender = None,
            Call::Quic(quic) => quic.0.finish(),
        }
        self
    }

    /// The status, and the body unless it is truncated.
    async fn response(self) -> (u16, Option<Vec<u8>>) {
        match self {
            Call::Tcp(_sender, response) => {
                let (head, body) = timeout(SOON, response).await.unwrap().unwrap().into_parts();
                let body = timeout(3 * SOON, body.collect()).await.unwrap();
                (head.status.as_u16(), body.ok().map(|body| body.to_bytes().into()))
            }
            Call::Quic(mut quic) => {
                let response = quic.0.response().await;
                (response.status, response.error.is_none().then_some(response.body))
            }
        }
    }

    /// What the echoing upstream saw.
    async fn seen(self) -> Value {
        let (status, body) = self.end().response().await;
        assert_eq!(status, 200);
        serde_json::from_slice(&body.unwrap()).unwrap()
    }
}
