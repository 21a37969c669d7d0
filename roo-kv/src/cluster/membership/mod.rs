//! Who belongs to the cluster and who votes: what the leader changes by itself, and what people ask for.
//!
//! - Decisions are pure: [`next_step`](policy::next_step) for what the leader does by itself, [`plan`] for what
//!   somebody asked for, both from the same [`Facts`](facts::Facts). [`reconcile`] and [`request`] act on these decisions
//!   through [`execute`], one change at a time.
//! - Every change of the voters is a joint consensus (Ongaro, *Consensus*, 4.3): a majority of the voters before and
//!   of those after must store it. A step is only taken if a majority of the voters after it answers now, so that it
//!   can't end in a membership that is unable to commit. One that answers but stores nothing ([`Stalls`](crate::peer::Stalls)) does not count.
//! - Only a leader that a quorum acknowledges judges who is gone, and a new leader counts anew: silence before its
//!   time may have been its own. So a grace may take longer than set, never less.
//! - To remove a member that lives is harmless: its data stays on its disk, it learns that it is none, and joins again.

mod departure;
mod execute;
mod facts;
pub(crate) mod handover;
mod join;
mod manager;
mod plan;
mod policy;
mod reconcile;
mod removals;
mod request;
pub(crate) mod rescue;
mod self_check;

pub(crate) use departure::Departure;
pub use departure::Scheduler;
pub(crate) use manager::MembershipManager;
pub(crate) use self_check::{Absence, Belonging, Words};
