//! Traefik's services: where the requests of a router go.

use std::collections::BTreeSet;

use super::declared::{All, Declared, Label, Options, duration};
use super::effects::Effects;
use super::{servers, transports};
use crate::snapshot::Exposed;

const HEADERS: &str = "healthcheck.headers.";
/// What Traefik's `noop@internal` answers.
const NOOP_STATUS: u16 = 418;

/// Applies the service that a router of `owner` names, or else the only one of `owner`. `rule` is the router's label to report.
pub(super) fn apply<'a>(
    all: &All<'a>,
    owner: &Declared<'a>,
    named: Option<Label<'_>>,
    rule: &str,
    effects: &mut Effects,
) {
    if effects.always_redirects() {
        return effects.set("to", "none");
    }

    let none = Options::default();
    let Some(named) = named else {
        match owner.services.values().collect::<Vec<_>>()[..] {
            _ if owner.is_file => effects.close(rule, "belongs to a router without `service`: name one"),
            [] => load_balancer(owner, &none, effects),
            [only] => load_balancer(owner, only, effects),
            _ => effects.close(rule, "belongs to a router without `service`, and there are several services: name one"),
        }
        return;
    };

    let (name, provider) = all.reference(named.value);
    match provider.as_deref() {
        Some("internal") if name == "noop" && !effects.redirects.is_empty() => effects.set("to", "none"),
        Some("internal") if name == "noop" => {
            effects.set("to", "none");
            effects.set("respond.status", NOOP_STATUS);
            effects.is_internal = true;
        }
        Some("internal") => {
            let message = format!("is '{}', a part of Traefik itself, so the router is closed", named.value);
            effects.warn(named.name, &message);
            effects.closed.get_or_insert_with(|| format!("{} is a part of Traefik", named.name));
            effects.is_internal = true;
        }
        _ if owner.is_file => match owner.services.get(&name).filter(|_| provider.is_none()) {
            Some(options) => servers::apply(all, owner, options, effects),
            None => {
                let advice = "define it there, with the URLs of its servers";
                effects.close(named.name, &format!("is '{}', which is not in the files: {advice}", named.value));
            }
        },
        Some(_) => {
            let advice = "add a route with `roo route add`, and remove the router";
            effects.close(named.name, &format!("is '{}', which is not defined in labels: {advice}", named.value));
        }
        None => match owner.services.get(&name).map(|own| (owner, own)).or_else(|| find(all, &name)) {
            Some((backend, options)) => load_balancer(backend, options, effects),
            None if owner.services.is_empty() && is_default_name(&name, owner.name()) => {
                load_balancer(owner, &none, effects)
            }
            None => {
                effects.close(named.name, &format!("is '{}', which no service defines: correct the name", named.value))
            }
        },
    }
}

fn find<'s, 'a>(all: &'s All<'a>, name: &str) -> Option<(&'s Declared<'a>, &'s Options<'a>)> {
    all.find(name, |declared| &declared.services).into_iter().next()
}

/// The URL of a Traefik service with a port, without a final slash.
pub(super) fn url_of(all: &All<'_>, written: &str) -> Option<String> {
    let (name, provider) = all.reference(written);
    let (backend, options) = find(all, &name).filter(|_| provider.is_none())?;
    let text = |option: &str| options.0.get(option).map(|label| label.value).filter(|value| !value.is_empty());
    if backend.is_file {
        return text("loadbalancer.servers[0].url").map(|url| servers::without_path(url).to_owned());
    }
    let scheme = text("loadbalancer.server.scheme").unwrap_or("http");
    Some(format!("{scheme}://tasks.{}:{}", backend.name(), text("loadbalancer.server.port")?))
}

/// Traefik names an undeclared service `stack-web` on Swarm and `web-project` under Compose.
pub(super) fn is_default_name(name: &str, service: &str) -> bool {
    let words = |text: &str| text.split(['-', '_', '.']).map(str::to_ascii_lowercase).collect::<BTreeSet<_>>();
    let (name, service) = (words(name), words(service));
    name.is_subset(&service) || service.is_subset(&name)
}

/// Traefik's default for a service without a port.
pub(super) fn lowest_port(backend: &Declared<'_>) -> Option<String> {
    match &backend.description.ports.exposed {
        Exposed::Ports(ports) => ports.first().map(u16::to_string),
        _ => None,
    }
}

