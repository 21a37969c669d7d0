//! Runs the migration pages as written: import the certificates, deploy beside the old proxy, compare, switch and switch back.
//!
//! Each scenario names its page in `PAGE` and runs its sections by heading. `tests/e2e/docs/migration.rs` checks that the two match.

mod cutover;
pub mod legacy;
pub mod nginx_proxy;
pub mod page;
pub mod traefik;
