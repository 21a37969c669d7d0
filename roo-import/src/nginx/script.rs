//! Runs `set`, `if`, `rewrite`, `return` and `break` in their order.

use serde_json::{Value, json};

use super::locations::{ACME_PATH, expression, unsupported_expression};
use super::syntax::{Directive, named};
use super::{State, directives, lookup};
use crate::condition::{ALWAYS, Condition, NEVER};
use crate::rule::{self, Outcome, RULES_MAX};
use crate::template::{Piece, Template};
use crate::{pattern, quoted, remove};

/// The directives that are still to run, the next one last.
type Script<'a> = Vec<&'a Directive>;

fn steps(block: &[Directive]) -> impl Iterator<Item = &Directive> {
    block.iter().rev().filter(|it| matches!(it.name.as_str(), "set" | "if" | "rewrite" | "return" | "break"))
}

impl<'a> State<'a> {
    /// Runs the directives of the server or of a location, and goes on from there.
    pub(super) fn run(self, block: &'a [Directive]) -> Outcome {
        self.resume(steps(block).collect())
    }

    fn resume(self, script: Script<'a>) -> Outcome {
        let mut branches = Vec::new();
        let rest = self.run_without_branches(script, &mut branches);
        Ok(rule::choose(branches, rest))
    }

    /// Follows the requests for which no open condition holds.
    fn run_without_branches(mut self, mut script: Script<'a>, branches: &mut Vec<(Condition, Outcome)>) -> Outcome {
        self.context.spend(script.len())?;
        while let Some(step) = script.pop() {
            let condition = match step.name.as_str() {
                "if" if let Some(test) = file_test(step) => match self.is_known_file(step) {
                    true => (!test.starts_with('!')).into(),
                    false => return self.by_file(step, test, script),
                },
                "if" => self.condition(step)?,
                "rewrite" => {
                    self.path_condition(step.arg(0)).ok_or_else(|| step.fault(unsupported_expression(step.arg(0))))?
                }
                _ => ALWAYS,
            };
            let condition = self.test(step, &condition)?;
            if condition == ALWAYS {
                if let Some(rules) = self.execute(step, &mut script)? {
                    return Ok(rules);
                }
            } else if branches.len() >= RULES_MAX {
                return Err(step.fault(format!("follows {RULES_MAX} other conditions; simplify the site")));
            } else if condition != NEVER {
                let (mut state, mut script) = (self.within(&condition)?, script.clone());
                let outcome = state.execute(step, &mut script).transpose().unwrap_or_else(|| state.resume(script));
                self.request.assume(condition.clone().negated());
                branches.push((condition, outcome));
            }
        }
        if self.blocks.is_empty() || self.is_rewritten { self.search() } else { self.check_access() }
    }

    /// Whether the file is taken to exist: an index file, a fixed script, or the target of this `if` itself.
    fn is_known_file(&self, step: &Directive) -> bool {
        let is_known = |path: &str| path.ends_with(".php") || self.followed.iter().any(|it| std::ptr::eq(*it, step));
        self.request.is_index() || self.request.has_fixed_script() || self.request.fixed_path().is_some_and(is_known)
    }

