//! Routes that are more open or more closed than their own settings say. That may be intended, so these findings need no
//! attention, and only `roo doctor` shows them.

use std::net::IpAddr;

use roo_proxy::RuleFinding;
use roo_route::ShellWord;

use crate::features::monitor::Monitor;
use crate::features::monitor::calls::Node;
use crate::features::monitor::finding::{Finding, Severity};
use crate::features::routes::{self, State, kept};
use crate::model::check::Check;

/// The findings that follow from the routes, which all nodes share.
pub(super) async fn of_routes(monitor: &Monitor) -> Vec<Finding> {
    let state = monitor.routes.state();
    let by_kind = [
        (routes::SCRIPT, monitor.control.exception_findings(&state.table, None).await.open_scripts),
        ("public", state.table.main_rules_that_open_others()),
        ("certificates", state.table.wildcards_that_pass_on_client_tls()),
        ("kept", kept_routes(&state)),
    ];

    let finding = |kind, it: RuleFinding| {
        Finding::new(Check::Route, Severity::Warning, format!("route {}", it.problem), it.fix)
            .about(it.key)
            .acceptable(Some(kind))
    };
    by_kind.into_iter().flat_map(|(kind, found)| found.into_iter().map(move |it| finding(kind, it))).collect()
}

fn kept_routes(state: &State) -> Vec<RuleFinding> {
    let finding = |rule| {
        let source = kept::former_source(state.table.rule(&rule)?)?;
        let problem = format!("has lost its source ({source}), and stays because other routes inherit its protection");
        let fix = format!(
            "start the application again, or run `roo route rm {} --yes`, which takes that protection from them",
            ShellWord(&rule)
        );
        Some(RuleFinding::new(&rule, problem, fix))
    };
    state.rules().filter_map(finding).collect()
}

/// The private addresses that a list on this node has recently refused, because they forwarded for somebody else.
pub(super) fn untrusted_proxies(monitor: &Monitor) -> Vec<Finding> {
    let node = Node::own(&monitor.store.status());
    monitor.control.refused_proxies().into_iter().map(|proxy| untrusted_proxy(&node, proxy)).collect()
}

fn untrusted_proxy(node: &Node, proxy: IpAddr) -> Finding {
    let message = format!(
        "on {node}, {proxy} has not counted as a private client in the last hour, because it sent a forwarding header such as \
         X-Forwarded-For, Forwarded or Via"
    );
    let fix = format!(
        "if {proxy} is your proxy, make it send X-Forwarded-For, and run `roo config set trusted-proxies={proxy}`. That replaces \
         the list, so add the proxies that you already trust, separated by commas"
    );

    let id = Check::Ingress.finding_id(Some("proxy"), Some(&proxy.to_string()));
    let subject = format!("{}/proxy/{proxy}", node.id);
    Finding::new(Check::Ingress, Severity::Warning, message, fix).about(subject).acceptable_as(id)
}
