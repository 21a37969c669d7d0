//! Access to the dashboard: sessions, `--dashboard-host`, and what other web pages can do.

mod api_port;
mod bearer;
mod host;
mod sessions;

use std::net::{IpAddr, SocketAddr};

use anyhow::Context as _;
use bytes::Bytes;
use http::{Method, Request};
use serde_json::{Value, json};
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::client::TlsStream;

use crate::support::api::{Answer, exchange, request};
use crate::support::cluster::Node;
use crate::support::https::Https;
use crate::support::wait::until;
use crate::support::{Result, ensure};

const HOST: &str = "roo.example.test";
const WITH_HOST: [&str; 2] = ["--dashboard-host", HOST];
const SESSION: &str = "/roo/v1/session";
const CSRF: (&str, &str) = ("x-roo-csrf", "1");

type Headers<'a> = &'a [(&'static str, &'a str)];

/// A client of the dashboard host, with a source address and a cookie.
#[derive(Clone)]
struct Visitor {
    https: Https,
    server: SocketAddr,
    source: IpAddr,
    cookie: String,
}

impl Visitor {
    /// Waits until `node` serves the page with a certificate from the internal CA.
    async fn of(node: &Node) -> Result<Self> {
        let https = node.https_client().await?;
        let visitor = Self { https, server: node.https, source: [127, 0, 0, 1].into(), cookie: String::new() };
        until("the page is served", async || has_status(&visitor.get("/").await?, 200)).await?;
        Ok(visitor)
    }

    fn at(&self, node: &Node) -> Self {
        Self { server: node.https, ..self.clone() }
    }

    async fn connect(&self) -> Result<TlsStream<TcpStream>> {
        let socket = TcpSocket::new_v4()?;
        socket.bind(SocketAddr::new(self.source, 0))?;
        self.https.over(socket.connect(self.server).await?, HOST, &["http/1.1"]).await
    }

    fn request(&self, method: Method, path: &str, headers: Headers<'_>, body: &str) -> Result<Request<Bytes>> {
        let mut request = request(method, HOST, path, body.to_owned());
        for (name, value) in [("cookie", &*format!("other=1; {}", self.cookie))].iter().chain(headers) {
            request.headers_mut().insert(*name, value.parse()?);
        }
        Ok(request)
    }

    async fn send(&self, method: Method, path: &str, headers: Headers<'_>, body: &str) -> Result<Answer> {
        exchange(self.connect().await?, self.request(method, path, headers, body)?).await
    }

    async fn get(&self, path: &str) -> Result<Answer> {
        self.send(Method::GET, path, &[], "").await
    }

    async fn put(&self, key: &str, value: &str) -> Result<Answer> {
        self.send(Method::PUT, &format!("/roo/v1/kv/{key}"), &[CSRF], value).await
    }

    async fn try_login(&self, token: &str, headers: Headers<'_>) -> Result<Answer> {
        self.send(Method::POST, SESSION, &[&[CSRF], headers].concat(), &json!({ "token": token }).to_string()).await
    }

    /// The same visitor with a new session.
    async fn logged_in(&self, token: &str) -> Result<Self> {
        Ok(Self { cookie: cookie_of(&self.try_login(token, &[]).await?)?, ..self.clone() })
    }

    async fn wait_logged_out(&self) -> Result<()> {
        until("the session has ended", async || is_refused(&self.get(SESSION).await?, 401, "token-needed")).await
    }
}

/// `name=value` of the cookie that a successful login sets.
fn cookie_of(login: &Answer) -> Result<String> {
    has_status(login, 200)?;
    Ok(login.header("set-cookie").split_once(';').context("a cookie")?.0.to_owned())
}

/// Creates a token and waits until `node` accepts it.
async fn add_token(node: &Node, grant: Value) -> Result<String> {
    let created = node.api.call(Method::POST, "/roo/v1/tokens", grant.to_string()).await?.json()?;
    let token = created["token"].as_str().with_context(|| created.to_string())?.to_owned();
    let api = crate::support::api::Api { token: Some(token.clone()), ..node.api.clone() };
    until("the token is known", async || has_status(&api.get(SESSION).await?, 200)).await?;
    Ok(token)
}

fn has_status(answer: &Answer, status: u16) -> Result<()> {
    ensure!(answer.status == status, "expected {status}: {answer:?}");
    Ok(())
}

fn is_refused(answer: &Answer, status: u16, code: &str) -> Result<()> {
    ensure!(answer.status == status && answer.json()?["code"] == code, "expected {status} {code}: {answer:?}");
    Ok(())
}
