//! Puts locations in nginx's order: exact ones, expressions unless the longest prefix has `^~`, then the longest prefix.

use std::cmp::Reverse;

use serde_json::json;

use super::syntax::{Directive, named};
use super::{State, directives};
use crate::condition::{ALWAYS, Condition, NEVER};
use crate::rule::{self, Outcome, RULES_MAX};
use crate::{general, pattern, quoted};

/// Roo answers these requests itself.
pub(super) const ACME_PATH: &str = "/.well-known/acme-challenge";
/// As in nginx.
const SEARCHES_MAX: usize = 10;

type Candidate<'a> = (Condition, Target<'a>);

enum Target<'a> {
    /// With those around it.
    Location(Vec<&'a Directive>),
    /// nginx redirects `/api` to the proxied location `/api/`, unless `/api` is a location too.
    FinalSlash(Vec<&'a Directive>),
    Closed(String),
}

/// The modifier, and the path or the expression. A server counts as the prefix `/`.
pub(super) fn modifier_and_path(location: &Directive) -> (&str, &str) {
    match &location.args[..] {
        [] => ("", "/"),
        [both] => {
            both.split_at(["=", "^~", "~*", "~", "@"].iter().find(|it| both.starts_with(**it)).map_or(0, |it| it.len()))
        }
        [modifier, path, ..] => (modifier, path),
    }
}

/// The expression of a location or a comparison.
pub(super) fn expression((operator, text): (&str, &str)) -> Option<String> {
    operator.starts_with('~').then(|| format!("{}{text}", if operator == "~*" { "(?i)" } else { "" }))
}

pub(super) fn unsupported_expression(text: &str) -> String {
    format!(
        "has the expression {}, which Roo cannot match; avoid lookarounds, back references and spaces",
        quoted(text)
    )
}

fn has_pass_directive(location: &Directive) -> bool {
    location.block.iter().any(|directive| directive.name.ends_with("_pass"))
}

fn with_modifiers<'a>(locations: &[&'a Directive], modifiers: &[&str]) -> impl Iterator<Item = &'a Directive> {
    locations.iter().copied().filter(move |it| modifiers.contains(&modifier_and_path(it).0))
}

impl<'a> State<'a> {
    /// Searches the location for the current path, and goes on in it.
    pub(super) fn search(mut self) -> Outcome {
        self.count_search()?;
        let (decisive, prefixes) = self.candidates(self.server, &[])?;
        let mut branches = Vec::new();
        for (condition, target) in decisive.into_iter().chain(prefixes) {
            let condition = self.test(self.location(), &condition)?;
            if condition == NEVER {
                continue;
            }
            let outcome = match target {
                Target::Location(blocks) => self.after(&branches, &condition)?.enter(blocks),
                Target::FinalSlash(blocks) => {
                    let state = Self { blocks, ..self.clone() };
                    state.redirect_to_directory(&pattern::encode(modifier_and_path(state.location()).1))
                }
                Target::Closed(reason) => Err(reason),
            };
            if condition == ALWAYS {
                return Ok(rule::choose(branches, outcome));
            }
            branches.push((condition, outcome));
        }
        let rest = self.after(&branches, &ALWAYS)?.enter(Vec::new());
        Ok(rule::choose(branches, rest))
    }

    /// The state of the requests that meet `condition` and no earlier branch.
    fn after(&self, branches: &[(Condition, Outcome)], condition: &Condition) -> Result<Self, String> {
        let mut state = self.within(condition)?;
        self.context.spend(branches.len() / 8)?;
        // A few are enough to keep the search for an index file from repeating them.
        let earlier = branches.iter().map(|(earlier, _)| earlier).filter(|earlier| !earlier.excludes(condition));
        earlier.take(64).for_each(|earlier| state.request.assume(earlier.clone().negated()));
        Ok(state)
    }

    pub(super) fn redirect_to_directory(&self, path: &str) -> Outcome {
        self.reply(json!({ "redirect": { "from": "^/[^?]*(.*)", "to": format!("{path}$1"), "status": 301 } }))
    }

