//! What a scaler remembers about one service, and the steps from a decision to its effect.
//!
//! A task on a dead node counts towards the maximum until a minute after its `stop_grace_period`.

use std::time::Duration;

use roo_docker::{Scale, ScaleError, Service, TaskState};
use tokio::time::Instant;

use super::decision::{Cause, DOWN_WINDOW_MAX, Decision, Limits, Sample, ScalerInput, decide};
use super::scaler_status::Status;
use super::settings;
use super::startup::Startup;
use super::usage::Usage;

/// How long Docker may take to report a change that it has accepted.
const VISIBLE_WITHIN: Duration = Duration::from_secs(3);
/// Swarm deletes a task about 250 ms after a scale-down. Until then, one that it would not restart fills its slot, and a
/// scale-up starts no task, not even later.
const TASK_DELETED_WITHIN: Duration = Duration::from_secs(2);
const RETRY_AFTER: Duration = Duration::from_secs(2);
const READ_ONLY_RETRY_AFTER: Duration = Duration::from_secs(30);

pub(super) struct Tracked {
    service: Service,
    scale: Scale,
    /// Whether its last task has exited with status 0, and Swarm does not replace it.
    pub(super) has_exited: bool,
    samples: Vec<Sample>,
    /// The latest usage; `is_slow` covers the time since the last sample.
    usage: Usage,
    used_at: Instant,
    changed_at: Instant,
    slow_step_at: Option<Instant>,
    is_demanded: bool,
    /// The next announcement holds requests, to confirm that the service is unused.
    is_closing: bool,
    pending: Option<Pending>,
    /// Since when it should have a running task and has none.
    waking_since: Option<Instant>,
    /// From a wake until a task accepts connections. Requests are held meanwhile.
    startup: Option<Startup>,
    cause: Option<Cause>,
    error: Option<ScaleError>,
    retry_at: Instant,
}

/// A change that is under way, or not yet in a snapshot.
struct Pending {
    decision: Decision,
    accepted_at: Option<Instant>,
}

impl Tracked {
    pub(super) fn new(service: &Service, scale: &Scale, now: Instant) -> Self {
        Self {
            service: service.clone(),
            scale: scale.clone(),
            has_exited: false,
            samples: Vec::new(),
            usage: Usage::default(),
            used_at: now,
            changed_at: now,
            slow_step_at: None,
            is_demanded: false,
            is_closing: false,
            pending: None,
            waking_since: None,
            startup: None,
            cause: None,
            error: None,
            retry_at: now,
        }
    }

    pub(super) fn service(&self) -> &Service {
        &self.service
    }

    /// Takes in the service as Docker reports it now. Calls `begin_startup` if it has just left 0 replicas.
    pub(super) fn observe(
        &mut self,
        service: &Service,
        scale: &Scale,
        now: Instant,
        begin_startup: impl FnOnce() -> Startup,
    ) {
        if self.scale.replicas == 0 && scale.replicas > 0 {
            self.startup = Some(begin_startup());
        }
        self.startup.take_if(|startup| startup.is_over() || scale.replicas == 0);

        let has_changed = (scale.replicas, service.template) != (self.scale.replicas, self.service.template);
        if has_changed || scale.is_updating {
            self.changed_at = now;
            if self.pending.is_none() {
                // A deployment gets a whole idle period.
                self.used_at = now;
                self.cause = None;
                self.error = None;
            }
        }

        self.service = service.clone();
        self.scale = scale.clone();
        self.pending.take_if(|pending| {
            let to = pending.decision.replicas;
            let is_visible = scale.replicas == to && (to > 0 || !service.is_running());
            pending.accepted_at.is_some_and(|at| is_visible || now >= at + VISIBLE_WITHIN)
        });

        if service.is_running() && self.startup.is_none() {
            if self.waking_since.take().is_some() {
                self.used_at = now;
                self.changed_at = now;
            }
        } else if scale.replicas > 0 && !self.is_held() {
            self.waking_since.get_or_insert(now);
        } else if self.pending.is_none() && now >= self.used_at + settings::timeout(scale) {
            self.waking_since = None;
        }
    }

    /// Takes in the usage of a round. One round per second `is_sampled`.
    pub(super) fn measure(&mut self, usage: Usage, is_sampled: bool, now: Instant) {
        self.usage = Usage { is_slow: usage.is_slow || self.usage.is_slow, ..usage };
        if usage.is_used {
            self.used_at = now;
        }
        self.is_demanded = self.is_held() && (self.is_demanded || usage.is_used);
        if is_sampled {
            if self.samples.len() as u64 >= DOWN_WINDOW_MAX.as_secs() {
                self.samples.remove(0);
            }
            self.samples.push(Sample { in_flight: usage.in_flight, is_slow: std::mem::take(&mut self.usage.is_slow) });
        }
    }

