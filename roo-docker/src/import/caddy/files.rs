//! `file_server`, and the `file` matcher, to which Caddy expands `try_files` and `php_fastcgi`.

use serde_json::{Value, json};

use super::routes::{Frame, State};
use crate::import::condition::{ALWAYS, Condition, NEVER};
use crate::import::rule::{self, Outcome, Rules};
use crate::import::template::Template;
use crate::import::{items, members, pattern, push, quoted, text, texts};

impl<'a> State<'a> {
    fn root_of(&self, owner: &Value, directive: &str) -> Result<String, String> {
        let root = self.constant("root", owner["root"].as_str().unwrap_or(self.root))?;
        rule::absolute(&root).map_err(|fault| self.site.fault(directive, fault))
    }

    pub(super) fn file_server(&self, handler: &Value) -> Outcome {
        let known = "root hide index_names browse canonical_uris pass_thru precompressed* etag_file_extensions";
        self.site.check_fields(handler, known)?;
        let root = self.root_of(handler, "file_server")?;
        let mut document = self.request.sent_to(json!({ "to": format!("file:{root}") }));
        let hidden = Condition::any(texts(&handler["hide"]).filter_map(|name| self.hidden(&root, name)));
        let is_hidden = |path: &str| Condition::exact(&pattern::encode(&format!("/{path}"))).implies(&hidden);
        for name in self.tried.iter().flatten().filter(|name| !is_hidden(name)) {
            push(&mut document["files"]["try"], name.as_str());
        }
        let refused = match (self.request.fixed_path(), self.request.added_segments()) {
            (Some(path), _) => is_hidden(path).into(),
            (_, Some(added)) if !added.is_empty() && is_hidden(&added) => ALWAYS,
            (_, None) if hidden != NEVER && !self.site.context.ignores("hide") => {
                let name = texts(&handler["hide"]).find(|name| self.hidden(&root, name).is_some()).unwrap_or_default();
                let fix = "move such files out of the root, and use --ignore hide";
                let fault = format!("has {}, which Roo cannot recognise after this rewrite; {fix}", quoted(name));
                return Err(self.site.fault("hide", fault));
            }
            _ => hidden.clone(),
        };
        let is_page = |name: &&str| !name.contains(".php") && !is_hidden(name);
        let pages: Vec<_> = texts(&handler["index_names"]).filter(is_page).collect();
        if pages.is_empty() && (handler.get("index_names").is_some() || !is_page(&"index.html")) {
            document["files"]["index"] = json!([rule::NO_INDEX]);
        } else if !pages.is_empty() {
            document["files"]["index"] = pages.into();
        }
        if handler.get("browse").is_some() && self.tried.is_none() {
            document["files"]["list"] = true.into();
        }
        let mut served = self.answer(document);
        if handler["pass_thru"] == true {
            served = self.file_or(served?, self.fork()?.run()?);
        }
        Ok(rule::choose(vec![(refused, self.answer(rule::status(404)))], served))
    }

    /// The requests for a file of this name in any directory. `None` if Roo serves no such file anyway.
    fn hidden(&self, root: &str, path: &str) -> Option<Condition> {
        let name = path.trim_end_matches(['/', '*']).rsplit('/').next().filter(|_| path.contains('/')).unwrap_or(path);
        let start = start_of(path);
        if name.starts_with('.') && !".well-known".starts_with(start_of(name))
            || path.starts_with('/') && !start.starts_with(root) && !root.starts_with(start)
        {
            return None;
        }
        let parts: Vec<_> = pattern::encode(name).split('*').map(pattern::escape).collect();
        // A rewrite may have removed the start of a segment.
        let is_whole = self.request.stage() == 0 || self.request.fixed_path().is_some();
        let (start, end) = (if is_whole { "/" } else { "" }, if path.ends_with('*') { "" } else { "(/|$)" });
        let pattern = self.site.context.patterns.get(&format!("{start}{}{end}", parts.join("[^/]*")));
        Some(pattern.filter(|_| !name.contains(['?', '[', '{'])).map_or(ALWAYS, Condition::Regex))
    }

    /// The rules of `found` for a file that exists, and otherwise those of `missing`.
    fn file_or(&self, found: Rules, missing: Rules) -> Outcome {
        self.site.context.spend(10 * found.len() * missing.len())?;
        let branch = |own: rule::Rule| {
            let mut files = own.document;
            if rule::directory(&files).is_none() && !rule::refuses(&files) {
                files = rule::closed(
                    &self.site.fault("file", "is converted only if an existing file is served; remove it"),
                );
            }
            let combined =
                |other: Value| match other["rewrite"]["to"].as_str().filter(|page| !page.contains(['$', '?'])) {
                    Some(page) if other["to"] == files["to"] && other["auth"] == files["auth"] => {
                        let mut files = files.clone();
                        push(&mut files["files"]["try"], page);
                        Ok(files)
                    }
                    _ => rule::file_or(&files, other).map_err(|fault| self.site.fault("file", fault)),
                };
            (own.when, Ok(rule::edit(missing.clone(), combined)))
        };
        Ok(rule::choose(found.into_iter().map(branch).collect(), Ok(Vec::new())))
    }

