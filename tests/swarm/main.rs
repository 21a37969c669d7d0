//! Roo on a real Docker Swarm of several engines on this machine, each in a network namespace of its own: nodes are
//! drained, cut off and killed, services updated and scaled, while clients count every request.
//!
//! One file per matter; `fleet` is the swarm, `origin` the service behind Roo, `traffic` the clients. One fleet runs at a
//! time. What the engines need and this machine lacks is said, and the tests are skipped.
//!
//! - one swarm with a rolling update under traffic: `cargo test --workspace --test swarm`
//! - another scenario: name it after `--`; all of them: set `ROO_SOAK_MINUTES`
//! - the engines' logs are shown when a test fails

mod alone;
mod api_access;
mod ci;
mod composed;
mod dashboard;
mod deploy;
mod deployments;
mod doctor;
mod doors;
mod engine;
mod failover;
mod fleet;
mod forger;
mod forms;
mod guide;
mod image;
mod images;
mod ipv6;
mod legacy;
mod life;
mod lines;
mod linted;
mod live;
mod migrate;
mod named;
mod one_machine;
mod options;
mod order;
mod origin;
mod plain;
mod polled;
mod ports;
mod quorum;
mod recovery;
mod rolling;
mod rounds;
mod scaling;
mod settings;
mod shell;
mod split;
mod stage;
mod standalone;
mod tasks;
mod traffic;
mod tunnel;
mod volumes;
mod waking;

use std::process::ExitCode;

use anyhow::Result;
use libtest_mimic::{Arguments, Completion, Failed, Trial};
use roo_test_support::{self as support, http3_client};

use crate::fleet::Fleet;

fn main() -> ExitCode {
    match std::env::args().nth(1).as_deref() {
        Some(origin::MODE) => return origin::main(),
        Some(origin::CHECK) => return origin::check(),
        Some(forger::MODE) => return forger::main(),
        _ => {}
    }
    fleet::end_on_signals();
    let mut arguments = Arguments::from_args();
    arguments.test_threads = Some(1);
    let long = [
        trial("a_cluster_serves_what_the_swarm_runs", 3, a_cluster_serves_what_the_swarm_runs),
        trial("the_guide_holds", 2, guide::the_guide_holds),
        trial("the_stack_file_alone_makes_one_cluster", 3, forms::the_stack_file_alone_makes_one_cluster),
        trial("a_stack_joins_a_node_outside_it", 1, forms::a_stack_joins_a_node_outside_it),
        trial("the_legacy_stack_file_works", 3, legacy::the_legacy_stack_file_works),
        trial("legacy_api_calls_need_a_token_or_one_setting", 1, api_access::need_a_token_or_one_setting),
        trial("the_migration_from_nginx_proxy_works", 1, migrate::nginx_proxy::the_page_works),
        trial("the_migration_from_legacy_roo_works", 2, migrate::legacy::the_page_works),
        trial("the_cluster_follows_the_swarm", 3, life::the_cluster_follows_the_swarm),
        trial("services_and_containers_are_scaled", 2, scaling::services_and_containers_are_scaled),
        trial("requests_are_held_until_a_service_is_awake", 2, waking::requests_are_held_until_a_service_is_awake),
        trial("the_doctor_finds_overlay_and_ingress_faults", 2, doctor::overlay_and_ingress_faults_are_found),
        trial("ipv6_visitors_are_reported_until_the_tutorial_is_followed", 2, ipv6::the_tutorial_works),
        trial("ci_deploys_as_the_page_says", 1, ci::the_page_works),
        trial("the_dashboard_is_exposed", 2, dashboard::the_page_works),
        trial("no_second_cluster_behind_a_closed_port", 3, async |fleet| {
            split::a_closed_port(fleet, deploy::Trust::Kin).await
        }),
        trial("no_second_cluster_with_a_configured_secret", 3, async |fleet| {
            split::a_closed_port(fleet, deploy::Trust::Secret).await
        }),
        trial("no_second_cluster_after_a_move", 2, split::a_move),
        trial("no_second_cluster_with_a_retired_secret", 2, split::a_retired_secret),
        trial("no_second_cluster_on_a_worker", 2, split::a_move_to_a_worker),
        trial("an_update_of_roo_loses_no_request", 3, failover::an_update_of_roo_loses_no_request),
        trial("stored_settings_cost_no_request", 3, settings::changes_cost_no_request),
        trial("forgotten_data_is_reported", 1, volumes::forgotten_data_is_reported),
        trial("no_request_fails", 3, rounds::no_request_fails),
        trial("tasks_are_followed_without_a_quorum", 2, quorum::tasks_are_followed_without_a_quorum),
        trial("the_cluster_scales_down_and_is_restored", 3, recovery::the_cluster_scales_down_and_is_restored),
    ];
    let skips_long = !options::is_soak() && arguments.filter.is_none();
    let mut trials = vec![trial("a_rolling_update_loses_no_request", 2, rolling::a_rolling_update_loses_no_request)];
    trials.extend(long.map(|trial| trial.with_ignored_flag(skips_long)));
    // It comes from conda-forge, which `misc/install.sh` can use only with micromamba.
    let lacks_traefik = support::process::find_program("traefik").is_none();
    let traefik = trial("the_migration_from_traefik_works", 1, migrate::traefik::the_page_works);
    trials.push(traefik.with_ignored_flag(skips_long || lacks_traefik));
    let deployments = trial("slow_and_broken_versions_beside_traefik", 1, deployments::beside_traefik);
    trials.push(deployments.with_ignored_flag(skips_long || lacks_traefik));
    let compose = trial("one_machine_runs_the_compose_file", 1, one_machine::the_page_works);
    trials.push(compose.with_ignored_flag(one_machine::compose_plugin().is_none()));
    let standalone = trial("standalone_containers_get_only_their_requests", 1, standalone::get_only_their_requests);
    trials.push(standalone.with_ignored_flag(skips_long || one_machine::compose_plugin().is_none()));
    let tunnel = trial("the_tunnel_recipe_survives_a_restart", 1, tunnel::survives_a_restart);
    trials.push(tunnel.with_ignored_flag(skips_long || one_machine::compose_plugin().is_none()));
    let ended = libtest_mimic::run(&arguments, trials).exit_code();
    fleet::forget_images();
    ended
}

