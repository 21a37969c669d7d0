//! Translates middlewares. One that may restrict access and cannot be translated closes its router.

use roo_route::ShellWord;
use serde_json::json;

use super::declared::{All, Label, Options, duration};
use super::effects::{Effects, PathStep};
use super::{errors, headers, pattern};

/// The middlewares of one router, with those of its chains.
const MIDDLEWARES_MAX: usize = 64;

/// Applies the middlewares that `label` lists.
pub(super) fn apply(all: &All<'_>, label: &str, names: &[&str], effects: &mut Effects) {
    let mut pending: Vec<&str> = names.iter().rev().copied().collect();
    let mut count = 0;
    while let Some(written) = pending.pop().filter(|_| !effects.always_redirects()) {
        count += 1;
        if count > MIDDLEWARES_MAX {
            return effects.close(label, "has more than 64 middlewares, or a chain that contains itself");
        }

        let (name, provider) = all.reference(written);
        if all.is_file() && (provider.is_some() || all.find(&name, |declared| &declared.middlewares).is_empty()) {
            effects
                .close(label, &format!("names the middleware '{written}', which is not in the files: define it there"));
            continue;
        }
        if provider.is_some() {
            effects.append("policies", &name);
            continue;
        }

        match &all.find(&name, |declared| &declared.middlewares)[..] {
            [] => effects.close(
                label,
                &format!(
                    "names the middleware '{written}', which no service defines: deploy the service that has its labels"
                ),
            ),
            [(first, options), others @ ..] => match others.iter().find(|(_, other)| !other.has_values_of(options)) {
                Some((other, _)) => effects.close(
                    label,
                    &format!(
                        "names the middleware '{written}', which {} and {} define differently: rename one",
                        first.name(),
                        other.name()
                    ),
                ),
                None => pending.extend(one(all, &name, options, effects).into_iter().rev()),
            },
        }
    }
}

/// Applies one middleware. Returns the members if it is a chain.
fn one<'a>(all: &All<'a>, name: &str, declared: &Options<'a>, effects: &mut Effects) -> Vec<&'a str> {
    if effects.charge_budget(declared).is_none() {
        return Vec::new();
    }

    let label = declared.any_label();
    let kind = declared.0.keys().next().and_then(|option| option.split('.').next()).unwrap_or_default();
    let mut options = options_of_kind(declared, kind, effects);

    let mut members = Vec::new();
    let is_complete = match kind {
        "chain" => {
            members = options.list("middlewares");
            !members.is_empty()
        }
        "basicauth" => basic_auth(&mut options, effects),
        "forwardauth" => forward_auth(&mut options, effects),
        "ipallowlist" | "ipwhitelist" => {
            effects.ignore(options.take("rejectstatuscode"));
            set_once(effects, "clients.allow", &options.list("sourcerange").join(", "))
        }
        "headers" => headers::apply(&mut options, effects),
        "redirectscheme" => redirect_scheme(&mut options, effects),
        "redirectregex" => redirect_regex(&mut options, effects),
        "stripprefix" | "stripprefixregex" | "addprefix" | "replacepath" | "replacepathregex" => {
            path_step(kind, &mut options).map(|step| effects.steps.push(step)).is_some()
        }
        "ratelimit" => rate_limit(&mut options, effects),
        "inflightreq" | "buffering" | "compress" | "errors" | "retry" | "circuitbreaker" | "contenttype"
        | "grpcweb" => {
            harmless(all, kind, &mut options, effects);
            effects.ignore(std::mem::take(&mut options).0.into_values());
            true
        }
        _ => {
            effects.close(label, &unsupported_reason(all, name, kind, &options));
            return members;
        }
    };

    if !is_complete && options.0.is_empty() {
        effects.close(label, "lacks a required value, or is the router's second middleware of this type: correct it");
    }
    effects.close_for(&options);
    members
}

/// The options of the middleware's type, without that prefix. An option of another type closes the router.
fn options_of_kind<'a>(declared: &Options<'a>, kind: &str, effects: &mut Effects) -> Options<'a> {
    let mut options = Options::default();
    for (option, found) in &declared.0 {
        match option.split_once('.').unwrap_or((option, "")) {
            (own, option) if own == kind => drop(options.0.insert(option.to_owned(), *found)),
            _ => effects.close(found.name, "gives its middleware a second type: define two middlewares"),
        }
    }
    options
}

/// Why a middleware of an unsupported type closes its router, and what replaces it.
fn unsupported_reason(all: &All<'_>, name: &str, kind: &str, options: &Options<'_>) -> String {
    if kind == "plugin" && options.0.keys().all(|option| option.starts_with("sablier")) {
        let advice = "remove it, and set roo.scale=0..1 on the service to stop it when idle and wake it on a request";
        return format!("is Sablier's plugin, which Roo replaces: {advice}");
    }

    let advice = match all.is_file() {
        true => "remove it from the files, and add a Roo policy of that name",
        false => "replace it with a Roo policy, named as `name@file`",
    };
    let command = oidc_command(name, options).filter(|_| kind == "plugin").unwrap_or_default();
    format!("is a middleware that Roo does not support, and may restrict access: {advice}{command}")
}

