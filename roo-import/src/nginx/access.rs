//! Client lists, passwords, client certificates and limits.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;

use ipnet::IpNet;
use serde_json::{Value, json};

use super::State;
use super::syntax::Directive;
use crate::condition::{Condition, NEVER};
use crate::rule::{self, Outcome};
use crate::{push, quoted, remove};

/// The limit of a route document.
const NETWORKS_MAX: usize = 2048;

/// `allow` and `deny`, without their order: a denied network wins.
#[derive(Default)]
struct AccessList {
    allowed: Vec<IpNet>,
    denied: Vec<IpNet>,
    /// Whether the list ends with `allow all` or with `deny all`.
    allows_rest: Option<bool>,
}

impl State<'_> {
    /// Applies the location's access restrictions, then its content handler.
    pub(super) fn check_access(mut self) -> Outcome {
        if self.is_subrequest {
            return self.content();
        }

        let AccessList { allowed, denied, allows_rest } = clients(&self.all(&["allow", "deny"]))?;
        let list = |networks: &[IpNet]| networks.iter().map(IpNet::to_string).collect::<Value>();
        let mut guards = self.limits()?;
        let mut password = self.password()?;
        if let Some(forward) = self.forward_auth()? {
            // A client that needs no login could send the headers that name the user.
            if let Some(any) = self.get("satisfy").filter(|it| it.has("any"))
                && (password.is_some() || forward.get("copy_headers").is_some())
            {
                return Err(
                    any.fault("is not supported with `auth_request` and a password or `auth_request_set`; remove it")
                );
            }
            password.get_or_insert_default()["forward"] = forward;
        }

        let mut without_password = NEVER;
        if password.is_some() && self.is("satisfy", "any") {
            let within = |all: &[IpNet]| if all.is_empty() { NEVER } else { Condition::Field("clients", list(all)) };
            let allowed = Condition::any([within(&allowed), (allows_rest == Some(true)).into()]);
            without_password = Condition::all([allowed, within(&denied).negated()]);
        } else {
            match allows_rest {
                Some(false) if allowed.is_empty() => return self.answer(rule::status(403)),
                Some(false) => guards["allow_clients"] = list(&allowed),
                _ => {}
            }
            if !denied.is_empty() {
                guards["deny_clients"] = list(&denied);
            }
        }

        self.context.spend(allowed.len() + denied.len())?;
        password.into_iter().for_each(|auth| guards["auth"] = auth);
        self.guards = guards;
        if without_password == NEVER {
            return self.guarded_content();
        }
        // A location that the content redirects to may ask these clients for a password.
        let open = |state: Self| Self { skips_auth: true, ..state }.guarded_content();
        self.branch(without_password, open, Self::guarded_content)
    }

    fn guarded_content(self) -> Outcome {
        let (location, guards) = (self.location(), self.enforced_guards());
        Ok(rule::edit(self.content()?, |document| rule::guarded(document, &guards).map_err(|it| location.fault(it))))
    }

    pub(super) fn enforced_guards(&self) -> Value {
        let mut guards = self.guards.clone();
        if self.skips_auth {
            remove(&mut guards, "auth");
        }
        guards
    }

    pub(super) fn read(&self, directive: &Directive) -> Result<String, String> {
        let text = self.context.files.read(Path::new(&self.constant(directive, 0)?));
        let text = text.map_err(|fault| {
            directive.fault(format!("needs its file: {fault}; run the import where it can be read"))
        })?;
        self.context.spend(text.len() / 64)?;
        Ok(text)
    }

    fn password(&self) -> Result<Option<Value>, String> {
        let Some(realm) = self.get("auth_basic").filter(|realm| realm.arg(0) != "off") else { return Ok(None) };
        let file =
            self.get("auth_basic_user_file").ok_or_else(|| realm.fault("has no users; add `auth_basic_user_file`"))?;
        let (text, mut seen) = (self.read(file)?, BTreeSet::new());
        let entries = roo_route::policy::password_lines(&text).filter_map(|line| line.split_once(':'));
        let users = entries.filter(|(user, _)| seen.insert(*user));
        let users: Vec<_> =
            users.map(|(user, rest)| format!("{user}:{}", rest.split(':').next().unwrap_or(rest))).collect();
        Ok(Some(json!({ "basic": users, "realm": self.constant(realm, 0)? })))
    }

    fn limits(&self) -> Result<Value, String> {
        let mut limits = json!({});
        let body = self.body_limit;
        let invalid = |it: &Directive| it.fault(format!("is {}; write a size such as 10m", quoted(it.arg(0))));
        if let bytes @ 1.. = body.map_or(Ok(1 << 20), |body| size(body.arg(0)).ok_or_else(|| invalid(body)))? {
            limits["max_body_bytes"] = bytes.into();
        }
        for limit in self.all(&["limit_req"]) {
            let zone = limit.option("zone=").and_then(|name| self.http.definition("limit_req_zone", name));
            let zone =
                zone.ok_or_else(|| limit.fault("names a zone that is not here; import the output of `nginx -T`"))?;
            let burst = limit.option("burst=").and_then(|burst| burst.parse::<u32>().ok()).unwrap_or(0);
            let mut own = json!({ "rate": zone.option("rate=").map(|rate| rate.replace("r/", "/")), "burst": u64::from(burst) + 1 });
            match zone.arg(0) {
                "$binary_remote_addr" | "$remote_addr" => {}
                "$server_name" | "$host" => own["by"] = "route".into(),
                key => {
                    let name = key.strip_prefix("$http_").filter(|name| !name.contains('$'));
                    let name = name
                        .ok_or_else(|| zone.fault(format!("counts by {}; use the address or a header", quoted(key))))?;
                    own["by"] = format!("header:{}", name.replace('_', "-")).into();
                }
            }
            push(&mut limits["rate_limit"], own);
        }

        let per_client = self.all(&["limit_conn"]).into_iter().map(|limit| self.client_limit(limit));
        if let Some(max) = per_client.collect::<Result<Vec<_>, _>>()?.into_iter().min() {
            limits["max_in_flight_per_client"] = max.into();
        }
        Ok(limits)
    }

    /// The number of a `limit_conn` whose zone counts by the client's address.
    fn client_limit(&self, limit: &Directive) -> Result<u32, String> {
        let zone = self.http.definition("limit_conn_zone", limit.arg(0));
        let zone = zone.ok_or_else(|| limit.fault("names a zone that is not here; import the output of `nginx -T`"))?;
        if !matches!(zone.arg(0), "$binary_remote_addr" | "$remote_addr") {
            let fix = "remove it, or leave all such limits out with --ignore limit_conn";
            return Err(limit.fault(format!("counts by {}, and not by address; {fix}", quoted(zone.arg(0)))));
        }
        limit.arg(1).parse().map_err(|_| limit.fault(format!("is {}; write a number such as 10", quoted(limit.arg(1)))))
    }

    pub(super) fn client_tls(&self) -> Result<Option<Value>, String> {
        let mut tls = Value::Null;
        if self.get("ssl_protocols").is_some_and(|protocols| protocols.args == ["TLSv1.3"]) {
            tls["min_version"] = "1.3".into();
        }
        if let Some(verify) = self.get("ssl_verify_client").filter(|_| !self.is("ssl_verify_client", "off")) {
            let ca = self
                .get("ssl_client_certificate")
                .ok_or_else(|| verify.fault("has no CA; add `ssl_client_certificate`"))?;
            tls["ca"] = self.read(ca)?.into();
            if let Some(more) = self.get("ssl_trusted_certificate").filter(|more| more.arg(0) != ca.arg(0)) {
                self.context.warn(more.fault("is left out: append it to `client_tls.ca` if clients use that CA"));
            }
            if let Some(crl) = self.get("ssl_crl") {
                tls["crl"] = self.read(crl)?.into();
            }
            tls["optional"] = verify.arg(0).starts_with("optional").into();
        }
        Ok(Some(tls).filter(|tls| !tls.is_null() && self.origin.is_https))
    }
}

