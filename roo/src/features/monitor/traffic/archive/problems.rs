//! Problems as periods of time.

use std::cmp::Reverse;

use crate::features::monitor::finding::{Finding, Findings, PER_CHECK_MAX, Severity};
use crate::features::monitor::model::history::PastProblem;

/// A problem that is seen again within this time has not ended.
const GAP_SECONDS: u64 = 150;
const TEXT_BYTES_MAX: usize = 300;

/// `None` for a warning that does not affect requests.
pub(super) fn seen(finding: &Finding, now: u64) -> Option<PastProblem> {
    let Finding { check, severity, subject, message, .. } = finding;
    let short = |text: &String| text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned();
    finding.row().recorded.includes(*severity).then(|| PastProblem {
        check: check.clone(),
        severity: *severity,
        subject: subject.as_ref().map(short),
        message: short(message),
        start: now,
        end: now,
    })
}

/// Whether a period has not ended: it reaches up to `now`, and the problem is among the current findings.
pub(crate) fn is_ongoing(problem: &PastProblem, current: &Findings, now: u64) -> bool {
    let of_check = || current.findings.iter().filter(|finding| finding.check == problem.check);
    let is_listed = of_check()
        .filter_map(|finding| seen(finding, now))
        .any(|found| found.subject == problem.subject && found.severity == problem.severity);
    let may_be_omitted = current.omitted > 0 && of_check().count() == PER_CHECK_MAX;
    now.saturating_sub(problem.end) <= GAP_SECONDS && (is_listed || may_be_omitted)
}

/// Joins the adjacent periods of each problem, keeps the `limit` latest, and sorts them by their start.
pub(super) fn join(problems: &mut Vec<PastProblem>, limit: usize) {
    fn key(problem: &PastProblem) -> (&str, Option<&str>, Severity) {
        (&problem.check, problem.subject.as_deref(), problem.severity)
    }
    problems.sort_by(|a, b| (key(a), a.start).cmp(&(key(b), b.start)));
    problems.dedup_by(|next, kept| {
        let continues = key(next) == key(kept) && next.start.saturating_sub(kept.end) <= GAP_SECONDS;
        if continues {
            kept.end = kept.end.max(next.end);
        }
        continues
    });
    problems.sort_by_key(|problem| Reverse(problem.start));
    problems.truncate(limit);
    problems.reverse();
}
