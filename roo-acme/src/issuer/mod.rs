//! The loop that runs on every node; whoever holds the claim issues.
//!
//! Check (the schedule), claim, check again (the store, in [`job::Reconciler::work`]), order, save fenced, release. Every
//! node decides by itself whether something is due; the claim lets one of them do it.

pub(crate) mod account;
pub(crate) mod ca_check;
pub(crate) mod components;
pub(crate) mod debounce;
pub(crate) mod dns_watch;
pub(crate) mod error;
mod error_kind;
pub(crate) mod failures;
pub(crate) mod job;
pub(crate) mod key_policy;
pub(crate) mod ledger_cache;
pub(crate) mod left_over_txt;
pub(crate) mod order;
pub(crate) mod outcome;
pub(crate) mod prober;
pub(crate) mod renewal_info;
pub(crate) mod retire;
pub(crate) mod revoke;
pub(crate) mod state;
pub(crate) mod store;

use std::collections::{BTreeMap, BTreeSet};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use roo_util::with_sources;
use tokio::sync::{mpsc, watch};
use tokio::task::{Id, JoinSet};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::cert::inventory::{Inventory, Names};
use crate::config::authority::Authority;
use crate::config::clock::Clock;
use crate::config::customers::Customers;
use crate::config::settings::Settings;
use crate::issuer::account::registration::EabSchedule;
use crate::issuer::components::Components;
use crate::issuer::debounce::Agenda;
use crate::issuer::error::IssueError;
use crate::issuer::outcome::Outcome;
use crate::issuer::state::{Memory, World};
use crate::schedule::attempts::Attempts;
use crate::schedule::failure::FailedAttempt;
use crate::schedule::request::Wishes;
use crate::storage::boxed::{BoxFuture, BoxedVault};
use crate::storage::{Claim, Vault, VaultError};

/// Gets and renews certificates for all wanted names, together with the issuers of the other nodes.
pub struct Issuer<V> {
    vault: Arc<V>,
    authority: Authority,
    inputs: Inputs,
    settings: Settings,
    customers: Option<Arc<dyn Customers>>,
}

fn run_boxed(issuer: Issuer<BoxedVault>, shutdown: CancellationToken) -> BoxFuture<'static, ()> {
    Box::pin(issuer.run_loop(shutdown))
}

impl<V: Vault> Issuer<V> {
    /// An issuer that does nothing until [`Issuer::run`].
    ///
    /// `wanted` are the names to be served over TLS, lower-case; `have` the certificates in the store by name;
    /// `nudges` names that a handshake waits for: they are put first, never ordered unless wanted.
    pub fn new(
        vault: Arc<V>,
        authority: Authority,
        wanted: watch::Receiver<Names>,
        have: watch::Receiver<Inventory>,
        nudges: mpsc::Receiver<String>,
    ) -> Self {
        // Nobody wishes for anything: a channel that is closed.
        let wishes = watch::channel(Wishes::default()).1;
        Self {
            vault,
            authority: authority.for_names(wanted.clone(), have.clone()),
            inputs: Inputs { wanted, have, wishes, nudges },
            settings: Settings::default(),
            customers: None,
        }
    }

    /// Follows what people ask for: the wishes in the store.
    #[must_use]
    pub fn with_wishes(mut self, wishes: watch::Receiver<Wishes>) -> Self {
        self.inputs.wishes = wishes;
        self
    }

    /// Treats some of the wanted names as customers' names.
    #[must_use]
    pub fn with_customers(mut self, customers: Arc<dyn Customers>) -> Self {
        self.customers = Some(customers);
        self
    }

    /// Replaces the default times and bounds.
    #[must_use]
    pub fn with_settings(mut self, settings: Settings) -> Self {
        self.settings = settings;
        self
    }

    /// Runs until `shutdown`; then stops its orders where they are (another node continues them), gives the
    /// claim back and returns. Never fails: what goes wrong is logged and tried again. If the future is dropped
    /// instead, the claim runs out by itself after [`Settings::claim_ttl`].
    pub async fn run(self, shutdown: CancellationToken) {
        let Self { vault, authority, inputs, settings, customers } = self;
        run_boxed(Issuer { vault: BoxedVault::new(vault), authority, inputs, settings, customers }, shutdown).await;
    }

