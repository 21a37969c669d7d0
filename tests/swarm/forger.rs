//! Whoever has taken the address of a task of Roo and asks another one for the cluster's secret, by the very protocol that
//! tasks ask each other by: this very program, in a container. All it lacks is what the engines tell.

use std::net::{IpAddr, Ipv4Addr, TcpListener};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use roo_kv::{Config, Kin, KinNetwork, KinTask, Orchestrator, Peers, Secret, Store, VotersMax};

/// The argument that makes this program the forger. The address that it has taken follows, and the one of the task to ask.
pub const MODE: &str = "forger";
/// What it says of the secret that it goes by; the secret follows.
pub const SECRET: &str = "the secret is ";
/// The secret that it has from the beginning.
pub const OWN: &str = "a secret that the forger made";

/// Asks until it is killed.
pub fn main() -> ExitCode {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().expect("a runtime");
    match runtime.block_on(ask()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn ask() -> Result<()> {
    let addresses: Vec<IpAddr> = std::env::args().skip(2).map(|text| text.parse()).collect::<Result<_, _>>()?;
    let [own, other] = addresses[..] else { bail!("two addresses are needed") };
    let store = Store::start(Config {
        data_dir: PathBuf::from("/node"),
        listener: TcpListener::bind((Ipv4Addr::UNSPECIFIED, 6300))?,
        advertise: None,
        secret: Secret::from_text(OWN)?,
        orchestrator: Some(Arc::new(Guess { own, other })),
        peers: Peers::List(vec![format!("{other}:6300")]),
        start_delay: Duration::from_millis(100),
        expect: 0,
        dead_after: Duration::ZERO,
        voters_max: VotersMax::default(),
        is_negligible: |_| false,
        feature_level: roo_kv::FEATURE_LEVEL,
    })
    .await?;
    let mut changes = store.status_changes();
    loop {
        println!("{SECRET}{}", *store.keyring().secrets().current().reveal());
        println!("{:?}", changes.borrow_and_update().phase);
        changes.changed().await.context("the node has ended")?;
    }
}

/// What somebody can say who may ask no engine.
#[derive(Debug)]
struct Guess {
    own: IpAddr,
    other: IpAddr,
}

impl Orchestrator for Guess {
    fn kin(&self) -> BoxFuture<'_, Result<Kin, String>> {
        let task = |address| KinTask { address, token: "a guess".to_owned().into() };
        let networks = vec![KinNetwork { own: task(self.own), others: vec![task(self.other)] }];
        async move { Ok(Kin { service: crate::deploy::ROO.to_owned(), networks }) }.boxed()
    }

    fn meant(&self) -> BoxFuture<'_, Result<Option<usize>, String>> {
        async { Ok(Some(3)) }.boxed()
    }
}
