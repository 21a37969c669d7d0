//! Reports valid values that will not do what was meant, such as those that are spelled for another proxy.

use std::path::{Path, PathBuf};

use roo_proxy::{DestinationHost, RouteDocument};
use serde_json::Value;

use super::value;

/// The starts of nginx's variables and of Caddy's placeholders, each with Roo's placeholder for it.
const VARIABLES: [(&str, &str); 10] = [
    ("$remote_user", "{user}"),
    ("$remote_", "{client_ip}"),
    ("$proxy_", "{client_ip}"),
    ("{remote", "{client_ip}"),
    ("$host", "{host}"),
    ("$server_", "{host}"),
    ("$scheme", "{scheme}"),
    ("$request_", "{path} or {request_id}"),
    ("$http_", "{header.NAME}"),
    ("{http.", "{host} or {header.NAME}"),
];

/// Each continues a sentence that starts with the rule.
pub(crate) fn warnings(route: &RouteDocument) -> Vec<String> {
    if route.settings.is_none() {
        return Vec::new();
    }
    let document = value::document(route);
    let mut warnings = Vec::new();
    for edit in ["/headers/request/set", "/headers/request/add", "/headers/response/set", "/headers/response/add"] {
        for (name, text) in document.pointer(edit).and_then(Value::as_object).into_iter().flatten() {
            let text = text.to_string();
            if let Some((_, placeholder)) = VARIABLES.iter().find(|(variable, _)| text.contains(variable)) {
                warnings.push(format!(
                    "sends the header {name} as it is written, with another proxy's variable: use a placeholder such as \
                     {placeholder}"
                ));
            }
        }
    }
    if route.settings().redirects.iter().any(|redirect| redirect.to.contains("/{path}")) {
        warnings.push(
            "redirects to a path with two slashes, since {path} starts with one: remove the / before it".to_owned(),
        );
    }
    warnings
}

/// As [`warnings`], for the Unix sockets outside `directories`.
pub(super) fn forbidden_sockets(route: &RouteDocument, directories: &[PathBuf]) -> Vec<String> {
    let sockets = route.to.iter().filter_map(|to| match &to.destination.host {
        DestinationHost::Unix(path) => Some(Path::new(&**path)),
        _ => None,
    });
    let forbidden = sockets.filter(|socket| !directories.iter().any(|directory| socket.starts_with(directory)));
    let warning = |socket: &Path| {
        format!("cannot connect to {} on this node: add its directory to --unix-upstreams", socket.display())
    };
    forbidden.map(warning).collect()
}
