//! A DNS server on loopback that knows one name.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::Result;
use hickory_proto::op::{Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::rdata::{A, TXT};
use hickory_proto::rr::{Name, RData, Record, RecordType};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::sync::oneshot;

/// Addresses by name; the empty name stands for all others.
type Answers = Arc<Mutex<HashMap<String, Vec<Ipv4Addr>>>>;

/// A server that answers every name it is asked for with the same addresses.
pub struct Dns {
    pub address: SocketAddr,
    answers: Answers,
    texts: Arc<Mutex<Option<SocketAddr>>>,
    /// The server ends when this is dropped.
    _stop: oneshot::Sender<()>,
}

impl Dns {
    pub async fn start(answers: Vec<Ipv4Addr>) -> Result<Self> {
        let (socket, listener) = bind().await?;
        let address = socket.local_addr()?;
        let answers = Arc::new(Mutex::new(HashMap::from([(String::new(), answers)])));
        let texts = Arc::default();
        let ((stop, stopped), records) = (oneshot::channel(), (answers.clone(), Arc::clone(&texts)));
        // A test blocks its own thread while it runs a program, and Pebble fails a challenge after 2 s without a response.
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
            runtime.block_on(async {
                let listener = TcpListener::from_std(listener).expect("a listener");
                tokio::spawn(serve_tcp(listener, records.0.clone(), Arc::clone(&records.1)));
                tokio::spawn(serve(UdpSocket::from_std(socket).expect("a socket"), records.0, records.1));
                stopped.await.ok();
            });
        });
        Ok(Self { address, answers, texts, _stop: stop })
    }

    /// Has it ask `server` for texts from now on, and follow aliases there, as resolvers do.
    pub fn resolves_texts_at(&self, server: SocketAddr) {
        *self.texts.lock().expect("not poisoned") = Some(server);
    }

    /// Changes the answer.
    pub fn set(&self, answers: Vec<Ipv4Addr>) {
        self.set_for("", answers);
    }

    /// Gives one name an answer of its own.
    pub fn set_for(&self, name: &str, answers: Vec<Ipv4Addr>) {
        self.answers.lock().expect("not poisoned").insert(name.to_owned(), answers);
    }
}

/// Binds one port for UDP and TCP. Pebble 2.10 sends its queries over TCP.
async fn bind() -> Result<(std::net::UdpSocket, std::net::TcpListener)> {
    for _ in 0..100 {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        if let Ok(socket) = UdpSocket::bind(listener.local_addr()?).await {
            return Ok((socket.into_std()?, listener.into_std()?));
        }
    }
    anyhow::bail!("no port is free for both UDP and TCP")
}

async fn serve_tcp(listener: TcpListener, answers: Answers, texts: Arc<Mutex<Option<SocketAddr>>>) {
    while let Ok((stream, _)) = listener.accept().await {
        let addresses = answers.lock().expect("not poisoned").clone();
        let server = *texts.lock().expect("not poisoned");
        tokio::spawn(answer_one_query(stream, addresses, server));
    }
}

async fn answer_one_query(
    mut stream: TcpStream,
    addresses: HashMap<String, Vec<Ipv4Addr>>,
    texts: Option<SocketAddr>,
) -> Result<()> {
    let mut query = vec![0; stream.read_u16().await?.into()];
    stream.read_exact(&mut query).await?;

    if let Some(reply) = reply(&query, &addresses, texts).await {
        stream.write_u16(reply.len().try_into()?).await?;
        stream.write_all(&reply).await?;
    }
    Ok(())
}

async fn serve(socket: UdpSocket, answers: Answers, texts: Arc<Mutex<Option<SocketAddr>>>) {
    let mut buffer = [0; 1500];
    while let Ok((length, peer)) = socket.recv_from(&mut buffer).await {
        let addresses = answers.lock().expect("not poisoned").clone();
        let server = *texts.lock().expect("not poisoned");
        let Some(reply) = reply(&buffer[..length], &addresses, server).await else { continue };
        let _ = socket.send_to(&reply, peer).await;
    }
}

async fn reply(query: &[u8], addresses: &HashMap<String, Vec<Ipv4Addr>>, texts: Option<SocketAddr>) -> Option<Vec<u8>> {
    let query = Message::from_vec(query).ok()?;
    let question = query.queries.first()?.clone();
    let mut reply = Message::new(query.metadata.id, MessageType::Response, OpCode::Query);
    reply.metadata.recursion_desired = true;
    reply.metadata.recursion_available = true;
    reply.metadata.response_code = ResponseCode::NoError;
    if question.query_type() == RecordType::A {
        let name = question.name().to_ascii().to_ascii_lowercase();
        for ip in addresses.get(name.trim_end_matches('.')).unwrap_or(&addresses[""]) {
            reply.answers.push(Record::from_rdata(question.name().clone(), 1, RData::A(A(*ip))));
        }
    }
    if let Some(server) = texts.filter(|_| question.query_type() == RecordType::TXT) {
        for text in resolved(server, question.name()).await {
            let data = RData::TXT(TXT::try_from(text).ok()?);
            reply.answers.push(Record::from_rdata(question.name().clone(), 1, data));
        }
    }
    reply.queries.push(question);
    reply.to_vec().ok()
}

/// The texts at the end of the aliases that begin at `name`.
async fn resolved(server: SocketAddr, name: &Name) -> Vec<String> {
    let mut at = name.clone();
    for _ in 0..ALIASES_MAX {
        let Some(answer) = asked(server, &at).await else { break };
        let alias = answer.answers.iter().find_map(|record| match &record.data {
            RData::CNAME(target) => Some(target.0.clone()),
            _ => None,
        });
        let Some(target) = alias else {
            let texts = answer.answers.iter().filter_map(|record| match &record.data {
                RData::TXT(text) => Some(String::from_utf8_lossy(&text.txt_data.concat()).into_owned()),
                _ => None,
            });
            return texts.collect();
        };
        at = target;
    }
    Vec::new()
}

async fn asked(server: SocketAddr, name: &Name) -> Option<Message> {
    let socket = UdpSocket::bind("127.0.0.1:0").await.ok()?;
    let mut query = Message::new(1, MessageType::Query, OpCode::Query);
    query.queries.push(Query::query(name.clone(), RecordType::TXT));
    socket.send_to(&query.to_vec().ok()?, server).await.ok()?;
    let mut buffer = [0; 1500];
    let length = tokio::time::timeout(Duration::from_secs(2), socket.recv(&mut buffer)).await.ok()?.ok()?;
    Message::from_vec(&buffer[..length]).ok()
}

const ALIASES_MAX: usize = 8;

/// The IPv4 addresses among `addresses`.
pub fn v4(addresses: &[SocketAddr]) -> Vec<Ipv4Addr> {
    let v4 = |address: &SocketAddr| match address.ip() {
        IpAddr::V4(ip) => Some(ip),
        IpAddr::V6(_) => None,
    };
    addresses.iter().filter_map(v4).collect()
}
