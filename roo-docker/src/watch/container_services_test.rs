use serde_json::json;

use super::*;

fn listed(id: &str, labels: &serde_json::Value, status: &str, address: &str) -> Listed {
    serde_json::from_value(json!({
        "Id": id, "Names": [format!("/name-{id}")], "Image": "x", "Labels": labels, "Status": status,
        "Ports": [{ "PrivatePort": 8080, "Type": "tcp" }, { "PrivatePort": 8080, "PublicPort": 80, "Type": "tcp" },
                  { "PrivatePort": 53, "Type": "udp" }],
        "NetworkSettings": { "Networks": { "other": { "IPAddress": "" }, "front": { "IPAddress": address } } },
    }))
    .expect("a container")
}

fn host_networks() -> HostNetworks {
    HostNetworks { nets: vec!["10.9.0.0/16".parse().expect("a network")], ..HostNetworks::default() }
}

#[test]
fn others_reach_no_container_that_is_in_bridges_alone() {
    let labels = json!({ "roo.host": "a.example" });
    let seen = |bridges: &[&str]| {
        let bridges = bridges.iter().map(|name| ((*name).to_owned(), format!("id of {name}"))).collect();
        let mut container = listed("1", &labels, "Up 3 seconds", "10.9.0.1");
        let networks = container.network_settings.as_mut().and_then(|settings| settings.networks.as_mut());
        networks.expect("networks").get_mut("other").expect("a network").ip = "10.9.1.1".to_owned();
        let (services, ..) = services(vec![container], &HostNetworks { bridges, ..host_networks() }, &BTreeSet::new());
        (services[0].tasks[0].address.to_string(), services[0].tasks[0].bridge.clone())
    };
    assert_eq!(seen(&[]), ("10.9.0.1".to_owned(), None));
    assert_eq!(seen(&["front"]), ("10.9.1.1".to_owned(), None));
    assert_eq!(seen(&["front", "other"]), ("10.9.0.1".to_owned(), Some("id of front".to_owned())));
}

#[tokio::test(start_paused = true)]
async fn a_service_whose_last_container_has_ended_is_awaited_for_a_while() {
    let host_networks = host_networks();
    let seen = |hosts: &[(&str, &str)]| {
        let container =
            |(id, host): &(&str, &str)| listed(id, &json!({ "roo.host": host }), "Up 3 seconds", "10.9.0.1");
        services(hosts.iter().map(container).collect(), &host_networks, &BTreeSet::new()).0
    };
    let mut exited = ExitedServices::default();
    let mut next = |before: &[Service], hosts: &[(&str, &str)]| {
        let mut services = seen(hosts);
        keep_exited(&mut services, before, &mut exited);
        let told: Vec<(String, bool)> = services.iter().map(|s| (s.name.clone(), s.awaited)).collect();
        (services, told)
    };
    let is = |name: &str, awaited| (name.to_owned(), awaited);
    let (both, told) = next(&[], &[("1", "a.example"), ("2", "b.example")]);
    assert_eq!(told, [is("name-1", false), is("name-2", false)]);
    let (one, told) = next(&both, &[("2", "b.example")]);
    assert_eq!(told, [is("name-1", true), is("name-2", false)]);
    assert_eq!(next(&one, &[("1", "a.example"), ("2", "b.example")]).1, [is("name-1", true), is("name-2", false)]);
    let (one, _) = next(&both, &[("2", "b.example")]);
    assert_eq!(next(&one, &[("2", "b.example"), ("3", "a.example")]).1, [is("name-2", false), is("name-3", false)]);
    tokio::time::advance(COMES_BACK_WITHIN).await;
    assert_eq!(next(&one, &[("2", "b.example")]).1, [is("name-2", false)]);
    let (one, told) = next(&both, &[("2", "b.example")]);
    assert_eq!(told[0], is("name-1", true), "it took its time to stop");
    tokio::time::advance(COMES_BACK_WITHIN).await;
    assert_eq!(next(&one, &[("2", "b.example")]).1, [is("name-2", false)]);
}

