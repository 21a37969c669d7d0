//! What the store's clients and operators see of a node that fails.

mod commands;
mod slow_disk;
mod watches;
