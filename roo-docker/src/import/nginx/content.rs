//! Chooses what a location serves, and converts `root`, `alias`, `index` and `try_files`.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::State;
use super::locations::{expression, head};
use super::script::words;
use super::syntax::{Directive, named};
use crate::import::condition::{ALWAYS, Condition, NEVER};
use crate::import::rule::{self, GUARDS, Outcome, Rules};
use crate::import::template::Template;
use crate::import::{members, pattern, push, remove, text, texts};

impl State<'_> {
    pub(super) fn content(self) -> Outcome {
        // Neither is inherited from an outer location, and `try_files` not even by an `if`.
        let innermost = self.blocks.last().copied().unwrap_or(self.server);
        let tried = named(&innermost.block, "try_files").next();
        let pass = innermost.block.iter().chain(&self.location().block).find(|it| it.name.ends_with("_pass"));
        for page in self.all(&["error_page"]).into_iter().filter(|page| not_found_page(page).is_none()) {
            self.context.warn(page.fault("is left out; see `error_pages`"));
        }
        match (pass, tried) {
            (Some(pass), _) if pass.name == "fastcgi_pass" => self.php(pass, tried),
            (Some(_), Some(tried)) => {
                Err(tried.fault("limits the upstream to existing files, which Roo cannot; remove it"))
            }
            (Some(pass), None) => self.proxy(pass),
            (None, _) => self.files(tried),
        }
    }

    fn files(self, tried: Option<&Directive>) -> Outcome {
        let Some(source) = self.all(&["root", "alias"]).pop() else {
            return tried.map_or_else(|| self.answer(rule::status(404)), |tried| self.fallback(tried));
        };
        let written = self.constant(source, 0)?;
        let root = rule::absolute(&written).map_err(|fault| source.fault(fault))?;
        if source.name == "root" {
            return self.serve(&root, None, tried);
        }
        let owner = self.blocks.iter().rfind(|block| named(&block.block, "alias").next().is_some());
        let Some((modifier @ ("" | "=" | "^~"), start)) = owner.map(|owner| head(owner)).filter(|_| !self.is_rewritten)
        else {
            return Err(source.fault("follows an expression or a rewrite; use `root`"));
        };
        let (parent, name) = root.split_at(root.rfind('/').unwrap_or_default());
        let start = pattern::encode(start);
        if written.ends_with('/') {
            self.serve(&root, Some((&start, "/")), tried)
        } else if modifier == "=" || start.ends_with('/') || name.contains('.') && start.contains('.') {
            self.serve(parent, Some((&start, name)), tried)
        } else {
            // nginx would also serve the neighbours whose names start with that of the directory.
            let inside = |state: Self| state.serve(&root, Some((&start, "/")), tried);
            self.branch(Condition::below(&start), inside, |state| state.answer(rule::status(404)))
        }
    }

    /// `alias` has the start of the path, and what replaces it.
    fn serve(&self, root: &str, alias: Option<(&str, &str)>, tried: Option<&Directive>) -> Outcome {
        let aliased = |path: &str| match alias.and_then(|(start, to)| Some((path.strip_prefix(start)?, to))) {
            Some((rest, to)) => format!("{to}{rest}").replace("//", "/"),
            None => path.to_owned(),
        };
        let mut names = Vec::new();
        if let Some(tried) = tried {
            for name in &tried.args[..tried.args.len().saturating_sub(1)] {
                names.push(aliased(&self.expand(name).file(self.request.stage()).map_err(|fault| tried.fault(fault))?));
            }
            // Such as a maintenance page, or a name that only leads to a named location.
            let is_named = tried.args.last().is_some_and(|last| last.starts_with('@'));
            let first = names.iter().position(|name| name.contains("{path}")).or(is_named.then_some(names.len()));
            if let Some(first @ 1..) = first.filter(|_| self.request.fixed_path().is_none()) {
                self.context.warn(tried.fault("starts with a fixed file, which is taken to be missing"));
                names.drain(..first);
            }
            if names.is_empty() {
                return self.fallback(tried);
            }
        }
        let (mut request, mut document) = (self.request.clone(), json!({ "to": format!("file:{root}") }));
        let has_directories = tried.is_none() || names.iter().any(|name| name.ends_with('/'));
        let fixed =
            names.first().cloned().filter(|name| !name.contains("{path}")).or(request.fixed_path().map(aliased));
        match (&fixed, tried, alias) {
            (Some(path), ..) => request.rewrites = vec![Template::of(path).with_query().rewrite(0)?],
            (_, Some(tried), _) if !names.iter().any(|name| name == "{path}") => {
                return Err(tried.fault("does not try `$uri`, which Roo always does; add it if those files are public"));
            }
            (.., Some((start, "/"))) if !start.ends_with('/') => {
                request.replace(&format!("^{}/?", pattern::escape(start)), "/")
            }
            (.., Some((start, to))) => request.replace_start(start, to),
            _ => {}
        }
        for name in
            names.iter().filter(|name| *name != "{path}" && !name.ends_with('/') && Some(*name) != fixed.as_ref())
        {
            push(&mut document["files"]["try"], name.as_str());
        }
        let script = if has_directories { self.add_directories(&mut document) } else { None };
        if let Some(page) =
            self.all(&["error_page"]).into_iter().find_map(not_found_page).filter(|page| *page != "/404.html")
        {
            document["files"]["not_found"] = page.into();
        }
        let refused = if has_directories && script.is_none() { self.refused_indexes(&document)? } else { Vec::new() };
        let files = self.with_response_headers(request.sent_to(document));
        let is_file = fixed.is_some_and(|path| !path.ends_with('/'));
        let served =
            match tried.filter(|tried| !is_file && !tried.args.last().is_some_and(|last| last.starts_with('='))) {
                Some(tried) => {
                    let combined =
                        |other| self.file_or(&files, other, script, has_directories).map_err(|it| tried.fault(it));
                    Ok(rule::edit(self.fallback(tried)?, combined))
                }
                None => self.with_index_script(files, script.filter(|_| !is_file)),
            };
        let served =
            if is_file { served } else { served.map(|rules| self.limit_indexes(rules, has_directories, alias)) };
        Ok(rule::choose(refused, served))
    }

    /// Keeps `rules` from serving an index file that nginx does not look for, may refuse, or answers in another way.
    fn limit_indexes(&self, rules: Rules, has_directories: bool, alias: Option<(&str, &str)>) -> Rules {
        let names: Vec<_> = self.all(&["index"]).into_iter().flat_map(|it| &it.args).map(String::as_str).collect();
        let mut pages = if names.is_empty() { vec!["index.html"] } else { names };
        pages.retain(|name| has_directories && !name.contains('/') && !name.contains(".php"));
        // Unlike an index file, a file of `files.try` keeps the fixed error of its own path.
        let only_trying = |pages: &[&str]| {
            rule::edit(rules.clone(), |mut document| {
                if rule::directory(&document).is_some() || document.pointer("/files/index").is_some() {
                    let files = &mut document["files"];
                    let others = remove(files, "try").unwrap_or_default();
                    files["index"] = json!([rule::NO_INDEX]);
                    pages.iter().for_each(|page| push(&mut files["try"], format!("{{path}}/{page}")));
                    texts(&others).for_each(|other| push(&mut files["try"], other));
                }
                Ok(document)
            })
        };
        let start = alias.filter(|(start, _)| !start.ends_with('/')).map(|(start, _)| Condition::exact(start));
        let diverted = match Condition::any(pages.iter().map(|page| self.diverted_indexes(page))) {
            none if none == NEVER => Vec::new(),
            some => vec![(Condition::any(start.clone().into_iter().chain([some])), Ok(only_trying(&[])))],
        };
        let others = match pages.iter().find_map(|page| may_refuse(self.server, page)) {
            None if pages.is_empty() => only_trying(&[]),
            None => rules,
            Some(block) if self.request.stage() > 0 => {
                self.context.warn(block.fault("may refuse an index file, so none is served after a rewrite"));
                only_trying(&[])
            }
            Some(_) => {
                let is_directory = Condition::any(self.path_condition("/$").into_iter().chain(start));
                rule::choose(vec![(is_directory, Ok(only_trying(&pages)))], Ok(rules))
            }
        };
        rule::choose(diverted, Ok(others))
    }

    /// The directories for which nginx redirects, rewrites or passes on the request for the index file `page`.
    fn diverted_indexes(&self, page: &str) -> Condition {
        let fault = "also applies to an index file, so Roo does not serve that for its directory";
        if let ("=", own) = head(self.location())
            && own.ends_with('/')
            && self.request.stage() == 0
            && let Ok(rules) = self.redirect_to(&format!("{own}{page}"), self.location())
            && rules.iter().any(|it| rule::forwards(&it.document) && it.document.get("files").is_none())
        {
            self.context.warn(self.location().fault("passes its index file to an upstream, which Roo does not"));
            return ALWAYS;
        }
        let outer = self.blocks.iter().copied().chain([self.server]).flat_map(|block| &block.block);
        let in_ifs = outer.clone().filter(|it| it.name == "if").flat_map(|it| &it.block);
        let mut found = Vec::new();
        for step in outer.chain(in_ifs) {
            let tested = match step.name.as_str() {
                "rewrite" => ("~", step.arg(0)),
                "location" if diverts(step) => head(step),
                "if" if diverts(step) => match words(step)[..] {
                    ["$uri", operator, text] => (operator, text),
                    _ => continue,
                },
                _ => continue,
            };
            let text = match tested {
                ("=", path) => Some(format!("^{}$", pattern::escape(path))),
                ("" | "^~", path) => Some(format!("^{}", pattern::escape(path))),
                _ => expression(tested),
            };
            let Some(text) = text.filter(|text| pattern::may_end_in(text, page)) else { continue };
            for directory in self.context.patterns.directories(&text, page) {
                let own = self.path_condition(&directory).and_then(|it| self.test(step, &it).ok()).unwrap_or(ALWAYS);
                if own != NEVER && !found.contains(&own) {
                    self.context.warn(step.fault(fault));
                    found.push(own);
                }
            }
        }
        Condition::any(found)
    }

    /// The directories whose index file a location refuses or redirects. nginx searches a location for that file; Roo
    /// checks only guards.
    fn refused_indexes(&self, document: &Value) -> Result<Vec<(Condition, Outcome)>, String> {
        let page = document["files"]["index"][0].as_str().unwrap_or("index.html");
        let locations = || [self.server, self.location()].into_iter().flat_map(|it| named(&it.block, "location"));
        let heads: Vec<_> = locations().map(head).filter(|(_, it)| it.contains("htm") || it.contains(page)).collect();
        if heads.is_empty() || self.request.stage() > 0 {
            return Ok(Vec::new());
        }
        let reply = |directory: &str, is_kept: fn(&Value) -> bool| {
            let rules = self.redirect_to(&format!("{directory}{page}"), self.location()).ok()?;
            rules.iter().all(|rule| is_kept(&rule.document)).then_some(rules)
        };
        let own = Some(head(self.location())).filter(|(modifier, _)| !modifier.starts_with(['~', '@']));
        let own = format!("{}/", own.unwrap_or_default().1.trim_end_matches('/'));
        // With `/$`, Roo would refuse every file as another spelling of a refused directory.
        let is_directory = self.context.patterns.get("[^/]$").map(|file| Condition::Regex(file).negated());
        let (mut refused, mut others) = (Vec::new(), Vec::from_iter(is_directory));
        let directories = heads.iter().filter_map(|(_, path)| path.strip_suffix(page)).chain([own.as_str()]);
        for directory in directories.filter(|it| it.starts_with(&own) && it.ends_with('/')).collect::<BTreeSet<_>>() {
            let exact = Condition::exact(&pattern::encode(directory));
            // Clients get 404 for an internal index file, so only a rule that names the directory may serve it.
            let is_internal = locations()
                .any(|it| head(it).1.strip_suffix(page) == Some(directory) && named(&it.block, "internal").count() > 0);
            match reply(directory, if is_internal { |_| true } else { |document| document.get("to").is_none() }) {
                Some(rules) => refused.push((self.test(self.location(), &exact)?, Ok(rules))),
                None => others.push(exact.negated()),
            }
        }
        if let Some(rules) = reply(&format!("{own}any/"), rule::refuses) {
            refused.push((self.test(self.location(), &Condition::all(others))?, Ok(rules)));
        }
        Ok(refused)
    }

    /// Adds the index files and the listing. Returns the index script, if there is one.
    fn add_directories(&self, document: &mut Value) -> Option<&str> {
        let names = self.all(&["index"]).into_iter().flat_map(|index| &index.args).map(String::as_str);
        let (scripts, pages): (Vec<_>, Vec<_>) =
            names.filter(|name| !name.contains('/')).partition(|name| name.contains(".php"));
        if !pages.is_empty() && pages != ["index.html"] {
            document["files"]["index"] = pages.into();
        }
        // An index script would hide the listing.
        if self.is("autoindex", "on") && scripts.is_empty() {
            document["files"]["list"] = true.into();
        }
        scripts.first().copied()
    }

    /// What the last argument of `try_files` leads to.
    fn fallback(&self, tried: &Directive) -> Outcome {
        let last = tried.args.last().map_or("", String::as_str);
        if let Some(status) = last.strip_prefix('=') {
            return self.answer(rule::status(status.parse().unwrap_or(404)));
        }
        if !last.starts_with('@') {
            return self.redirect_to(self.front_controller(last, tried), tried);
        }
        let location = named(&self.server.block, "location").find(|location| location.arg(0) == last);
        let mut state = Self { is_internal: true, ..self.clone() };
        state.count_search()?;
        state.enter(vec![location.ok_or_else(|| tried.fault("names a location that does not exist; add it"))?])
    }

    /// An internal redirect.
    pub(super) fn redirect_to(&self, target: &str, cause: &Directive) -> Outcome {
        let mut state = Self { is_internal: true, blocks: Vec::new(), ..self.within(&true.into())? };
        state.request.rewrite(&self.expand(target).with_query()).map_err(|fault| cause.fault(fault))?;
        state.run(&self.server.block)
    }

    fn file_or(
        &self,
        files: &Value,
        other: Value,
        script: Option<&str>,
        has_directories: bool,
    ) -> Result<Value, String> {
        let mut files = files.clone();
        if let Some(root) = rule::directory(&other) {
            let page = format!("{root}{}", text(&other["rewrite"]["to"]));
            let own = page.strip_prefix(rule::directory(&files).unwrap_or_default());
            match own.filter(|own| own.starts_with('/') && !own.contains('$')) {
                Some(own) => push(
                    &mut files["files"]["try"],
                    format!("{own}{}", if own.ends_with('/') { "index.html" } else { "" }),
                ),
                None => {
                    self.context.warn(self.location().fault("falls back to another directory; a missing file gets 404"))
                }
            }
            let guards = members(&other).filter(|(name, _)| GUARDS.contains(name));
            return rule::guarded(files, &guards.map(|(name, value)| (name, value.clone())).collect());
        }
        if rule::is_php(&other) {
            return self.file_or_script(&files, other, script);
        }
        if has_directories && rule::forwards(&other) && files.pointer("/files/index").is_none() {
            files["files"]["index"] = "index.html".into();
        }
        rule::file_or(&files, other)
    }
}

