//! The age of server-sent events when they reach the client, on established streams and on new ones.
//!
//! Clients and service share a core, so three threads keep the clients' own handshakes out of the ages. One only reads the
//! established streams. One opens new streams, one at a time. One makes bursts of handshakes, while the core is otherwise idle.

use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use futures_util::future::try_join_all;
use http::Request;
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use tokio::sync::{Mutex, oneshot};
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::clients::{Client, TIMEOUT, micros};
use super::service::{EPOCH, EVENT_INTERVAL, EVENTS_PATH};
use crate::contest::{Figures, Report};
use crate::load::{self, Answers, IN_FLIGHT};
use crate::options::Options;
use crate::program;
use crate::proxy::{Front, HOST};

const STREAMS: usize = 100;
/// Between two bursts of [`IN_FLIGHT`] full handshakes. Every peer sustains this rate, and so does the clients' core.
pub const BURST_INTERVAL: Duration = Duration::from_millis(100);
const NEW_STREAM_INTERVAL: Duration = Duration::from_millis(23);

const ROWS: [&str; 3] = [
    "event on 100 established streams",
    "the same while clients open TLS connections",
    "first event of a new stream, meanwhile",
];

/// Adds [`ROWS`]. Only the first has CPU time, since that of the others is mostly for handshakes.
pub async fn measure(options: &Options, fronts: &[Front], report: &mut Report) -> Result<()> {
    let mut all: Vec<_> = fronts.iter().map(|front| ROWS.map(|_| Figures::new(front))).collect();
    for number in 1..=options.rounds {
        for (front, figures) in fronts.iter().zip(&mut all) {
            let row = format!("{}, round {number}", ROWS[0]);
            let ended = timeout(2 * options.round() + TIMEOUT, round(&row, front, options.round(), figures)).await;
            ended.with_context(|| format!("{row}, {}: the clients do not end", front.name))??;
        }
    }
    for (index, row) in ROWS.into_iter().enumerate() {
        report.add(row, all.iter().map(|figures| figures[index].clone()).collect());
    }
    Ok(())
}

async fn round(row: &str, front: &Front, duration: Duration, [quiet, busy, first]: &mut [Figures; 3]) -> Result<()> {
    let (ages, stop, (opened, all_open)) = (Arc::default(), CancellationToken::new(), oneshot::channel());
    let (reader, stopped) = (read(Client::new(front, duration)?, opened, Arc::clone(&ages)), stop.clone());
    let reading = load::on_load_core(async move { stopped.run_until_cancelled(reader).await.transpose() });
    let take = async || std::mem::take(&mut *ages.lock().await);
    let measuring = async {
        let _stop = stop.drop_guard();
        // If the reader fails, its error is the one to report.
        let Ok(()) = all_open.await else { return Ok(()) };
        // Events that the last handshake has delayed arrive meanwhile.
        sleep(2 * EVENT_INTERVAL).await;
        let listen = async {
            take().await;
            let began = Instant::now();
            sleep(duration).await;
            Answers::timed(take().await, began.elapsed())
        };
        quiet.record(row, front, listen).await?;
        let client = Client::new(front, duration)?;
        take().await;
        let ((), first_ages) =
            tokio::try_join!(load::on_load_core(handshakes(client.clone())), load::on_load_core(first_events(client)))?;
        busy.record_latencies(take().await);
        first.record_latencies(first_ages);
        Ok(())
    };
    tokio::try_join!(reading, measuring).map(drop).context(front.name)
}

/// Opens the streams, reports when each is past its first event, and collects the ages of the further events.
async fn read(client: Client, opened: oneshot::Sender<()>, ages: Arc<Mutex<Vec<f64>>>) -> Result<()> {
    let mut readers = Vec::new();
    for _ in 0..STREAMS {
        let (mut stream, ages) = (Stream::open(&client).await?, Arc::clone(&ages));
        stream.next_age().await?;
        readers.push(tokio::spawn(async move { stream.collect(&ages).await }));
    }
    ensure!(opened.send(()).is_ok(), "the round has ended");
    try_join_all(readers.into_iter().map(async |reader| reader.await?)).await.map(drop)
}

async fn handshakes(client: Client) -> Result<()> {
    run_only_when_idle()?;
    let mut ticks = interval(BURST_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while ticks.tick().await.into_std().max(Instant::now()) < client.end {
        try_join_all((0..IN_FLIGHT).map(|_| client.https.handshake(client.address, HOST))).await?;
    }
    Ok(())
}

/// Gives this thread the policy `SCHED_IDLE`, so that any other thread preempts it at once.
fn run_only_when_idle() -> Result<()> {
    let link = std::fs::read_link("/proc/thread-self")?;
    let thread = link.file_name().context("the thread has no id")?;
    let status = Command::new(program::path("chrt")).args(["--idle", "--pid", "0"]).arg(thread).status()?;
    ensure!(status.success(), "chrt cannot lower the priority of thread {}", thread.display());
    Ok(())
}

async fn first_events(client: Client) -> Result<Vec<f64>> {
    let (mut ticks, mut ages) = (interval(NEW_STREAM_INTERVAL), Vec::new());
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    while ages.is_empty() || Instant::now() < client.end {
        ticks.tick().await;
        ages.push(Stream::open(&client).await?.next_age().await?);
    }
    Ok(ages)
}

struct Stream {
    body: Incoming,
    unread: String,
}

impl Stream {
    async fn open(client: &Client) -> Result<Self> {
        let socket = TokioIo::new(client.connect().await?);
        let (mut sender, connection) = hyper::client::conn::http1::handshake(socket).await?;
        tokio::spawn(connection);
        let request = Request::get(EVENTS_PATH).header("host", HOST).body(Empty::<Bytes>::new())?;
        Ok(Self { body: sender.send_request(request).await?.into_body(), unread: String::new() })
    }

    /// The microseconds since the service wrote the next event.
    async fn next_age(&mut self) -> Result<f64> {
        loop {
            if let Some((event, rest)) = self.unread.split_once("\n\n") {
                let age = micros(*EPOCH) - event.trim_start_matches("data: ").parse::<f64>()?;
                self.unread = rest.to_owned();
                return Ok(age);
            }
            let frame = self.body.frame().await.context("the stream has ended")??;
            self.unread.push_str(str::from_utf8(frame.data_ref().context("the stream has trailers")?)?);
        }
    }

    async fn collect(&mut self, ages: &Mutex<Vec<f64>>) -> Result<()> {
        loop {
            let age = self.next_age().await?;
            ages.lock().await.push(age);
        }
    }
}
