//! The dashboard's single sign-on.

use roo_route::policy::PolicyName;

use super::reader::{Reader, Separator};
use crate::input::quote;

/// Who may use `--dashboard-host` after a login with OpenID Connect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DashboardLogin {
    /// The named policy whose `auth.oidc` names the provider and the client.
    pub(crate) policy: PolicyName,
    pub(crate) admin_groups: Vec<String>,
    pub(crate) read_groups: Vec<String>,
}

pub(super) fn read(reader: &mut Reader<'_>) -> Option<DashboardLogin> {
    let name = |text: &str| {
        text.parse::<PolicyName>().map_err(|_| format!("invalid name {}: write one from `roo policy ls`", quote(text)))
    };
    let list = |groups: &[&str]| Ok(groups.iter().copied().map(str::to_owned).collect::<Vec<_>>());
    let policy = reader.read("dashboard-oidc-policy", name);
    let admin_groups = reader.list("dashboard-admin-groups", Separator::Comma, list).unwrap_or_default();
    let read_groups = reader.list("dashboard-read-groups", Separator::Comma, list).unwrap_or_default();
    let has_groups = !admin_groups.is_empty() || !read_groups.is_empty();
    let mistake = match policy {
        None if !has_groups => return None,
        None => "--dashboard-admin-groups and --dashboard-read-groups need --dashboard-oidc-policy",
        Some(_) if !has_groups => "--dashboard-oidc-policy needs --dashboard-admin-groups or --dashboard-read-groups",
        Some(_) if reader.read("dashboard-host", |_| Ok(())).is_none() => {
            "--dashboard-oidc-policy needs --dashboard-host"
        }
        Some(policy) => return Some(DashboardLogin { policy, admin_groups, read_groups }),
    };
    reader.mistakes.push(mistake.to_owned());
    None
}