    pub(super) fn count_search(&mut self) -> Result<(), String> {
        self.searches += 1;
        match self.searches > SEARCHES_MAX {
            true => Err(self.location().fault("redirects internally in a loop; end its rewrites with `break`")),
            false => Ok(()),
        }
    }

    /// The locations in `parent` that end the search, and those that an outer expression can still replace.
    fn candidates(
        &self,
        parent: &'a Directive,
        outer: &[&'a Directive],
    ) -> Result<(Vec<Candidate<'a>>, Vec<Candidate<'a>>), String> {
        let all = self.locations_in(parent)?;
        let with = |modifiers: &'static [&'static str]| with_modifiers(&all, modifiers);
        let chain = |location: &'a Directive| [outer, &[location]].concat();
        let starts = |location: &Directive| Condition::starts(&pattern::encode(modifier_and_path(location).1));
        let inside = |region: &Condition, (own, target): Candidate<'a>| (Condition::all([region.clone(), own]), target);

        let mut decisive = self.exact_candidates(&all, outer);
        let mut open = Vec::new();
        let mut for_expressions = ALWAYS;

        let mut prefixes: Vec<_> = with(&["", "^~"]).collect();
        prefixes.sort_by_key(|location| Reverse(modifier_and_path(location).1.len()));
        for (at, location) in prefixes.iter().copied().enumerate() {
            let (nested, mut rest) = self.candidates(location, &chain(location))?;
            rest.push((ALWAYS, Target::Location(chain(location))));
            let stops = modifier_and_path(location).0 == "^~" && with(&["~", "~*"]).next().is_some();
            let longer = prefixes[..at].iter().filter(|it| {
                (stops || !nested.is_empty()) && modifier_and_path(it).1.starts_with(modifier_and_path(location).1)
            });
            let longest = Condition::all([starts(location), Condition::any(longer.map(|it| starts(it))).negated()]);

            decisive.extend(nested.into_iter().map(|candidate| inside(&longest, candidate)));
            if stops && outer.is_empty() {
                decisive.extend(rest.drain(..).map(|candidate| inside(&longest, candidate)));
            } else if stops {
                for_expressions = Condition::all([for_expressions, longest.negated()]);
            }
            open.extend(rest.into_iter().map(|candidate| inside(&starts(location), candidate)));
        }

        for location in with(&["~", "~*"]) {
            let text = expression(modifier_and_path(location)).unwrap_or_default();
            let Some(own) = self.path_condition(&text) else {
                let (flag, rest) = pattern::split_flag(&text);
                let wider =
                    Condition::path(&pattern::literal_start(rest).unwrap_or_default().0, false, !flag.is_empty());
                decisive.push((wider, Target::Closed(location.fault(unsupported_expression(&text)))));
                continue;
            };
            let region = Condition::all([for_expressions.clone(), own]);
            let nested = self.candidates(location, &chain(location))?.0;
            decisive.extend(
                nested.into_iter().chain([(ALWAYS, Target::Location(chain(location)))]).map(|it| inside(&region, it)),
            );
        }
        Ok((decisive, open))
    }