#[test]
fn a_container_is_there_although_a_label_is_not_right() {
    for (labels, faulty) in
        [(json!({ "roo.host": "a.example", "roo.auth.basic": "x" }), 1), (json!({ "roo.host": "" }), 0)]
    {
        let container = listed("1", &labels, "Up 9 days", "10.9.0.1");
        let (services, problems) = services(vec![container], &host_networks(), &BTreeSet::new());
        let [service] = &services[..] else { panic!("{services:?}") };
        let seen = (service.routes.len(), service.faulty.len(), service.tasks.len(), problems.len());
        assert_eq!(seen, (0, faulty, 1, 1), "{labels}");
    }
}

#[tokio::test]
async fn who_takes_the_place_of_a_container_with_a_wrong_label_has_its_origin() {
    let seen = |id: &str, labels: &serde_json::Value| {
        services(vec![listed(id, labels, "Up 9 days", "10.9.0.1")], &host_networks(), &BTreeSet::new()).0
    };
    let before = seen("1", &json!({ "roo.host": "a.example", "roo.auth.basic": "x" }));
    let mut now = seen("2", &json!({ "roo.host": "a.example" }));
    keep_exited(&mut now, &before, &mut ExitedServices::default());
    assert_eq!(now.iter().map(|service| service.name.as_str()).collect::<Vec<_>>(), ["name-2"]);
    let mut now = seen("2", &json!({ "roo.host": "a.example" }));
    keep_exited(&mut now, &seen("1", &json!({ "roo.host": "" })), &mut ExitedServices::default());
    let told: Vec<(&str, bool)> = now.iter().map(|service| (service.name.as_str(), service.is_gone)).collect();
    assert_eq!(told, [("name-1", true), ("name-2", false)], "which one it had is not known here");
}

#[tokio::test(start_paused = true)]
async fn a_public_router_stays_public_while_the_protected_container_of_its_host_is_away() {
    let admin = |state: &str| {
        let labels = json!({
            "traefik.enable": "true",
            "traefik.http.routers.admin.rule": "Host(`a.example`)",
            "traefik.http.routers.admin.entrypoints": "websecure",
            "traefik.http.routers.admin.tls": "true",
            "traefik.http.routers.admin.middlewares": "password",
            "traefik.http.middlewares.password.basicauth.users": "alice:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=",
            "traefik.http.services.admin.loadbalancer.server.port": "8080",
        });
        let mut container = listed("1", &labels, "", "10.9.0.1");
        container.state = state.to_owned();
        container
    };
    let hooks = || {
        let labels = json!({
            "traefik.enable": "true",
            "traefik.http.routers.hooks.rule": "Host(`a.example`) && PathPrefix(`/hooks`)",
            "traefik.http.routers.hooks.entrypoints": "websecure",
            "traefik.http.routers.hooks.tls": "true",
            "traefik.http.services.hooks.loadbalancer.server.port": "8080",
        });
        listed("2", &labels, "Up", "10.9.0.2")
    };
    let entry_points = "none".parse().expect("entry points");
    let label_sources = LabelSources { traefik: true, entry_points, ..LabelSources::default() };
    let host_networks = HostNetworks { label_sources, ..host_networks() };

    let publisher = watch::Sender::default();
    let mut exited = ExitedServices::default();
    let mut opts_out = |containers: Vec<Listed>| {
        publish(&publisher, containers, &host_networks, &BTreeSet::new(), &mut exited);
        let snapshot = publisher.borrow().clone();
        let hooks = snapshot.services.iter().find(|service| service.name == "name-2").expect("the service");
        hooks.routes.iter().any(|route| setting(route, "no_inherit").is_some())
    };

    assert!(opts_out(vec![admin("running"), hooks()]));
    assert!(opts_out(vec![admin("exited"), hooks()]), "stopped");
    assert!(opts_out(vec![hooks()]), "removed, but its route is still stored");
    tokio::time::advance(COMES_BACK_WITHIN).await;
    assert!(!opts_out(vec![hooks()]), "its route is gone");

    assert!(opts_out(vec![admin("running"), hooks()]));
    let successor = listed("3", &json!({ "roo.host": "a.example", "roo.port": "8080" }), "Up", "10.9.0.3");
    assert!(!opts_out(vec![admin("exited"), hooks(), successor]), "Roo's own labels have the host");
}

