//! Converts a list of redirects, in which a `map` of exact paths gives the target:
//!
//! ```nginx
//! map $uri $moved { /team.html /about/; /prices.html /pricing/; }
//! server { if ($moved) { return 301 $moved; } }
//! ```
//!
//! Each entry becomes a branch in which the variable has that entry's value. For all other requests it has the default.

use super::{Script, words};
use crate::condition::{Condition, NEVER};
use crate::nginx::State;
use crate::nginx::syntax::{Directive, named};
use crate::pattern;
use crate::rule::{Outcome, RULES_MAX};

impl<'a> State<'a> {
    /// Adds the branches if `step` redirects by such a `map`. `rest` is the script after `step`.
    pub(super) fn branch_by_path_map(
        &mut self,
        step: &'a Directive,
        rest: &Script<'a>,
        branches: &mut Vec<(Condition, Outcome)>,
    ) -> Result<(), String> {
        let Some((name, map)) = self.path_map(step) else { return Ok(()) };
        if map.block.len() >= RULES_MAX {
            return Err(map.fault(format!("needs more than {RULES_MAX} rules; let the application redirect")));
        }
        if map.arg(0) == "$request_uri" {
            self.context.warn(map.fault("also redirects requests with a query in Roo, as a `map` of `$uri` does"));
        }

        let script = [&rest[..], &[step]].concat();
        for entry in entries(map) {
            // nginx ignores the case of an exact key.
            let condition = self.test(step, &Condition::path(&pattern::encode(&entry.name), true, true))?;
            if condition == NEVER {
                continue;
            }

            let mut state = self.within(&condition)?;
            state.variables.insert(name.clone(), self.expand(entry.arg(0)));
            branches.push((condition, state.resume(script.clone())));
        }

        // The branches come first, so the other rules need not exclude their paths.
        let default = self.expand(named(&map.block, "default").next().map_or("", |entry| entry.arg(0)));
        self.variables.insert(name, default);
        Ok(())
    }

    /// The variable that `step` tests and redirects to, and the `map` of exact paths that defines it.
    fn path_map(&self, step: &Directive) -> Option<(String, &'a Directive)> {
        // After a rewrite, the variable may have the value for either path.
        if step.name != "if" || self.request.stage() != 0 {
            return None;
        }

        let name = words(step).first()?.strip_prefix('$')?.to_ascii_lowercase();
        let map = self.http.definition("map", &name).filter(|_| !self.variables.contains_key(&name))?;

        let redirects = named(&step.block, "return").chain(named(&step.block, "rewrite"));
        let mut targets = redirects.flat_map(|it| &it.args).map(|it| it.to_ascii_lowercase().replace(['{', '}'], ""));
        let is_target = targets.any(|target| target.contains(&format!("${name}")));

        let has_only_paths = entries(map).all(|entry| is_path(map.arg(0), &entry.name));
        (is_target && has_only_paths).then_some((name, map))
    }
}

fn entries(map: &Directive) -> impl Iterator<Item = &Directive> {
    map.block.iter().filter(|entry| entry.name != "default")
}

/// Whether `key` is an exact path in a `map` of `source`. `$request_uri` has the query, and escapes as the client wrote them.
fn is_path(source: &str, key: &str) -> bool {
    match source {
        "$uri" => key.starts_with('/'),
        "$request_uri" => key.starts_with('/') && !key.contains(['?', '%']),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use crate::Import;
    use crate::import_test::{nginx, rule_for, specific};

    fn site(source: &str, entries: &str) -> Import {
        let server = "listen 443 ssl; if ($moved) { return 301 $moved; } location / { proxy_pass http://app:1; }";
        nginx(&format!("http {{ map {source} $moved {{ {entries} }} server {{ {server} }} }}")).expect("valid")
    }

    #[test]
    fn each_entry_becomes_a_redirect_and_the_site_stays_open() {
        let entries: String = (0..300).map(|page| format!("/old-{page}.html /new/{page};")).collect();
        let import = site("$uri", &format!("default ''; {entries} /kept 0;"));

        assert_eq!(specific(&import, "shop.test"), [""; 0]);
        assert_eq!(rule_for(&import, "/old-7.html")["redirect"]["to"], "/new/7");
        assert_eq!(rule_for(&import, "/OLD-299.html")["redirect"]["to"], "/new/299");
        for path in ["/", "/kept", "/old-7.html/more"] {
            assert_eq!(rule_for(&import, path)["to"], "http://app:1", "{path}");
        }
    }

    #[test]
    fn a_map_of_the_request_uri_is_converted_unless_it_tests_the_query() {
        let import = site("$request_uri", "/old /new;");
        assert_eq!(rule_for(&import, "/old")["redirect"]["to"], "/new");
        assert!(specific(&import, "shop.test")[0].contains("with a query"), "{import:?}");

        let import = site("$request_uri", "/old?page=1 /new;");
        assert!(rule_for(&import, "/").get("closed").is_some(), "{import:?}");
    }
}