pub(super) fn load_balancer(backend: &Declared<'_>, declared: &Options<'_>, effects: &mut Effects) {
    if effects.charge_budget(declared).is_none() {
        return;
    }
    let (mut others, mut options) = (declared.clone(), Options::default());
    for (option, label) in others.take_all("loadbalancer.") {
        options.0.insert(option.trim_start_matches("loadbalancer.").to_owned(), label);
    }
    effects.close_for(&others);
    let address = match backend.is_file {
        true => servers::destinations(declared.any_label(), &mut options, effects),
        false => own_tasks(backend, &mut options, effects),
    };
    if options.flag("passhostheader") == Some(false) {
        effects.fields.entry("headers.request.set.Host".to_owned()).or_insert(address);
    }
    sticky(&mut options, effects);
    health_check(&mut options, effects);
    transports::apply(&backend.transports, options.take("serverstransport"), effects);
    // Roo flushes every piece of a response.
    options.discard(&["responseforwarding", "responseforwarding.flushinterval"]);
    effects.ignore(options.0.into_values());
}

/// Sets the destination of a Docker service, and returns its `host:port`.
fn own_tasks(backend: &Declared<'_>, options: &mut Options<'_>, effects: &mut Effects) -> String {
    let port = options.text("server.port").map(str::to_owned).or_else(|| lowest_port(backend));
    let scheme = options.text("server.scheme").filter(|scheme| *scheme != "http");
    let address = format!("tasks.{}:{}", backend.name(), port.as_deref().unwrap_or("80"));
    if let Some(url) = options.text("server.url") {
        effects.set("to", url);
    } else if backend.name() == effects.service {
        effects.fields.extend(port.map(|port| ("port".to_owned(), port)));
        effects.fields.extend(scheme.map(|scheme| ("scheme".to_owned(), scheme.to_owned())));
    } else {
        effects.set("to", format!("{}://{address}", scheme.unwrap_or("http")));
    }
    address
}

fn sticky(options: &mut Options<'_>, effects: &mut Effects) {
    let switches = [options.flag("sticky"), options.flag("sticky.cookie")];
    let has_attributes = options.0.keys().any(|option| option.starts_with("sticky.cookie."));
    if switches.contains(&Some(false)) || !(switches.contains(&Some(true)) || has_attributes) {
        options.take_all("sticky.cookie.");
        return;
    }

    effects.set("sticky", true);
    effects.copy(options, "sticky.cookie.name", "sticky.cookie");
    if let Some(seconds) = options.text("sticky.cookie.maxage").filter(|seconds| !seconds.starts_with(['0', '-'])) {
        effects.set("sticky.max-age", format!("{seconds}s"));
    }

    // Traefik takes any other value as its default, which browsers treat as Roo's `lax`.
    let same_site = options.text("sticky.cookie.samesite").map(str::to_ascii_lowercase);
    if let Some(mode) = same_site.filter(|mode| matches!(mode.as_str(), "none" | "strict")) {
        effects.set("sticky.same-site", mode);
    }

    // Roo's cookie always has `HttpOnly` and `Path=/`, and over HTTPS `Secure`.
    options.discard(&["sticky.cookie.httponly", "sticky.cookie.secure"]);
    options.0.retain(|option, label| (option.as_str(), label.value) != ("sticky.cookie.path", "/"));
}

fn health_check(options: &mut Options<'_>, effects: &mut Effects) {
    if options.text("healthcheck.mode") == Some("grpc") {
        options.take("healthcheck.path");
        effects.set("health.grpc", true);
    } else if let Some(path) = options.text("healthcheck.path") {
        effects.set("health.path", format!("/{}", path.trim_start_matches('/')));
        effects.copy(options, "healthcheck.status", "health.status");
    } else {
        return;
    }
    // Traefik's default, and it acts on every single result.
    for (name, value) in [("health.interval", "30s"), ("health.rise", "1"), ("health.fall", "1")] {
        effects.set(name, value);
    }
    for name in ["interval", "timeout"] {
        let value = options.text(&format!("healthcheck.{name}"));
        effects.fields.extend(value.map(|value| (format!("health.{name}"), duration(value))));
    }
    for (option, label) in options.take_all(HEADERS).into_iter().filter(|(_, label)| !label.value.is_empty()) {
        match label.end(&option, HEADERS) {
            name if name.eq_ignore_ascii_case("host") => effects.set("health.host", label.value),
            name => effects.set(&format!("health.headers.{name}"), label.value),
        }
    }
    effects.copy(options, "healthcheck.port", "health.port");
    effects.copy(options, "healthcheck.hostname", "health.host");
}
