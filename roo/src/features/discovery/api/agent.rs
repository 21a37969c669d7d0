//! `GET /roo/v1/agent`: the WebSocket of a `roo agent`. The node holds the agent's records and sends it the registry.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::mem;
use std::time::Duration;

use axum::extract::State;
use axum::extract::ws::{Message, WebSocket, close_code};
use axum::http::StatusCode;
use axum::response::Response;
use futures_util::SinkExt;
use roo_discovery::registry::{
    self, Cause, Change, Held, Interest, Leadership, Notice, Registry, Scopes, Snapshot, Subscription,
};
use roo_discovery::{Record, RecordId};
use roo_kv::Store;
use roo_proxy::{Control, RemoteUsage, ScaledService, ServiceUsage};
use tokio::time::{Instant, timeout, timeout_at};

use super::Shared;
use crate::api::{ApiError, Rights, Scope};
use crate::features::discovery::api::compat::{audited, check_publish, check_write};
use crate::features::discovery::api::socket::{self, Admission, Handshake};
use crate::features::discovery::protocol::{ToAgent, ToNode, Update, encode};
use crate::features::discovery::stopping_agents::StoppingAgents;
use crate::features::discovery::{docker, election};
use crate::input::json;
use crate::store::keys;

/// Enough for a host with the most and longest labels, all escaped.
const MESSAGE_BYTES_MAX: usize = 320 << 10;
/// For a caller that may write nothing.
const READER_MESSAGE_BYTES_MAX: usize = 32 << 10;
const RECORDS_MAX: usize = 10_000;
/// The footprint of the records in one message of the first copy.
const CHUNK_BYTES: usize = 64 << 10;
const NOTICES_PER_FLUSH: usize = 64;
/// An agent pings at least every 3 s. It is given up after this time, or after its shortest TTL.
const SILENCE_MAX: Duration = Duration::from_secs(15);
const SEND_TIMEOUT: Duration = Duration::from_secs(15);
/// A node that has had no leader for this long sends its agents to the other nodes.
const LEADERLESS_MAX: Duration = Duration::from_secs(5);
/// Shorter than the interval of campaigns, so that they do not queue up before pings.
const CAMPAIGN_TIMEOUT: Duration = Duration::from_millis(900);

/// Why a session ends: the code and reason of the close frame.
type CloseReason = (u16, String);

struct Session {
    socket: WebSocket,
    admission: Admission,
    rights: Rights,
    registry: Registry,
    store: Store,
    /// The agent's ID in the election among agents, if it may win.
    candidate: Option<u64>,
    /// Each with its share of `registrations`.
    held: BTreeMap<RecordId, (Held, usize)>,
    /// Its records, and the instances that the labels of its hosts give.
    registrations: usize,
    leadership: Leadership,
    /// When the node last had a leader.
    led_at: Instant,
    heard_at: Instant,
    silence_max: Duration,
    control: Control,
    stopping_agents: StoppingAgents,
    usage: RemoteUsage,
    /// The scaled services as the agent knows them.
    scaled: Option<Vec<ScaledService>>,
    /// The scaled services whose usage was refused. Each is reported once.
    refused_usage: BTreeSet<String>,
}

pub(crate) async fn connect(State(api): Shared, rights: Rights, handshake: Handshake) -> Result<Response, ApiError> {
    let registry = api.compat.dialects.registry.clone();
    let shutdown = api.compat.shutdown.clone();
    let leadership = registry.leadership().filter(|_| registry.is_loaded()).ok_or_else(|| {
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "no-leader", "this node has no leader").hint("use another node")
    })?;
    let control = api.control.clone();
    let store = api.store.clone();
    let stopping_agents = api.stopping_agents.clone();

    let Handshake { upgrade, admission } = handshake;
    let bytes_max = if rights.check_write_any().is_ok() { MESSAGE_BYTES_MAX } else { READER_MESSAGE_BYTES_MAX };
    let upgrade = upgrade.max_frame_size(bytes_max).max_message_size(bytes_max);

    Ok(upgrade.on_upgrade(move |socket| async move {
        let usage = control.remote_usage();
        let mut session = Session {
            socket,
            admission,
            rights: rights.of_agent(),
            registry,
            store,
            candidate: None,
            held: BTreeMap::new(),
            registrations: 0,
            leadership,
            led_at: Instant::now(),
            heard_at: Instant::now(),
            silence_max: SILENCE_MAX,
            control,
            stopping_agents,
            usage,
            scaled: None,
            refused_usage: BTreeSet::new(),
        };

        let (code, reason) = match shutdown.run_until_cancelled(session.run()).await {
            Some(Err(end)) => end,
            None => (close_code::AWAY, "the node is stopping".to_owned()),
        };
        tracing::debug!(token = session.rights.name(), reason, "an agent has disconnected");

        // The agent has the rest of each TTL to register through another node.
        let silent = session.heard_at.elapsed();
        for (held, _) in session.held.into_values() {
            let left = held.ttl().saturating_sub(silent);
            held.expire(left);
        }
        socket::close(session.socket, code, &reason).await;
    }))
}