    /// Goes on from an `if` that tests whether the requested file exists.
    fn by_file(&self, step: &'a Directive, test: &str, script: Script<'a>) -> Outcome {
        let mut state = self.within(&ALWAYS)?;
        let mut rest = script.clone();
        state.followed.push(step);
        let inside = state.execute(step, &mut rest).transpose().unwrap_or_else(|| state.resume(rest))?;
        let outside = self.within(&ALWAYS)?.resume(script)?;
        let is_negated = test.starts_with('!');
        let (found, missing) = if is_negated { (outside, inside) } else { (inside, outside) };
        self.context.spend(10 * found.len() * missing.len())?;

        let branch = |found: rule::Rule| {
            let mut own = found.document;
            if let Some(Value::Array(items)) = own.pointer_mut("/files/lookup") {
                items.retain(|item| item == lookup::PATH || item == lookup::DIRECTORY && test.ends_with('e'));
                if items.len() < 2 {
                    remove(&mut own["files"], "index");
                }
            }
            // nginx checks the size only in the location that it finds after the server's `if`.
            if self.blocks.is_empty() && !rule::forwards(&own) {
                remove(&mut own, "max_body_bytes");
            }

            let joined =
                |other: Value| match lookup::root(&own) {
                    Some(_) => self.or_else(&own, &other, step),
                    None if own == other || rule::refuses(&own) && is_negated => Ok(own.clone()),
                    None => Err(step
                        .fault("tests for a file that nginx does not then serve, which Roo cannot; use `try_files`")),
                };
            let mut rules = rule::edit(missing.clone(), joined);
            rules.iter_mut().for_each(|rule| rule.place.clone_from(&found.place));
            (found.when, Ok(rules))
        };
        Ok(rule::choose(found.into_iter().map(branch).collect(), Ok(Vec::new())))
    }

    /// Runs a step whose condition holds. `None` if the script goes on.
    fn execute(&mut self, step: &'a Directive, script: &mut Script<'a>) -> Result<Option<rule::Rules>, String> {
        match step.name.as_str() {
            "set" if step.arg(0) == "$args" => return Err(step.fault("changes the query; use `rewrite` for that")),
            "set" => self.set(step, self.expand(step.arg(1))),
            "if" => {
                directives::check(self.context, &step.block)?;
                if let ["$uri", operator @ ("~" | "~*"), text] = words(step)[..] {
                    self.capture(&expression((operator, text)).unwrap_or_default());
                }
                // Of the matching blocks in a location, only the last one's settings apply.
                self.blocks.pop_if(|block| block.name == "if");
                self.blocks.extend((!self.blocks.is_empty()).then_some(step));
                script.extend(steps(&step.block));
            }
            "return" if let (Ok(status @ 400..), "") = (step.arg(0).parse(), step.arg(1)) => {
                if status == 444 {
                    self.context.add_to_site(crate::general::NO_RESPONSE);
                }
                return self.fail(if status == 444 { 403 } else { status }).map(Some);
            }
            "return" => return self.reply(self.returned(step).map_err(|fault| step.fault(fault))?).map(Some),
            "rewrite" => return self.rewrite(step, script),
            _ => return self.break_script(script),
        }
        Ok(None)
    }

    pub(super) fn set(&mut self, step: &Directive, value: Template) {
        self.variables.insert(step.arg(0).trim_start_matches('$').to_ascii_lowercase(), value);
    }

    /// Ends the script without leaving the location.
    fn break_script(&self, script: &mut Script<'a>) -> Result<Option<rule::Rules>, String> {
        script.clear();
        (!self.blocks.is_empty()).then(|| self.clone().check_access()).transpose()
    }

    fn rewrite(&mut self, step: &'a Directive, script: &mut Script<'a>) -> Result<Option<rule::Rules>, String> {
        self.capture(step.arg(0));
        let (to, flag) = (step.arg(1), step.arg(2));
        let without_query = to.strip_suffix('?').map(|to| self.expand(to));
        let to = match without_query {
            Some(to) if !self.has_query_in_path || to.constant().is_ok() => to,
            other => other.unwrap_or_else(|| self.expand(to)).with_query(),
        };
        if matches!(flag, "permanent" | "redirect")
            || ["http://", "https://"].iter().any(|it| to.start().starts_with(it))
        {
            let redirect =
                to.redirect(if flag == "permanent" { 301 } else { 302 }).map_err(|fault| step.fault(fault))?;
            return self.reply(json!({ "redirect": redirect })).map(Some);
        }
        self.request.rewrite(&to).map_err(|fault| step.fault(fault))?;
        (self.is_rewritten, self.is_internal, self.rewritten_by) = (true, true, Some(step));
        self.has_query_in_path |= step.arg(1).contains("$request_uri");
        match flag {
            "break" => return self.break_script(script),
            "last" => script.clear(),
            _ => {}
        }
        Ok(None)
    }

