//! The scenario of `make test-all`: the stack file on a manager and a worker, and a rolling update under traffic.

use anyhow::{Context as _, Result, ensure};
use http::Method;

use crate::deploy::{self, Trust};
use crate::engine::Engine;
use crate::fleet::{Fleet, step};
use crate::http3_client::{self, Client};
use crate::rounds::none_failed;
use crate::shell::output;
use crate::stage::{self, HOST, SERVICE};
use crate::support::api::request;
use crate::support::https::Https;
use crate::support::wait::until;
use crate::traffic::Load;
use crate::{ports, scaling};

pub async fn a_rolling_update_loses_no_request(fleet: &mut Fleet) -> Result<()> {
    let (manager, worker) = (fleet.node(1), fleet.node(2));
    fleet.swarm_of(1).await?;
    deploy::prepare(manager).await?;
    deploy::stack(manager, Trust::Kin, &[("ROO_START_DELAY", "1s"), ("ROO_HTTP3", "true")]).await?;
    tokio::try_join!(
        deploy::one_cluster_of(fleet),
        stage::service(fleet),
        every_variable_is_passed_on(manager),
        ports::merged_stack_files_keep_https(manager)
    )?;

    let traffic = stage::traffic(fleet, Load::Medium).await?;
    step("the service is updated");
    stage::update(manager, SERVICE, &["--update-order", "stop-first"]).await?;
    let (report, (), (), (), (), ()) = tokio::try_join!(
        traffic.end(),
        scaling::a_service_sleeps_and_wakes(fleet),
        the_service_name_resolves_to_tasks(manager),
        a_missing_image_is_named(manager, worker),
        ports::unpublished_route_ports_are_named(fleet),
        a_second_service_has_a_protected_path(manager, worker)
    )?;
    none_failed(&report)
}

/// Deploys a second stack, which no node runs, with every variable of the stack file set.
async fn every_variable_is_passed_on(manager: &Engine) -> Result<()> {
    let text = std::fs::read_to_string(deploy::repository("roo-docker-compose.yml"))?;
    let names = text.lines().filter_map(|line| line.trim().split_once(':')).map(|(name, _)| name);
    let filled_in_by_docker = ["ROO_SERVICE", "ROO_MACHINE_NAME"];
    let names: Vec<&str> =
        names.filter(|name| name.starts_with("ROO_") && !filled_in_by_docker.contains(name)).collect();
    ensure!(names.len() > 70, "{names:?}");
    let variables: Vec<_> = names.into_iter().zip(1000..).map(|(name, n)| (name.to_owned(), n.to_string())).collect();
    let passed = passed_variables(manager, &variables).await?;
    for (name, value) in variables {
        ensure!(passed.contains(&format!("\"{name}={value}\"")), "{name} is not passed on: {passed}");
    }
    aws_keys_come_only_from_route53_variables(manager).await?;
    manager.docker(&["service", "rm", "unused_roo"]).await.map(drop)
}

/// The deploying shell has AWS keys of its own, first without and then with keys for Route 53.
async fn aws_keys_come_only_from_route53_variables(manager: &Engine) -> Result<()> {
    for route53_key in [None, Some("for-route53")] {
        let names = ["ACCESS_KEY_ID", "SECRET_ACCESS_KEY", "SESSION_TOKEN"];
        let mut variables = Vec::new();
        for name in names {
            variables.push((format!("AWS_{name}"), "of-the-shell".to_owned()));
            variables.extend(route53_key.map(|key| (format!("ROUTE53_{name}"), format!("{key}-{name}"))));
        }
        let passed = passed_variables(manager, &variables).await?;
        ensure!(!passed.contains("of-the-shell"), "the shell's AWS keys are passed on: {passed}");
        for name in names {
            let value = route53_key.map_or(" ".to_owned(), |key| format!("{key}-{name}"));
            ensure!(passed.contains(&format!("\"AWS_{name}={value}\"")), "AWS_{name} is not `{value}`: {passed}");
        }
    }
    Ok(())
}