    async fn run_loop(mut self, shutdown: CancellationToken) {
        if self.authority == Authority::Off {
            return shutdown.cancelled().await;
        }
        let mut notes = Notes { eab: EabSchedule::new(&self.authority), ..Notes::default() };
        notes.memory.retires = self.settings.retire_after.is_some();
        notes.memory.clock = self.settings.clock.clone();
        let mut reachable = true;
        while !shutdown.is_cancelled() {
            self.take_stock(&mut notes).await;
            self.look(&mut notes);
            if !notes.memory.is_due() && !notes.eab.is_due() {
                let pause = self.pause(&notes);
                tokio::select! {
                    () = shutdown.cancelled() => {}
                    () = self.inputs.changed(&mut notes) => {}
                    () = sleep(pause) => {}
                }
                continue;
            }
            let asked_at = Instant::now();
            let claimed = tokio::select! {
                () = shutdown.cancelled() => return,
                claimed = self.vault.claim(CLAIM, self.settings.claim_ttl) => claimed,
            };
            report_reachable(&claimed, &mut reachable);
            match claimed {
                Ok(Some(claim)) => {
                    self.lead(&mut notes, claim, asked_at, &shutdown).await;
                    if asked_at.elapsed() > TURN {
                        self.wait_for_claim(&shutdown).await;
                    }
                }
                Ok(None) | Err(_) => self.wait_for_claim(&shutdown).await,
            }
        }
    }

    /// Issues whatever is due, several names at once, until nothing is, its turn is over or the claim is lost.
    async fn lead(&mut self, notes: &mut Notes, claim: Claim, claimed_at: Instant, shutdown: &CancellationToken) {
        let vault = self.vault.clone();
        let mut kept = pin!(keep_until_lost(vault.as_ref(), &claim, claimed_at, self.settings.claim_ttl));
        let components = Arc::new(self.components(claim.clone()));
        let mut jobs = Jobs::default();
        // Beside the orders, so that a fallback CA that does not respond delays none of them.
        let mut registration = JoinSet::new();
        let mut watch = JoinSet::new();
        let mut lost = match components.ledgers.load().await {
            Ok(()) => false,
            Err(error) => {
                tracing::warn!(error = with_sources(&error), "cannot read the rate-limit ledgers; orders are on hold");
                true
            }
        };
        while !lost {
            self.take_stock(notes).await;
            notes.memory.note_silent(&self.authority, components.ledgers.silent());
            self.look(notes);
            while jobs.len() < self.settings.concurrent_orders_max.max(1) && claimed_at.elapsed() < TURN {
                let busy = jobs.names();
                let Some(name) = notes.memory.next(&self.authority, &busy) else { break };
                if components.ledgers.is_rationed(&name) && notes.memory.defer_rationed(&name) {
                    continue;
                }
                let wanted = self.is_wanted(&name);
                if !wanted && self.settings.retire_after.is_none() {
                    break;
                }
                jobs.start(&components, name, self.settings.retire_after.filter(|_| !wanted));
            }
            if notes.eab.is_due() && registration.is_empty() && claimed_at.elapsed() < TURN {
                let (accounts, authority) = (components.accounts.clone(), self.authority.clone());
                let ledgers = components.ledgers.clone();
                registration.spawn(async move { accounts.register_with_eab(&authority, &ledgers).await });
            }
            if notes.memory.is_watch_due() && watch.is_empty() && claimed_at.elapsed() < TURN {
                watch.spawn(components.dns_watch.clone().round(notes.memory.start_watch()));
            }
            // After the turn no order starts until the claim is released, so a registration is not waited for.
            let is_registering = !registration.is_empty() && claimed_at.elapsed() < TURN;
            let is_idle = jobs.len() == 0 && watch.is_empty() && !is_registering;
            if is_idle && components.prober.is_idle() {
                break;
            }
            let pause = self.pause(notes);
            tokio::select! {
                () = components.prober.idle(), if is_idle => {}
                Some(released) = watch.join_next() => {
                    notes.memory.forget_attempts(released.unwrap_or_default());
                    notes.agenda.touch();
                }
                Some(all_exist) = registration.join_next() => notes.eab.ran(all_exist.unwrap_or(false)),
                () = shutdown.cancelled() => break,
                () = &mut kept => lost = true,
                () = self.inputs.changed(notes) => {}
                () = sleep(pause) => {}
                Some((name, outcome)) = jobs.next(&self.settings.clock) => match outcome {
                    Outcome::ClaimLost => lost = true,
                    outcome => {
                        notes.memory.note(&self.authority, name, outcome);
                        notes.agenda.touch();
                    }
                },
            }
        }
        let settled = tokio::select! {
            settled = components.placer.settled(), if !lost => settled,
            () = &mut kept, if !lost => {
                lost = true;
                None
            }
            else => None,
        };
        jobs.stop().await;
        registration.shutdown().await;
        watch.shutdown().await;
        drop(settled);
        if lost {
            tracing::warn!("lost the issuer lock; its next holder resumes the orders in flight");
        } else {
            self.release(claim.clone()).await;
        }
    }

