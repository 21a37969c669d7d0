//! Service discovery: the catalog of nodes, services and instances, and the ways in which they are announced.
//!
//! The vocabulary:
//!
//! - A *service* ([`ServiceName`]) is a name under which the same thing is offered, perhaps several times.
//! - An *instance* ([`Instance`]) is one of those times: an address, and what is known about it.
//! - A *node* ([`Node`]) is a machine of the cluster; an instance runs on one, which may not be known.
//! - A *host* ([`HostRecord`]) is any machine that announces its name and labels.
//! - A *door* is a way in which instances are announced: the API, labels, gossip and so on. Each instance names
//!   its door as its [`Source`], and every door shows the instances of all of them.
//! - The *catalog* ([`Catalog`]) is all of that at one moment, immutable.
//!
//! The [`registry`] holds the records of a process, and reaches the cluster through a [`registry::Store`]. [`lobby`] and
//! [`gossip`] add records to it, and [`dns`] serves them. Each returns its task as a future for the caller to spawn.
//!
//! Layers, lowest first: `text`, `names`, `address`, `metadata`, `weight`, `instance`, `host`, `record`, `rendezvous`,
//! `catalog`, `registry`, `setup`, `lobby`, `dns`, `gossip`.

pub mod dns;
pub mod gossip;
pub mod lobby;
pub mod registry;

mod catalog;
mod host;
mod instance;
mod record;

mod address;
mod metadata;
mod names;
mod rendezvous;
mod setup;
mod text;
mod weight;

pub use address::{Address, AddressError, Host};
pub use catalog::{Catalog, Node};
pub use host::{HostRecord, Labels, LabelsError};
pub use instance::{Instance, RECORD_BYTES_MAX, RecordError, State};
pub use metadata::{Metadata, MetadataError};
pub use names::{HostName, InstanceId, Label, NameError, NodeName, ServiceName, Source};
pub use record::{Record, RecordId};
pub use setup::Setup;
pub use weight::{Weight, WeightError};

/// The domain under which services have names: `shop.service.roo` is the service `shop`.
pub const SERVICE_DOMAIN: &str = "service.roo";