/// The environment, as JSON, of a stack that no node runs and that is deployed with these variables.
async fn passed_variables(manager: &Engine, variables: &[(String, String)]) -> Result<String> {
    let mut stack = manager.docker_command(&["stack", "deploy", "--resolve-image", "never", "-c"]);
    deploy::without_settings(&mut stack);
    stack.arg(deploy::repository("roo-docker-compose.yml")).arg("unused");
    stack.envs(variables.iter().cloned()).env("ROO_PLACEMENT", "node.hostname==none");
    output(stack).await?;
    let format = "{{json .Spec.TaskTemplate.ContainerSpec.Env}}";
    manager.docker(&["service", "inspect", "--format", format, "unused_roo"]).await
}

/// The origin answers with the path that it gets, which only the second service strips.
async fn a_second_service_has_a_protected_path(manager: &Engine, worker: &Engine) -> Result<()> {
    let host = format!("roo.host={HOST}");
    // The password is `password`.
    let users = "roo.auth.basic=alice:$apr1$jm0VfJPM$4diALCptBApgqyf4sxKKS1";
    let labels = [host.as_str(), "roo.path=/api", "roo.path.strip=true", users].map(|label| ["--label", label]);
    deploy::origin(manager, "api", labels.as_flattened()).await?;
    let ca = deploy::verb(manager, &["ca", "root"]).await?;
    let https = Https::trusting(&ca)?;
    let address = (worker.address, 443).into();
    until("the worker serves /api to a client with the password", async || {
        let mut request = request(Method::GET, HOST, "/api/users", "");
        request.headers_mut().insert("authorization", "Basic YWxpY2U6cGFzc3dvcmQ=".parse()?);
        let answer = https.send(address, HOST, request).await?;
        ensure!(answer.status == 200 && answer.text() == "/users", "{answer:?}");
        Ok(())
    })
    .await?;
    let (refused, open) = (https.get(address, HOST, "/api/users").await?, https.get(address, HOST, "/apix").await?);
    ensure!(refused.status == 401 && open.text() == "/apix", "{refused:?} {open:?}");

    // The same over the UDP port that the stack file publishes.
    ensure!(open.header("alt-svc").starts_with("h3=\":443\""), "{open:?}");
    let client = Client::connect(&http3_client::config(&ca), address, HOST).await?;
    let (refused, open) = (client.get(HOST, "/api/users").await, client.get(HOST, "/apix").await);
    ensure!(refused.status == 401 && open.body == b"/apix", "{refused:?} {open:?}");
    Ok(())
}

/// A virtual IP would time out on kernels without IPVS.
async fn the_service_name_resolves_to_tasks(node: &Engine) -> Result<()> {
    let mode = node.docker(&["service", "inspect", "--format", "{{.Spec.EndpointSpec.Mode}}", deploy::ROO]).await?;
    ensure!(mode == "dnsrr", "the endpoint mode is {mode}");
    let address = format!("{}:6299", deploy::ROO);
    until("the API responds by the service name", async || {
        deploy::verb(node, &["healthcheck", "--addr", &address]).await
    })
    .await
    .map(drop)
}

async fn a_missing_image_is_named(manager: &Engine, worker: &Engine) -> Result<()> {
    // The registry is a closed port on the node's loopback.
    let service = ["service", "create", "--detach", "--no-resolve-image", "--network", "forenet", "--name", "absent"];
    let labels = ["--label", "roo.host=absent.test", "--label", "roo.port=80", "--label", "roo.balnce=latency"];
    manager.docker(&[&service[..], &labels, &["127.0.0.1:1/absent:1"]].concat()).await?;
    until("the worker names the outage and the label problem", async || {
        let status = deploy::status(worker).await?;
        let outages = status["swarm"]["outages"].as_array().context("no outages")?;
        ensure!(outages.iter().any(|outage| outage["cause"] == "image-missing"), "{outages:?}");
        ensure!(status["swarm"]["problems"][0]["label"] == "roo.balnce", "{}", status["swarm"]);
        Ok(())
    })
    .await
}
