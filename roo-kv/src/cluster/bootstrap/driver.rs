//! Looking around, and doing what was decided.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use futures_util::{StreamExt, stream};
use tokio::time::Instant;

use super::count;
use super::decide::{Decision, Seen, Survey, decide, size_meant, stability_needed};
use super::targets::Targets;
use crate::cluster::attest::Orchestrator;
use crate::cluster::diagnostics::Diagnostics;
use crate::cluster::lone_leader;
use crate::cluster::membership::{Absence, Belonging, Words};
use crate::node::foreign::Meeting;
use crate::node::join_policy::Clearance;
use crate::node::{Ending, Node};
use crate::peer::identity::Standing;
use crate::peer::{Answer, Ask, HelloAnswer, LinkError, Refusal, StandingForm};
use crate::runtime::blocking;
use crate::state::has_key;
use crate::types::id::NodeId;
use crate::types::level::{OLD_RELEASE_FIX, OLDEST_LEVEL};
use crate::types::membership::Peers;
use crate::types::wait::Wait;

/// Between looks while there is no cluster.
const FORMING_PAUSE: Duration = Duration::from_millis(250);

/// Between looks of a member: it keeps addresses and reachability fresh.
const MEMBER_PAUSE: Duration = Duration::from_millis(1500);

const GREETING_TIMEOUT: Duration = Duration::from_millis(1500);
/// A request to an address first connects to it, which takes two more round trips.
const ADDRESS_TIMEOUT: Duration = Duration::from_millis(2500);
const JOIN_TIMEOUT: Duration = Duration::from_secs(4);

/// How long requests to join must fail before the node reports why. Longer than an election.
const JOIN_FAILURE_AFTER: Duration = Duration::from_secs(3);

/// Greetings at once.
const GREETINGS_MAX: usize = 32;

/// Members, and addresses where one may be, that are asked whether this node is a member.
const WITNESSES_MAX: usize = 5;

/// Brings a node into a cluster, and keeps it in touch.
pub(crate) struct Former {
    node: Arc<Node>,
    targets: Targets,
    by_name: bool,
    orchestrator: Option<Arc<dyn Orchestrator>>,
    diagnostics: Arc<Diagnostics>,
    /// Since when every request to join has failed.
    join_failing_since: Option<Instant>,
    start_delay: Duration,
    /// What the leader said of this node's membership.
    words: Words,
    /// It came into its cluster in this run, and has not taken note of that yet.
    is_new: bool,
}

impl Former {
    pub(crate) fn new(
        node: Arc<Node>,
        peers: Peers,
        orchestrator: Option<Arc<dyn Orchestrator>>,
        diagnostics: Arc<Diagnostics>,
        start_delay: Duration,
    ) -> Self {
        // Whoever is alone has nobody to wait for.
        let start_delay = if peers == Peers::Alone { Duration::ZERO } else { start_delay };
        let by_name = matches!(peers, Peers::Dns { .. });
        // A node without peers would only bootstrap a new cluster after it has given up its own.
        node.member_state.settled.store(peers == Peers::Alone || node.log.is_damaged(), Ordering::Relaxed);
        let (targets, words) = (Targets::new(peers), Words::default());
        Self {
            node,
            targets,
            by_name,
            orchestrator,
            diagnostics,
            join_failing_since: None,
            start_delay,
            words,
            is_new: false,
        }
    }