impl Session {
    async fn run(&mut self) -> Result<Infallible, CloseReason> {
        let (subscription, snapshot) = self.registry.subscribe(Interest::Everything);
        let overflow = subscription.overflow.clone();
        let served = overflow.run_until_cancelled(self.serve(subscription, snapshot)).await;
        served.unwrap_or_else(|| Err((close_code::AGAIN, "the agent is too slow".to_owned())))
    }

    async fn serve(&mut self, mut subscription: Subscription, snapshot: Snapshot) -> Result<Infallible, CloseReason> {
        let scopes = Scopes { read: self.rights.read.prefixes(), write: self.rights.write.prefixes() };
        self.send(ToAgent::Hello(scopes)).await?;
        self.send_records(snapshot).await?;
        if let Some(scaled) = self.scaled_if_changed() {
            self.send(scaled).await?;
        }
        self.send(ToAgent::Synced(self.leadership)).await?;
        self.heard_at = Instant::now();
        let mut notices = Vec::new();
        let mut awaited = self.stopping_agents.subscribe();
        loop {
            tokio::select! {
                message = timeout_at(self.heard_at + self.silence_max, self.socket.recv()) => {
                    self.receive(message.map_err(|_| (close_code::AWAY, "the agent is silent".to_owned()))?).await?;
                }
                _ = subscription.notices.recv_many(&mut notices, NOTICES_PER_FLUSH) => self.check_admission()?,
            }
            // Each of these precedes the removal of the records, so it needs no wake-up of its own.
            while let Ok(services) = awaited.try_recv() {
                self.send_awaited(&services).await?;
            }
            for shared in notices.drain(..) {
                if let Some(message) = self.forward(&shared) {
                    with_send_timeout(self.socket.feed(message)).await?;
                }
            }
            with_send_timeout(self.socket.flush()).await?;
        }
    }

    async fn send_records(&mut self, snapshot: Snapshot) -> Result<(), CloseReason> {
        let (mut chunk, mut bytes) = (Vec::new(), 0);
        for record in snapshot.records() {
            if self.may_read(&record.id()) {
                bytes += record.footprint();
                chunk.push(self.put_update(record));
            }
            if bytes >= CHUNK_BYTES {
                self.check_admission()?;
                self.send(ToAgent::Changes(mem::take(&mut chunk))).await?;
                bytes = 0;
            }
        }
        if chunk.is_empty() { Ok(()) } else { self.send(ToAgent::Changes(chunk)).await }
    }

    async fn send_awaited(&mut self, services: &[String]) -> Result<(), CloseReason> {
        let may_read = |service: &&String| prefix_of(service).is_some_and(|prefix| self.rights.may_read(&prefix));
        let readable: Vec<String> = services.iter().filter(may_read).cloned().collect();
        if readable.is_empty() { Ok(()) } else { self.send(ToAgent::Awaited(readable)).await }
    }

    fn check_admission(&self) -> Result<(), CloseReason> {
        let revoked = || (close_code::POLICY, "the token was revoked or has expired, or the API was locked".to_owned());
        self.admission.is_valid().then_some(()).ok_or_else(revoked)
    }

