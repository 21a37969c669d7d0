//! Converts Caddy's JSON. A field, a matcher or a handler that is not known closes the requests that reach it.

mod files;
mod handlers;
mod matchers;
mod placeholders;
mod proxy;
mod routes;

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::{Value, json};

use self::routes::State;
use super::output::{self, Origin, Sites};
use super::rule::{self, Outcome};
use super::{Context, Import, ImportFiles, ImportOptions, is_listed, items, members, quoted, text, texts};

const SERVER_FIELDS: &str = "listen routes named_routes errors tls_connection_policies automatic_https logs metrics \
    protocols listen_protocols read_* write_timeout idle_timeout keepalive_* max_header_bytes enable_full_duplex \
    strict_sni_host trusted_proxies* client_ip_headers listener_wrappers allow_0rtt";

/// Converts what `caddy adapt` prints. Messages name the file at `path`, and lines of its `source`: a Caddyfile or JSON.
///
/// # Errors
/// If there is no HTTP server, or a limit is exceeded.
pub fn convert_caddy(
    config: &Value,
    path: &Path,
    source: &str,
    files: &dyn ImportFiles,
    options: &ImportOptions,
) -> Result<Import, String> {
    let (context, http, file) = (Context::new(files, options), &config["apps"]["http"], path.to_string_lossy());
    if members(&http["servers"]).next().is_none() {
        return Err(format!("{file} has no HTTP server; give a Caddyfile with a site, or the output of `caddy adapt`"));
    }
    for (app, _) in
        members(&config["apps"]).filter(|(app, _)| !is_listed("http tls pki events", app) && !context.ignores(app))
    {
        context.error(format!("{file}: the app {} is not converted; leave it out with --ignore", quoted(app)));
    }
    let (mut sites, mut nameless, given) = (Sites::new(), Vec::new(), output::given_hosts(&context)?);
    let lines: Vec<_> = source.lines().map(str::trim).collect();
    for (_, server) in members(&http["servers"]) {
        let mut hosts = hosts(&context, &file, server)?;
        if items(&server["routes"]).iter().any(|route| matchers::own_hosts(route).next().is_none()) {
            hosts.extend(given.iter().cloned());
            nameless.extend(texts(&server["listen"]).take(usize::from(given.is_empty())));
        }
        for (listen, host) in texts(&server["listen"]).flat_map(|listen| hosts.iter().map(move |host| (listen, host))) {
            context.spend(20 + lines.len() / 64)?;
            let (address, port) = listen.rsplit_once(':').unwrap_or_default();
            let Ok(port @ 1..) = port.parse() else {
                context.error(format!("{file}: the listener {} is left out; write one TCP port", quoted(listen)));
                continue;
            };
            let origin = origin(http, server, host, port);
            let find = |word: &str| lines.iter().position(|line| !line.starts_with('#') && has_word(line, word));
            let line = find(host).or_else(|| find(&port.to_string())).unwrap_or(0);
            let site = Site { context: &context, server, origin: &origin, file: &file, lines: &lines, line };
            if matches!(address.rsplit('/').next(), Some("" | "0.0.0.0" | "[::]")) {
                let rules = rule::or_closed(site.convert());
                sites.insert(origin, rules);
            } else {
                let fix = "remove it, and match `remote_ip` if the site is private";
                let fault = site.fault(
                    "bind",
                    format!("is only for {}, but Roo serves a port on all addresses; {fix}", quoted(listen)),
                );
                sites.entry(origin).or_insert_with(|| rule::or_closed(Err(fault)));
            }
        }
    }
    for listen in nameless {
        let fault = format!(
            "{file}: the site {} has no host name, and is left out; give its names with --host",
            quoted(listen)
        );
        if sites.is_empty() { context.error(fault) } else { context.warn(fault) }
    }
    output::write(&context, &sites, http.to_string().contains(r#""protocol":"fastcgi""#))
}

fn has_word(line: &str, word: &str) -> bool {
    line.contains(word) && line.split([' ', '\t', ',', '"', ':', '/', '{', '}']).any(|own| own == word)
}

/// The hosts of the server's sites, and those that a matcher or a TLS policy picks out of a site.
fn hosts(context: &Context<'_>, file: &str, server: &Value) -> Result<BTreeSet<String>, String> {
    let mut hosts = BTreeSet::new();
    for route in items(&server["routes"]) {
        let own: Vec<_> = matchers::own_hosts(route).collect();
        let (mut names, mut open, mut invoked) = (own.clone(), vec![&route["handle"]], BTreeSet::new());
        open.extend(items(&route["match"]).iter().map(|set| &set["not"]));
        while let Some(value) = open.pop() {
            let is_inside =
                |name: &&str| own.is_empty() || own.iter().any(|site| matchers::covers(site, name) == Some(true));
            names.extend(texts(&value["host"]).filter(is_inside));
            open.extend(items(value).iter().chain(members(value).map(|(_, member)| member)));
            if value["handler"] == "invoke" && invoked.insert(text(&value["name"])) {
                open.push(&server["named_routes"][text(&value["name"])]);
            }
            context.spend(usize::from(!invoked.is_empty()))?;
        }
        for name in names {
            match output::host(name) {
                Some(host) => hosts.extend([host]),
                None => context.error(format!("{file}: the site {} is left out; write a name or *.name", quoted(name))),
            }
        }
    }
    let policies = items(&server["tls_connection_policies"]);
    for name in policies.iter().flat_map(|policy| texts(&policy["match"]["sni"])).filter_map(output::host) {
        if hosts.contains(&format!("*.{}", name.split_once('.').unwrap_or_default().1)) {
            hosts.insert(name);
        }
    }
    Ok(hosts)
}

fn origin(http: &Value, server: &Value, host: &str, port: u16) -> Origin {
    let is_port = |name: &str, default: u64| http[name].as_u64().unwrap_or(default) == u64::from(port);
    let automatic = &server["automatic_https"];
    let has_certificate =
        |name: &str| automatic["disable"] != true && !texts(&automatic["skip"]).any(|own| own == name);
    let has_tls = || {
        server.get("tls_connection_policies").is_some()
            || items(&server["routes"]).iter().flat_map(matchers::own_hosts).any(has_certificate)
    };
    let (port, is_https) = match (is_port("http_port", 80), is_port("https_port", 443)) {
        (true, _) => (80, false),
        (_, true) => (443, true),
        _ => (port, has_tls()),
    };
    Origin { host: host.to_owned(), port, is_https }
}

/// One origin of a server.
struct Site<'a> {
    context: &'a Context<'a>,
    server: &'a Value,
    origin: &'a Origin,
    file: &'a str,
    lines: &'a [&'a str],
    /// The index of the first line with its name.
    line: usize,
}