    /// Runs until the node stops.
    pub(crate) async fn run(mut self) {
        if let Standing::Member { founders: Some(founders), .. } = self.node.identity.standing()
            && !self.node.log.is_damaged()
        {
            // The process may have died between claiming the cluster and writing its first entry.
            self.node.raft.bootstrap(&founders).await;
        }
        let stop = self.node.lifecycle.stop.clone();
        loop {
            let pause = tokio::select! {
                biased;
                () = stop.cancelled() => return,
                pause = self.look_and_act() => pause,
            };
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                () = self.node.lifecycle.pause(pause) => {}
            }
        }
    }

    async fn look_and_act(&mut self) -> Duration {
        let standing = self.node.identity.standing();
        if standing.cluster().is_some() {
            if std::mem::take(&mut self.is_new) {
                // Whoever took it in has said so by that.
                self.words.hear_member();
            }
            self.keep_in_touch().await;
            return if self.node.raft.leader().is_some() { MEMBER_PAUSE } else { FORMING_PAUSE };
        }
        if self.node.identity.data_to_set_aside().is_some() {
            // The node is about to restart for that.
            return FORMING_PAUSE;
        }
        self.is_new = true;
        let clearance = self.node.member_state.clearance();
        let targets = match self.look(&clearance).await {
            Ok(targets) => targets,
            Err(what) => {
                self.say(what);
                return FORMING_PAUSE;
            }
        };
        let survey = self.survey(&targets, &standing, &clearance).await;
        let decision = permitted(decide(self.node.id(), &standing, &survey), &clearance);
        match self.confirmed(decision, &standing, &survey).await {
            Decision::Wait(what) => {
                self.join_failing_since = None;
                self.say(what);
                return FORMING_PAUSE;
            }
            Decision::Join { cluster, via } => {
                self.node.identity.expect_to_join(cluster);
                self.join(&via).await;
                return FORMING_PAUSE;
            }
            Decision::BeginFounding => {
                let identity = Arc::clone(&self.node.identity);
                self.persist(move || identity.begin_founding()).await;
            }
            Decision::AskGrants(candidates) => return self.ask_grants(&standing, &survey, candidates).await,
            Decision::Yield | Decision::Release => {
                let identity = Arc::clone(&self.node.identity);
                self.persist(move || identity.replace(&standing, Standing::Pristine)).await;
            }
        }
        // The standing changed: look again at once, but let others breathe.
        Duration::from_millis(u64::from(fastrand::u8(5..40)))
    }

    /// Asks the member at `via` to add this node, and reports a refusal that lasts.
    async fn join(&mut self, via: &str) {
        // That cluster would add this node, which then refuses its leader.
        if self.node.book.node_at(via).is_some_and(|member| self.node.levels.lacks(member, OLDEST_LEVEL)) {
            let reason = format!("an upgrade of the node at {via}, which runs a release before 0.13.0");
            self.say(Wait::new(reason, OLD_RELEASE_FIX));
            return;
        }

        let asked = Instant::now();
        if self.join_failing_since.is_none() {
            self.say(Wait::brief("the cluster's leader to add this node"));
        }
        let ask = Ask::Join { node: self.node.id(), address: self.node.own_address.current() };
        let Err(error) = self.node.links.ask_address(via, ask, JOIN_TIMEOUT).await else {
            self.join_failing_since = None;
            return;
        };
        tracing::debug!(%via, %error, "cannot join the cluster yet");
        if self.join_failing_since.get_or_insert(asked).elapsed() < JOIN_FAILURE_AFTER {
            return;
        }
        let wait = match error {
            LinkError::Refused(Refusal::NoLeader) => self.diagnostics.peer_lost_quorum(via).await,
            error => Wait::with_command(
                format!("the cluster of the node at {via} to add this node: {error}"),
                "run",
                "doctor",
                "on that node, and correct what it reports",
            ),
        };
        self.say(wait);
    }

    /// Holds a bootstrap back while the orchestrator misses a machine. Empty nodes can be a majority beside a cluster that
    /// they cannot reach.
    async fn confirmed(&self, decision: Decision, standing: &Standing, survey: &Survey) -> Decision {
        // A node that waits anyway asks too, so that it can name the machine.
        let may_bootstrap = matches!(
            (&decision, standing),
            (Decision::BeginFounding | Decision::AskGrants(_), _) | (Decision::Wait(_), Standing::Pristine)
        );
        let Some(orchestrator) = self.orchestrator.as_ref().filter(|_| may_bootstrap) else { return decision };
        let addresses = survey.seen.values().filter_map(|seen| seen.address.parse::<SocketAddr>().ok());
        let responding: Vec<_> = addresses.map(|address| address.ip()).collect();
        let Err(wait) = orchestrator.check_bootstrap(&responding).await else { return decision };

        // The orchestrator takes a node that refuses the secret for an unreachable one. Nodes that share a generated secret
        // differ in it only until they have attested each other.
        Decision::Wait(survey.other_secret_wait().filter(|_| !orchestrator.shares_secret()).unwrap_or(wait))
    }

    /// Where others may be.
    async fn look(&mut self, clearance: &Clearance) -> Result<Vec<String>, Wait> {
        match (clearance, clearance.others()) {
            (Clearance::Wait(what), _) => Err(what.clone()),
            (_, Some(others)) => Ok(others.to_vec()),
            (_, None) => self.targets.look().await,
        }
    }

    async fn survey(&mut self, targets: &[String], standing: &Standing, clearance: &Clearance) -> Survey {
        let mut targets: BTreeSet<String> = targets.iter().cloned().collect();
        if self.by_name || clearance.expect() > 0 {
            // A name may hide this node's peers from it, but not it from them: whoever greets it is counted. So it is with
            // a list that need not hold all who are expected.
            targets.extend(self.node.book.reachable());
        }
        targets.retain(|target| !self.targets.is_own(target, &self.node.own_address));
        let mut addresses = targets.clone();
        let promised = match standing {
            Standing::Promised { address, .. } => Some(address.clone()),
            _ => None,
        };
        addresses.extend(promised);
        if matches!(standing, Standing::Superseded { .. }) {
            // The rescued node need not be among the configured peers.
            addresses.extend(self.node.book.addresses());
        }

        let mut greeted = self.greet(addresses).await;
        let former = self.node.identity.former();
        greeted.retain(|(.., seen)| !matches!(seen, StandingForm::Member { cluster } if former.contains(cluster)));
        let own = self.node.id();
        let others = greeted.iter().filter(|(_, node, _)| *node != own);
        let seen =
            others.map(|(address, node, standing)| (*node, Seen { standing: *standing, address: address.clone() }));
        let seen: BTreeMap<_, _> = seen.collect();
        let answering: BTreeMap<_, _> = greeted.iter().map(|(address, node, _)| (address, *node)).collect();
        let targets = targets.iter().map(|address| (address.as_str(), answering.get(address).copied()));
        let targets: Vec<_> = targets.filter(|(_, node)| *node != Some(own)).collect();
        let unanswered = targets.iter().filter(|(_, node)| node.is_none()).map(|(address, _)| (*address).to_owned());
        let (other_secret, silent) = unanswered.partition(|address| self.node.links.has_other_secret(address));
        let size = match self.by_name {
            true => count::in_name(&targets, self.node.own_address.listener_ip()),
            false => count::in_list(&targets),
        };
        let size = size_meant(size, clearance.expect());
        let told = clearance.others().is_some();
        Survey {
            seen,
            silent,
            other_secret,
            size,
            is_size_given: told || clearance.expect() > 0,
            settled: told || self.targets.unchanged_for() >= stability_needed(self.by_name, size, self.start_delay),
            by_turn: self.orchestrator.is_none(),
        }
    }

    async fn greet(&self, addresses: BTreeSet<String>) -> Vec<(String, NodeId, StandingForm)> {
        let greetings = stream::iter(addresses).map(|address| async move {
            let ask = Ask::Hello(self.node.handshake.hello());
            match self.node.links.ask_address(&address, ask, ADDRESS_TIMEOUT).await {
                Ok((node, Answer::Hello(answer))) => {
                    self.note(node, &address, &answer);
                    Some((address, node, answer.hello.standing))
                }
                Ok(_) => None,
                Err(error) => {
                    tracing::debug!(%address, %error, "a peer does not respond");
                    None
                }
            }
        });
        greetings.buffer_unordered(GREETINGS_MAX).filter_map(futures_util::future::ready).collect().await
    }

    fn note(&self, node: NodeId, address: &str, answer: &HelloAnswer) {
        if node != answer.hello.node {
            return;
        }
        // A node of a release that cannot be a peer must not count as reachable.
        if self.node.levels.require_and_log(node, address, OLDEST_LEVEL).is_err() {
            return self.node.book.learn_address(node, address);
        }

        self.node.handshake.meet(&answer.hello, address);
        if node != self.node.id() {
            self.node.own_address.seen_by_peer(answer.you_are_at);
        }
    }

    async fn ask_grants(
        &mut self,
        standing: &Standing,
        survey: &Survey,
        candidates: Vec<(NodeId, String)>,
    ) -> Duration {
        let Standing::Founding { cluster, attempt } = *standing else { return FORMING_PAUSE };
        self.say(Wait::brief("the votes of the other nodes to bootstrap the cluster"));
        let own_address = self.node.own_address.current();
        let links = &self.node.links;
        let asking = stream::iter(candidates).map(|(node, address)| {
            let ask = Ask::Grant { cluster, attempt, address: own_address.clone() };
            async move {
                match links.ask_address(&address, ask, ADDRESS_TIMEOUT).await {
                    Ok((answering, Answer::Grant(answer))) if answering == node && answer.granted => {
                        Some((node.0, address))
                    }
                    _ => None,
                }
            }
        });
        let mut founders: BTreeMap<u64, String> =
            asking.buffer_unordered(GREETINGS_MAX).filter_map(futures_util::future::ready).collect().await;
        founders.insert(self.node.id().0, own_address);
        if founders.len() < survey.majority() {
            return FORMING_PAUSE;
        }
        let identity = Arc::clone(&self.node.identity);
        let from = standing.clone();
        let to = Standing::Member { cluster, founders: Some(founders.clone()) };
        if self.persist(move || identity.replace(&from, to)).await {
            tracing::info!(%cluster, nodes = founders.len(), "bootstrapping the cluster");
            self.node.raft.bootstrap(&founders).await;
        }
        Duration::ZERO
    }

    /// Greets members that were not heard from lately and addresses where somebody new may be.
    async fn keep_in_touch(&mut self) {
        let members = self.node.raft.members();
        let (this, node) = (&*self, &self.node);
        let others: Vec<_> = members.into_iter().filter(|(id, _)| *id != node.id()).collect();
        let greetings = stream::iter(others).map(|(id, peer)| async move {
            let ask = Ask::Hello(node.handshake.hello());
            if let Ok(Answer::Hello(answer)) = node.links.ask(id, Some(&peer.address), ask, GREETING_TIMEOUT).await {
                let address = node.book.address(id).unwrap_or(peer.address);
                this.note(id, &address, &answer);
            }
        });
        greetings.buffer_unordered(GREETINGS_MAX).collect::<Vec<()>>().await;

        // Without an answer of the DNS the members are still there to be asked.
        let targets = self.targets.look().await.unwrap_or_default();
        let unknown = targets.iter().filter(|target| {
            let known = self.node.book.node_at(target).is_some_and(|id| self.node.book.is_reachable(id));
            !known && !self.targets.is_own(target, &self.node.own_address)
        });
        let unknown = unknown.cloned().chain(self.possibly_rescued_members()).collect();
        for (.., standing) in self.greet(unknown).await {
            if let StandingForm::Member { cluster } = standing {
                self.node.handshake.foreign.set_at_peer_address(cluster);
            }
        }
        self.give_way(&targets).await;
        self.keep_membership(&targets).await;
    }

    /// The addresses of the unreachable members, if this node has refused a rescue.
    fn possibly_rescued_members(&self) -> Vec<String> {
        if !self.node.handshake.foreign.list().iter().any(|foreign| foreign.is_refused) {
            return Vec::new();
        }
        let mut members = self.node.raft.members();
        members.retain(|id, _| *id != self.node.id() && !self.node.book.is_reachable(*id));
        members.into_values().map(|peer| peer.address).collect()
    }

    /// Asks the leader whether this node still is a member, and to be taken in again if it is not.
    async fn keep_membership(&mut self, targets: &[String]) {
        let node = Arc::clone(&self.node);
        if node.raft.has_recent_quorum() {
            self.words.hear_member();
            // It may have been taken in again and come to lead since it last asked.
            node.member_state.excluded.store(false, Ordering::Relaxed);
            node.member_state.was_removed.store(false, Ordering::Relaxed);
            return;
        }
        let id = node.id();
        let question = || Ask::IsMember { node: id, passed_on: false };
        let Some((peer, Answer::IsMember(member))) = self.ask_cluster(targets, question).await else { return };
        if !member && !lone_leader::may_follow(&node, peer, None).await {
            return;
        }
        if node.raft.members().is_empty() {
            // Any message of a cluster gives a joining node its ID. Until it has a log, it may not have been added at all.
            self.words = Words::default();
        }
        let belonging = if member {
            self.words.hear_member();
            Belonging::Member
        } else {
            let Some(absence) = self.ask_absence(targets).await else { return };
            self.words.hear_absent(absence)
        };
        node.member_state.excluded.store(belonging != Belonging::Member, Ordering::Relaxed);
        node.member_state.was_removed.store(belonging == Belonging::StayOut, Ordering::Relaxed);
        match belonging {
            Belonging::Member => {}
            _ if node.member_state.leaving.load(Ordering::Relaxed) => {
                self.say(Wait::new("its shutdown: this node has left the cluster", "none is needed"));
            }
            Belonging::StayOut => {
                let fix = "stop this node, or restart it to make it join the cluster again";
                self.say(Wait::new("a restart: this node was removed from the cluster by hand", fix));
            }
            Belonging::JoinAgain => {
                self.say(Wait::brief("the cluster's leader to add this node again"));
                let join = || Ask::Join { node: id, address: node.own_address.current() };
                if self.ask_cluster(targets, join).await.is_none() {
                    tracing::debug!("cannot rejoin the cluster yet");
                }
            }
        }
    }

    /// Asks why this node is no member. `None` if no member answers.
    async fn ask_absence(&self, targets: &[String]) -> Option<Absence> {
        match self.ask_cluster(targets, || Ask::WasRemoved).await? {
            (_, Answer::WasRemoved(true)) => Some(Absence::Requested),
            (_, Answer::WasRemoved(false)) => Some(Absence::NotRequested),
            _ => None,
        }
    }

    /// Asks the leader, by way of others if need be. Also returns the node that has answered.
    async fn ask_cluster(&self, targets: &[String], ask: impl Fn() -> Ask) -> Option<(NodeId, Answer)> {
        let node = &self.node;
        if let Some((leader, address)) = node.raft.leader().filter(|(leader, _)| *leader != node.id())
            && let Ok(answer) = node.links.ask(leader, address.as_deref(), ask(), GREETING_TIMEOUT).await
        {
            return Some((leader, answer));
        }
        let members = node.raft.members().into_iter().filter(|(id, _)| *id != node.id() && node.book.is_reachable(*id));
        let known = members.map(|(id, peer)| node.book.address(id).unwrap_or(peer.address));
        let others = targets.iter().filter(|target| !self.targets.is_own(target, &node.own_address)).cloned();
        for address in known.chain(others).take(WITNESSES_MAX) {
            if let Ok(answered) = node.links.ask_address(&address, ask(), JOIN_TIMEOUT).await {
                return Some(answered);
            }
        }
        None
    }

    /// This node has bootstrapped a cluster of its own, and one of its peers belongs to another. One that holds nothing is given up.
    ///
    /// One that is settled stays so and never gives way; of two that are not, the one with the lower identity stays. Nothing acknowledged is lost: at the next start, when nothing more can be acknowledged, it is
    /// looked again whether it holds nothing, and only then it is forgotten.
    async fn give_way(&self, targets: &[String]) {
        let Some(own) = self.node.identity.cluster().filter(|_| !self.node.member_state.is_settled()) else { return };
        match self.node.raft.members().len() {
            0 => return,
            1 if self.holds_nothing() => {}
            _ => return self.node.member_state.settled.store(true, Ordering::Relaxed),
        }
        let former = self.node.identity.former();
        let outranks = |rival: &Meeting| {
            targets.contains(&rival.address)
                && !former.contains(&rival.cluster)
                && (rival.settled || rival.cluster < own)
        };
        let mut rivals = self.node.handshake.foreign.list().into_iter().map(|foreign| foreign.meeting);
        let Some(rival) = rivals.find(outranks) else { return };
        let identity = Arc::clone(&self.node.identity);
        if self.persist(move || identity.begin_reset()).await {
            let reason = format!(
                "this node's cluster {own} is empty, and cluster {} exists at {}; restarting to join that cluster",
                rival.cluster, rival.address
            );
            self.node.lifecycle.end(Ending { reason, restart: true });
        }
    }

    fn holds_nothing(&self) -> bool {
        !has_key(&self.node.view.state().records, |key| self.node.activity.is_user_key(key))
    }

    /// Does something that is on disk when it returns; true if it worked.
    async fn persist<T: Send + 'static>(&self, change: impl FnOnce() -> std::io::Result<T> + Send + 'static) -> bool {
        let changed = blocking(change).await;
        if let Err(error) = &changed {
            tracing::error!(%error, "cannot write to the data directory");
        }
        changed.is_ok()
    }

    fn say(&self, wait: Wait) {
        *self.node.member_state.waiting_for.lock().unwrap_or_else(PoisonError::into_inner) = wait;
    }
}

/// What is decided, as far as it is permitted.
fn permitted(decision: Decision, clearance: &Clearance) -> Decision {
    match (decision, clearance) {
        (Decision::BeginFounding, Clearance::Join { lacks, .. }) => Decision::Wait(lacks.clone()),
        (Decision::AskGrants(_), Clearance::Join { .. }) => Decision::Yield,
        (decision, _) => decision,
    }
}
