//! The thread on which the store's own tasks run: consensus, the links to other nodes, and applying.
//!
//! They hand every entry of the log to each other several times, which within one thread wakes nobody. And no number of callers of
//! the API keeps a heartbeat waiting.

use roo_kv::Store;
use tokio::runtime::Builder;

use crate::error::Failure;

/// Starts a store on a new thread, which lasts as long as the process. It may be called from any other.
pub(crate) async fn start(config: roo_kv::Config) -> Result<Store, Failure> {
    let failed = |error: &dyn std::fmt::Display| Failure::Failed(format!("cannot start the store's thread: {error}"));
    let (sender, started) = tokio::sync::oneshot::channel();
    let run = move || match Builder::new_current_thread().enable_all().thread_name("roo-kv-disk").build() {
        Ok(runtime) => runtime.block_on(async {
            drop(sender.send(Store::start(config).await.map_err(|error| Failure::Failed(error.to_string()))));
            std::future::pending().await
        }),
        Err(error) => drop(sender.send(Err(failed(&error)))),
    };
    std::thread::Builder::new().name("roo-kv".to_owned()).spawn(run).map_err(|error| failed(&error))?;
    started.await.map_err(|error| failed(&error))?
}
