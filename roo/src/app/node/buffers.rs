//! Gives the proxy its memory budget, and disk space for buffered bodies that leaves the store's reserve free.

use std::time::Duration;

use crate::context::Context;
use crate::store::disk_reserve;

/// The reserve grows with the store.
const UPDATE_INTERVAL: Duration = Duration::from_secs(10);

pub(super) fn start(context: &mut Context<'_>) {
    context.control.set_memory_budget(context.config.memory_budget);
    let (control, store, shutdown) = (context.control.clone(), context.store.clone(), context.shutdown.clone());
    let (directory, bytes_max) = (context.config.data_dir.clone(), context.config.buffer_bytes);
    let update = move || control.set_buffer_directory(directory.clone(), bytes_max, disk_reserve(store.state_bytes()));
    update();
    context.tasks.spawn(async move {
        while tokio::time::timeout(UPDATE_INTERVAL, shutdown.cancelled()).await.is_err() {
            update();
        }
    });
}
