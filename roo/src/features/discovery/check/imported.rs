//! `roo check` for the files of nginx and Caddy.

use std::path::PathBuf;

use super::{Args, files, route_file};
use crate::error::Failure;
use crate::features::routes::cli::apply::import::Proxy;
use crate::features::routes::cli::apply::report::Report;
use crate::features::routes::file::{Source, variables};

/// `None` for files of another format. `read` is empty for a directory without YAML, and for a file that is not UTF-8.
pub(super) fn run(args: &Args, read: &[Source]) -> Option<Result<(), Failure>> {
    if !read.is_empty() {
        return read.iter().find_map(Proxy::of).map(|proxy| check(args, proxy, read));
    }
    let given = [&args.files[..], &args.flagged_files].concat();
    if given.iter().any(|path| files::defaults(path).is_some()) {
        return None;
    }
    [Proxy::Caddy, Proxy::Nginx].into_iter().find_map(|proxy| {
        let sources = proxy.read(&given).ok()?;
        (sources.iter().find_map(Proxy::of) == Some(proxy)).then(|| check(args, proxy, &sources))
    })
}

fn check(args: &Args, proxy: Proxy, sources: &[Source]) -> Result<(), Failure> {
    let mut import = proxy.convert(sources, &args.import)?;
    variables::escape(&mut import.document);
    let converted =
        Source { path: PathBuf::new(), name: "the converted routes".into(), text: import.document.to_string() };
    let mut report = route_file::Report::of(&[converted]);
    let mut by_site = Report::of(&import);
    if args.json {
        report.notes.extend(std::mem::take(&mut by_site.general));
    }
    report.by_site = Some((by_site, import.errors.len(), import.warnings.len()));
    report.errors.splice(..0, import.errors);
    report.warnings.splice(..0, import.warnings);
    let name = if proxy == Proxy::Nginx { "nginx" } else { "caddy" };
    report.notes.insert(format!("`roo apply --from {name}` imports this configuration; --print shows its rules"));
    route_file::print(args, report)
}
