//! The checks of a route that its parser cannot make.

use roo_proxy::RouteTable;
use roo_route::policy::{NamedPolicy, PolicyName};
use roo_route::{Route, RouteError, RuleKey};

use super::{State, certificate_keys};

/// A policy's size times the number of its routes, each of which holds a copy on every node.
const MERGED_BYTES_MAX: usize = 64 << 20;

/// The rules that the exceptions of its policies may derive from one route. Each is a copy of the route on every node.
const DERIVED_RULES_MAX: usize = 32;

/// Why a route cannot be written.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub(crate) struct Invalid {
    /// The path of the field at fault, such as `rate_limit[1].by`, if it is known.
    pub(crate) field: Option<String>,
    pub(crate) message: String,
    pub(crate) hint: Option<String>,
}

/// Whether `route` can be served under `rule`.
pub(super) fn check(rule: &RuleKey, route: &Route) -> Result<(), Invalid> {
    route.check(rule)?;
    let invalid = |field: &str, message, hint| Invalid { field: Some(field.to_owned()), message, hint };
    certificate_keys(route).map_err(|message| invalid("certificate_key", message, None))?;
    if rule.origin.host.is_any() && rule.transport.is_none() {
        let document = super::value::document(route);
        if let Some(field) = ["domains", "certificate_issuer"].into_iter().find(|field| !document[field].is_null()) {
            let message = format!("`{field}` is not for the host `*`, which causes no certificate orders");
            return Err(invalid(field, message, Some("set it on a route with a host name".to_owned())));
        }
    }
    let misplaced = route.misplaced(rule).into_iter().next();
    misplaced.map_or(Ok(()), |one| Err(invalid(one.field.path(), one.message, Some(one.hint))))
}

/// A policy that is too large already may still be written if it does not grow.
pub(crate) fn check_policy_size(
    policy: &NamedPolicy,
    stored: Option<&NamedPolicy>,
    users: usize,
) -> Result<(), Invalid> {
    let bytes = policy.to_json().len();
    if bytes * users <= MERGED_BYTES_MAX || stored.is_some_and(|stored| bytes <= stored.to_json().len()) {
        return Ok(());
    }
    let (total, most) = (MERGED_BYTES_MAX >> 20, MERGED_BYTES_MAX / users);
    let message =
        format!("the policy has {bytes} bytes and {users} routes, which is more than {total} MiB on each node");
    Err(Invalid { field: None, message, hint: Some(format!("shorten it to {most} bytes, or use it in fewer routes")) })
}

/// Whether a policy may get that many routes. The limit is twice [`MERGED_BYTES_MAX`], so that a policy at its largest size
/// can still gain routes.
pub(crate) fn check_policy_users(name: &PolicyName, policy: &NamedPolicy, users: usize) -> Result<(), Invalid> {
    let (bytes, most) = (policy.to_json().len(), 2 * MERGED_BYTES_MAX);
    if bytes * users <= most {
        return Ok(());
    }
    let message = format!(
        "the policy `{name}` has {bytes} bytes, and with {users} routes would take over {} MiB on each node",
        most >> 20
    );
    Err(Invalid { field: Some("policies".to_owned()), message, hint: Some("shorten the policy".to_owned()) })
}

/// A rule, in a table that has its policies, and the policies that it names.
type Naming<'a> = (&'a RouteTable, &'a [PolicyName]);

/// A route that has too many derived rules already may keep them.
pub(crate) fn check_derived_rules(rule: &RuleKey, before: Naming<'_>, after: Naming<'_>) -> Result<(), Invalid> {
    let count = after.0.derived_rules(rule, after.1);
    if count <= DERIVED_RULES_MAX || count <= before.0.derived_rules(rule, before.1) {
        return Ok(());
    }
    let message = format!(
        "the paths and networks in `except` would derive {count} rules from a route of {}, more than {DERIVED_RULES_MAX}",
        rule.origin.host
    );
    let hint = "join policies that cover the same hosts, or give them the same `except`";
    Err(Invalid { field: None, message, hint: Some(hint.to_owned()) })
}

/// [`check_derived_rules`] for a change of the policies, before any rule is derived. It checks the `stored` rules, and a route
/// for each item of `hosts`.
pub(crate) fn check_exceptions<'a>(
    state: &State,
    policies: impl IntoIterator<Item = (&'a PolicyName, &'a NamedPolicy)>,
    stored: impl Iterator<Item = RuleKey>,
) -> Result<(), Invalid> {
    let (mut after, mut roots) = (RouteTable::default(), Vec::<RuleKey>::new());
    for (name, policy) in policies {
        let hosts = policy.hosts().into_iter().flat_map(|hosts| hosts.items());
        roots.extend(hosts.filter_map(|host| format!("{host}:http").parse().ok()));
        after.set_policy(name, policy.clone());
    }
    let stored = stored.filter(|_| !roots.is_empty());
    stored.chain(roots.iter().cloned()).try_for_each(|rule| {
        let named = state.named_by(&rule);
        check_derived_rules(&rule, (&state.table, named), (&after, named))
    })
}

impl Invalid {
    /// Also finds the field of the errors that name it only in their text.
    pub(crate) fn located(error: RouteError) -> Invalid {
        let named = match &error {
            RouteError::Document { fault } => fault.split(' ').next().map(|word| word.trim_matches('"')),
            RouteError::Destination { .. }
            | RouteError::NoDestination
            | RouteError::TooManyDestinations { .. }
            | RouteError::NoWeight => Some("to"),
            RouteError::Address { .. } => Some("allow_addresses"),
            RouteError::Ca { .. } => Some("tls.ca"),
            RouteError::ClientTls { .. } => Some("client_tls"),
            RouteError::ServerName { .. } => Some("tls.server_name"),
            _ => None,
        };
        let named = named.map(str::to_owned);
        let invalid = Invalid::from(error);
        Invalid { field: invalid.field.or(named), ..invalid }
    }
}

impl From<RouteError> for Invalid {
    fn from(error: RouteError) -> Invalid {
        let field = match &error {
            RouteError::Setting { field, .. } => Some(field.as_str()),
            RouteError::Percentage { field, .. }
            | RouteError::Duration { field, .. }
            | RouteError::PrivateKey { field } => Some(*field),
            _ => None,
        };
        Invalid { field: field.map(str::to_owned), message: error.to_string(), hint: None }
    }
}
