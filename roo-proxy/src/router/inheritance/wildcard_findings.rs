//! Hosts whose relation to their wildcard is easy to overlook. `roo doctor` lists them, and no request depends on this.

use std::collections::BTreeMap;

use roo_route::{RuleKey, ShellWord};

use super::Reach;
use super::report::InheritanceEffect;
use super::unconditional::has_opt_out;
use crate::router::overlap::Placed;
use crate::router::rules::{Rule, Rules};
use crate::router::{RouteTable, RuleFinding};

/// How many rules a finding names.
const NAMED_MAX: usize = 3;

impl RouteTable {
    /// A finding for each main rule whose `auth: none` also takes the wildcard's protection from other rules of its host.
    pub fn main_rules_that_open_others(&self) -> Vec<RuleFinding> {
        self.all_rules().filter(|rules| rules.only().is_none()).filter_map(|rules| self.opened_by_main(rules)).collect()
    }

    fn opened_by_main(&self, rules: &Rules) -> Option<RuleFinding> {
        let surroundings = self.surroundings(rules.origin());
        let wildcard = surroundings.wildcard?;
        let written = Vec::from_iter(rules.iter().map(|rule| Placed { key: rule.key(), route: rule.written() }));
        if surroundings.without_wildcard_if_public(&written).wildcard.is_some() {
            return None;
        }

        let mut opened = Vec::from_iter(rules.iter().filter(|rule| would_inherit(rule, wildcard)).map(Rule::key));
        opened.retain(|rule| !self.is_redirected_to_https(rule));
        if opened.is_empty() {
            return None;
        }

        let main = written[0].key;
        let from = &wildcard.origin().host;
        let problem = format!("has `auth: none`, which also takes the protection of {from} from {}", named(&opened));
        let fix = format!("to protect them and keep this route public, {}", replacement_of_auth_none(written[0]));
        Some(RuleFinding::new(main, problem, fix))
    }

    fn is_redirected_to_https(&self, rule: &RuleKey) -> bool {
        self.inheritance(rule).iter().any(|it| it.effect == InheritanceEffect::Redirected)
    }

    /// A finding for each wildcard from which hosts with labels inherit the demand for client certificates.
    pub fn wildcards_that_pass_on_client_tls(&self) -> Vec<RuleFinding> {
        let mut heirs = BTreeMap::<&RuleKey, Vec<&RuleKey>>::new();
        for rules in self.all_rules() {
            if let Some(wildcard) = &rules.client_ca_from {
                heirs.entry(wildcard).or_default().extend(rules.iter().take(1).map(Rule::key));
            }
        }

        let finding = |(wildcard, mut heirs): (&RuleKey, Vec<&RuleKey>)| {
            heirs.sort();
            let problem =
                format!("asks for client certificates, and so these hosts from labels do too: {}", named(&heirs));
            let fix = "give a host that should need no certificate the label roo.no-inherit=true; it then inherits no login \
                       or client list either";
            RuleFinding::new(wildcard, problem, fix)
        };
        heirs.into_iter().map(finding).collect()
    }
}

/// Whether the wildcard has a login or a list for all requests of `rule`, which that rule lacks.
fn would_inherit(rule: &Rule, wildcard: &Rules) -> bool {
    let route = &rule.entry.route;
    // The canary of a public rule is public anyway.
    let is_main_canary = rule.key().path.is_root() && route.settings().weight.is_some();
    if !route.forwards() || has_opt_out(route) || Reach::of(route) != Reach::All || is_main_canary {
        return false;
    }

    let mut sources = wildcard.sources().into_iter().flat_map(|sources| sources.above(&rule.key().path, 0));
    sources.any(|source| !route.restrictions().contains(source.restrictions))
}

/// How to give a main rule `no_inherit` in place of `auth: none`, which depends on where that is written.
fn replacement_of_auth_none(Placed { key, route }: Placed<'_>) -> String {
    match route.source.as_deref() {
        _ if !route.is_public() => "give it `no_inherit` in place of its policy with `auth: none`".to_owned(),
        Some(source) if roo_route::is_from_labels(source) => {
            "replace its label roo.auth=none by roo.no-inherit=true".to_owned()
        }
        Some(_) => "replace `auth: none` by `no_inherit: true` in its file, and apply that again".to_owned(),
        None => {
            let rule = ShellWord(key);
            format!("run `roo route set {rule} no_inherit=true && roo route unset {rule} auth`")
        }
    }
}

/// Such as `a, b, c and 4 more`.
fn named(rules: &[&RuleKey]) -> String {
    let first = Vec::from_iter(rules.iter().take(NAMED_MAX).map(ToString::to_string)).join(", ");
    match rules.len().saturating_sub(NAMED_MAX) {
        0 => first,
        more => format!("{first} and {more} more"),
    }
}
