//! The labels of one service that concern Roo, and what is found wrong with them.

use std::collections::{BTreeMap, BTreeSet};

use roo_route::Scheme;

use super::limits::{FAULTS_MAX, RULE_BYTES_MAX, RULES_MAX};
use super::native::Group;
use super::origin::{HostPort, parse_scheme};
use super::{Closed, Fault, guards, is_known, is_secret_label, legacy, names_origins, native, private_key, spelling};
use crate::parse_bool;
use crate::snapshot::{LabelRoute, Problem, Secret, Severity};

/// Both levels of labels merged, only those that are Roo's or look as if they were meant to be.
#[derive(Debug, Default)]
pub(super) struct Sheet {
    labels: BTreeMap<String, String>,
    faults: Vec<(String, Fault)>,
    /// The rules that were asked for so far, and their size.
    rules: usize,
    rule_bytes: usize,
    /// The limit that the labels exceed.
    pub(super) exceeded: Option<String>,
}

impl Sheet {
    /// Merges the two levels. The service's wins; a differing value and an unknown name are faults.
    pub(super) fn merge(service: &BTreeMap<String, String>, container: &BTreeMap<String, String>) -> Self {
        let mut sheet = Self::default();
        for (label, value) in service.iter().chain(container) {
            if !is_ours(label) {
                continue;
            }
            let stripped = private_key::strip(value);
            if stripped.is_some() {
                sheet.fault(label, Fault::PrivateKey);
            }
            let value = stripped.as_ref().unwrap_or(value);
            match sheet.labels.get(label) {
                None => {
                    sheet.labels.insert(label.clone(), value.clone());
                }
                Some(winner) if winner.trim() == value.trim() => {}
                Some(winner) => {
                    let shown = |value: &str| if is_secret_label(label) { Secret::REDACTED } else { value }.to_owned();
                    let fault = Fault::Differs { value: shown(value), winner: shown(winner) };
                    sheet.fault(label, fault);
                }
            }
        }
        sheet.check_names();
        sheet
    }

    /// The trimmed value of a label. An empty one is a fault and counts as not set.
    pub(super) fn value(&mut self, label: &str) -> Option<String> {
        let value = self.labels.get(label)?.trim();
        if value.is_empty() {
            self.fault(label, Fault::Empty);
            return None;
        }
        Some(value.to_owned())
    }

    /// A label that must be there because another is.
    pub(super) fn required(&mut self, label: &str, because: &str, example: String) -> Option<String> {
        if !self.labels.contains_key(label) {
            let because = because.to_owned();
            self.fault(label, Fault::Missing { because, example });
        }
        self.value(label)
    }

    /// A label that must parse; what `parse` finds wrong is recorded.
    pub(super) fn parsed<T>(
        &mut self,
        label: &str,
        value: &str,
        parse: impl Fn(&str) -> Result<T, Fault>,
    ) -> Option<T> {
        parse(value).map_err(|fault| self.fault(label, fault)).ok()
    }

    /// The names of all labels that start with `prefix`.
    pub(super) fn names(&self, prefix: &str) -> Vec<String> {
        let following = self.labels.range(prefix.to_owned()..).map(|(label, _)| label);
        following.take_while(|label| label.starts_with(prefix)).cloned().collect()
    }

