//! Slow clients, many of each kind: they hold what they can get, for as long as they are let. Each must be closed at its
//! deadline (docs/reference/limits.md has them), and no good client may notice.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::HOST;
use crate::cost::{Meter, descriptors};
use crate::front::{Front, Listeners, serve};
use crate::good::{CLIENTS, Good, Waits};
use crate::nginx::Nginx;
use crate::options;
use crate::slow_clients::{KINDS, Kind, SHORT_TIMEOUT, connect, slow};
use crate::support::upstream::Upstream;

/// A deadline is met by a sweep, up to two seconds late; the rest is for a machine that is busy. There a client may also know
/// too late when its time began.
const LATE_MAX: Duration = Duration::from_secs(20);

/// The same both ways in a soak, which has the machine to itself.
const SOAK_OFF_MAX: Duration = Duration::from_secs(3);

/// The node's reserve of 1,000, and as many for its listeners, its buffer files and the good clients.
const OTHER_DESCRIPTORS: usize = 2_000;

/// The arrival of stalled downloads can use two cores fully, with any proxy. In that phase of a soak, good clients may wait this
/// many times as long as with nginx under the same load.
const NGINX_FACTOR: u32 = 2;
const ARRIVE: &str = "arrive";

/// Good clients that keep their connections, and one that shakes hands each time.
struct Bystanders([Good; 2]);

impl Bystanders {
    const NAMES: [&str; 2] = ["good clients", "good handshakes"];
    /// The index of the clients that keep their connections.
    const KEPT: usize = 0;

    fn start(proxy: &Listeners) -> Self {
        Self([Good::start(proxy.http), Good::newcomer(proxy)])
    }

    async fn end(self) -> Result<[Waits; 2]> {
        let [kept, new] = self.0;
        Ok(tokio::try_join!(kept.end(), new.end())?.into())
    }

    async fn for_a_while(proxy: &Listeners, time: Duration) -> Result<[Waits; 2]> {
        let good = Self::start(proxy);
        tokio::time::sleep(time).await;
        good.end().await
    }
}

