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

/// `GET /readyz`: a line per check, 503 if one fails.
pub(crate) async fn ready(State(api): Shared) -> (StatusCode, String) {
    // The status first: the store raises the revision that the caches must reach before it becomes ready.
    let status = api.store.status();
    let advice = api.store.wait().map(|wait| format!("waiting for {wait}")).unwrap_or_default();
    readiness(&status.phase, &advice, status.disk_full, api.loading.readiness(), api.stopping.is_cancelled())
}

fn readiness(
    phase: &Phase,
    advice: &str,
    is_disk_full: bool,
    loaded: impl IntoIterator<Item = (&'static str, bool)>,
    is_stopping: bool,
) -> (StatusCode, String) {
    let store = match phase {
        Phase::Ready => Ok("member of a cluster with a leader".to_owned()),
        Phase::Forming { waiting_for } => Err(waiting_for.clone()),
        Phase::NoLeader => Err(format!("no leader is known, so routes cannot change; {advice}")),
        Phase::Failed { reason } => Err(reason.clone()),
    };
    let in_memory = |is_loaded| if is_loaded { Ok("loaded".to_owned()) } else { Err("not loaded yet".to_owned()) };
    let process = if is_stopping { Err("stopping".to_owned()) } else { Ok("running".to_owned()) };
    let disk = if is_disk_full { Err(DISK_FULL.to_owned()) } else { Ok("enough free space".to_owned()) };
    let mut checks = vec![("process", process), ("store", store), ("disk", disk)];
    checks.extend(loaded.into_iter().map(|(name, is_loaded)| (name, in_memory(is_loaded))));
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
        let all = [("routes", true), ("certificates", true)];
        assert_eq!(readiness(&Phase::Ready, "", false, all, false).0, StatusCode::OK);
        for (loaded, part) in [
            ([all[0], ("certificates", false)], "[-] certificates: not loaded yet"),
            ([("routes", false), all[1]], "[-] routes: not loaded yet"),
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
