//! CPU profiles with Go's two sample types, from pprof's reports.

use std::collections::HashMap;
use std::time::{Duration, UNIX_EPOCH};

use pprof::{Report, Symbol};

use super::format::Profile;
use super::proto::{self, Function, Label, Line, Location, Sample};

/// The frame for CPU time without a stack. Unwinding is unsafe in libc, and pprof takes only one sample at a time.
const NOT_UNWOUND: &str = "[system calls, libc and lost samples]";

/// A sample for each stack and thread, and a location for each function. `used` is the CPU time of the whole process.
pub(super) fn from_report(report: &Report, used: Duration) -> Profile {
    let period = 1_000_000_000 / i64::from(report.timing.frequency);
    let mut profile = proto::Profile {
        string_table: vec![String::new()],
        time_nanos: report.timing.start_time.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos() as i64,
        duration_nanos: report.timing.duration.as_nanos() as i64,
        period,
        ..proto::Profile::default()
    };
    let types = [("samples", "count"), ("cpu", "nanoseconds")].map(|names| profile.add_value_type(names));
    profile.sample_type = types.to_vec();
    profile.period_type = Some(types[1]);

    let (key, mut ids) = (profile.add_string("thread"), HashMap::new());
    for (stack, &count) in report.data.iter().filter(|(stack, _)| !stack.frames.is_empty()) {
        let id_of = |symbol: &Symbol| *ids.entry(symbol.name()).or_insert_with(|| add_location(&mut profile, symbol));
        let location_id = stack.frames.iter().flatten().map(id_of).collect();
        let label = vec![Label { key, str: profile.add_string(&stack.thread_name_or_id()) }];
        profile.sample.push(Sample { location_id, value: vec![count as i64, count as i64 * period], label });
    }

    add_remainder(&mut profile, used);
    Profile::new(profile)
}

/// Adds the part of `used` that the samples lack.
fn add_remainder(profile: &mut proto::Profile, used: Duration) {
    let sampled: i64 = profile.sample.iter().map(|sample| sample.value[0]).sum();
    let missing = used.as_nanos() as i64 / profile.period - sampled;
    if missing <= 0 {
        return;
    }

    let symbol = Symbol { name: Some(NOT_UNWOUND.into()), addr: None, lineno: None, filename: None };
    let location_id = vec![add_location(profile, &symbol)];
    profile.sample.push(Sample { location_id, value: vec![missing, missing * profile.period], label: Vec::new() });
}

/// Adds a function and its only location, and returns the ID that both have.
fn add_location(profile: &mut proto::Profile, symbol: &Symbol) -> u64 {
    let id = profile.function.len() as u64 + 1;
    let [name, system_name, filename] =
        [&*symbol.name(), &symbol.sys_name(), &symbol.filename()].map(|text| profile.add_string(text));
    profile.function.push(Function { id, name, system_name, filename });
    let line = vec![Line { function_id: id, line: symbol.lineno().into() }];
    profile.location.push(Location { id, line, ..Location::default() });
    id
}
