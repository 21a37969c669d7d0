//! TLS towards clients: certificates, rustls configurations, session tickets and the encrypted stream.

mod acme;
pub(crate) mod certificate;
mod compact;
mod configs;
mod first_records;
pub(crate) mod key_exchange;
mod policy;
mod stream;
mod temporary;
mod tickets;

use std::sync::Arc;

pub use acme::{TlsAnswer, TlsAnswers};
use certificate::Served;
pub(crate) use configs::{Common, Configs};
pub(crate) use policy::{Asked, ClientCertificate};
use roo_route::HostName;
pub(crate) use stream::Secured;
pub use temporary::TemporaryCertificate;
pub(crate) use tickets::Tickets;
pub use tickets::{TICKET_LIFE_SECONDS, TicketKeys};

/// What the handshake settled.
#[derive(Clone)]
pub(crate) struct ClientTls {
    pub(crate) name: HostName,
    /// Whether `name` is the default SNI. The client has not asked for it, and may ask for any host.
    pub(crate) is_default: bool,
    pub(crate) served: Arc<Served>,
    /// What was asked of the client beyond the usual.
    pub(crate) asked: Option<Arc<Asked>>,
    /// Set if the client has sent one.
    pub(crate) certificate: Option<Arc<ClientCertificate>>,
    /// As the access log names them.
    pub(crate) version: &'static str,
    /// Empty for QUIC.
    pub(crate) cipher: &'static str,
    /// The announcement of HTTP/3 for the responses on this connection.
    pub(crate) alt_svc: Option<Box<http::HeaderValue>>,
}
