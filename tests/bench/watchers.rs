//! Many watchers on one prefix: how long until the last of them has seen a write, beside etcd.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::options::Options;
use crate::roo::Build;
use crate::series::Series;
use crate::store::{Dialect, Store};
use crate::support::context::Context;
use crate::table::Table;
use crate::{client, cpu, etcd, machine};

const WATCHERS: usize = 10_000;
const QUICK_WATCHERS: usize = 100;
const WRITES: usize = 10;

/// A figure beyond this is a failure.
const PATIENCE: Duration = Duration::from_secs(60);

/// The figures of one store, one a round.
#[derive(Default)]
struct Figures {
    /// Median milliseconds until a write was acknowledged, and until all watchers had it.
    acknowledged: Series,
    seen: Series,
    /// Microseconds of processor time for each event and watcher.
    cpu: Series,
    /// KiB for each watcher.
    memory: Series,
}

/// Measures; gives a section in Markdown.
pub async fn run(options: &Options) -> Result<String> {
    let count = if options.quick { QUICK_WATCHERS } else { WATCHERS };
    let (mut roo, mut etcd) = (Figures::default(), Figures::default());
    for _ in 0..options.rounds {
        let context = Context::new();
        measure(Build::under_test().cluster(&context, 1).await?, count, &mut roo).await.context("Roo")?;
        measure(etcd::cluster::<1>(&context)?, count, &mut etcd).await.context("etcd")?;
    }
    let mut table = Table::new(["", "Roo", "etcd", "Roo / etcd"]);
    let mut row = |what: &str, of: fn(&Figures) -> &Series| {
        let cell = |figures| format!("{:.1}", of(figures).median());
        table.row([what.to_owned(), cell(&roo), cell(&etcd), of(&roo).over(of(&etcd)).to_string()]);
    };
    row("write acknowledged, ms", |figures| &figures.acknowledged);
    row("the last watcher has the event, ms", |figures| &figures.seen);
    row("CPU per event and watcher, µs", |figures| &figures.cpu);
    row("memory per watcher, KiB", |figures| &figures.memory);
    Ok(format!(
        "\n### {count} watchers of one prefix\n\nOne node, a connection for each watcher (server-sent events; etcd by its JSON \
         gateway), {WRITES} writes a round.\n\n{table}"
    ))
}

async fn measure(store: Store, count: usize, figures: &mut Figures) -> Result<()> {
    let address = store.leader().await?;
    let pid = store.members.first().context("no node")?.server.id()?;
    let before = machine::memory(pid)?;
    let (seen, mut arrivals) = mpsc::unbounded_channel();
    let mut watchers = JoinSet::new();
    for _ in 0..count {
        let stream =
            tokio::time::timeout(PATIENCE, open(address, &store.dialect)).await.context("a watch does not begin")??;
        watchers.spawn(follow(stream, store.dialect.marks()[1], seen.clone()));
    }
    let (mut acknowledged, mut all) = (Series::default(), Series::default());
    let start = cpu::spent(&[pid])?;
    for k in 0..WRITES {
        let key = format!("many/{k}");
        let (answered, last) = write_and_wait(store.dialect.put(address, &key), count, &mut arrivals).await?;
        acknowledged.push(answered);
        all.push(last);
    }
    figures.cpu.push((cpu::spent(&[pid])? - start).as_secs_f64() * 1e6 / (WRITES * count) as f64);
    figures.memory.push(machine::memory(pid)?.saturating_sub(before) as f64 / count as f64 / 1024.0);
    figures.acknowledged.push(acknowledged.median());
    figures.seen.push(all.median());
    watchers.shutdown().await;
    Ok(())
}

/// A watch that has begun.
async fn open(address: SocketAddr, dialect: &Dialect) -> Result<TcpStream> {
    let mut stream = TcpStream::connect(address).await?;
    // Or its port would be taken for a minute, and the next round would find none.
    stream.set_zero_linger()?;
    stream.write_all(&client::written(&dialect.watch("many/")?)).await?;
    let mut heard = Vec::new();
    while times(dialect.marks()[0], &heard) == 0 {
        ensure!(stream.read_buf(&mut heard).await? > 0, "a watch has ended: {}", String::from_utf8_lossy(&heard));
    }
    Ok(stream)
}

/// Tells of each `mark` that arrives, until the connection ends.
async fn follow(mut stream: TcpStream, mark: &[u8], seen: mpsc::UnboundedSender<()>) {
    let mut buffer = Vec::with_capacity(1024);
    while let Ok(1..) = stream.read_buf(&mut buffer).await {
        for _ in 0..times(mark, &buffer) {
            // Nobody counts any more once the part has ended.
            let _ = seen.send(());
        }
        // A mark may be cut at the end of what was read.
        let rest = buffer.len().saturating_sub(mark.len() - 1);
        buffer.drain(..rest);
    }
}

fn times(mark: &[u8], text: &[u8]) -> usize {
    text.windows(mark.len()).filter(|window| *window == mark).count()
}

/// Milliseconds until the write was acknowledged, and until all watchers had it.
async fn write_and_wait(
    write: impl Future<Output = Result<()>>,
    count: usize,
    arrivals: &mut mpsc::UnboundedReceiver<()>,
) -> Result<(f64, f64)> {
    let begin = Instant::now();
    let wait = async {
        for _ in 0..count {
            arrivals.recv().await.context("all watchers have ended")?;
        }
        anyhow::Ok(begin.elapsed())
    };
    let write = async { write.await.map(|()| begin.elapsed()) };
    let both = tokio::time::timeout(PATIENCE, async { tokio::join!(write, wait) }).await;
    let (answered, last) = both.with_context(|| format!("not all {count} watchers saw a write"))?;
    let (answered, last) = (answered?, last?);
    ensure!(arrivals.is_empty(), "an event came twice");
    Ok((answered.as_secs_f64() * 1e3, last.as_secs_f64() * 1e3))
}
