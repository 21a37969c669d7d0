//! How this process reaches outside services: its HTTP client, its forward proxy, its additional CA certificates, and `Retry-After`.
//!
//! Upstreams and peers are not outside services.

mod client;

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use http::header::RETRY_AFTER;
use http::{HeaderMap, HeaderValue, Uri};
use hyper_util::client::legacy::connect::proxy;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use hyper_util::rt::TokioIo;
use rustls::client::danger::ServerCertVerifier;
use tokio::net::TcpStream;
use tower::{ServiceExt, service_fn};

pub use client::{Client, ClientOptions, Connector, client};

const RETRY_AFTER_MAX: Duration = Duration::from_hours(24);

static INSTALLED: OnceLock<Settings> = OnceLock::new();

/// The settings for outgoing calls. By default they are direct, and trust the system's roots.
#[derive(Clone, Default)]
pub struct Settings {
    proxy: Option<Arc<Matcher>>,
    ca: Option<Ca>,
    user_agent: Option<HeaderValue>,
}

/// The certificates that are trusted besides the system's roots.
#[derive(Clone)]
pub struct Ca {
    /// The certificates as PEM.
    pub pem: String,
    /// Trusts these certificates and the system's roots.
    pub verifier: Arc<dyn ServerCertVerifier>,
}

/// A URL that is not that of an HTTP proxy. The message omits it, since it may have a password.
#[derive(Debug, thiserror::Error)]
#[error(
    "expected http://HOST:PORT or http://USER:PASSWORD@HOST:PORT, with a percent-encoded password; SOCKS and TLS to the proxy are not supported"
)]
pub struct InvalidProxy;

impl Settings {
    /// Sets the forward proxy, from the values of `HTTPS_PROXY` and `NO_PROXY`.
    ///
    /// # Errors
    ///
    /// If `url` is not that of an HTTP proxy.
    pub fn set_proxy(&mut self, url: &str, no_proxy: &str) -> Result<(), InvalidProxy> {
        let builder = || Matcher::builder().https(url.trim().trim_end_matches('/'));
        let proxy = builder().build_lossy().intercept(&Uri::from_static("https://any.invalid")).ok_or(InvalidProxy)?;
        let (uri, host) = (proxy.uri(), proxy.uri().host().unwrap_or_default());
        let authority = uri.port().map_or(host.to_owned(), |port| format!("{host}:{port}"));
        if host.is_empty() || uri.to_string() != format!("http://{authority}/") {
            return Err(InvalidProxy);
        }
        let exempt: Vec<_> = no_proxy.split([',', ' ']).map(exemption).collect();
        self.proxy = Some(Arc::new(builder().no(exempt.join(",")).build_lossy()));
        Ok(())
    }

    /// Sets the certificates that are trusted besides the system's roots.
    pub fn set_ca(&mut self, ca: Ca) {
        self.ca = Some(ca);
    }

    /// Sets the `User-Agent` of requests.
    pub fn set_user_agent(&mut self, user_agent: HeaderValue) {
        self.user_agent = Some(user_agent);
    }

    /// Makes these the settings of the process. Only the first call counts.
    pub fn install(&self) {
        INSTALLED.get_or_init(|| self.clone());
    }

    fn tunnel(&self, host: &str, port: u16) -> Option<Tunnel> {
        let host = host.trim_matches(['[', ']']).trim_end_matches('.').to_ascii_lowercase();
        let target = match host.parse::<IpAddr>().map(|ip| ip.to_canonical()) {
            Ok(ip) if ip.is_loopback() || ip.is_unspecified() => return None,
            Ok(ip) => SocketAddr::new(ip, port).to_string(),
            Err(_) if host.rsplit('.').next() == Some("localhost") => return None,
            Err(_) => format!("{host}:{port}"),
        };
        Some(Tunnel { proxy: self.proxy.as_ref()?.intercept(&format!("https://{target}").parse().ok()?)?, target })
    }
}

/// An entry of `NO_PROXY` as [`Matcher`] reads it: without a port, brackets or a wildcard label.
fn exemption(entry: &str) -> &str {
    let host = entry.rsplit_once(':').map(|(host, _)| host).filter(|host| !host.contains(':') || host.ends_with(']'));
    match host.unwrap_or(entry).trim() {
        "*" => "*,0.0.0.0/0,::/0",
        host => host.trim_matches(['[', ']', '*', '.']),
    }
}

/// The certificates that are trusted besides the system's roots.
pub fn ca() -> Option<&'static Ca> {
    INSTALLED.get()?.ca.as_ref()
}

/// The `User-Agent` of requests, such as `roo/1.2.0`. Without installed settings it has no version.
pub fn user_agent() -> HeaderValue {
    let installed = INSTALLED.get().and_then(|settings| settings.user_agent.clone());
    installed.unwrap_or(HeaderValue::from_static("roo"))
}

/// The tunnel to an HTTPS server, or `None` if it is called directly.
pub fn tunnel(host: &str, port: u16) -> Option<Tunnel> {
    INSTALLED.get()?.tunnel(host, port)
}