    /// Whether a name is to be served, or its certificate to be revoked, which needs no route.
    fn is_wanted(&self, name: &str) -> bool {
        let revoked = || self.inputs.wishes.borrow().get(name).is_some_and(|wish| wish.revoke.is_some());
        self.inputs.wanted.borrow().contains_key(name) || revoked()
    }

    fn components(&self, claim: Claim) -> Components<V> {
        Components::new(
            self.vault.clone(),
            &self.authority,
            &self.settings,
            claim,
            self.inputs.wanted.clone(),
            self.customers.clone(),
        )
    }

    /// Asks now and then what was left behind of names that nobody wants.
    async fn take_stock(&self, notes: &mut Notes) {
        let now = self.settings.clock.now();
        if self.settings.retire_after.is_none() || !notes.memory.wants_kept(now) {
            return;
        }
        let kept = async { Ok::<_, VaultError>((self.vault.names().await?, self.vault.unused().await?)) };
        match kept.await {
            Ok((names, marked)) => {
                notes.memory.note_kept(names, marked, now);
                notes.agenda.touch();
            }
            Err(error) => tracing::debug!(%error, "cannot list unused names; will retry"),
        }
    }

    fn pause(&self, notes: &Notes) -> Duration {
        let pause = notes.agenda.pause(self.settings.clock.now(), notes.memory.wakes_at(), self.settings.look_again);
        notes.eab.due_in().map_or(pause, |left| left.min(pause))
    }

    fn look(&mut self, notes: &mut Notes) {
        let Notes { memory, agenda, .. } = notes;
        let inputs = &mut self.inputs;
        agenda.look(|| {
            let world = World {
                wanted: inputs.wanted.borrow_and_update().clone(),
                have: inputs.have.borrow_and_update().clone(),
                wishes: inputs.wishes.borrow_and_update().clone(),
            };
            memory.look(&self.authority, world);
        });
    }

    /// Not woken by changes: with many nodes and many names that would be a storm of claims.
    async fn wait_for_claim(&self, shutdown: &CancellationToken) {
        let pause = self.settings.claim_retry.mul_f64(1.0 + fastrand::f64());
        tokio::select! {
            () = shutdown.cancelled() => {}
            () = sleep(pause) => {}
        }
    }

    async fn release(&self, claim: Claim) {
        let released = timeout(self.settings.claim_ttl, self.vault.release(claim)).await;
        if let Ok(Err(error)) = released {
            let error = with_sources(&error);
            tracing::debug!(error, "cannot release the issuer lock; it will expire");
        }
    }
}

/// What an issuer knows besides what it is told; all of it can be forgotten.
#[derive(Default)]
struct Notes {
    memory: Memory,
    agenda: Agenda,
    eab: EabSchedule,
}

