//! The services of Traefik's dynamic files, which list their servers.

use std::collections::BTreeSet;

use super::super::Protocol;
use super::declared::{All, Declared, Options};
use super::effects::Effects;
use super::upstream;

/// The largest weight of a destination.
const WEIGHT_MAX: f64 = 100.0;

/// Applies a service of the files.
pub(super) fn apply(all: &All<'_>, files: &Declared<'_>, service: &Options<'_>, effects: &mut Effects) {
    let label = service.any_label();
    let mut options = service.clone();
    let mut members = Vec::new();
    while let Some(name) = options.text(&format!("weighted.services[{}].name", members.len())) {
        members.push((name, weight(&mut options, &format!("weighted.services[{}]", members.len()))));
    }
    members
        .extend(options.text("mirroring.service").or_else(|| options.text("failover.service")).map(|name| (name, 1.0)));
    if members.is_empty() {
        return upstream::load_balancer(files, service, effects);
    }

    let fallback = options.take("failover.fallback");
    for prefix in ["weighted.sticky", "weighted.healthcheck", "mirroring.", "failover."] {
        effects.ignore(options.take_all(prefix).into_iter().map(|(_, label)| label));
    }
    effects.close_for(&options);

    let before = effects.fields.clone();
    let mut of_fallback = Effects { problems: Vec::new(), ..effects.clone() };
    let mut destinations = Vec::new();
    let mut common = None;
    for (written, share) in members {
        let (name, provider) = all.reference(written);
        let Some(member) = files.services.get(&name).filter(|_| provider.is_none()) else {
            return effects.close(
                label,
                &format!("belongs to a service with '{written}', which is not in the files: define it there"),
            );
        };

        effects.fields.clone_from(&before);
        upstream::load_balancer(files, member, effects);
        let list = effects.fields.remove("to").unwrap_or_default();
        let own: Vec<(&str, f64)> = super::super::items(&list).map(read_destination).collect();
        let total = own.iter().map(|(_, weight)| weight).sum::<f64>().max(1.0);
        destinations.extend(own.into_iter().map(|(url, weight)| (url.to_owned(), share * weight / total)));
        if *common.get_or_insert_with(|| effects.fields.clone()) != effects.fields {
            return effects
                .close(label, "belongs to a service whose members have different options: give them the same");
        }
    }

    set_destinations(label, &destinations, effects);

    let Some(fallback) = fallback else { return };
    let (name, provider) = all.reference(fallback.value);
    match files.services.get(&name).filter(|_| provider.is_none()) {
        Some(service) => {
            upstream::load_balancer(files, service, &mut of_fallback);
            set_standby(fallback.name, of_fallback, effects);
        }
        None => effects.warn(fallback.name, "is left out, since that service is not in the files: define it there"),
    }
}

/// Makes the servers of a failover's fallback the standby, if the settings of the main service suit them.
fn set_standby(label: &str, mut fallback: Effects, effects: &mut Effects) {
    let settings = |effects: &Effects, of_health: bool| {
        let mut fields = effects.fields.clone();
        fields.retain(|name, _| name != "to" && name.starts_with("health.") == of_health);
        fields
    };
    let is_usable = fallback.closed.is_none() && settings(&fallback, false) == settings(effects, false);
    let Some(servers) = fallback.fields.remove("to").filter(|_| is_usable) else {
        return effects.warn(label, "is left out: make it a load balancer with the same options as the main service");
    };

    let own_check = settings(&fallback, true);
    let main_check = settings(effects, true);
    if own_check.is_empty() && !main_check.is_empty() {
        effects.set("health.skip-standby", "true");
    } else if own_check != main_check {
        effects.warn(label, "gets the health check of the main service, and serves only while it passes that check");
    }
    effects.set("standby", servers);
    effects.problems.append(&mut fallback.problems);
}

/// Sets the destinations of a load balancer, and returns the `host:port` of its first server.
pub(super) fn destinations(label: &str, options: &mut Options<'_>, effects: &mut Effects) -> String {
    let mut servers = Vec::new();
    while let Some(url) = options.text(&format!("servers[{}].url", servers.len())) {
        let server = format!("servers[{}]", servers.len());
        let keeps_path = options.flag(&format!("{server}.preservepath")) == Some(true);
        servers.push(((if keeps_path { url } else { without_path(url) }).to_owned(), weight(options, &server)));
    }
    set_destinations(label, &servers, effects);
    let authority = |url: &str| without_path(url).rsplit('/').next().unwrap_or_default().to_owned();
    let authorities: BTreeSet<String> = servers.iter().map(|(url, _)| authority(url)).collect();
    if let Some(label) = options.0.get("passhostheader").filter(|label| label.value == "false" && authorities.len() > 1)
    {
        effects.warn(label.name, "sends the name of the first server to all servers");
    }
    servers.first().map(|(url, _)| authority(url)).unwrap_or_default()
}

/// Sets the destinations of a TCP or UDP service.
pub(super) fn addresses(protocol: Protocol, label: &str, options: &mut Options<'_>, effects: &mut Effects) {
    let mut servers = Vec::new();
    while let Some(address) = options.text(&format!("loadbalancer.servers[{}].address", servers.len())) {
        servers.push((format!("{}://{address}", protocol.as_str()), 1.0));
    }
    set_destinations(label, &servers, effects);
}

/// Traefik ignores the path in the URL of a server.
pub(super) fn without_path(url: &str) -> &str {
    let start = url.find("://").map_or(0, |end| end + 3);
    url[start..].find(['/', '?', '#']).map_or(url, |length| &url[..start + length])
}

/// An invalid weight stays in the options, as an unknown one.
fn weight(options: &mut Options<'_>, item: &str) -> f64 {
    let option = format!("{item}.weight");
    let Some(weight) = options.0.get(&option).and_then(|label| label.value.parse::<u32>().ok()) else { return 1.0 };
    options.0.remove(&option);
    f64::from(weight)
}

/// Reads what [`set_destinations`] writes.
fn read_destination(text: &str) -> (&str, f64) {
    text.split_once(' ').map_or((text, 1.0), |(url, weight)| (url, weight.parse().unwrap_or(1.0)))
}

fn set_destinations(label: &str, servers: &[(String, f64)], effects: &mut Effects) {
    let largest = servers.iter().map(|(_, weight)| *weight).fold(0.0, f64::max);
    if largest <= 0.0 {
        return effects.close(label, "belongs to a service without a server: list its `servers`");
    }
    let are_equal = servers.iter().all(|(_, weight)| *weight >= largest);
    let write = |(url, weight): &(String, f64)| match (are_equal, *weight > 0.0) {
        (true, _) => url.clone(),
        (false, true) => format!("{url} {}", (weight / largest * WEIGHT_MAX).round().max(1.0)),
        (false, false) => format!("{url} 0"),
    };
    effects.set("to", servers.iter().map(write).collect::<Vec<_>>().join(", "));
}