    fn returned(&self, step: &Directive) -> Result<Value, String> {
        let (status, text) = step.arg(0).parse().map_or((302, step.arg(0)), |status| (status, step.arg(1)));
        if matches!(status, 301..=303 | 307 | 308) {
            return Ok(json!({ "redirect": self.expand(text).redirect(status)? }));
        }
        let mut document = rule::status(status);
        if !text.is_empty() && status != 204 {
            document["respond"]["body"] = self.expand(text).at_host(&self.origin.host).constant()?.into();
            if let Some(own) = self.get("default_type").filter(|own| own.arg(0) != "application/octet-stream") {
                document["respond"]["type"] = own.arg(0).into();
            }
        }
        Ok(document)
    }

    /// nginx sends these before it checks access.
    pub(super) fn reply(&self, document: Value) -> Outcome {
        self.answer(self.with_response_headers(document))
    }

    /// The condition of an `if`. One that Roo cannot test is skipped if its block decides nothing.
    fn condition(&mut self, step: &Directive) -> Result<Condition, String> {
        let words = words(step);
        if words.get(1).is_some_and(|operator| operator.contains('~')) {
            self.forget_groups();
        }
        let condition = match words[..] {
            [subject] => self.comparison(subject, "~", "^0?$").map(Condition::negated),
            [subject, operator, value] => match operator.strip_prefix('!') {
                Some(operator) => self.comparison(subject, operator, value).map(Condition::negated),
                None => self.comparison(subject, operator, value),
            },
            _ => None,
        };
        if let Some(condition) = condition {
            return Ok(condition);
        }
        let fault = format!("tests {}, which Roo cannot", quoted(words.first().unwrap_or(&"")));
        if !is_cosmetic_only(step) {
            let fix = match step.file_name() {
                own if own == self.server.file_name() => "remove it".to_owned(),
                included => format!("remove it, or leave its file out with --ignore {included}"),
            };
            return Err(step.fault(format!("{fault}; {fix}")));
        }
        named(&step.block, "set").for_each(|set| self.set(set, Template(vec![Piece::Unknown(set.arg(0).to_owned())])));
        if step.block.iter().any(|it| matches!(it.name.as_str(), "add_header" | "expires")) {
            self.context.warn(step.fault(format!("{fault}; its headers are left out")));
        }
        Ok(NEVER)
    }

    /// The requests for which a `map` gives a value that `wanted` matches. Exact entries come before expressions.
    fn mapped_to(&self, name: &str, wanted: &pattern::Pattern) -> Option<Condition> {
        let map = self
            .http
            .definition("map", name)
            .filter(|map| map.block.len() <= 64 && !self.variables.contains_key(name))?;
        let source = map.arg(0);
        if self.expand(source).0.iter().any(|it| matches!(it, Piece::Unknown(name) if name != "$request_method")) {
            return None;
        }
        let is_wanted =
            |entry: &Directive| entry.args.first().filter(|it| !it.contains('$')).map(|it| wanted.matches(it));
        let mut condition = named(&map.block, "default").next().map_or(Some(wanted.matches("")), is_wanted)?.into();
        let mut entries: Vec<_> = map.block.iter().filter(|entry| entry.name != "default").collect();
        entries.sort_by_key(|entry| entry.name.starts_with('~'));
        for entry in entries.into_iter().rev() {
            let own = match entry.name.strip_prefix('~') {
                Some(text) if text.starts_with('*') => self.comparison(source, "~*", &text[1..]),
                Some(text) => self.comparison(source, "~", text),
                None if entry.name == "include" || entry.name.starts_with('\\') => None,
                None => self.comparison(source, "~*", &format!("^{}$", pattern::escape(&entry.name))),
            }?;
            condition = if is_wanted(entry)? {
                Condition::any([own, condition])
            } else {
                Condition::all([own.negated(), condition])
            };
        }
        Some(condition)
    }