/// Nodes that see their engines through a proxy make one cluster of three. What leaves it as it was shares it.
async fn a_cluster_serves_what_the_swarm_runs(fleet: &mut Fleet) -> Result<()> {
    let proxies = doors::roo_behind_proxies(fleet, deploy::Trust::Kin).await?;
    forms::each_node_answers(fleet).await?;
    live::a_label_is_live_on_all_nodes(fleet).await?;
    plain::containers_without_a_service_are_served(fleet).await?;
    plain::sites_that_are_called_alike_are_kept_apart(fleet).await?;
    composed::a_compose_file_is_served(fleet).await?;
    named::a_name_leads_to_what_nobody_tells_of(fleet).await?;
    tasks::another_node_writes_when_one_hangs(fleet).await?;
    doors::an_engine_is_asked_by_tls(fleet).await?;
    images::an_image_may_be_on_another_node(fleet).await?;
    linted::what_is_wrong_is_told(fleet).await?;
    tasks::tasks_are_known_to_all_nodes(fleet).await?;
    // It drains a node, so it is the last.
    order::tasks_are_out_before_their_port_closes(fleet).await?;
    proxies.were_enough(fleet).await
}

/// A test on a fleet of so many nodes with the images on them, skipped where there can be none. If it fails, what the
/// nodes say is shown.
fn trial(name: &str, nodes: usize, test: impl AsyncFnOnce(&mut Fleet) -> Result<()> + Send + 'static) -> Trial {
    Trial::ignorable_test(name, move || {
        if let Some(reason) = fleet::missing() {
            return Ok(Completion::ignored_with(reason));
        }
        eprintln!();
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
        let ended = runtime.block_on(async {
            let mut fleet = Fleet::up(nodes).await?;
            fleet::step("the images are built and loaded");
            fleet.load_images().await?;
            let ended = test(&mut fleet).await;
            if ended.is_err() {
                fleet.tell().await;
            }
            ended
        });
        ended
            .map(|()| Completion::Completed)
            .map_err(|error| Failed::from(format!("{}: {error:#}", fleet::last_step())))
    })
}