#[test]
fn containers_of_compose_are_instances_of_one_service() {
    let compose = |host: &str| json!({ "com.docker.compose.project": "shop", "com.docker.compose.service": "web", "roo.host": host });
    let task = json!({ "roo.host": "c.example", SWARM_TASK: "t" });
    let mut once = compose("a.example");
    once["com.docker.compose.oneoff"] = json!("True");
    let host_networks = host_networks();
    let (services, problems) = services(
        vec![
            listed("2", &compose("a.example"), "Up 3 seconds (unhealthy)", "10.9.0.2"),
            listed("1", &compose("a.example"), "Up 3 seconds (healthy)", "10.9.0.1"),
            listed("3", &compose("a.example"), "Up 1 second (health: starting)", "10.9.0.3"),
            listed("4", &json!({ "roo.host": "b.example" }), "Up 9 days", "10.9.0.4"),
            listed("5", &task, "Up 9 days", "10.9.0.5"),
            listed("6", &json!({}), "Up 9 days", "10.9.0.6"),
            listed("7", &json!({ "roo.host": "d.example" }), "Up 9 days", "10.8.0.7"),
            listed("8", &compose("a.example"), "Restarting (1) 2 seconds ago", ""),
            listed("9", &once, "Up 3 seconds", "10.9.0.9"),
        ],
        &host_networks,
        &BTreeSet::new(),
    );
    let named: Vec<&str> = services.iter().map(|service| service.name.as_str()).collect();
    assert_eq!(named, ["name-4", "name-7", "shop_web"]);
    let web = &services[2];
    assert_eq!(
        (web.routes[0].host.as_str(), web.routes[0].to[0].url.as_str()),
        ("a.example", "http://tasks.shop_web:8080")
    );
    let states: Vec<(&str, TaskState)> = web.tasks.iter().map(|task| (task.id.as_str(), task.state)).collect();
    assert_eq!(states, [("1", TaskState::Running)]);
    let [problem] = &problems[..] else { panic!("{problems:?}") };
    assert_eq!((problem.service.as_str(), problem.label.as_str()), ("name-7", "roo.network"));
}

/// The service of one labelled container, with these fields of the container replaced.
fn service_with(fields: &serde_json::Value) -> Service {
    let mut container = json!({
        "Id": "1", "Names": ["/web"], "Labels": { "roo.host": "a.example", "roo.port": "80" }, "Status": "Up 5 seconds",
        "NetworkSettings": { "Networks": { "front": { "IPAddress": "10.9.0.1", "GlobalIPv6Address": "fd00:9::1" } } },
    });
    container.as_object_mut().expect("an object").extend(fields.as_object().expect("an object").clone());
    let nets = ["10.9.0.0/16", "fd00:9::/64"].map(|net| net.parse().expect("a network")).into();
    let listed = vec![serde_json::from_value(container).expect("a container")];
    services(listed, &HostNetworks { nets, ..host_networks() }, &BTreeSet::new()).0.remove(0)
}

#[test]
fn paused_and_unhealthy_containers_are_out_of_rotation() {
    for (fields, cause) in [
        (json!({ "Status": "Up 5 seconds (Paused)" }), Some(OutageCause::Paused)),
        (json!({ "State": "paused" }), Some(OutageCause::Paused)),
        (json!({ "Health": { "Status": "unhealthy" } }), Some(OutageCause::Unhealthy)),
        (json!({ "Health": { "Status": "starting" } }), Some(OutageCause::Starting)),
        (json!({ "Status": "Up 5 seconds (starting)" }), Some(OutageCause::Starting)),
        (json!({ "Health": { "Status": "healthy" }, "Status": "Up 5 seconds (healthy)" }), None),
        (json!({ "Health": null }), None),
    ] {
        let service = service_with(&fields);
        assert_eq!(service.is_running(), cause.is_none(), "{fields}");
        assert_eq!(service.outage.map(|outage| outage.cause), cause, "{fields}");
    }
}

