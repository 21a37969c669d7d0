//! Keeps the proxy's bans, address lists and country database current.

pub(crate) mod api;
pub(crate) mod attempts;
pub(crate) mod bans;
pub(crate) mod cli;
mod crowdsec;
mod decisions;
mod exemptions;
mod fetch;
mod geoip;
mod lists;
pub(crate) mod model;
mod poller;
mod table;
mod writer;

use tokio_util::task::TaskTracker;

use crate::context::Context;
use attempts::Failures;
use bans::BanBook;

/// Earlier releases would ignore the stored bans and lists.
pub(crate) const FEATURE_LEVEL: u8 = 3;

/// Starts the tasks.
pub(crate) fn start(context: &mut Context<'_>) -> Admission {
    let (loading, failures) = (TaskTracker::new(), Failures::default());
    exemptions::start(context);
    let bans = BanBook::start(context, loading.token());
    writer::start(context, &bans);
    crowdsec::start(context, &bans, &failures);
    lists::start(context, &failures, loading.token());
    geoip::start(context, &failures, loading.token());
    loading.close();
    Admission { bans, failures, loading }
}

#[derive(Clone)]
pub(crate) struct Admission {
    pub(crate) bans: BanBook,
    pub(crate) failures: Failures,
    /// Each task holds a token until the proxy has its first snapshot.
    loading: TaskTracker,
}

impl Admission {
    /// Whether the proxy has what the store and the disk hold. It does not wait for a fetch.
    pub(crate) fn is_loaded(&self) -> bool {
        self.loading.is_empty()
    }
}

/// Runs a task until the node shuts down.
fn spawn(context: &mut Context<'_>, task: impl Future<Output = ()> + Send + 'static) {
    let shutdown = context.shutdown.clone();
    context.tasks.spawn(async move {
        shutdown.run_until_cancelled(task).await;
    });
}
