//! Asks the rules of an origin about a path, for warnings.

use http::Version;
use roo_route::{Origin, Route, RuleKey};

use super::conditions::MatchInput;
use super::{Entry, RouteTable};
use crate::codec::{Fields, Framing, Request};

impl RouteTable {
    /// The rule that takes a `GET` of `path` without headers, as it is served. `None` if routing refuses the request.
    pub fn rule_for_path(&self, origin: &Origin, path: &str) -> Option<(&RuleKey, &Route)> {
        let entry = self.entry_for_path(origin, path)?;
        Some((entry.key.as_ref()?, &entry.route))
    }

    /// Whether the weights leave all requests of a rule to other rules.
    pub fn has_zero_share(&self, key: &RuleKey) -> bool {
        let Some(rules) = self.rules_of(&key.origin) else { return false };
        if rules.iter().all(|rule| rule.settings().weight.is_none()) {
            return false;
        }

        let choices = &rules.index().choices;
        let served = choices.iter().filter(|choice| choice.members.iter().any(|member| member.share > 0));
        served
            .flat_map(|choice| &choice.members)
            .any(|member| member.share == 0 && member.entry.key.as_ref() == Some(key))
    }

    fn entry_for_path(&self, origin: &Origin, path: &str) -> Option<&Entry> {
        let (request, client) = (get(path), || None);
        let choice = self.rules_of(origin)?.index().select(&MatchInput::new(&request, &client)).ok()??;
        Some(&choice.members[0].entry)
    }
}

pub(super) fn get(path: &str) -> Request<'_> {
    Request {
        method: "GET",
        version: Version::HTTP_11,
        scheme: None,
        authority: None,
        path: if path.starts_with('/') { path.into() } else { format!("/{path}").into() },
        fields: Fields::of(std::iter::empty::<(&str, &[u8])>()),
        framing: Framing::None,
    }
}