    /// The change to make now. The caller must report its outcome to [`Self::finish`].
    pub(super) fn next_change(&mut self, may_scale_down: bool, now: Instant) -> Option<Decision> {
        let was_closing = std::mem::take(&mut self.is_closing);
        if self.pending.is_some() || self.scale.is_updating || now < self.retry_at {
            return None;
        }

        let Scale { min, max, target, replicas, .. } = self.scale;
        let input = ScalerInput {
            replicas,
            running: self.running(),
            is_demanded: self.is_demanded,
            has_exited: self.has_exited,
            samples: &self.samples,
            unused_for: now - self.used_at,
            unchanged_for: now - self.changed_at,
            since_slow_step: self.slow_step_at.map(|at| now - at),
        };
        let decision = decide(&Limits { min, max, target, idle: settings::idle(&self.scale) }, &input)?;

        if decision.replicas < replicas && !may_scale_down {
            return None;
        }
        if decision.replicas == 0 && (!was_closing || self.usage.monitors > 0) {
            self.is_closing = true;
            return None;
        }

        match (replicas, decision.replicas) {
            (0, _) => self.waking_since = self.waking_since.or(Some(now)),
            (_, 0) => self.waking_since = None,
            _ => {}
        }
        self.is_demanded = false;
        self.pending = Some(Pending { decision, accepted_at: None });
        Some(decision)
    }

    /// Takes in Docker's response. Returns whether it is an error that differs from the previous one.
    pub(super) fn finish(&mut self, outcome: Result<(), ScaleError>, now: Instant) -> bool {
        let Some(pending) = &mut self.pending else { return false };
        let Err(error) = outcome else {
            let cause = pending.decision.cause;
            pending.accepted_at = Some(now);
            (self.cause, self.error, self.changed_at) = (Some(cause), None, now);
            if cause == Cause::Latency {
                self.slow_step_at = Some(now);
            }
            if cause == Cause::Exited {
                self.retry_at = now + TASK_DELETED_WITHIN;
            }
            return false;
        };
        self.is_demanded |= pending.decision.cause == Cause::Request && error == ScaleError::Changed;
        self.pending = None;
        self.retry_at = match error {
            ScaleError::Changed => now + RETRY_AFTER / 10,
            ScaleError::ReadOnly(_) => now + READ_ONLY_RETRY_AFTER,
            _ => now + RETRY_AFTER,
        };
        error != ScaleError::Changed && self.error.replace(error.clone()) != Some(error)
    }

    pub(super) fn is_held(&self) -> bool {
        let is_stopping = self.pending.as_ref().is_some_and(|pending| pending.decision.replicas == 0);
        self.scale.replicas == 0 || self.is_closing || is_stopping
    }

    /// `blocked` is why the scaler changes nothing at all.
    pub(super) fn status(&self, blocked: Option<&str>, now: Instant) -> Status {
        let Scale { replicas, min, max, .. } = self.scale;
        let timeout = settings::timeout(&self.scale);
        let error = blocked.map(str::to_owned).or_else(|| self.error.as_ref().map(ToString::to_string));

        let cannot_start = replicas == 0 && (blocked.is_some() || matches!(self.error, Some(ScaleError::ReadOnly(_))));
        let to = self.pending.as_ref().map(|pending| pending.decision.replicas);
        let state = match self.waking_since {
            _ if cannot_start => Status::FAILED,
            Some(since) if now >= since + timeout => Status::FAILED,
            Some(_) => "waking",
            None if replicas == 0 => "sleeping",
            None if self.is_held() => "stopping",
            None if self.scale.is_updating => "updating",
            None if to.is_some() || self.running() != replicas => "scaling",
            None => "running",
        };
        let is_held = self.is_held() || self.startup.is_some();

        let reason = error.or_else(|| self.outage(now - self.waking_since?));
        let cause = self.pending.as_ref().map(|pending| pending.decision.cause).or(self.cause);
        let usual = || match cause {
            _ if self.scale.is_updating => "Roo does not scale during an update".to_owned(),
            Some(cause) => cause.to_string(),
            None => "as found in Docker".to_owned(),
        };

        Status {
            service: self.service.name.to_ascii_lowercase(),
            state: state.to_owned(),
            why: reason.clone().unwrap_or_else(usual),
            replicas,
            min,
            max,
            in_flight: self.usage.in_flight,
            group: self.scale.group.clone(),
            is_held,
            holds_group: is_held && state != Status::FAILED && !self.scale.is_updating,
            timeout,
            monitors: self.scale.monitors.clone(),
            next_images: self.service.next_images.iter().cloned().collect(),
            reason,
            node: None,
        }
    }

    fn outage(&self, waking_for: Duration) -> Option<String> {
        if self.scale.replicas == 0 && !self.service.tasks.is_empty() {
            return Some("its previous task is still stopping".to_owned());
        }
        if self.startup.is_some() && self.service.is_running() {
            return Some("its task does not accept connections yet".to_owned());
        }
        let exited = || {
            let mut statuses = self.scale.containers.iter().filter_map(|container| container.exit_status);
            let status = statuses.next().filter(|_| self.scale.replicas == 0 && waking_for >= VISIBLE_WITHIN)?;
            Some(format!("its container exited with status {status}; see `docker logs`"))
        };
        self.service.outage.as_ref().map(roo_docker::Outage::message).or_else(exited)
    }

    fn running(&self) -> u32 {
        let count = self.service.tasks.iter().filter(|task| task.state == TaskState::Running).count();
        u32::try_from(count).unwrap_or(u32::MAX)
    }
}
