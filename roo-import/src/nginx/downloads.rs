//! `internal` locations as targets of `X-Accel-Redirect`. Those that only name a directory become `accel_redirect`.

use std::collections::BTreeSet;

use roo_route::Route;
use serde_json::{Value, json};

use super::download_headers::WANTED;
use super::locations::modifier_and_path;
use super::syntax::{Directive, named};
use super::{State, directives, download_denials, download_headers};
use crate::{is_listed, quoted, rule, text};

pub(super) const FIELD: &str = "accel_redirect";

/// These only change the headers of a download.
const FOR_HEADERS: &str = "add_header more_set_headers more_clear_headers expires types default_type charset etag gzip";

/// Of those, the ones for a download whose application sends no `Content-Type`.
const FOR_TYPES: &str = "types default_type charset";

/// The directives that decide who is admitted. nginx inherits each group as a whole.
const GUARDS: [&[&str]; 5] =
    [&["allow", "deny"], &["auth_basic"], &["auth_basic_user_file"], &["auth_request"], &["satisfy"]];

/// The directives with which the configuration itself can lead to an internal location.
const REDIRECTING: &str = "error_page try_files rewrite index auth_request mirror";

impl<'a> State<'a> {
    /// Gives the document of `pass` the directories in which its application may name a file.
    pub(super) fn add_downloads(&self, document: &mut Value, pass: &Directive) -> Result<(), String> {
        let ignored = self.all(&[&pass.name.replace("_pass", "_ignore_headers")]);
        let is_ignored = ignored.iter().flat_map(|it| &it.args).any(|it| it.eq_ignore_ascii_case("x-accel-redirect"));
        if is_ignored || self.is_subrequest || pass.name == "grpc_pass" {
            return Ok(());
        }

        let mut targets = Vec::new();
        for location in named(&self.server.block, "location").filter(|it| named(&it.block, "internal").count() > 0) {
            self.context.spend(20 + location.block.len() + self.server.block.len() / 8)?;
            let target = Self { blocks: vec![location], ..self.clone() };
            let Some((prefix, directory)) = target.download_directory().filter(|_| !target.holds_pages()) else {
                continue;
            };
            if !self.has_guards_of(&target) {
                let fault =
                    "has access rules that its application's location lacks, so Roo sends no file from it there";
                self.context.warn(location.fault(format!("{fault}; give both locations the same rules")));
                continue;
            }

            for directive in location.block.iter().filter(|it| is_listed(FOR_TYPES, &it.name)) {
                self.context
                    .warn(directive.fault("is left out for downloads; send `Content-Type` from the application"));
            }
            targets.push((target, prefix, directory));
        }

        let converted: Vec<_> = targets.iter().map(|(target, ..)| target.location()).collect();
        let mut denials = BTreeSet::new();
        for (target, prefix, directory) in &targets {
            self.context.spend(self.server.block.len())?;
            self.add_download_headers(document, target)?;
            denials.extend(target.download_denials((prefix, directory), &converted)?);
            document[FIELD][prefix] = directory.as_str().into();
        }

        if !denials.is_empty() {
            let fault =
                "has downloads whose paths too many other locations may take; write `^~` in each `internal` location";
            let denied = download_denials::joined(&Vec::from_iter(denials)).ok_or_else(|| pass.fault(fault))?;
            document[download_denials::FIELD] = denied.into();
        }
        Ok(())
    }

    /// A rule has one set of headers for all its downloads.
    fn add_download_headers(&self, document: &mut Value, target: &Self) -> Result<(), String> {
        let headers = target.download_headers(self)?;
        match document.get(WANTED) {
            None => document[WANTED] = json!({ "place": target.location().place(), "headers": headers }),
            Some(earlier) if earlier["headers"] == headers => {}
            Some(earlier) => {
                return Err(target.location().fault(format!(
                    "gives downloads other headers than the `internal` location at {}; {}",
                    text(&earlier["place"]),
                    download_headers::FIX
                )));
            }
        }
        Ok(())
    }

    /// Whether the current location is for the site's own pages, as `location /errors/` for `error_page 502 /errors/502.html`.
    fn holds_pages(&self) -> bool {
        let path = modifier_and_path(self.location()).1;
        path.ends_with(".html")
            || [&self.server.block, &self.http.settings].iter().any(|block| has_page_below(block, path))
    }

