//! How nodes find each other and become one cluster, never two.
//!
//! - A cluster is founded only by a node that holds durable grants of a majority of the configured nodes, itself
//!   included. A node grants one initiator only, and never founds after it granted. Two majorities share a node, so
//!   two clusters cannot both be founded.
//! - Without `--expect`, a node begins only once every configured peer responds. A silent peer may be a member of an
//!   existing cluster, and the new nodes may be a majority beside it.
//! - The first members are exactly the granters: without them nothing can ever be committed.
//! - A grant ends only when the initiator itself says that it no longer founds that cluster. Its silence ends nothing,
//!   nor does another node at its address: it may have founded the cluster, with this node among the voters, and have
//!   moved. Whoever finds a cluster joins it.
//! - A node may have bootstrapped alone, because a name showed nobody else or because it first ran without peers. When it
//!   then meets a cluster among its peers and its own one holds no user data, it gives its own one up and joins.
//! - Where a name may show too few for longer than anybody waits, a person can say how many to expect: then the majority
//!   is one of these at least.
//! - Where an orchestrator tells who the others are, it alone is believed, and only who is told how many there are meant to be
//!   founds: see [`crate::cluster::attest`].
//! - What a node does next is decided by [`decide`] from what it saw; the rest of this folder looks and acts.

mod count;
mod decide;
mod driver;
mod targets;

pub(crate) use driver::Former;