/// Where the slow clients and their upstream run. On the threads of the good ones, those would wait for them and not for the node.
static ELSEWHERE: LazyLock<Runtime> =
    LazyLock::new(|| Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a thread can be had"));

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_clients_are_closed_at_their_deadline_and_disturb_nobody() -> Result<()> {
    match options::soak() {
        None => besiege(&KINDS, 200).await,
        Some(_) => {
            let mut outcome = Ok(());
            for kind in KINDS.into_iter().filter(|kind| options::wants(&kind.to_string())) {
                outcome = outcome.and(besiege(&[kind], 10_000).await);
            }
            outcome
        }
    }
}

/// So many slow clients of each of the kinds at the same time.
async fn besiege(kinds: &[Kind], count: usize) -> Result<()> {
    // The node has the same limit, and needs up to two descriptors for each client.
    let count = count.min(options::descriptors()?.saturating_sub(OTHER_DESCRIPTORS) / kinds.len() / 2).max(1);
    let is_compared = options::soak().is_some() && matches!(kinds, [Kind::SlowRead | Kind::ZeroWindow]);
    let with_nginx = if is_compared { Some(waits_with_nginx(kinds, count).await?) } else { None };
    let timeout = SHORT_TIMEOUT.as_secs().to_string();
    let short = ["--body-timeout", &timeout, "--response-timeout", &timeout, "--idle-timeout", &timeout];
    let front = Front::with_flags(if options::soak().is_some() { &[] } else { &short }).await?;
    let proxy = front.listeners();
    let upstream = ELSEWHERE.spawn(Upstream::serve(serve)).await??;
    for scheme in ["http", "https"] {
        front.node.route(&format!("{HOST}:{scheme}/large/"), &upstream.url()).await?;
    }
    let quiet = Bystanders::for_a_while(&proxy, options::sampling_time()).await?;
    let before = descriptors(front.pid()?)?;

    let (meter, good) = (Meter::of(front.pid()?)?, Bystanders::start(&proxy));
    let (over, began) = (CancellationToken::new(), Instant::now());
    let mut clients = arrive(&proxy, kinds, count, &over).await?;
    let all_in = Instant::now();
    let coming = good.end().await?;
    let due = kinds.iter().map(|kind| kind.deadline()).max().unwrap_or_default();
    // The node may know of the last of them a moment later; none may be gone before.
    let staying = Bystanders::for_a_while(&proxy, due / 2).await?;
    // One that does not read can't tell by itself whether it was closed early.
    let open = front.measured("roo_open_connections").await?;
    let in_time = kinds.iter().filter(|kind| began.elapsed() < kind.deadline()).count() * count;
    ensure!(open >= in_time as f64, "{open} connections are open, and the time of {in_time} is not over");
    let good = Bystanders::start(&proxy);
    until_few(&front, CLIENTS, due + LATE_MAX).await?;
    println!("only good clients are left {:.1?} after the last came, due at {due:?}", all_in.elapsed());
    // Those who did not read see now what there is.
    over.cancel();
    let mut ended: Vec<(Kind, Duration)> = Vec::new();
    let mut faults = Vec::new();
    while let Some(client) = clients.join_next().await {
        match client? {
            (kind, Ok(after)) => ended.push((kind, after)),
            (kind, Err(fault)) => faults.push(format!("{kind}: {fault:#}")),
        }
    }
    let cost = meter.read()?;
    let during = [(ARRIVE, coming), ("all stay", staying), ("are closed", good.end().await?)];
    println!("{count} of each: {cost}");
    for (at, name) in Bystanders::NAMES.into_iter().enumerate() {
        println!("{name}: p99 {:.2?} of {} when quiet", quiet[at].p99(), quiet[at].count());
        // A busy machine is not the node's fault.
        let p99_max =
            (quiet[at].p99() * 2).max(Duration::from_millis(if options::soak().is_some() { 20 } else { 2_000 }));
        for (phase, waits) in &during {
            let mut p99_max = p99_max;
            if let Some(nginx) = with_nginx.as_ref().filter(|_| *phase == ARRIVE) {
                println!("{name}: p99 {:.2?} of {} with nginx", nginx[at].p99(), nginx[at].count());
                p99_max = p99_max.max(nginx[at].p99() * NGINX_FACTOR);
            }
            let told =
                format!("{name}: p99 {:.2?} of {} while the slow ones {phase}", waits[at].p99(), waits[at].count());
            println!("{told}");
            // Of fewer than a hundred it is merely the longest. One client makes few handshakes, but on kept connections few
            // samples are themselves the sign of a stall.
            let is_judged = at == Bystanders::KEPT || waits[at].count() >= 100;
            faults.extend((is_judged && waits[at].p99() > p99_max).then_some(told));
        }
    }
    for kind in kinds {
        let of_kind = || ended.iter().filter(|(own, _)| own == kind).map(|(_, after)| *after);
        let (first, last) = (of_kind().min().unwrap_or_default(), of_kind().max().unwrap_or_default());
        println!(
            "{kind:16} {:5} closed, {first:.1?} to {last:.1?} after their last sign, due at {:?}",
            of_kind().count(),
            kind.deadline()
        );
        let due = kind.deadline();
        let (early_max, late_max) = options::soak().map_or((due / 2, LATE_MAX), |_| (SOAK_OFF_MAX, SOAK_OFF_MAX));
        if first < due - early_max || last > due + late_max {
            faults.push(format!("{kind}: closed {first:?} to {last:?} after, due at {due:?}"));
        }
    }
    // The node would keep idle connections to it.
    drop(upstream);
    let after = crate::support::wait::until("the descriptors are free again", async || {
        let after = descriptors(front.pid()?)?;
        ensure!(after <= before + 64, "{before} before, {after} now");
        Ok(after)
    });
    match after.await {
        Ok(after) => println!("{before} descriptors before, {after} after"),
        Err(fault) => faults.insert(0, format!("{fault:#}")),
    }
    faults.truncate(10);
    ensure!(faults.is_empty(), "{}", faults.join("\n"));
    Ok(())
}

/// Starts `count` slow clients of each kind, and returns when all have connected.
async fn arrive(
    proxy: &Listeners,
    kinds: &[Kind],
    count: usize,
    over: &CancellationToken,
) -> Result<JoinSet<(Kind, Result<Duration>)>> {
    let mut clients = JoinSet::new();
    let (came, began) = (Arc::new(AtomicUsize::new(0)), Instant::now());
    // Not all of them in one moment: that would be a flood, and the kernel's affair. But the first must still be there for long
    // when the last has come.
    let coming_for = kinds.iter().map(|kind| kind.deadline()).min().unwrap_or_default() / 3;
    for at in 0..count {
        for kind in kinds.iter().copied() {
            let address = if matches!(kind, Kind::HalfHandshake | Kind::ZeroWindow) { proxy.https } else { proxy.http };
            let (tls, over, came) = (proxy.tls.clone(), over.clone(), came.clone());
            let client = async move {
                let stream = connect(kind, address, at).await;
                came.fetch_add(1, Ordering::SeqCst);
                match stream {
                    Ok(stream) => (kind, slow(kind, stream, (tls, over)).await),
                    Err(fault) => (kind, Err(fault)),
                }
            };
            clients.spawn_on(client, ELSEWHERE.handle());
        }
        if options::soak().is_none() && at.is_multiple_of(4) {
            // On a busy machine they would arrive faster than the node can accept them, and that is a flood. A handshake
            // waits in the same queue.
            proxy.tls.get(proxy.https, HOST, "/").await?;
        }
        tokio::time::sleep_until((began + coming_for.mul_f64(at as f64 / count as f64)).into()).await;
    }
    while came.load(Ordering::SeqCst) < count * kinds.len() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    Ok(clients)
}

/// The latencies of good clients while the same slow clients arrive at nginx.
async fn waits_with_nginx(kinds: &[Kind], count: usize) -> Result<[Waits; 2]> {
    let upstream = ELSEWHERE.spawn(Upstream::serve(serve)).await??;
    let nginx = Nginx::start(upstream.address).await?;
    let good = Bystanders::start(&nginx.listeners);
    let mut clients = arrive(&nginx.listeners, kinds, count, &CancellationToken::new()).await?;
    let waits = good.end().await;
    clients.shutdown().await;
    waits
}

/// Waits until the node has no more than so many connections of clients.
async fn until_few(front: &Front, count: usize, patience: Duration) -> Result<()> {
    let deadline = Instant::now() + patience;
    loop {
        let open = front.measured("roo_open_connections").await?;
        if open <= count as f64 {
            return Ok(());
        }
        ensure!(Instant::now() < deadline, "{open} connections are still open {patience:?} after the last came");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}