    /// Warns that an application cannot send requests to the current location, which has the directive `internal`.
    pub(super) fn report_internal(&self, internal: &Directive) {
        let location = self.location();
        let (modifier, path) = modifier_and_path(location);
        let is_translated = self.blocks.len() == 1 && self.download_directory().is_some();
        // The front script of a PHP application is the target of its `try_files`.
        let is_script = path.contains(if modifier.starts_with('~') { "php" } else { ".php" });
        let has_other_purpose = is_script
            || modifier == "="
                && (!has_pass_outside(&self.server.block, location)
                    || path.ends_with("/index.html")
                    || [&self.server.block, &self.http.settings].iter().any(|block| leads_to(block, path)));
        if !is_translated && !has_other_purpose {
            self.context.warn(internal.fault(format!(
                "answers 404, and `X-Accel-Redirect` to {} does not work: `{FIELD}` needs a prefix location with only \
                 `alias` or `root`; let the application send the response itself",
                quoted(path)
            )));
        }
    }

    /// The prefix and the directory of the current location, if it does nothing but serve that directory.
    fn download_directory(&self) -> Option<(String, String)> {
        let location = self.location();
        let (modifier, path) = modifier_and_path(location);
        let is_plain = |it: &Directive| {
            is_listed("internal root alias", &it.name)
                || is_listed(FOR_HEADERS, &it.name)
                || directives::is_harmless(&it.name)
        };
        if !matches!(modifier, "" | "^~") || !location.block.iter().all(is_plain) || self.context.ignores(FIELD) {
            return None;
        }

        let source = self.all(&["root", "alias"]).pop()?;
        let written = self.constant(source, 0).ok()?;
        let directory = match source.name.as_str() {
            "root" => format!("{written}{path}"),
            // nginx would append the file's name to the last segment of the alias.
            _ if path.ends_with('/') && !written.ends_with('/') => return None,
            _ => written,
        };

        let prefix = format!("{}/", path.trim_end_matches('/'));
        let directory = rule::absolute(&directory).ok()?;
        let sample = json!({ "to": "http://app", FIELD: { &prefix: directory } });
        Route::parse_new(sample.to_string().as_bytes()).is_ok().then_some((prefix, directory))
    }

    /// Whether a request that the current location admits is also admitted in that of `target`. Roo checks only the first.
    fn has_guards_of(&self, target: &Self) -> bool {
        let is_open = ["allow", "deny", "auth_basic", "auth_request"].iter().all(|name| target.get(name).is_none());
        let is_same = |names: &&[&str]| {
            let [own, theirs] = [self, target].map(|state| state.all(names).first().map(|it| std::ptr::from_ref(*it)));
            own == theirs
        };
        is_open || GUARDS.iter().all(is_same)
    }
}

/// Whether a location other than `location` passes requests to an application.
fn has_pass_outside(block: &[Directive], location: &Directive) -> bool {
    let mut others = block.iter().filter(|it| !std::ptr::eq(*it, location));
    others.any(|it| it.name.ends_with("_pass") || has_pass_outside(&it.block, location))
}

/// Whether an `error_page` or a `try_files` in `block` leads to a path that starts with `prefix`.
fn has_page_below(block: &[Directive], prefix: &str) -> bool {
    block.iter().any(|directive| {
        let leads_there = directive.args.last().is_some_and(|target| target.starts_with(prefix));
        is_listed("error_page try_files", &directive.name) && leads_there || has_page_below(&directive.block, prefix)
    })
}

/// Whether a directive in `block` names this path as the target of an internal redirect or a subrequest.
fn leads_to(block: &[Directive], path: &str) -> bool {
    block.iter().any(|directive| {
        let names_path = |argument: &String| match directive.name.as_str() {
            "index" => path.rsplit('/').next() == Some(argument.trim_start_matches('/')),
            _ => argument.split(['?', '$']).next() == Some(path),
        };
        is_listed(REDIRECTING, &directive.name) && directive.args.iter().any(names_path)
            || leads_to(&directive.block, path)
    })
}
