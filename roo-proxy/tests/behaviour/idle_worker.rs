//! A worker that has suspended its ticks serves the next client as any other.

use std::time::{Duration, SystemTime};

use crate::bench::Bench;
use crate::client::raw;

/// Longer than the worker takes to suspend its ticks, and shorter than it then goes without a sweep.
const IDLE_TIME: Duration = Duration::from_secs(8);

#[tokio::test]
async fn the_first_response_has_the_current_date() {
    let bench = Bench::start();
    tokio::time::sleep(IDLE_TIME).await;

    let asked = SystemTime::now();
    let response = raw(bench.http, "GET / HTTP/1.1\r\nHost: unknown.test\r\nConnection: close\r\n\r\n").await;
    let date = response.lines().find_map(|line| line.strip_prefix("Date: ")).unwrap();

    // The date has whole seconds, and a worker that still ticks may be one tick behind.
    assert!(httpdate::parse_http_date(date).unwrap() + Duration::from_secs(3) > asked, "{date}");
}
