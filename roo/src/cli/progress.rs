//! Progress bars. They are drawn on stderr, only if it is a terminal, and are cleared when dropped.

use std::time::Duration;

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};

/// A bar for a transfer of `total` bytes, or a spinner with a byte count if the size is unknown.
pub(crate) fn bytes(label: &'static str, total: Option<u64>) -> ProgressBar {
    match total {
        Some(total) => start(ProgressBar::new(total), label, "{msg} [{bar:30}] {bytes}/{total_bytes}, {bytes_per_sec}"),
        None => start(ProgressBar::no_length(), label, "{msg} {spinner} {bytes}, {bytes_per_sec}"),
    }
}

/// A bar for `total` items. Call `inc(1)` after each.
pub(crate) fn items(label: &'static str, total: usize) -> ProgressBar {
    start(ProgressBar::new(total as u64), label, "{msg} [{bar:30}] {pos}/{len}")
}

fn start(bar: ProgressBar, label: &'static str, template: &str) -> ProgressBar {
    let style = ProgressStyle::with_template(template).expect("the templates above are valid");
    let bar = bar.with_style(style.progress_chars("=> ")).with_message(label).with_finish(ProgressFinish::AndClear);
    if !bar.is_hidden() {
        bar.tick();
        bar.enable_steady_tick(Duration::from_millis(100));
    }
    bar
}