impl Site<'_> {
    /// The JSON has no positions. This is the first line with `word` from the site's name on, or that of the name.
    fn place(&self, word: &str) -> String {
        let mut near = self.lines.iter().skip(self.line).take(300).take_while(|_| !word.is_empty());
        let offset = near.position(|line| !line.starts_with('#') && has_word(line, word));
        format!("{}: line {}", self.file, self.line + offset.unwrap_or(0) + 1)
    }

    /// A sentence about a directive.
    fn fault(&self, word: &str, rest: impl AsRef<str>) -> String {
        format!("{}: {} {}", self.place(word), quoted(word), rest.as_ref())
    }

    fn unsupported(&self, word: &str) -> Result<(), String> {
        if !self.context.ignores(word) {
            return Err(self.fault(word, "is not supported; remove it, or leave it out with --ignore"));
        }
        self.context.warn(self.fault(word, "is left out because of --ignore"));
        Ok(())
    }

    fn check_fields(&self, object: &Value, known: &str) -> Result<(), String> {
        for (name, value) in members(object).filter(|(_, value)| !value.is_null()) {
            let kind = match name {
                "max_size" if !value.is_u64() => "number of bytes",
                "routes" | "handle" | "hide" | "tls_connection_policies" if !value.is_array() => "list",
                _ => continue,
            };
            return Err(self.fault(name, format!("is not a {kind}; write one")));
        }
        let mut unknown =
            members(object).filter(|(name, _)| !is_listed(known, name) && !is_listed("handler @id", name));
        unknown.try_for_each(|(name, _)| self.unsupported(name))
    }

    fn convert(&self) -> Outcome {
        self.check_fields(self.server, SERVER_FIELDS)?;
        for wrapper in items(&self.server["listener_wrappers"]).iter().map(|wrapper| text(&wrapper["wrapper"])) {
            match wrapper {
                "tls" | "http_redirect" => {}
                "proxy_protocol" => self.context.warn("`proxy_protocol` is a setting of Roo's nodes".into()),
                _ => self.unsupported(wrapper)?,
            }
        }
        if self.server.get("trusted_proxies").is_some() {
            self.context.warn("each node needs --trusted-proxies in place of `trusted_proxies`".into());
        }
        if self.server.get("errors").is_some() {
            self.context.warn(format!("{}: `handle_errors` is left out; see `error_pages`", self.file));
        }
        let tls = self.client_tls()?;
        Ok(rule::edit(State::new(self).run()?, |mut document| {
            if !tls.is_null() {
                document["client_tls"] = tls.clone();
            }
            Ok(document)
        }))
    }

    fn client_tls(&self) -> Result<Value, String> {
        let (policies, mut tls) = (items(&self.server["tls_connection_policies"]), Value::Null);
        if policies.is_empty() || !self.origin.is_https {
            return Ok(tls);
        }
        let is_own = |policy: &&Value| {
            let names = &policy["match"]["sni"];
            names.is_null() || texts(names).any(|name| matchers::covers(name, &self.origin.host) != Some(false))
        };
        let policy =
            policies.iter().find(is_own).ok_or_else(|| self.fault("tls", "has no policy for this host; add one"))?;
        self.check_fields(&policy["match"], "sni")?;
        let known = "match certificate_selection cipher_suites curves alpn protocol_* default_sni fallback_sni client_authentication";
        self.check_fields(policy, known)?;
        if policy["protocol_min"] == "tls1.3" {
            tls["min_version"] = "1.3".into();
        }
        let Some(auth) = policy.get("client_authentication") else { return Ok(tls) };
        self.check_fields(auth, "mode ca trusted_ca_certs trusted_ca_certs_pem_files")?;
        let inline = texts(&auth["trusted_ca_certs"]).chain(texts(&auth["ca"]["trusted_ca_certs"]));
        let inline = inline.map(|der| Ok(format!("-----BEGIN CERTIFICATE-----\n{der}\n-----END CERTIFICATE-----")));
        let paths = texts(&auth["trusted_ca_certs_pem_files"]).chain(texts(&auth["ca"]["pem_files"]));
        let cas: Result<Vec<_>, _> = inline.chain(paths.map(|path| self.context.files.read(Path::new(path)))).collect();
        let cas = cas.map_err(|fault| self.fault("client_auth", format!("needs its file: {fault}")))?;
        if cas.is_empty() {
            return Err(self.fault("client_auth", "has no CA; give it a `trust_pool` with a file"));
        }
        tls["ca"] = cas.join("\n").into();
        tls["optional"] = json!(matches!(text(&auth["mode"]), "request" | "verify_if_given"));
        Ok(tls)
    }
}
