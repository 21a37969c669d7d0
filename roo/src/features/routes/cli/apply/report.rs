//! The report of a conversion: which sites are the same, are similar, differ or are closed.

use std::collections::{BTreeMap, BTreeSet};

use roo_import::Import;

use crate::cli::output::{self, counted};
use crate::input::printable;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fidelity {
    Same,
    /// It has only general differences.
    Similar,
    Differs,
    /// In whole or in part.
    Closed,
}

pub(crate) struct Report {
    /// Sites with the same messages share an entry.
    pub(crate) lines: Vec<String>,
    /// Each general difference with its sites. `lines` has them too.
    pub(crate) general: Vec<String>,
    /// The numbers of sites and errors.
    pub(crate) summary: String,
    pub(crate) has_errors: bool,
}

impl Report {
    pub(crate) fn of(import: &Import) -> Self {
        let errors: BTreeSet<_> = import.errors.iter().collect();
        let mut groups = BTreeMap::<_, Vec<&str>>::new();
        let mut counts = [0; 4];
        let warnings = BTreeSet::from_iter(&import.warnings);
        let mut general = BTreeMap::<&String, Vec<&str>>::new();
        for (site, messages) in &import.sites {
            let (messages, others): (Vec<&String>, Vec<&String>) =
                messages.iter().partition(|message| errors.contains(message) || warnings.contains(message));
            others.iter().for_each(|message| general.entry(*message).or_default().push(site));
            let fidelity = match messages.iter().any(|message| errors.contains(message)) {
                true => Fidelity::Closed,
                false if !messages.is_empty() => Fidelity::Differs,
                false if others.is_empty() => Fidelity::Same,
                false => Fidelity::Similar,
            };
            counts[fidelity as usize] += 1;
            groups.entry((fidelity, messages)).or_default().push(site);
        }

        let line = |message: &String| match (errors.contains(message), import.notes.contains(message)) {
            (true, _) => format!("  error: {}", printable(message)),
            (_, true) => format!("  note: {}", printable(message)),
            _ => format!("  warning: {}", printable(message)),
        };
        let mut lines = Vec::new();
        let shown = BTreeSet::from_iter(import.sites.values().flatten());
        for ((fidelity, messages), sites) in groups {
            lines.push(format!(
                "{}: {}",
                ["same", "similar", "differs", "closed"][fidelity as usize],
                sites.join(", ")
            ));
            lines.extend(messages.into_iter().map(line));
        }

        let mut by_sites = BTreeMap::<String, Vec<&String>>::new();
        general.iter().for_each(|(message, sites)| by_sites.entry(sites.join(", ")).or_default().push(*message));
        for (sites, messages) in by_sites {
            lines.push(format!("general differences: {sites}"));
            lines.extend(messages.into_iter().map(line));
        }
        let general = general.iter().map(|(message, sites)| format!("{}: {message}", sites.join(", "))).collect();

        let others = import.warnings.iter().chain(&import.errors).filter(|message| !shown.contains(message));
        let others: Vec<_> = others.map(line).collect();
        lines.extend((!others.is_empty()).then(|| "all sites:".to_owned()).into_iter().chain(others));

        let [same, similar, different, closed] = counts;
        let sites = counted(import.sites.len(), "site");
        let summary = format!(
            "{sites}: {same} the same, {similar} similar, {different} different, {closed} closed; {}",
            counted(errors.len(), "error")
        );
        Self { lines, general, summary, has_errors: !errors.is_empty() }
    }

    pub(super) fn print_sites(&self) {
        self.lines.iter().for_each(output::report);
    }

    /// The last output of a command that succeeds, which it does with `--print` and `--partial` despite errors.
    pub(super) fn print_summary(&self) {
        match self.has_errors {
            true => output::error(self.incomplete()),
            false => output::report(format_args!("roo: {}", self.summary)),
        }
    }

    pub(super) fn incomplete(&self) -> String {
        format!("{}. THE IMPORT IS INCOMPLETE: what has an error answers 503, or is left out", self.summary)
    }
}