/// A block in `parent` that may refuse a file of this name without refusing its directory.
fn may_refuse<'a>(parent: &'a Directive, page: &str) -> Option<&'a Directive> {
    parent.block.iter().find_map(|block| {
        let path = match block.name.as_str() {
            "location" => head(block).1,
            "if" if block.args.iter().any(|it| it.ends_with("$uri")) => block.args.iter().rfind(|it| *it != ")")?,
            _ => return None,
        };
        let refuses = block.block.iter().any(|it| matches!(it.name.as_str(), "deny" | "return" | "if" | "set"));
        if refuses && pattern::may_end_in(path, page) { Some(block) } else { may_refuse(block, page) }
    })
}

/// Whether a block may answer with something else than the file, an error or the 204 of a preflight.
fn diverts(block: &Directive) -> bool {
    block.block.iter().any(|it| match it.name.as_str() {
        "return" => !it.arg(0).starts_with(['4', '5']) && it.arg(0) != "204",
        "if" => diverts(it),
        name => name == "rewrite" || name.ends_with("_pass"),
    })
}

/// The page of an `error_page` that Roo's `files.not_found` can serve.
fn not_found_page(page: &Directive) -> Option<&str> {
    Some(page.arg(1))
        .filter(|path| page.args.len() == 2 && page.arg(0) == "404" && path.starts_with('/') && path.ends_with(".html"))
}