#[test]
fn ipv6_is_used_when_there_is_no_ipv4_address() {
    assert_eq!(service_with(&json!({})).tasks[0].address.to_string(), "10.9.0.1");
    let networks = json!({ "front": { "IPAddress": "", "GlobalIPv6Address": "fd00:9::1" } });
    let service = service_with(&json!({ "NetworkSettings": { "Networks": networks } }));
    assert_eq!(service.tasks[0].address.to_string(), "fd00:9::1");
}

/// A container with the Compose labels of `shop_web` and with `labels`.
fn of_shop(id: &str, created: i64, status: &str, labels: &[(&str, &str)]) -> Listed {
    let compose = [("com.docker.compose.project", "shop"), ("com.docker.compose.service", "web")];
    let labels = compose.iter().chain(labels).copied().collect();
    Listed { created, ..listed(id, &labels, status, "10.9.0.1") }
}

const REPLICA: (&str, &str) = ("com.docker.compose.config-hash", "1");
const HOST: (&str, &str) = ("roo.host", "a.example");

/// Each service as `name=ids`, with `!` if it has a guard.
fn summary(listed: Vec<Listed>) -> String {
    let line = |service: &Service| {
        let ids: String = service.tasks.iter().map(|task| task.id.as_str()).collect();
        format!(
            "{}={ids}{}",
            service.name,
            if service.routes.iter().any(|route| route.is_guarded()) { "!" } else { "" }
        )
    };
    services(listed, &host_networks(), &BTreeSet::new()).0.iter().map(line).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_container_that_inherits_compose_labels_is_no_replica() {
    let (other, version) = (("roo.host", "b.example"), ("com.docker.compose.version", "2"));
    for id in ["1", "9"] {
        let beside =
            |labels: &[_]| summary(vec![of_shop("5", 1, "Up", &[REPLICA, HOST]), of_shop(id, 2, "Up", labels)]);
        assert_eq!(beside(&[]), "shop_web=5");
        assert_eq!(beside(&[("roo.enable", "false")]), "shop_web=5");
        assert_eq!(beside(&[REPLICA]), "shop_web=5");
        assert_eq!(beside(&[other]), format!("name-{id}={id} shop_web=5"));
    }
    assert_eq!(summary(vec![of_shop("1", 1, "Up", &[version, other])]), "name-1=1");
}

#[test]
fn only_replicas_with_the_labels_of_the_newest_ready_one_get_requests() {
    let guard = ("roo.clients.allow", "10.0.0.0/8");
    for (old, new, status, expected) in [
        (HOST, guard, "Up", "shop_web=2!"),
        (guard, HOST, "Up", "shop_web=2"),
        (HOST, guard, "Up (health: starting)", "shop_web=13"),
        (guard, HOST, "Up (unhealthy)", "shop_web=13!"),
        (HOST, ("org.opencontainers.image.version", "2"), "Up", "shop_web=123"),
    ] {
        let old = |id| of_shop(id, 1, "Up", &[REPLICA, HOST, old]);
        assert_eq!(summary(vec![old("1"), of_shop("2", 2, status, &[REPLICA, HOST, new]), old("3")]), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn requests_wait_while_a_container_stops_or_starts_but_not_while_it_is_unhealthy() {
    // The container's status, whether it was told to end, and: awaited, yields its routes, tasks.
    for (status, is_signalled, expected) in [
        ("Up (health: starting)", false, (true, false, 0)),
        ("Up", true, (true, true, 1)),
        ("Up (unhealthy)", true, (true, true, 0)),
        ("Up (unhealthy)", false, (false, true, 0)),
    ] {
        let mut exited = ExitedServices::default();
        let publisher = watch::Sender::default();
        publish(&publisher, vec![of_shop("1", 1, "Up", &[HOST])], &host_networks(), &BTreeSet::new(), &mut exited);
        let host_networks =
            HostNetworks { signalled: is_signalled.then(|| "1".to_owned()).into_iter().collect(), ..host_networks() };
        for _ in 0..2 {
            publish(
                &publisher,
                vec![of_shop("1", 1, status, &[HOST])],
                &host_networks,
                &host_networks.signalled,
                &mut exited,
            );
            let service = publisher.borrow().services[0].clone();
            assert_eq!((service.awaited, service.is_down, service.tasks.len()), expected, "{status}");
            tokio::time::advance(COMES_BACK_WITHIN * 2).await;
        }
    }
}