/// The command for the policy that replaces an OpenID Connect plugin. The plugins differ in how they name their options.
fn oidc_command(name: &str, options: &Options<'_>) -> Option<String> {
    let find = |ends: &[&str]| {
        let is_it = |option: &str| ends.iter().any(|end| option.replace(['.', '_', '-'], "").ends_with(end));
        options.0.iter().find(|(option, _)| is_it(option)).map(|(_, label)| label.value)
    };
    let keycloak = || Some(format!("{}/realms/{}", find(&["keycloakurl"])?.trim_end_matches('/'), find(&["realm"])?));
    let issuer = find(&["providerurl", "issuer", "issuerurl"]).map(str::to_owned).or_else(keycloak)?;
    let [name, issuer, client] = [name, &issuer, find(&["clientid"])?].map(ShellWord);
    Some(format!(
        ": `roo policy add {name} --oidc-issuer {issuer} --oidc-client-id {client} --oidc-client-secret SECRET \
         --oidc-allow-groups GROUP`, with the users that the plugin admits"
    ))
}

/// `false` if the value is empty, or if the router has another one: Roo cannot require both.
fn set_once(effects: &mut Effects, name: &str, value: &str) -> bool {
    !value.is_empty() && effects.fields.entry(name.to_owned()).or_insert_with(|| value.to_owned()) == value
}

fn basic_auth(options: &mut Options<'_>, effects: &mut Effects) -> bool {
    if let Some(file) = options.take("usersfile") {
        let advice =
            "list the users in `users`, or convert the middleware with `roo apply --from traefik` where the file is";
        effects.close(file.name, &format!("is '{}', which Roo cannot read: {advice}", file.value));
        options.0.clear();
        return true;
    }
    effects.copy(options, "realm", "auth.realm");
    if options.flag("removeheader") == Some(true) {
        effects.append("headers.request.remove", "Authorization");
    }
    let users = options.list("users").into_iter().flat_map(roo_route::policy::password_entries);
    set_once(effects, "auth.basic", &Vec::from_iter(users).join(","))
}

fn forward_auth(options: &mut Options<'_>, effects: &mut Effects) -> bool {
    let address = options.text("address").unwrap_or_default();
    if effects.fields.get("auth.forward").is_some_and(|earlier| earlier != address) {
        let mut earlier = json!({ "url": effects.fields.remove("auth.forward") });
        if let Some(headers) = effects.fields.remove("auth.forward.copy-headers") {
            earlier["copy_headers"] = json!(headers);
        }
        effects.auth_services.push(earlier);
    }
    for header in options.list("authresponseheaders") {
        effects.append("auth.forward.copy-headers", header);
    }
    // Roo always writes the X-Forwarded-* headers itself, limits the response and passes `Location` on.
    options.discard(&["trustforwardheader", "maxresponsebodysize", "preservelocationheader"]);
    for prefix in ["tls.", "authrequestheaders", "addauthcookiestoresponse"] {
        effects.ignore(options.take_all(prefix).into_iter().map(|(_, label)| label));
    }
    set_once(effects, "auth.forward", address)
}

/// Traefik answers 301 or 302 to `GET` and 308 or 307 to other methods. The latter are right for all.
pub(super) fn redirect_status(is_permanent: bool) -> u16 {
    if is_permanent { 308 } else { 307 }
}

fn redirect_scheme(options: &mut Options<'_>, effects: &mut Effects) -> bool {
    let status = redirect_status(options.flag("permanent") == Some(true));
    let (scheme, port) = (options.text("scheme").map(str::to_ascii_lowercase), options.text("port"));
    let Some(scheme) = scheme else { return false };
    let port = port.filter(|port| !matches!((scheme.as_str(), *port), ("https", "443") | ("http", "80")));
    let port = port.map(|port| format!(":{port}")).unwrap_or_default();
    effects.redirect_scheme(scheme != "http", &format!("{scheme}://{{host}}{port}{{path}}"), status);
    true
}

fn redirect_regex(options: &mut Options<'_>, effects: &mut Effects) -> bool {
    let status = redirect_status(options.flag("permanent") == Some(true));
    let (Some(regex), Some(replacement)) = (options.text("regex"), options.text("replacement")) else { return false };
    // In Roo only the route, or a group with the whole origin, may choose the scheme.
    let own_scheme = |rest| format!("{}://{rest}", if effects.is_plain { "http" } else { "https" });
    let with_scheme = ["$1://", "${1}://"].iter().find_map(|group| replacement.strip_prefix(group)).map(own_scheme);
    let (from, to) = pattern::whole_url(regex, with_scheme.as_deref().unwrap_or(replacement));
    effects.redirects.push(json!({ "from": from, "to": to, "status": status }));
    true
}