    /// Validates and returns the locations directly in `parent`, without the web roots for ACME.
    fn locations_in(&self, parent: &'a Directive) -> Result<Vec<&'a Directive>, String> {
        let is_webroot = |it: &Directive| {
            let path = modifier_and_path(it).1.replace(['\\', '^'], "");
            path.trim_end_matches('/') == ACME_PATH
                && named(&it.block, "root").chain(named(&it.block, "alias")).count() > 0
        };
        let (webroots, all): (Vec<_>, Vec<_>) = named(&parent.block, "location").partition(|it| is_webroot(it));
        if !webroots.is_empty() {
            self.context.add_to_site(general::WEBROOT);
        }

        self.context.spend(all.len() + all.len().min(RULES_MAX).pow(2) / 64)?;
        if all.len() > RULES_MAX {
            return Err(parent.fault(format!("has more than {RULES_MAX} locations; split the site")));
        }
        if let Some(odd) = all
            .iter()
            .find(|it| it.args.len() > 2 || !["", "=", "^~", "~", "~*", "@"].contains(&modifier_and_path(it).0))
        {
            return Err(odd.fault("is not valid; write a path, or one of = ^~ ~ ~* and a path"));
        }
        Ok(all)
    }

    /// The exact locations, and then the paths of proxied locations without their final slash.
    fn exact_candidates(&self, all: &[&'a Directive], outer: &[&'a Directive]) -> Vec<Candidate<'a>> {
        let chain = |location: &'a Directive| [outer, &[location]].concat();
        let exact = |location| {
            (Condition::exact(&pattern::encode(modifier_and_path(location).1)), Target::Location(chain(location)))
        };
        let mut candidates: Vec<_> = with_modifiers(all, &["="]).map(exact).collect();

        for location in with_modifiers(all, &["", "=", "^~"]).filter(|it| has_pass_directive(it)) {
            let path = modifier_and_path(location).1;
            let blocks = chain(location);
            let is_hidden = !self.is_internal && blocks.iter().any(|it| named(&it.block, "internal").count() > 0);
            let target = if is_hidden { Target::Location(blocks) } else { Target::FinalSlash(blocks) };
            let bare = path
                .strip_suffix('/')
                .filter(|bare| with_modifiers(all, &["", "=", "^~"]).all(|it| modifier_and_path(it).1 != *bare));
            candidates.extend(bare.map(|bare| (Condition::exact(&pattern::encode(bare)), target)));
        }
        candidates
    }

    /// Also reads a `(?!…)` after a fixed start, and the usual expression for hidden files.
    pub(super) fn path_condition(&self, text: &str) -> Option<Condition> {
        let (flag, rest) = pattern::split_flag(text);
        let regex = |text: &str| {
            self.context.patterns.for_path(&format!("{flag}{text}"), pattern::Unit::Byte).map(Condition::regex)
        };
        let Some((before, excluded, after)) = pattern::split_lookahead(rest) else { return regex(rest) };
        let exception = match before {
            r"/\." if excluded.contains("known") => {
                Condition::all([regex(&format!(r"^/\.(?:{excluded})"))?, regex(r"./\.")?.negated()])
            }
            _ if pattern::literal_start(before)?.1.is_empty() => regex(&format!("{before}(?:{excluded})"))?,
            _ => return None,
        };
        Some(Condition::all([regex(&format!("{before}{after}"))?, exception.negated()]))
    }

    /// Goes on in the last of these locations, or in the server.
    pub(super) fn enter(mut self, blocks: Vec<&'a Directive>) -> Outcome {
        self.blocks = blocks;
        self.is_rewritten = false;
        self.guards = json!({});
        self.skips_auth = false;
        let location = self.location();
        if modifier_and_path(location).0 != "@" || self.searches == 1 {
            self.body_limit = self.get("client_max_body_size");
        }

        if let Some(internal) = self.get("internal").filter(|_| !self.is_internal) {
            self.report_internal(internal);
            return self.answer(rule::status(404));
        }
        if let Some(status) = named(&location.block, "stub_status").next() {
            self.context.warn(status.fault("answers 404; Roo has metrics of its own"));
            return self.answer(rule::status(404));
        }
        if self.blocks.is_empty() {
            return self.check_access();
        }

        for block in self.blocks.clone() {
            directives::check(self.context, &block.block)?;
            expression(modifier_and_path(block)).iter().for_each(|text| self.capture(text));
        }

        let Some(limit) = named(&location.block, "limit_except").next() else { return self.run(&location.block) };
        let methods = limit.args.join(" ").to_ascii_uppercase();
        // nginx runs no `return` or `rewrite` for the other methods.
        let limited = |mut state: Self| {
            directives::check(state.context, &limit.block)?;
            state.blocks.push(limit);
            state.check_access()
        };
        self.branch(
            Condition::Field("methods", methods.split(' ').collect()),
            |state| state.run(&location.block),
            limited,
        )
    }
}
