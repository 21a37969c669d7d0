//! `fastcgi_pass`. Roo's rule for PHP also serves files and runs any script, so each is limited to what its location does.

use serde_json::Value;

use super::State;
use super::locations::head;
use super::syntax::{Directive, named};
use crate::import::condition::{ALWAYS, Condition, NEVER};
use crate::import::rule::{self, Outcome};
use crate::import::{is_listed, pattern, quoted, remove, text};

/// Roo sets these.
const STANDARD: &str = "SCRIPT_* QUERY_STRING REQUEST_* CONTENT_* DOCUMENT_* SERVER_* REMOTE_* PATH_* HTTPS HTTP_HOST \
    HTTP_AUTHORIZATION HTTP_X_FORWARDED_* HTTP_X_REAL_IP";
const STANDARD_CONSTANTS: &str = "SCRIPT_* DOCUMENT_ROOT GATEWAY_INTERFACE REDIRECT_STATUS HTTP_PROXY";

pub(super) fn is_used(block: &[Directive]) -> bool {
    let names_script = |it: &Directive| it.name == "index" && it.args.iter().any(|name| name.contains(".php"));
    let is_for_scripts = |it: &Directive| {
        it.name == "location" && head(it).1.contains("php") && it.block.iter().any(|it| it.name == "proxy_pass")
    };
    block.iter().any(|it| it.name == "fastcgi_pass" || names_script(it) || is_for_scripts(it) || is_used(&it.block))
}

fn tests_path_info(parent: &Directive) -> bool {
    named(&parent.block, "location").any(|it| head(it).1.replace('\\', "").contains("php/") || tests_path_info(it))
}