    async fn receive(&mut self, message: Option<Result<Message, axum::Error>>) -> Result<(), CloseReason> {
        let has_message = message.is_some();
        let text = match message {
            Some(Ok(Message::Text(text))) => text,
            Some(Ok(Message::Close(_))) | None => {
                if let Some(member) = self.candidate.filter(|_| has_message) {
                    // If this fails, the term runs out.
                    let _ = timeout(CAMPAIGN_TIMEOUT, election::resign(&self.store, member)).await;
                }
                return Err((close_code::NORMAL, "the agent has left".to_owned()));
            }
            Some(Ok(_)) => return Ok(()),
            Some(Err(error)) => return Err((close_code::PROTOCOL, error.to_string())),
        };
        self.heard_at = Instant::now();
        self.check_admission()?;
        let answer = match json::parse(text.as_bytes()) {
            Ok(message) => self.answer(message).await?,
            Err(error) => Some(ToAgent::Error(format!("invalid message: {error}"))),
        };
        match answer {
            Some(answer) => self.send(answer).await,
            None => Ok(()),
        }
    }

    async fn answer(&mut self, message: ToNode) -> Result<Option<ToAgent>, CloseReason> {
        Ok(match message {
            ToNode::Put { record, ttl } => {
                let id = record.id();
                let put = self.put(record, Duration::from_secs(ttl));
                self.admission.audit(audited("put", &id), put.as_ref().err()).await;
                put.err().map(|error| ToAgent::Error(format!("cannot register the {id}: {}", error.text())))
            }
            ToNode::Remove(id, cause) => {
                if let Some((held, count)) = self.held.remove(&id) {
                    self.registrations -= count;
                    match cause {
                        Cause::Expired => held.expire(Duration::ZERO),
                        _ => drop(held),
                    }
                    self.admission.audit(audited("delete", &id), None).await;
                }
                None
            }
            ToNode::Stopping => {
                let services = self.registry.snapshot().services_of(self.held.keys());
                if !services.is_empty() {
                    self.stopping_agents.announce(&services).await;
                    self.heard_at = Instant::now();
                }
                None
            }
            ToNode::Publish(event) => {
                let allowed = check_publish(&self.rights, &event);
                self.admission.audit(vec!["publish".to_owned()], allowed.as_ref().err()).await;
                let published = match allowed {
                    Ok(()) => self.registry.publish(event).await,
                    Err(error) => Err(error.text()),
                };
                self.heard_at = Instant::now();
                Some(ToAgent::Published { error: published.err() })
            }
            ToNode::Usage(usage) => {
                self.report_usage(usage).await?;
                self.scaled_if_changed()
            }
            ToNode::Campaign { member, sent } => {
                self.candidate = self.rights.check_write_any().is_ok().then_some(member);
                let campaign = election::campaign(&self.store, member, self.candidate.is_some());
                // Without a result, the agent keeps the previous one for the rest of its term.
                let leader = timeout(CAMPAIGN_TIMEOUT, campaign).await.ok().and_then(Result::ok);
                leader.map(|leader| ToAgent::Elected { leader, sent })
            }
            ToNode::Ping => {
                match self.registry.leadership() {
                    Some(leadership) => (self.leadership, self.led_at) = (leadership, Instant::now()),
                    None if self.led_at.elapsed() < LEADERLESS_MAX => {}
                    None => return Err((close_code::AGAIN, "the node has no leader".to_owned())),
                }
                Some(ToAgent::Pong(self.leadership))
            }
        })
    }

    /// Usage changes the replicas of a service, so it needs the right to write its instances.
    async fn report_usage(&mut self, usage: BTreeMap<String, ServiceUsage>) -> Result<(), CloseReason> {
        let mut allowed = Vec::new();
        for service in self.control.scaled_services() {
            let Some((used, prefix)) = usage.get(&service.name).zip(prefix_of(&service.name)) else { continue };
            match self.rights.check_write(&prefix) {
                Ok(()) => allowed.push((service.name, *used)),
                Err(error) if self.rights.may_read(&prefix) && self.refused_usage.insert(service.name.clone()) => {
                    self.admission.audit(vec![format!("scale {}", service.name)], Some(&error)).await;
                    let text = format!("cannot wake or scale the service {}: {}", service.name, error.text());
                    self.send(ToAgent::Error(text)).await?;
                }
                Err(_) => {}
            }
        }
        self.usage.report(allowed);
        Ok(())
    }

