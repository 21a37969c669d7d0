//! `refused_by` of `/roo/v1/explain`: the policy that refuses a request whatever credentials it has.

use std::net::IpAddr;

use roo_proxy::{IpNet, Route};

/// The first such policy of `route`, by its name in `policies`. A redirect comes before authentication.
pub(super) fn refused_by(route: &Route, client: Option<IpAddr>, is_forwarded: bool) -> Option<&'static str> {
    let settings = route.settings();
    // `None` if the client is not known.
    let lists = |networks: &[IpNet]| client.map(|ip| networks.iter().any(|net| net.contains(&ip.to_canonical())));
    let basic = settings.auth.as_ref().and_then(|auth| auth.basic.as_ref());
    let refusals = [
        ("closed", settings.closed.is_some()),
        ("deny_clients", lists(&settings.deny_clients) == Some(true)),
        (
            "allow_clients",
            settings.allow_clients.as_ref().is_some_and(|all| all.is_empty() || lists(all) == Some(false)),
        ),
        ("maintenance", settings.maintenance.as_ref().is_some_and(|it| lists(&it.allow_clients) != Some(true))),
        ("auth.basic", is_forwarded && basic.is_some_and(|basic| basic.users.is_empty())),
    ];
    refusals.into_iter().find_map(|(policy, refuses)| refuses.then_some(policy))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_certain_refusal_is_named() {
        let (inside, outside) = (Some([10, 0, 0, 1].into()), Some([192, 0, 2, 1].into()));
        for (fields, expected) in [
            (r#""deny_clients": ["10.0.0.0/8"]"#, [None, Some("deny_clients"), None]),
            (r#""allow_clients": ["10.0.0.0/8"]"#, [None, None, Some("allow_clients")]),
            (r#""maintenance": {"allow_clients": ["10.0.0.0/8"]}"#, [Some("maintenance"), None, Some("maintenance")]),
            (r#""compress": true"#, [None; 3]),
        ] {
            let route = Route::parse(format!(r#"{{"to": "http://a", {fields}}}"#).as_bytes()).expect("a route");
            assert_eq!([None, inside, outside].map(|client| refused_by(&route, client, true)), expected, "{fields}");
        }
    }
}