    fn comparison(&self, subject: &str, operator: &str, value: &str) -> Option<Condition> {
        let exact = match operator {
            "=" => Some(self.expand(value).at_host(&self.origin.host).constant().ok()?),
            _ => None,
        };
        let text =
            exact.as_ref().map(|text| format!("^{}$", pattern::escape(text))).or(expression((operator, value)))?;
        let subject = self.expand(subject).at_host(&self.origin.host);
        let pattern = || self.context.patterns.get(&text);

        match &subject.0[..] {
            [] | [Piece::Text(_)] => Some(pattern()?.matches(subject.start()).into()),
            [path] if *path == Piece::path(self.request.stage()) => self.path_condition(&text),
            [path, Piece::Query] if *path == Piece::path(0) => match self.path_condition(&text)? {
                Condition::Path(path) if path.is_whole => path.text.starts_with(ACME_PATH).then_some(NEVER),
                start @ Condition::Path(_) if self.request.stage() == 0 => Some(start),
                start @ Condition::Path(_) => self.request.decides(&start),
                _ => None,
            },
            [Piece::Unknown(name)] if name == "$request_method" => {
                let list = pattern::split_flag(&text).1.trim_matches(['^', '$', '(', ')']).trim_start_matches("?:");
                let names: Vec<_> = list.split('|').collect();
                let known = "GET HEAD POST PUT PATCH DELETE OPTIONS TRACE TRACK CONNECT PURGE DEBUG PROPFIND";
                names.iter().all(|name| crate::is_listed(known, name)).then(|| Condition::methods(&names))
            }
            [Piece::Unknown(name)] => self.mapped_to(&name.get(1..)?.to_ascii_lowercase(), &pattern()?),
            [Piece::Placeholder(name)] if name == "client_ip" => {
                Some(Condition::Field("clients", json!([exact?.parse::<std::net::IpAddr>().ok()?])))
            }
            [Piece::Placeholder(name)] => {
                let name = name.strip_prefix("header.")?;
                let pattern = pattern()?;
                let header = |value: Value| Condition::Field("headers", json!({ name: value }));
                let regex = pattern::for_header(&pattern, pattern::Unit::Byte);
                let present = header(exact.map_or_else(|| json!({ "regex": regex }), Value::from));
                Some(Condition::any([present, if pattern.matches("") { header(false.into()) } else { NEVER }]))
            }
            _ => None,
        }
    }
}

/// Whether the block of an `if` only sets variables, headers or what Roo leaves out.
fn is_cosmetic_only(step: &Directive) -> bool {
    let is_optional = |name: &str| {
        matches!(name, "set" | "add_header" | "expires" | "charset" | directives::IGNORED)
            || directives::is_harmless(name)
    };
    step.block.iter().all(|it| is_optional(&it.name))
}

/// The operator of an `if` that decides by whether the requested file exists.
fn file_test(step: &Directive) -> Option<&str> {
    match words(step)[..] {
        [
            test @ ("-f" | "!-f" | "-e" | "!-e"),
            "$request_filename" | "$document_root$uri" | "$document_root$fastcgi_script_name",
        ] => Some(test).filter(|_| !is_cosmetic_only(step)),
        _ => None,
    }
}

/// The arguments of an `if`, without its parentheses.
pub(super) fn words(step: &Directive) -> Vec<&str> {
    let mut words: Vec<&str> = step.args.iter().map(String::as_str).collect();
    let last = words.pop().and_then(|last| last.strip_suffix(')'));
    words.extend(last.filter(|last| !last.is_empty()));
    match words.first().and_then(|first| first.strip_prefix('(')) {
        Some("") => words.split_off(1),
        Some(first) => [&[first], &words[1..]].concat(),
        None => Vec::new(),
    }
}
