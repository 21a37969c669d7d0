//! The cost limit of one service's translation. Routers, hosts, alternatives and middlewares multiply, so the work is counted
//! before it is done.

use std::cell::Cell;
use std::rc::Rc;

use serde_json::Value;

/// Roughly the bytes that are allocated.
const TOTAL_MAX: usize = 64 << 20;
/// A comparison, or a visit of a rule's node.
pub(super) const STEP: usize = 8;
/// A map, or an entry with its strings.
pub(super) const OBJECT: usize = 512;
/// The size limit of a compiled `HostRegexp`.
pub(super) const REGEX: usize = 128 << 10;

/// What a service may still spend. Clones share it.
#[derive(Debug, Clone)]
pub(super) struct Budget(Rc<Cell<usize>>);

impl Default for Budget {
    fn default() -> Self {
        Self(Rc::new(Cell::new(TOTAL_MAX)))
    }
}

impl Budget {
    /// Dynamic files hold the routers of many services, and are converted by the user's own command.
    pub(super) fn of_files() -> Self {
        Self(Rc::new(Cell::new(16 * TOTAL_MAX)))
    }

    /// `None` once the budget is used up: the result no longer matters, since the service is refused.
    pub(super) fn spend(&self, cost: usize) -> Option<()> {
        self.0.set(self.0.get().saturating_sub(cost));
        (!self.is_used_up()).then_some(())
    }

    /// Pays for the expressions of a rule before they are compiled. Every argument counts if there is any.
    pub(super) fn spend_on_rule(&self, rule: &str) -> Option<()> {
        let lower = rule.to_ascii_lowercase();
        let has_regex = ["hostregexp", "hostsniregexp", "pathregexp"].iter().any(|name| lower.contains(name));
        // Each template, and each expression for a header.
        let others = lower.matches('{').count() + lower.matches("regexp").count();
        let arguments = rule.matches(['`', '"']).count() / 2;
        self.spend(if has_regex { arguments * REGEX } else { arguments * OBJECT + others * REGEX })
    }

    pub(super) fn is_used_up(&self) -> bool {
        self.0.get() == 0
    }
}

/// The cost of copying these values.
pub(super) fn cost(values: &[Value]) -> usize {
    let member = |(name, value): (&String, &Value)| name.len() + cost(std::slice::from_ref(value));
    let one = |value: &Value| match value {
        Value::Object(members) => OBJECT + members.iter().map(member).sum::<usize>(),
        Value::Array(items) => size_of::<Value>() + cost(items),
        other => size_of::<Value>() + other.as_str().map_or(0, str::len),
    };
    values.iter().map(one).sum()
}
