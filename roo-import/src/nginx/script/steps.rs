//! Executes one step of a script, for requests to which the step applies.

use serde_json::{Value, json};

use super::{Script, script_of, words};
use crate::general::NO_RESPONSE;
use crate::nginx::locations::expression;
use crate::nginx::syntax::Directive;
use crate::nginx::{State, directives};
use crate::rule::{self, Outcome, Rules};
use crate::template::Template;

/// With `return 444`, nginx closes the connection without a response.
const CLOSE_CONNECTION: u16 = 444;

/// What follows a step.
pub(super) enum Flow {
    /// The next step of the script.
    Continue,
    /// Nothing: these are the rules for the requests.
    Done(Rules),
}

impl<'a> State<'a> {
    /// Executes `step`. An `if` adds the steps of its block to `script`. `break` and `rewrite … last` empty `script`.
    pub(super) fn execute(&mut self, step: &'a Directive, script: &mut Script<'a>) -> Result<Flow, String> {
        match step.name.as_str() {
            "set" if step.arg(0) == "$args" => Err(step.fault("changes the query; use `rewrite` for that")),
            "set" => {
                self.set(step, self.expand(step.arg(1)));
                Ok(Flow::Continue)
            }
            "if" => self.enter_if(step, script),
            "return" => self.run_return(step).map(Flow::Done),
            "rewrite" => self.run_rewrite(step, script),
            _ => self.run_break(script),
        }
    }

    fn enter_if(&mut self, step: &'a Directive, script: &mut Script<'a>) -> Result<Flow, String> {
        directives::check(self.context, &step.block)?;

        // The block may use the groups of the expression as `$1`, `$2` and so on.
        if let ["$uri", operator @ ("~" | "~*"), text] = words(step)[..] {
            self.capture(&expression((operator, text)).unwrap_or_default());
        }

        // Of the matching blocks in a location, only the last one's settings apply.
        self.blocks.pop_if(|block| block.name == "if");
        if !self.is_outside_locations() {
            self.blocks.push(step);
        }

        script.extend(script_of(&step.block));
        Ok(Flow::Continue)
    }

    /// Ends the script. In a location, the request stays there, even if its path was rewritten.
    fn run_break(&self, script: &mut Script<'a>) -> Result<Flow, String> {
        script.clear();
        if self.is_outside_locations() { Ok(Flow::Continue) } else { self.clone().check_access().map(Flow::Done) }
    }

    /// `rewrite EXPRESSION TARGET [FLAG]`
    fn run_rewrite(&mut self, step: &'a Directive, script: &mut Script<'a>) -> Result<Flow, String> {
        self.capture(step.arg(0));
        let target = self.rewrite_target(step.arg(1));
        let flag = step.arg(2);

        let is_url = ["http://", "https://"].iter().any(|scheme| target.start().starts_with(scheme));
        if is_url || matches!(flag, "permanent" | "redirect") {
            let status = if flag == "permanent" { 301 } else { 302 };
            let redirect = target.redirect(status).map_err(|fault| step.fault(fault))?;
            return self.reply(json!({ "redirect": redirect })).map(Flow::Done);
        }

        self.request.rewrite(&target).map_err(|fault| step.fault(fault))?;
        self.is_rewritten = true;
        self.is_internal = true;
        self.rewritten_by = Some(step);
        self.has_query_in_path |= step.arg(1).contains("$request_uri");

        match flag {
            "break" => return self.run_break(script),
            "last" => script.clear(),
            _ => {}
        }
        Ok(Flow::Continue)
    }

    /// nginx appends the request's query to the target of a rewrite, unless the target ends with `?`.
    fn rewrite_target(&self, text: &str) -> Template {
        let Some(text) = text.strip_suffix('?') else { return self.expand(text).with_query() };

        // After a rewrite to `$request_uri`, the query is a part of the path, and comes along with the path's variables.
        let target = self.expand(text);
        if self.has_query_in_path && target.constant().is_err() { target.with_query() } else { target }
    }

    /// `return STATUS [TEXT]`, or `return URL`
    fn run_return(&self, step: &Directive) -> Outcome {
        // An error status without a text is an error like any other, so `error_page` applies to it.
        match (step.arg(0).parse(), step.arg(1)) {
            (Ok(CLOSE_CONNECTION), "") => {
                self.context.add_to_site(NO_RESPONSE);
                self.fail(403)
            }
            (Ok(status @ 400..), "") => self.fail(status),
            _ => self.reply(self.returned_document(step).map_err(|fault| step.fault(fault))?),
        }
    }

    fn returned_document(&self, step: &Directive) -> Result<Value, String> {
        let (status, text) = match step.arg(0).parse() {
            Ok(status) => (status, step.arg(1)),
            Err(_) => (302, step.arg(0)),
        };
        if matches!(status, 301..=303 | 307 | 308) {
            return Ok(json!({ "redirect": self.expand(text).redirect(status)? }));
        }

        let mut document = rule::status(status);
        if !text.is_empty() && status != 204 {
            document["respond"]["body"] = self.expand(text).at_host(&self.origin.host).constant()?.into();
            if let Some(default_type) = self.get("default_type").filter(|it| it.arg(0) != "application/octet-stream") {
                document["respond"]["type"] = default_type.arg(0).into();
            }
        }
        Ok(document)
    }
}
