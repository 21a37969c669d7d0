//! `/roo/ping`, `/livez`, `/readyz`. Live and ready differ: without a quorum a node serves requests as before.

use axum::extract::State;
use axum::http::StatusCode;
use roo_kv::Phase;

use super::Shared;

const DISK_FULL: &str =
    "less than 32 MiB are free in the data directory; writes are refused while this node is the leader";

/// `GET /roo/ping`.
pub(crate) async fn ping() -> &'static str {
    "PONG"
}

/// `GET /livez`: the process does its work. Whatever asks for a restart, such as a disk that was broken, sees to that itself.
pub(crate) async fn live() -> (StatusCode, &'static str) {
    if crate::process::liveness::worker_hangs() {
        return (StatusCode::SERVICE_UNAVAILABLE, "a proxy worker does not respond; restart the process\n");
    }
    (StatusCode::OK, "ok\n")
}

/// What has to be in memory before a request can be served.
#[derive(Clone, Copy)]
struct Loaded {
    routes: bool,
    services: bool,
    certificates: bool,
}

/// `GET /readyz`: a line per check, 503 if one fails.
pub(crate) async fn ready(State(api): Shared) -> (StatusCode, String) {
    let loaded = Loaded {
        routes: api.routes.is_loaded(),
        services: api.catalog.is_loaded(),
        certificates: api.certificates.is_loaded(),
    };
    let status = api.store.status();
    let advice = status.quorum_advice().unwrap_or_default();
    readiness(&status.phase, &advice, status.disk_full, loaded, api.stopping.is_cancelled())
}

fn readiness(
    phase: &Phase,
    advice: &str,
    is_disk_full: bool,
    loaded: Loaded,
    is_stopping: bool,
) -> (StatusCode, String) {
    let store = match phase {
        Phase::Ready => Ok("member of a cluster with a leader".to_owned()),
        Phase::Forming { waiting_for } => Err(waiting_for.clone()),
        Phase::NoLeader => Err(format!("no leader is known; requests are served from the last known routes; {advice}")),
        Phase::Failed { reason } => Err(reason.clone()),
        _ => Err("unknown".to_owned()),
    };
    let in_memory = |is_loaded| if is_loaded { Ok("loaded".to_owned()) } else { Err("not loaded yet".to_owned()) };
    let process = if is_stopping { Err("stopping".to_owned()) } else { Ok("running".to_owned()) };
    let disk = if is_disk_full { Err(DISK_FULL.to_owned()) } else { Ok("enough free space".to_owned()) };
    let checks = [
        ("process", process),
        ("store", store),
        ("disk", disk),
        ("routes", in_memory(loaded.routes)),
        ("services", in_memory(loaded.services)),
        ("certificates", in_memory(loaded.certificates)),
    ];
    let failed = checks.iter().any(|(_, check)| check.is_err());
    let text = checks.iter().map(|(name, check)| match check {
        Ok(text) => format!("[+] {name}: {text}\n"),
        Err(text) => format!("[-] {name}: {text}\n"),
    });
    (if failed { StatusCode::SERVICE_UNAVAILABLE } else { StatusCode::OK }, text.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_ready_when_all_that_it_serves_is_in_memory() {
        let all = Loaded { routes: true, services: true, certificates: true };
        assert_eq!(readiness(&Phase::Ready, "", false, all, false).0, StatusCode::OK);
        for (loaded, part) in [
            (Loaded { certificates: false, ..all }, "[-] certificates: not loaded yet"),
            (Loaded { routes: false, ..all }, "[-] routes: not loaded yet"),
            (Loaded { services: false, ..all }, "[-] services: not loaded yet"),
        ] {
            let (status, text) = readiness(&Phase::Ready, "", false, loaded, false);
            assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE, "{text}");
            assert!(text.contains(part) && text.matches("[-]").count() == 1, "{text}");
        }
        for (phase, is_disk_full, is_stopping) in
            [(Phase::NoLeader, false, false), (Phase::Ready, true, false), (Phase::Ready, false, true)]
        {
            assert_eq!(readiness(&phase, "", is_disk_full, all, is_stopping).0, StatusCode::SERVICE_UNAVAILABLE);
        }
    }
}
