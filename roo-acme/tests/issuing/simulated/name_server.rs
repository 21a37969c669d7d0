//! A name server that is reachable only by UDP.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use hickory_proto::op::{Message, MessageType, OpCode, ResponseCode};
use hickory_proto::rr::{RData, Record};
use tokio::net::UdpSocket;

/// Runs until the test's runtime ends.
pub(super) struct NameServer {
    pub(super) address: SocketAddr,
    records: Arc<Mutex<Vec<(String, RData)>>>,
}

impl NameServer {
    pub(super) async fn start(code: ResponseCode) -> Self {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let server = Self { address: socket.local_addr().unwrap(), records: Arc::default() };
        let records = server.records.clone();
        tokio::spawn(async move {
            let mut buffer = [0; 1500];
            while let Ok((length, peer)) = socket.recv_from(&mut buffer).await {
                let request = Message::from_vec(&buffer[..length]).unwrap();
                let mut response = Message::new(request.metadata.id, MessageType::Response, OpCode::Query);
                let (name, kind) = (request.queries[0].name(), request.queries[0].query_type());
                for (prefix, data) in records.lock().unwrap().iter() {
                    if data.record_type() == kind && name.to_ascii().starts_with(prefix) {
                        response.answers.push(Record::from_rdata(name.clone(), 240, data.clone()));
                    }
                }
                (response.queries, response.metadata.response_code) = (request.queries, code);
                socket.send_to(&response.to_vec().unwrap(), peer).await.unwrap();
            }
        });
        server
    }

    /// Adds a record, with a TTL of four minutes, to the names that begin with `prefix`.
    pub(super) fn add(&self, prefix: &str, data: RData) {
        self.records.lock().unwrap().push((prefix.to_owned(), data));
    }
}