impl State<'_> {
    pub(super) fn php(&self, pass: &Directive, tried: Option<&Directive>) -> Outcome {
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
        let root = self.all(&["root", "alias"]).pop().filter(|source| source.name == "root");
        let root = root.map(|root| self.constant(root, 0)).transpose()?.and_then(|root| rule::absolute(&root).ok());
        let mut file_name = file_name.replace("$request_filename", "$document_root$fastcgi_script_name");
        if let Some(root) = &root {
            file_name = file_name.replace("$realpath_root", root).replace("$document_root", root);
        }
        let path = |text: &str| {
            let path = self.expand(text).constant().and_then(|path| rule::absolute(&path));
            path.map_err(|_| {
                pass.fault(format!("runs {}; use `root` and `$document_root$fastcgi_script_name`", quoted(&file_name)))
            })
        };
        let Some(scripts) = file_name.strip_suffix("$fastcgi_script_name").map(path).transpose()? else {
            let script = path(&file_name)?;
            let (directory, name) = script.rsplit_once('/').unwrap_or_default();
            (document["fastcgi"]["root"], document["fastcgi"]["index"]) = (directory.into(), name.into());
            return self.answer(self.request.sent_to(document));
        };
        if root.as_ref().is_some_and(|root| *root != scripts) {
            document["fastcgi"]["root"] = scripts.as_str().into();
        }
        document["files"]["root"] = root.unwrap_or(scripts).into();
        self.branch(
            self.is_script(pass)?,
            |it| it.answer(it.request.sent_to(document)),
            |it| it.answer(rule::status(404)),
        )
    }

    /// Whether a request for this location names a script. Roo would serve any other file.
    fn is_script(&self, pass: &Directive) -> Result<Condition, String> {
        let (modifier, path) = head(self.location());
        let ends = [r"\.php$", r"\.php(/|$)", r"\.php(?:$|/)", r"\.php($|/)"];
        match ends.iter().find_map(|end| path.strip_suffix(end)) {
            Some(start) if modifier == "~" && !start.contains('|') => Ok(ALWAYS),
            _ if path.contains("php") || self.request.fixed_path().is_some() => {
                Ok(self.path_condition(ends[1]).unwrap_or(NEVER))
            }
            _ => Err(pass.fault("is not in a location for PHP scripts; name one script in SCRIPT_FILENAME")),
        }
    }

    /// `/index.php` for a target such as `/index.php$request_uri`, unless a location depends on the rest.
    pub(super) fn front_controller<'t>(&self, target: &'t str, cause: &Directive) -> &'t str {
        let forms = "$request_uri $uri$is_args$args $uri?$args $uri?$query_string ?q=$uri&$args ?$uri&$args";
        if !target.strip_prefix("/index.php").is_some_and(|rest| is_listed(forms, rest)) || tests_path_info(self.server)
        {
            return target;
        }
        self.context.warn(cause.fault("passes the path to index.php, which gets it only in REQUEST_URI from Roo"));
        "/index.php"
    }

    /// Serves `files`, and runs the index `script` of a directory if nginx does.
    pub(super) fn with_index_script(&self, files: Value, script: Option<&str>) -> Outcome {
        let (modifier, start) = head(self.location());
        let has_directories = matches!(modifier, "" | "^~") || modifier == "=" && start.ends_with('/');
        let Some(name) = script.filter(|_| has_directories) else { return self.answer(files) };
        let directory = start.trim_end_matches('/');
        let combined = |mut other: Value| {
            if !rule::is_php(&other)
                || files.get("rewrite").is_some()
                || other["files"]["root"].as_str() != rule::directory(&files)
            {
                return Ok(files.clone());
            }
            other["rewrite"] = serde_json::json!({ "to": format!("/{name}") });
            let mut own = self.file_or_script(&files, other, script).map_err(|fault| self.location().fault(fault))?;
            if !directory.is_empty() {
                let below = if self.runs_below(name) { "(.*/)?" } else { "" };
                own["fastcgi"]["scripts"] =
                    format!("^{}/{below}{}$", pattern::escape(directory), pattern::escape(name)).into();
            }
            Ok(own)
        };
        Ok(rule::edit(self.redirect_to(&format!("{directory}/{name}"), self.location())?, combined))
    }

    /// Serves `files`, or else runs the script that `php` rewrites to.
    pub(super) fn file_or_script(&self, files: &Value, mut php: Value, index: Option<&str>) -> Result<Value, String> {
        let (rewrite, own_files) = (remove(&mut php, "rewrite").unwrap_or_default(), remove(&mut php, "files"));
        let target = text(&rewrite["to"]).trim_start_matches('/');
        let name = php.pointer("/fastcgi/index").map_or(target, text).to_owned();
        if name.contains('/') || !name.ends_with(".php") || target.contains('?') {
            return Err(
                "falls back to a script below the root, or with its own query; use one such as /index.php?$args".into(),
            );
        }
        if let Some(own) = own_files
            .filter(|own| own["root"].as_str() != rule::directory(files) && php.pointer("/fastcgi/root").is_none())
        {
            php["fastcgi"]["root"] = own["root"].clone();
        }
        let start = if index == Some(&name) && self.runs_below(&name) { "" } else { "^" };
        php["fastcgi"]["scripts"] = format!("{start}/{}$", pattern::escape(&name)).into();
        let written = self.all(&["index"]).into_iter().flat_map(|it| &it.args).filter(|_| index.is_some());
        let indexes: Vec<_> =
            written.filter(|it| **it == name || !it.contains('/') && !it.contains(".php")).cloned().collect();
        let mut files = files.clone();
        if indexes.iter().any(|it| *it != name) {
            files["files"]["index"] = indexes.into();
        }
        if name != "index.php" {
            php["fastcgi"]["index"] = name.into();
        }
        rule::file_or(&files, php)
    }

    /// Whether nginx runs a script of this name in any directory below the location.
    fn runs_below(&self, name: &str) -> bool {
        let (modifier, start) = head(self.location());
        let path = format!("{}/any/{name}", start.trim_end_matches('/'));
        let runs =
            |rule: &rule::Rule| rule::is_php(&rule.document) && rule.document.pointer("/fastcgi/index").is_none();
        matches!(modifier, "" | "^~")
            && self.redirect_to(&path, self.location()).is_ok_and(|rules| rules.iter().any(runs))
    }
}