    /// Counts rules before they are made, each with the labels in `labels`. `false`: a limit is exceeded.
    pub(super) fn admit_rules<'l>(&mut self, count: usize, labels: impl Iterator<Item = &'l str>) -> bool {
        let bytes: usize = labels.map(|label| label.len() + self.labels.get(label).map_or(0, String::len)).sum();
        self.rules += count;
        self.rule_bytes = self.rule_bytes.saturating_add(count.saturating_mul(bytes));
        if self.rules > RULES_MAX {
            self.exceeded = Some(format!("hosts, schemes and paths multiply to more than {RULES_MAX} rules"));
        } else if self.rule_bytes > RULE_BYTES_MAX {
            self.exceeded = Some(format!("the settings of all rules are larger than {} MiB", RULE_BYTES_MAX >> 20));
        }
        self.exceeded.is_none()
    }

    /// The labels that are set of those that a row of the table stands for.
    pub(super) fn matching(&self, row: &str) -> Vec<String> {
        match row.split_once('<') {
            Some((prefix, _)) => self.names(prefix).into_iter().filter(|label| label != prefix).collect(),
            None => self.labels.get(row).map(|_| row.to_owned()).into_iter().collect(),
        }
    }

    /// Whether any of these labels is set, and which first.
    pub(super) fn first_set<'a>(&self, labels: &[&'a str]) -> Option<&'a str> {
        labels.iter().copied().find(|label| self.labels.contains_key(*label))
    }

    /// A scheme label: its default when it is not set, `None` when it is wrong.
    pub(super) fn scheme(&mut self, label: &str, default: Scheme) -> Option<Scheme> {
        match self.value(label) {
            None => Some(default),
            Some(value) => self.parsed(label, &value, parse_scheme),
        }
    }

    /// A comma list of hosts. One that is wrong does not disturb the others.
    pub(super) fn hosts(&mut self, label: &str, list: &str) -> Vec<HostPort> {
        let mut hosts = Vec::new();
        for value in list.split(',').map(str::trim).filter(|value| !value.is_empty()).flat_map(split_at_spaces) {
            if hosts.len() == HOSTS_MAX {
                self.fault(label, Fault::TooManyHosts { max: HOSTS_MAX });
                break;
            }
            hosts.extend(self.parsed(label, value, HostPort::parse_origin));
        }
        if list.split(',').all(|value| value.trim().is_empty()) {
            self.fault(label, Fault::Empty);
        }
        hosts
    }

    pub(super) fn fault(&mut self, label: impl Into<String>, fault: Fault) {
        if self.faults.len() < FAULTS_MAX {
            self.faults.push((label.into(), fault));
        } else {
            self.exceeded.get_or_insert_with(|| format!("there are more than {FAULTS_MAX} errors"));
        }
    }

    /// Whether `roo.enable` leaves the service in. A wrong one does, and has its routes wait.
    pub(super) fn is_on(&mut self) -> bool {
        let parse = |value: &str| parse_bool(value).ok_or_else(|| Fault::NotABoolean { value: value.to_owned() });
        let value = self.value(native::ENABLE);
        value.and_then(|value| self.parsed(native::ENABLE, &value, parse)).unwrap_or(true)
    }

    /// Whether a label is wrong that says which origins are asked for, or may do so.
    pub(super) fn is_unclear(&self) -> bool {
        self.faults.iter().any(|(label, fault)| match fault {
            Fault::Unknown { .. } => true,
            Fault::UnknownNear { nearest } | Fault::UnknownGuard { nearest } => names_origins(nearest),
            Fault::ClaimedTwice { .. }
            | Fault::GuardedTwice { .. }
            | Fault::NearGuardedHost { .. }
            | Fault::TooManyHosts { .. } => false,
            fault => fault.severity() == Severity::Error && names_origins(label),
        })
    }

    /// Whether a label restricts access, or is invalid and may have been meant to.
    pub(super) fn may_restrict_access(&self) -> bool {
        self.labels.keys().any(|label| guards::protects(label))
            || self.faults.iter().any(|(label, fault)| fault.guard(label).is_some())
    }

    /// Whether a label restricts access or selects clients, or is a misspelling of such a label. Unlike
    /// [`Sheet::may_restrict_access`], it does not count a label that resembles no known one.
    pub(super) fn mentions_protection(&self) -> bool {
        let written = self.labels.iter().filter(|(_, value)| *value != "none").map(|(label, _)| label.as_str());
        let meant = self.faults.iter().flat_map(|(label, fault)| match fault {
            Fault::UnknownGuard { nearest } => [label.as_str(), nearest.as_str()],
            _ => [label.as_str(); 2],
        });
        written.chain(meant).any(guards::decides_who_is_admitted)
    }

    /// Closes the routes that an invalid label may have been meant to protect. If the label's own route is not among those
    /// `asked` for, any may have been meant, even if the label is valid. Returns the hosts where no other route may stand in.
    pub(super) fn hold_back(&self, asked: &mut [LabelRoute]) -> Closed {
        let there: BTreeSet<Group> = asked.iter().filter_map(|route| Group::of(&route.label)).collect();
        let is_there = |own: &Group| there.contains(own);
        let wrong_labels: Vec<&str> = self.faults.iter().filter_map(|(label, fault)| fault.guard(label)).collect();
        let wrong: BTreeSet<Option<Group>> =
            wrong_labels.iter().map(|label| Group::of(label).filter(is_there)).collect();
        let guards = self.labels.keys().filter(|label| guards::protects(label));
        let guarded: BTreeSet<Group> = guards.filter_map(|label| Group::of(label)).collect();
        let is_any = wrong.contains(&None) || !guarded.is_subset(&there);
        // A protected host or path that cannot be read may be that of any other route.
        let errors = self.faults.iter().filter(|(_, fault)| fault.severity() == Severity::Error);
        let errors: BTreeSet<&str> = errors.map(|(label, _)| label.as_str()).chain(wrong_labels).collect();
        let is_unread =
            |own: &&Group| [native::HOST, native::PATH].iter().any(|name| errors.contains(&*own.label(name)));
        let unread: Vec<String> = guarded.iter().filter(is_unread).map(|own| own.label(native::HOST)).collect();
        let mut closed = Closed::default();
        for route in asked {
            // The other families have no such labels of their own: they go with the first route.
            let own = Group::of(&route.label).unwrap_or_else(Group::first);
            let is_guarded = guarded.contains(&own);
            let waits = is_any || wrong.contains(&Some(own));
            let may_be_meant = unread.iter().any(|label| *label != route.label);
            if waits || is_guarded && route.to.is_empty() || may_be_meant && route.is_guarded() {
                closed.add(route);
            }
            if waits || may_be_meant {
                route.close();
            }
        }
        closed
    }

    pub(super) fn has_faults(&self) -> bool {
        !self.faults.is_empty()
    }

    /// All faults as problems of `service`, sorted.
    pub(super) fn problems(self, service: &str) -> Vec<Problem> {
        let problem = |(label, fault): (String, Fault)| fault.problem(service, label);
        let mut problems: Vec<Problem> = self.faults.into_iter().map(problem).collect();
        problems.sort();
        problems.dedup();
        problems
    }

    fn check_names(&mut self) {
        for label in self.names("") {
            if is_known(&label) {
                continue;
            }
            let fault = spelling::unknown(&label);
            self.fault(label, fault);
        }
    }
}

impl Fault {
    /// This fault of `label` as a problem of `service`.
    pub(crate) fn problem(&self, service: &str, label: String) -> Problem {
        Problem {
            service: service.to_owned(),
            message: format!("{label} {self}"),
            label,
            severity: self.severity(),
            kind: self.kind(),
        }
    }
}

/// Splits `a.example b.example`. A space inside one host, as in `admin .example` or `admin example`, is left to be an error.
fn split_at_spaces(value: &str) -> Vec<&str> {
    let is_whole = |word: &str| word.trim_matches('.').contains('.') && !word.starts_with('.');
    if value.split_whitespace().all(is_whole) { value.split_whitespace().collect() } else { vec![value] }
}

/// Whether a label is Roo's, or a slip of the pen away from being so.
pub(super) fn is_ours(label: &str) -> bool {
    let starts_with = |prefix: &str| label.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix));
    starts_with("roo.") || starts_with("com.roo.") || legacy::ALL.iter().any(|name| name.eq_ignore_ascii_case(label))
}

/// Far above what one service is asked by, far below what would weigh on the store.
pub(crate) const HOSTS_MAX: usize = 1000;