/// What wakes an issuer.
struct Inputs {
    wanted: watch::Receiver<Names>,
    have: watch::Receiver<Inventory>,
    wishes: watch::Receiver<Wishes>,
    nudges: mpsc::Receiver<String>,
}

impl Inputs {
    /// Waits for a change; safe to drop. A closed input never changes.
    async fn changed(&mut self, notes: &mut Notes) {
        tokio::select! {
            Ok(()) = self.wanted.changed() => notes.agenda.touch(),
            Ok(()) = self.have.changed() => notes.agenda.touch(),
            Ok(()) = self.wishes.changed() => notes.agenda.touch(),
            Some(name) = self.nudges.recv() => {
                notes.memory.asked_for(name);
                notes.agenda.touch();
            }
            else => std::future::pending().await,
        }
    }
}

/// The jobs in flight under one claim. Dropping it stops them.
#[derive(Default)]
struct Jobs {
    running: JoinSet<Outcome>,
    names: BTreeMap<Id, String>,
}

impl Jobs {
    fn len(&self) -> usize {
        self.names.len()
    }

    fn names(&self) -> BTreeSet<String> {
        self.names.values().cloned().collect()
    }

    /// Starts a job that retires `name` if `retire_after` is given, and reconciles it otherwise.
    fn start<V: Vault>(&mut self, components: &Arc<Components<V>>, name: String, retire_after: Option<Duration>) {
        let (components, job_name) = (components.clone(), name.clone());
        let task = self.running.spawn(async move {
            match retire_after {
                Some(grace) => components.retirer.retire(&job_name, grace).await,
                None => components.reconciler.work(&job_name).await,
            }
        });
        self.names.insert(task.id(), name);
    }

    /// The next job to end; safe to drop. A job that panicked counts as refused, without being stored.
    async fn next(&mut self, clock: &Clock) -> Option<(String, Outcome)> {
        let (id, outcome) = match self.running.join_next_with_id().await? {
            Ok((id, outcome)) => (id, outcome),
            Err(error) => (error.id(), panicked(clock.now())),
        };
        Some((self.names.remove(&id)?, outcome))
    }

    async fn stop(mut self) {
        self.running.shutdown().await;
    }
}

/// Keeps `claim` for as long as it can; returns when it is lost, or cannot be known to be ours any more.
pub(crate) async fn keep_until_lost<V: Vault>(vault: &V, claim: &Claim, claimed_at: Instant, ttl: Duration) {
    let mut ours_until = claimed_at + ttl;
    loop {
        sleep(ttl / 4).await;
        let asked_at = Instant::now();
        match timeout(ttl / 4, vault.keep(claim)).await {
            Ok(Ok(())) => ours_until = asked_at + ttl,
            Ok(Err(VaultError::ClaimLost { .. })) => return,
            // Stop in time, not when the next node may have begun.
            Ok(Err(_)) | Err(_) if Instant::now() + ttl / 4 >= ours_until => return,
            Ok(Err(_)) | Err(_) => {}
        }
    }
}

fn panicked(now: Timestamp) -> Outcome {
    let failure = IssueError::Panicked.failure(now);
    tracing::error!(error = failure.error, "a job panicked");
    let attempts = Attempts::after(None, &FailedAttempt::new(failure, now, fastrand::f64()));
    Outcome::Failed { attempts, pause_until: None }
}

/// Says once when the store stops answering and once when it answers again.
fn report_reachable(claimed: &Result<Option<Claim>, VaultError>, reachable: &mut bool) {
    match claimed {
        Ok(_) if !*reachable => tracing::info!("the store is available again; resuming certificate issuance"),
        Err(error) if *reachable => {
            let error = with_sources(error);
            tracing::warn!(error, "cannot issue certificates while the store is unavailable");
        }
        _ => {}
    }
    *reachable = claimed.is_ok();
}

/// For so long a node begins orders before it gives the claim back, however much there is to do: others that need it, for
/// instance to change an account's key, are not kept waiting for days.
const TURN: Duration = Duration::from_mins(1);

/// What an issuer claims before it works: see [`Vault::claim`].
pub const CLAIM: &str = "issuer";