/// In nginx the first match wins, so a `deny` does not cover what an earlier line allows.
fn clients(lines: &[&Directive]) -> Result<AccessList, String> {
    let mut clients = AccessList::default();
    for line in lines.iter().filter(|line| line.arg(0) != "unix:") {
        let text = line.arg(0);
        if text == "all" {
            clients.allows_rest = Some(line.name == "allow");
            break;
        }
        let network = text.parse::<IpNet>().ok().or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from));
        let network =
            network.ok_or_else(|| line.fault(format!("has {}; write an address or a network", quoted(text))))?.trunc();
        if line.name == "allow" {
            clients.allowed.push(network);
        } else {
            subtract(network, &clients.allowed, &mut clients.denied);
        }
        if clients.allowed.len().max(clients.denied.len()) > NETWORKS_MAX {
            return Err(line.fault(format!("makes a list of more than {NETWORKS_MAX} networks; use an address list")));
        }
    }
    Ok(clients)
}

/// Adds the parts of `network` that are outside `holes` to `rest`.
fn subtract(network: IpNet, holes: &[IpNet], rest: &mut Vec<IpNet>) {
    if holes.iter().any(|hole| hole.contains(&network)) {
        return;
    }
    let inside: Vec<_> = holes.iter().copied().filter(|hole| network.contains(hole)).collect();
    match network.subnets(network.prefix_len() + 1) {
        Ok(halves) if !inside.is_empty() => halves.for_each(|half| subtract(half, &inside, rest)),
        _ => rest.push(network),
    }
}

fn size(text: &str) -> Option<u64> {
    let digits = text.trim_end_matches(char::is_alphabetic);
    let power = ["", "k", "m", "g"].iter().position(|unit| text[digits.len()..].eq_ignore_ascii_case(unit))?;
    digits.parse::<u64>().ok()?.checked_mul(1 << (10 * power))
}
