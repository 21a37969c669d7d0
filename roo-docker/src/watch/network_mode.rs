//! Containers without networks of their own: `network_mode` is `service:NAME`, `container:NAME`, `host` or `none`.

use crate::engine::model::container::Listed;
use crate::snapshot::Problem;

fn mode(container: &Listed) -> &str {
    container.host_config.as_ref().map_or("", |config| &config.network_mode)
}

/// Gives each container that uses the network namespace of another the addresses of that one.
pub(super) fn share_addresses(listed: &mut [Listed]) {
    for place in 0..listed.len() {
        let Some(named) = mode(&listed[place]).strip_prefix("container:") else { continue };
        let owner =
            listed.iter().find(|other| !other.is_stopped() && (other.id == named || other.name() == Some(named)));
        listed[place].network_settings = owner.and_then(|owner| owner.network_settings.clone());
    }
}

/// Replaces the advice to attach a network, which the engine refuses in these modes.
pub(super) fn explain(container: &Listed, unreachable: Problem) -> Problem {
    let fix = match mode(container) {
        "host" => "set roo.to to a URL at which Roo reaches the machine, such as http://172.17.0.1:8080",
        "none" => "remove network_mode, and attach it to Roo's network",
        mode if mode.starts_with("container:") => "start that container, and attach it to Roo's network",
        _ => return unreachable,
    };
    let message = format!("the container has network_mode {}, and no address that Roo reaches: {fix}", mode(container));
    Problem { message, ..unreachable }
}