fn path_step(kind: &str, options: &mut Options<'_>) -> Option<PathStep> {
    // For Traefik a `?` is part of the path.
    let rewrite = |from: &str, to: &str| Some(PathStep::Rewrite { from: from.to_owned(), to: to.replace('?', "%3F") });
    let literal = |text: &str| text.replace('$', "$$");
    match kind {
        "stripprefix" => {
            options.flag("forceslash");
            let prefixes: Vec<String> = options.list("prefixes").into_iter().map(str::to_owned).collect();
            (!prefixes.is_empty()).then_some(PathStep::Strip(prefixes))
        }
        "stripprefixregex" => {
            let regexes = Some(options.list("regex").join("|")).filter(|regexes| !regexes.is_empty())?;
            rewrite(&format!("^(?:{regexes})/?"), "/")
        }
        "addprefix" => rewrite("^", &literal(options.text("prefix")?)),
        "replacepath" => rewrite("^.*$", &literal(options.text("path")?)),
        _ => rewrite(options.text("regex")?, options.text("replacement").unwrap_or_default()),
    }
}

const ADDRESS_SOURCE: &str = "is ignored: Roo takes the client's address from the proxies in --trusted-proxies";

fn rate_limit(options: &mut Options<'_>, effects: &mut Effects) -> bool {
    let average = options.text("average").unwrap_or("0");
    let period = duration(options.text("period").unwrap_or("1s"));
    let burst = options.text("burst").filter(|burst| *burst != "0").unwrap_or("1");
    let mut limit = json!({ "rate": format!("{average}/{period}"), "burst": burst });
    if let Some(header) = options.text("sourcecriterion.requestheadername") {
        limit["by"] = json!(format!("header:{header}"));
    }
    if options.flag("sourcecriterion.requesthost") == Some(true) {
        limit["by"] = json!("route");
    }
    if !options.take_all("redis.").is_empty() {
        limit["scope"] = json!("cluster");
    }
    for (_, label) in options.take_all("sourcecriterion.ipstrategy") {
        effects.warn(label.name, ADDRESS_SOURCE);
    }
    effects.limits.extend((average != "0").then_some(limit));
    true
}

/// The label for the limit of an `inFlightReq`. `None` if it counts by a header: one limit for all values would refuse
/// requests that Traefik serves.
fn in_flight_label(options: &mut Options<'_>, effects: &mut Effects) -> Option<&'static str> {
    // That is the default.
    options.flag("sourcecriterion.requesthost");
    if let Some(header) = options.take("sourcecriterion.requestheadername") {
        effects.warn(header.name, "is not supported, so the limit is left out: count by `ipStrategy` instead");
        return None;
    }

    let strategy = options.take_all("sourcecriterion.ipstrategy");
    for (_, label) in strategy.iter().filter(|(_, label)| !matches!(label.value, "" | "0" | "true")) {
        effects.warn(label.name, ADDRESS_SOURCE);
    }
    Some(if strategy.is_empty() { "limit.in-flight" } else { "max-in-flight-per-client" })
}

/// Sets the label `name`, unless an earlier middleware has a lower limit: a request must pass both. 0 is no limit.
fn lower_limit(effects: &mut Effects, name: &str, limit: Option<Label<'_>>) {
    let Some(limit) = limit.filter(|limit| limit.value != "0") else { return };
    // An invalid number counts as the lowest, so that the label's own check reports it.
    let number = |text: &str| text.parse::<u64>().ok();
    if effects.fields.get(name).is_none_or(|earlier| number(limit.value) < number(earlier)) {
        effects.set(name, limit.value);
    }
}

/// The middlewares whose absence admits nobody.
fn harmless(all: &All<'_>, kind: &str, options: &mut Options<'_>, effects: &mut Effects) {
    match kind {
        "inflightreq" => {
            let amount = options.take("amount");
            if let Some(name) = in_flight_label(options, effects) {
                lower_limit(effects, name, amount);
            }
        }
        "buffering" => {
            lower_limit(effects, "limit.body", options.take("maxrequestbodybytes"));
            // Roo streams bodies.
            options.discard(&["memrequestbodybytes", "memresponsebodybytes"]);
        }
        "compress" if options.flag("") != Some(false) => effects.set("compress", true),
        "errors" => errors::apply(all, options, effects),
        // Roo retries by itself.
        "retry" => options.discard(&["", "attempts", "initialinterval"]),
        // Roo never guesses a content type.
        "contenttype" => options.discard(&["", "autodetect"]),
        _ => {}
    }
}