/// A `CONNECT` request to the forward proxy (RFC 9110 §9.3.6). The proxy resolves the server's name.
#[derive(Clone, Debug)]
pub struct Tunnel {
    proxy: Intercept,
    /// Host and port.
    target: String,
}

impl Tunnel {
    /// A connection to the server, ready for TLS. The caller sets a timeout.
    ///
    /// # Errors
    ///
    /// If the proxy is unreachable or refuses.
    pub async fn connect(self) -> io::Result<TcpStream> {
        let stream = TcpStream::connect(self.proxy()).await.map_err(|error| self.failed(&error))?;
        stream.set_nodelay(true)?;
        self.open(stream).await
    }

    /// The proxy's host and port.
    pub fn proxy(&self) -> String {
        format!("{}:{}", self.proxy.uri().host().unwrap_or_default(), self.proxy.uri().port_u16().unwrap_or(80))
    }

    /// The server's address, unless it has a name.
    pub fn address(&self) -> Option<SocketAddr> {
        self.target.parse().ok()
    }

    /// Sends the request on a connection to the proxy.
    ///
    /// # Errors
    ///
    /// If the proxy refuses.
    pub async fn open(&self, stream: TcpStream) -> io::Result<TcpStream> {
        let mut stream = Some(TokioIo::new(stream));
        let connector = service_fn(move |_: Uri| {
            std::future::ready(stream.take().ok_or(io::Error::from(io::ErrorKind::NotConnected)))
        });
        let mut tunnel = proxy::Tunnel::new(self.proxy.uri().clone(), connector);
        if let Some(credentials) = self.proxy.basic_auth() {
            tunnel = tunnel.with_auth(credentials.clone());
        }
        let target: Uri = self.target.parse().map_err(|error| self.failed(&error))?;
        let fix = "check its user and password, and allow the host there or add it to NO_PROXY";
        tunnel.oneshot(target).await.map(TokioIo::into_inner).map_err(|error| match std::error::Error::source(&error) {
            Some(cause) => self.failed(&cause),
            None => self.failed(&format!("{error}; {fix}")),
        })
    }

    fn failed(&self, cause: &dyn std::fmt::Display) -> io::Error {
        io::Error::other(format!("cannot reach {} through HTTPS_PROXY {}: {cause}", self.target, self.proxy()))
    }
}

/// The delay that `Retry-After` asks for (RFC 9110 §10.2.3), up to a day. Zero without a valid header.
pub fn retry_after(headers: &HeaderMap) -> Duration {
    let text = headers.get(RETRY_AFTER).and_then(|value| value.to_str().ok()).unwrap_or_default().trim();
    let seconds = text.parse().ok().and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    let date = || httpdate::parse_http_date(text).ok()?.duration_since(SystemTime::now()).ok();
    seconds.or_else(date).unwrap_or_default().min(RETRY_AFTER_MAX)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn settings(url: &str, no_proxy: &str) -> Result<Settings, InvalidProxy> {
        let mut settings = Settings::default();
        settings.set_proxy(url, no_proxy).map(|()| settings)
    }

    #[test]
    fn loopback_and_no_proxy_are_direct() {
        let some = settings("proxy.test:3128", "a.test, .b.test *.c.test,d.test:443,10.0.0.0/8,[fd00::1]:443,fd00::2")
            .unwrap();
        let direct = "localhost x.LOCALHOST. 127.0.0.9 [::1] ::ffff:127.0.0.1 A.test. x.a.test b.test x.c.test d.test 10.1.2.3 [fd00::1] fd00::2";
        for host in direct.split(' ') {
            assert!(some.tunnel(host, 443).is_none(), "{host}");
        }
        for host in ["xa.test", "localhost.test", "192.0.2.1", "[fd00::3]"] {
            assert_eq!(some.tunnel(host, 443).unwrap().target, format!("{host}:443"));
            assert!(settings("proxy.test", "*").unwrap().tunnel(host, 443).is_none(), "{host}");
        }
    }

    #[test]
    fn only_an_http_proxy_is_accepted() {
        for url in ["p.test:80", "p.test:80/", " HTTP://p.test/ ", "http://ann:p%40ss@p.test"] {
            assert_eq!(settings(url, "").unwrap().tunnel("a.test", 443).unwrap().proxy(), "p.test:80");
        }
        for url in ["socks5://p.test", "https://p.test", "http://p.test:99999", "http://a:p@ss@p.test", "a b", ":80"] {
            assert!(settings(url, "").is_err(), "{url}");
        }
    }

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        let seconds = |text: &str| retry_after(&HeaderMap::from_iter([(RETRY_AFTER, text.parse().unwrap())])).as_secs();
        assert!(matches!(seconds(&httpdate::fmt_http_date(SystemTime::now() + Duration::from_hours(1))), 3500..=3600));
        let texts = ["7", "2.5", "9999999999", "Sun, 06 Nov 1994 08:49:37 GMT", "-1", "soon"];
        assert_eq!(texts.map(seconds), [7, 2, 86_400, 0, 0, 0]);
    }
}
