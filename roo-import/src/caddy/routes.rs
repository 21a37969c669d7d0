//! Follows a request through routes, subroutes and groups, up to the handler that answers.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::headers::ResponseEdit;
use super::{Site, files, has_word, matchers};
use crate::condition::{ALWAYS, Condition, NEVER};
use crate::request::{AFTER_REWRITE, Request};
use crate::rule::{self, Outcome, RULES_MAX, Rules};
use crate::template::Piece;
use crate::{general, items, members, text};

/// What is left of a list.
#[derive(Clone, Copy)]
pub(super) enum Frame<'a> {
    Routes(&'a [Value]),
    Handlers(&'a [Value]),
}

/// A request on its way through one site.
#[derive(Clone)]
pub(super) struct State<'a> {
    pub(super) site: &'a Site<'a>,
    /// The innermost is the last.
    pub(super) frames: Vec<Frame<'a>>,
    /// Those of which a route has matched.
    groups: Vec<&'a str>,
    pub(super) request: Request,
    /// What the handlers so far add to the document that answers.
    pub(super) fields: Value,
    pub(super) guards: Value,
    pub(super) edits: Vec<ResponseEdit>,
    /// Whether its document will be combined with one for the files that exist.
    pub(super) is_beside_files: bool,
    pub(super) root: &'a str,
    /// What `try_files` chooses from, as items of `files.lookup`.
    pub(super) tried: Option<Vec<String>>,
    /// The groups of expressions, by placeholder.
    pub(super) captures: BTreeMap<String, Piece>,
    /// The file and line of the last matcher that selected these requests.
    matcher: Option<String>,
    depth: usize,
}

const DEPTH_MAX: usize = 32;

impl<'a> State<'a> {
    pub(super) fn new(site: &'a Site<'a>) -> Self {
        let (groups, request, edits, is_beside_files, root, tried, captures, matcher, depth) = Default::default();
        let (frames, fields, guards) = (vec![Frame::Routes(items(&site.server["routes"]))], json!({}), json!({}));
        Self {
            site,
            frames,
            groups,
            request,
            fields,
            guards,
            edits,
            is_beside_files,
            root,
            tried,
            captures,
            matcher,
            depth,
        }
    }

    pub(super) fn run(self) -> Outcome {
        let mut branches = Vec::new();
        let rest = self.run_without_branches(&mut branches);
        Ok(rule::choose(branches, rest))
    }

    /// A copy, to follow some of the requests.
    pub(super) fn fork(&self) -> Result<Self, String> {
        let bytes = self.fields.to_string().len() + self.guards.to_string().len();
        self.site.context.spend(50 + bytes / 32 + 2 * self.edits.len())?;
        self.check_depth(self.depth)?;
        Ok(Self { depth: self.depth + 1, ..self.clone() })
    }

    fn check_depth(&self, depth: usize) -> Result<(), String> {
        match depth > DEPTH_MAX {
            true => {
                Err(format!("{}: the site has too many nested routes or matchers; simplify it", self.site.place("")))
            }
            false => Ok(()),
        }
    }

    /// Follows the requests for which no open condition holds.
    fn run_without_branches(mut self, branches: &mut Vec<(Condition, Outcome)>) -> Outcome {
        while let Some(frame) = self.frames.pop() {
            self.site.context.spend(1)?;
            self.check_depth(self.frames.len() / 2)?;
            let answer = match self.without_other_sites(frame) {
                Frame::Routes([route, rest @ ..]) => {
                    self.frames.push(Frame::Routes(rest));
                    self.route(route, branches)?
                }
                Frame::Handlers([handler, rest @ ..]) => {
                    self.frames.push(Frame::Handlers(rest));
                    self.handle(handler)?
                }
                _ => None,
            };
            if let Some(rules) = answer {
                return Ok(rules);
            }
        }
        // Caddy's response if no handler answers. Nothing writes it, so deferred edits do not run.
        self.edits.retain(ResponseEdit::is_early);
        self.answer("", rule::status(200))
    }

