//! `fastcgi_pass`. Roo's rule for PHP also serves files and runs any script, so each is limited to what its location does.

use super::State;
use super::locations::modifier_and_path;
use super::syntax::Directive;
use crate::condition::{ALWAYS, Condition, NEVER};
use crate::rule::{self, Outcome};
use crate::{is_listed, quoted};

/// Roo sets these.
const STANDARD: &str = "SCRIPT_* QUERY_STRING REQUEST_* CONTENT_* DOCUMENT_* SERVER_* REMOTE_* PATH_* HTTPS HTTP_HOST \
    HTTP_AUTHORIZATION HTTP_X_FORWARDED_* HTTP_X_REAL_IP";
const STANDARD_CONSTANTS: &str = "SCRIPT_* DOCUMENT_ROOT GATEWAY_INTERFACE REDIRECT_STATUS HTTP_PROXY";

pub(super) fn is_used(block: &[Directive]) -> bool {
    let names_script = |it: &Directive| it.name == "index" && it.args.iter().any(|name| name.contains(".php"));
    let is_for_scripts = |it: &Directive| {
        it.name == "location"
            && modifier_and_path(it).1.contains("php")
            && it.block.iter().any(|it| it.name == "proxy_pass")
    };
    block.iter().any(|it| it.name == "fastcgi_pass" || names_script(it) || is_for_scripts(it) || is_used(&it.block))
}

impl<'a> State<'a> {
    pub(super) fn php(&self, pass: &Directive, tried: Option<&'a Directive>) -> Outcome {
        if let Some(tried) = tried.filter(|tried| !matches!(tried.arg(0), "$uri" | "$fastcgi_script_name")) {
            return Err(tried.fault("chooses another script than the requested one; start it with `$uri`"));
        }
        if let Some(limit) = self.blocks.last().filter(|block| block.name == "limit_except") {
            return Err(limit.fault("makes nginx send the script as a file; add `deny all`"));
        }

        let mut document = self.with_response_headers(self.upstream(pass, "fastcgi", &self.constant(pass, 0)?)?);
        let mut file_name = "$request_filename";
        for param in self.all(&["fastcgi_param"]) {
            match (param.arg(0), param.arg(1)) {
                ("SCRIPT_FILENAME", value) => file_name = value,
                (name, value) if is_listed(if value.contains('$') { STANDARD } else { STANDARD_CONSTANTS }, name) => {}
                (name, _) => document["fastcgi"]["params"][name] = self.constant(param, 1)?.into(),
            }
        }

        let alias = self.all(&["root", "alias"]).pop().filter(|source| source.name == "alias");
        let place = if alias.is_none() || file_name == "$request_filename" { self.place()? } else { None };
        let (root, request) = place.map_or((None, self.request.clone()), |(root, request)| (Some(root), request));
        let directory =
            alias.filter(|_| root.is_none()).map(|it| it.arg(0)).or(root.as_deref()).unwrap_or("$document_root");
        let expanded = file_name.replace("$request_filename", "$document_root$fastcgi_script_name");
        let expanded = expanded.replace("$realpath_root", directory).replace("$document_root", directory);

        let path = |text: &str| {
            let path = self.expand(text).at_host(&self.origin.host).constant().and_then(|path| rule::absolute(&path));
            path.map_err(|_| {
                pass.fault(format!(
                    "runs {}; set `root`, and SCRIPT_FILENAME to `$request_filename`",
                    quoted(file_name)
                ))
            })
        };
        let Some(scripts) = expanded.strip_suffix("$fastcgi_script_name").map(path).transpose()? else {
            let script = path(&expanded)?;
            let (directory, name) = script.rsplit_once('/').unwrap_or_default();
            document["fastcgi"]["root"] = directory.into();
            document["fastcgi"]["index"] = name.into();
            return self.answer(self.request.sent_to(document));
        };

        if let Some(alias) = alias.filter(|_| request.stage() > self.request.stage()) {
            let fault = "makes Roo leave the location's path out of SCRIPT_NAME; set the application's base URL";
            self.context.warn(alias.fault(fault));
        }
        if root.as_ref().is_some_and(|root| *root != scripts) {
            document["fastcgi"]["root"] = scripts.as_str().into();
        }
        document["files"]["root"] = root.unwrap_or(scripts).into();
        let document = request.sent_to(document);

        let run = |state: Self| match tried.filter(|_| state.request.stage() == 0) {
            Some(tried) => Ok(rule::edit(state.missing(Some(tried))?, |other| state.or_else(&document, &other, tried))),
            None => state.answer(document.clone()),
        };
        self.branch(self.is_script(pass)?, run, |state| state.answer(rule::status(404)))
    }

    /// Whether a request for this location names a script. Roo would serve any other file.
    fn is_script(&self, pass: &Directive) -> Result<Condition, String> {
        let (modifier, path) = modifier_and_path(self.location());
        let ends = [r"\.php$", r"\.php(/|$)", r"\.php(?:$|/)", r"\.php($|/)"];
        let has_one_end = |start: &str| {
            !start.contains('|')
                || start.matches('(').count() == 1
                    && start.rfind('|') < start.rfind(')')
                    && start.find('|') > start.find('(')
        };
        match ends.iter().find_map(|end| path.strip_suffix(end)) {
            Some(start) if modifier == "~" && has_one_end(start) => Ok(ALWAYS),
            _ if path.contains("php") || self.request.fixed_path().is_some() => {
                Ok(self.path_condition(ends[1]).unwrap_or(NEVER))
            }
            _ => Err(pass.fault("is not in a location for PHP scripts; name one script in SCRIPT_FILENAME")),
        }
    }
}
