//! nginx and Traefik with the routes of [`super::rules`]. Neither verifies a JWT in its free edition.

use std::net::SocketAddr;

use anyhow::Result;
use serde_json::{Map, json};

use super::rules::{ALLOWED_CLIENTS, BASIC_HOST, RATE, REQUEST_HEADER, RESPONSE_HEADER, RULES_HOST, USER, prefixes};
use crate::contest::Proxy;
use crate::peers::Peer;
use crate::proxy::HOST;
use crate::support::context::Context;
use crate::{nginx, ports, traefik};

pub fn nginx(context: &Context, service: SocketAddr) -> Result<Proxy> {
    let ([address], users) = (ports::free()?, context.path("htpasswd"));
    std::fs::write(&users, format!("{USER}\n"))?;
    let (users, pass) = (users.display(), nginx::PROXY_PASS);
    let allow = ALLOWED_CLIENTS.map(|network| format!("allow {network};")).join(" ");
    let policies = format!(
        "{allow} deny all;
         limit_req zone=clients burst={RATE} nodelay;
         proxy_set_header {} {};
         proxy_hide_header {response};
         add_header {response} {} always;",
        REQUEST_HEADER.0,
        REQUEST_HEADER.1,
        RESPONSE_HEADER.1,
        response = RESPONSE_HEADER.0,
    );
    let rules: Vec<String> = prefixes().map(|prefix| format!("location {prefix} {{ {pass} {policies} }}")).collect();
    let config = format!(
        "{upstream}
         limit_req_zone $binary_remote_addr zone=clients:1m rate={RATE}r/s;
         server {{ listen {address}; server_name {HOST}; location / {{ {pass} }} }}
         server {{ listen {address}; server_name {RULES_HOST}; {rules} }}
         server {{
           listen {address};
           server_name {BASIC_HOST};
           location / {{ {pass} auth_basic shop; auth_basic_user_file {users}; }}
         }}",
        upstream = nginx::upstream(service),
        rules = rules.join("\n"),
    );
    Ok(Proxy { name: Peer::Nginx.name(), server: nginx::spawn(Peer::Nginx, context, &config)?, address })
}

pub fn traefik(context: &Context, service: SocketAddr) -> Result<Proxy> {
    let router = |rule: String, middlewares: &[&str]| {
        let mut router = json!({ "rule": rule, "service": "service" });
        if !middlewares.is_empty() {
            router["middlewares"] = json!(middlewares);
        }
        router
    };
    let mut routers = Map::new();
    routers.insert("bare".to_owned(), router(format!("Host(`{HOST}`)"), &[]));
    routers.insert("basic".to_owned(), router(format!("Host(`{BASIC_HOST}`)"), &["basic"]));
    for prefix in prefixes() {
        let rule = format!("Host(`{RULES_HOST}`) && PathPrefix(`{prefix}`)");
        routers.insert(prefix.replace('/', ""), router(rule, &["clients", "limit", "headers"]));
    }
    let config = json!({ "http": {
        "routers": routers,
        "services": traefik::services(service),
        "middlewares": {
            "basic": { "basicAuth": { "users": [USER] } },
            "clients": { "ipAllowList": { "sourceRange": ALLOWED_CLIENTS } },
            "limit": { "rateLimit": { "average": RATE, "burst": RATE } },
            "headers": { "headers": {
                "customRequestHeaders": { (REQUEST_HEADER.0): REQUEST_HEADER.1 },
                "customResponseHeaders": { (RESPONSE_HEADER.0): RESPONSE_HEADER.1 },
            } },
        },
    } });
    let [address] = ports::free()?;
    let server = traefik::spawn(context, &config, &[format!("--entryPoints.web.address={address}")])?;
    Ok(Proxy { name: "Traefik", server, address })
}