    fn scaled_if_changed(&mut self) -> Option<ToAgent> {
        let visible = |service: ScaledService| {
            let prefix = prefix_of(&service.name).filter(|prefix| self.rights.may_read(prefix))?;
            // An agent that cannot keep a service up uses its instances for as long as they are there.
            Some(ScaledService { is_held: service.is_held && self.rights.may_write(&prefix), ..service })
        };
        let scaled: Vec<_> = self.control.scaled_services().into_iter().filter_map(visible).collect();
        (self.scaled.as_ref() != Some(&scaled)).then(|| {
            self.scaled = Some(scaled.clone());
            ToAgent::Scaled(scaled)
        })
    }

    fn put(&mut self, record: Record, ttl: Duration) -> Result<(), ApiError> {
        let id = record.id();
        check_write(&self.rights, &record)?;
        // Replacing a host removes the instances that its labels gave.
        let known = self.registry.versions(&id);
        known.iter().try_for_each(|known| check_write(&self.rights, known))?;
        if let (Record::Host(host), Some(Record::Host(known))) = (&record, known.first())
            && known.labels != host.labels
            && !self.held.contains_key(&id)
        {
            tracing::warn!(host = %host.name, "an agent replaces the labels of a known host; if two processes have this name, give each its own --hostname");
        }

        let source = match &record {
            Record::Host(host) => &host.source,
            Record::Instance(instance) => &instance.source,
        };
        if docker::writes(source.as_str()) {
            return Err(ApiError::bad_request("bad-instance", format!("the source `{source}` is reserved for Docker")));
        }

        let count = match &record {
            Record::Host(host) => {
                host.labels.iter().filter(|label| label.as_str().starts_with("service:")).count().max(1)
            }
            Record::Instance(_) => 1,
        };
        let registrations = self.registrations + count - self.held.get(&id).map_or(0, |(_, before)| *before);
        if registrations > RECORDS_MAX {
            let text =
                format!("an agent has at most {RECORDS_MAX} registrations, and each `service:` label counts as one");
            return Err(ApiError::new(StatusCode::INSUFFICIENT_STORAGE, "store-full", text));
        }

        let held = self.registry.hold(record, ttl)?;
        self.silence_max = self.silence_max.min(held.ttl());
        self.held.insert(id, (held, count));
        self.registrations = registrations;
        Ok(())
    }

    /// The part of a notice that the agent may read.
    fn forward(&self, shared: &registry::Shared) -> Option<Message> {
        let text = || {
            encode(&match shared.notice() {
                Notice::Event(event) => ToAgent::Event(event.clone()),
                Notice::Changes(changes) => {
                    let readable = changes.iter().filter(|change| self.may_read(&change.id));
                    ToAgent::Changes(readable.map(|change| self.update(change)).collect())
                }
                _ => ToAgent::Changes(Vec::new()),
            })
        };
        if self.rights.read == Scope::All && !self.registry.hides_loopback_from(self.rights.caller()) {
            return Some(socket::shared_text(shared, text));
        }
        let is_readable = match shared.notice() {
            Notice::Event(event) => event.services.as_ref().is_none_or(|services| {
                services.iter().any(|service| self.rights.may_read(&keys::service_prefix(service)))
            }),
            Notice::Changes(changes) => changes.iter().any(|change| self.may_read(&change.id)),
            _ => false,
        };
        is_readable.then(|| Message::text(text()))
    }

    fn update(&self, change: &Change) -> Update {
        match &change.outcome {
            Ok(record) => self.put_update(record.clone()),
            Err(cause) => Update::Remove(change.id.clone(), *cause),
        }
    }

    fn put_update(&self, record: Record) -> Update {
        Update::Put(self.registry.record_for(self.rights.caller(), record))
    }

    fn may_read(&self, id: &RecordId) -> bool {
        self.rights.read == Scope::All || self.rights.may_read(keys::record(id).as_str())
    }

    async fn send(&mut self, message: ToAgent) -> Result<(), CloseReason> {
        with_send_timeout(self.socket.send(Message::text(encode(&message)))).await
    }
}

async fn with_send_timeout(send: impl Future<Output = Result<(), axum::Error>>) -> Result<(), CloseReason> {
    let sent =
        timeout(SEND_TIMEOUT, send).await.map_err(|_| (close_code::AGAIN, "the agent does not read".to_owned()))?;
    sent.map_err(|error| (close_code::ERROR, error.to_string()))
}

/// The key prefix of a service's instances.
fn prefix_of(service: &str) -> Option<String> {
    service.parse().ok().map(|service| keys::service_prefix(&service))
}