    /// If `frame` is the rest of the server's own routes, skips to the next one that may match this host.
    fn without_other_sites(&self, frame: Frame<'a>) -> Frame<'a> {
        let all = items(&self.site.server["routes"]);
        match frame {
            Frame::Routes(rest @ [.., last]) if all.last().is_some_and(|own| std::ptr::eq(own, last)) => {
                let next = self.site.routes.next(&self.site.origin.host, all.len() - rest.len());
                Frame::Routes(&all[next.unwrap_or(all.len())..])
            }
            _ => frame,
        }
    }

    fn route(&mut self, route: &'a Value, branches: &mut Vec<(Condition, Outcome)>) -> Result<Option<Rules>, String> {
        if self.groups.contains(&text(&route["group"])) || files::adds_final_slash(route) {
            return Ok(None);
        }

        let (current, unknown) = self.condition(route);
        self.site.context.spend(self.request.cost(&current) - 1)?;
        let original = self.request.test(&current, &self.site.context.patterns);
        if original == Some(NEVER) && self.tried.is_none() {
            return Ok(None);
        }

        // After `try_files`, Caddy tests the file that was chosen.
        let tests_chosen = self.tried.is_some() && current.tests_path();
        let is_fallback = |name: &String| !name.contains("{path}") && !Condition::exact(name).excludes(&current);
        let tests_fallback = tests_chosen && self.tried.iter().flatten().any(is_fallback);
        let is_lost = original.is_none() || tests_fallback && !is_cosmetic_only(route);
        let unknown = unknown.or_else(|| {
            is_lost.then(|| self.site.fault("rewrite", format!("precedes a matcher that {AFTER_REWRITE}")))
        });

        let has_headers = items(&route["handle"]).iter().any(|handler| handler["handler"] == "headers");
        if let Some(fault) = unknown.as_ref().filter(|_| is_cosmetic_only(route)) {
            if has_headers {
                self.site.context.warn(format!("{fault}. Its response headers are left out"));
            }
            return Ok(None);
        }
        if tests_chosen && !is_lost && (has_headers || !is_cosmetic_only(route)) {
            let fault = "comes before a path matcher, which Caddy tests on the chosen file and Roo on the requested path; \
                         put the matcher first in a `route` block to get the same in both";
            self.site.context.warn(self.site.fault("try_files", fault));
        }

        let condition = original.filter(|_| !is_lost).unwrap_or(ALWAYS);
        if condition == ALWAYS {
            return unknown.map_or_else(|| self.enter(route), Err);
        }
        if branches.len() >= RULES_MAX {
            return Err(format!("{}: the site has more than {RULES_MAX} matchers; simplify it", self.site.place("")));
        }

        if condition != NEVER {
            let mut state = self.fork()?;
            state.request.assume(condition.clone());
            state.matcher = self.place_of_matcher(route).or(state.matcher.take());
            let outcome = unknown.map_or_else(|| state.enter(route), Err).transpose().unwrap_or_else(|| state.run());
            self.request.assume(condition.clone().negated());
            branches.push((condition, outcome));
        }
        Ok(None)
    }

    /// Goes on in a route whose matchers hold, apart from `file`.
    fn enter(&mut self, route: &'a Value) -> Result<Option<Rules>, String> {
        self.site.check_fields(route, "match handle group terminal")?;
        self.capture(route);
        match matchers::file(route) {
            Some((file, must_exist)) => return self.by_file(route, file, must_exist),
            None => self.take(route),
        }
        Ok(None)
    }

    pub(super) fn take(&mut self, route: &'a Value) {
        self.groups.extend(route["group"].as_str().filter(|group| !group.is_empty()));
        if route["terminal"] == true {
            self.frames.clear();
        }
        self.frames.push(Frame::Handlers(items(&route["handle"])));
    }

    /// The line with a route's first path, expression or other value, or else with the name of a matcher.
    fn place_of_matcher(&self, route: &Value) -> Option<String> {
        let set = &route["match"][0];
        let values = [&set["path"][0], &set["path_regexp"]["pattern"], &set["not"][0]["path"][0]];
        let mut words = values.into_iter().filter_map(Value::as_str).chain(members(set).map(|(name, _)| name));
        // The word is a directive's matcher, or part of a named one, and not the target of a rewrite.
        let tests = |line: &str, word| {
            let is_matcher = line.starts_with('@') || ["path", "not", word].iter().any(|it| line.starts_with(it));
            has_word(line, word) && (is_matcher || line.split_whitespace().nth(1) == Some(word))
        };
        let line = words.find_map(|word| self.site.lines.iter().position(|line| tests(line, word)))?;
        Some(self.site.place_at(Some(line)))
    }

    /// `document` with all that was collected on the way. `directive` is the one that answers.
    pub(super) fn answer(&self, directive: &str, mut document: Value) -> Outcome {
        // The requests that no matcher takes usually reach the last such directive without one.
        let is_general = |line: &&str| {
            let mut words = line.split_whitespace();
            words.next() == Some(directive) && words.next().is_none_or(|word| !word.starts_with(['@', '/']))
        };
        let last = || self.site.place_at(self.site.lines.iter().rposition(is_general));
        let place = self.matcher.clone().unwrap_or_else(last);
        if document.get("to").is_some() {
            members(&self.fields).for_each(|(name, value)| document[name] = value.clone());
        }
        self.add_response_headers(&mut document).map_err(|fault| self.site.fault("header", fault))?;
        let document = rule::guarded(document, &self.guards).map_err(|fault| format!("{place}: the site {fault}"))?;
        if self.guards.get("auth").is_some() && document.get("auth").is_none() {
            self.site.context.add_to_site(general::NO_LOGIN);
        }
        Ok(rule::always(document, &place))
    }
}

/// Whether a route only compresses, logs, or adds response headers.
pub(super) fn is_cosmetic_only(route: &Value) -> bool {
    let is_cosmetic = |handler: &Value| match text(&handler["handler"]) {
        "headers" => handler.get("request").is_none() && handler["response"].get("delete").is_none(),
        "vars" => handler.get("root").is_none(),
        name => matches!(name, "encode" | "log_append"),
    };
    route.get("group").is_none() && route.get("terminal").is_none() && items(&route["handle"]).iter().all(is_cosmetic)
}