    /// Goes on in a route that depends on a file.
    pub(super) fn by_file(
        &mut self,
        route: &'a Value,
        file: &Value,
        must_exist: bool,
    ) -> Result<Option<Rules>, String> {
        let site = self.site;
        site.check_fields(file, "try_files try_policy split_path root")?;
        let mut names = Vec::new();
        for name in texts(&file["try_files"]).filter(|name| !name.starts_with('=')) {
            let name = self.expand(&name.replace("{http.request.uri}", "{http.request.uri.path}"));
            let name = name.file(self.request.stage()).map_err(|fault| site.fault("try_files", fault))?;
            let name = name.trim_start_matches('/');
            names.push(format!("{}{name}", if name.starts_with("{path}") { "" } else { "/" }));
        }
        let only = if let [only] = items(&route["handle"]) { only } else { &Value::Null };
        let uri = text(&only["uri"]).trim_end_matches("?{http.request.uri.query}");
        if must_exist && only["status_code"] == 308 && matches!(&names[..], [name] if name.ends_with(".php")) {
            // Roo adds the final slash of a directory with an index script itself.
            return Ok(None);
        }
        if must_exist && uri == "{http.matchers.file.relative}" {
            return match file.get("split_path") {
                Some(_) => self.php(&names).map(Some),
                None => {
                    self.try_files(names, texts(&file["try_files"]).any(|name| name.starts_with('='))).map(|()| None)
                }
            };
        }
        if file.get("root").is_some() || names.iter().any(|name| !matches!(name.as_str(), "{path}" | "{path}/")) {
            return Err(site.fault("file", "tests another file than the requested one, which Roo cannot; remove it"));
        }
        let mut inside = self.fork()?;
        inside.take(route);
        let (inside, outside) = (inside.run()?, self.fork()?.run()?);
        if must_exist { self.file_or(inside, outside) } else { self.file_or(outside, inside) }.map(Some)
    }

    fn try_files(&mut self, mut names: Vec<String>, has_error: bool) -> Result<(), String> {
        if let Some(first) = names.first().filter(|first| !first.contains("{path}")) {
            return self.request.rewrite(&Template::of(first).with_query());
        }
        if !names.iter().any(|name| name == "{path}")
            && (has_error || names.iter().any(|name| !name.contains("{path}")))
        {
            return Err(self
                .site
                .fault("try_files", "does not try `{path}`, which Roo always does; add it if those files are public"));
        }
        names.retain(|name| !matches!(name.as_str(), "{path}" | "{path}/"));
        names.iter_mut().filter(|name| name.ends_with('/')).for_each(|name| name.push_str("index.html"));
        self.tried.get_or_insert_default().extend(names);
        Ok(())
    }

    /// The rest of `php_fastcgi`, from the route that chooses among `names`.
    fn php(&mut self, names: &[String]) -> Outcome {
        let site = self.site;
        let unusual = || site.fault("php_fastcgi", "has its own `try_files` or `split`, which Roo lacks; remove it");
        let Some(Frame::Routes([route, rest @ ..])) = self.frames.pop() else { return Err(unusual()) };
        self.frames.push(Frame::Routes(rest));
        let [handler] = items(&route["handle"]) else { return Err(unusual()) };
        let (transport, index) =
            (&handler["transport"], names.last().and_then(|name| name.rsplit('/').next()).unwrap_or_default());
        let usual = ["{path}".to_owned(), "{path}/".to_owned(), format!("{{path}}/{index}"), format!("/{index}")];
        if transport["protocol"] != "fastcgi"
            || route["match"] != json!([{ "path": ["*.php"] }])
            || names.first() != usual.first()
            || names.iter().chain(&self.tried.take().unwrap_or_default()).any(|name| !usual.contains(name))
        {
            return Err(unusual());
        }
        let (root, mut state) =
            (self.root_of(&Value::Null, "php_fastcgi").or(self.root_of(transport, "php_fastcgi"))?, self.fork()?);
        let mut php = state.upstream(handler)?;
        if transport.get("root").is_some() {
            php["fastcgi"]["root"] = self.root_of(transport, "php_fastcgi")?.into();
        }
        if index != "index.php" {
            php["fastcgi"]["index"] = index.into();
        }
        for (name, value) in members(&transport["env"]) {
            php["fastcgi"]["params"][name] = self.constant("env", text(value))?.into();
        }
        let php = state.answer(state.request.sent_to(php))?.remove(0).document;
        // The rest of the site gets the files that are no scripts.
        Ok(rule::edit(self.fork()?.run()?, |other| match rule::directory(&other) {
            _ if rule::refuses(&other) => Ok(other),
            Some(own) if own == root => {
                rule::file_or(&other, php.clone()).map_err(|fault| site.fault("php_fastcgi", fault))
            }
            None if other["respond"] == json!({ "status": 200 }) => {
                site.context.warn(site.fault("php_fastcgi", "has no `file_server`, so Roo runs only its index script"));
                let mut php = php.clone();
                php["fastcgi"]["root"] = self.root_of(transport, "php_fastcgi")?.into();
                Ok(php)
            }
            _ => Err(site.fault("php_fastcgi", "is not followed by a `file_server` of the same root; add one")),
        }))
    }
}

/// The text before the first wildcard or placeholder.
fn start_of(glob: &str) -> &str {
    glob.split(['*', '?', '[', '{']).next().unwrap_or_default()
}
