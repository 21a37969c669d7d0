//! Comparing which clients two rules admit.

use roo_route::Access;
use roo_route::Strictness::{Different, Equal, Stricter, Weaker};
use serde_json::{Value, json};

use super::{ALICE, parse};

fn access(fields: &Value) -> Access {
    parse(fields.clone()).unwrap().access()
}

#[test]
fn methods_and_lists_are_compared() {
    let bob = ALICE.replace("alice", "bob");
    let jwt = |audience: &str| json!({"auth": {"jwt": {"jwks_url": "http://id", "algorithms": "RS256", "audience": audience}}});
    for (a, b, expected) in [
        (json!({"compress": true, "deny_clients": []}), json!({"auth": "none"}), Equal),
        (json!({"allow_clients": []}), json!({"allow_clients": "::1"}), Stricter),
        (json!({"allow_clients": "10.1.0.0/16"}), json!({"allow_clients": "10.0.0.1/8, ::1"}), Stricter),
        (json!({"allow_clients": "10.0.0.0/8"}), json!({"allow_clients": "::/0"}), Different),
        (json!({"deny_clients": "10.0.0.0/8"}), json!({"deny_clients": "10.1.2.3"}), Stricter),
        (json!({"auth": {"basic": ALICE, "forward": "http://b"}}), json!({"auth": {"basic": ALICE}}), Stricter),
        (json!({"auth": {"basic": ALICE}}), json!({"auth": {"basic": [bob, ALICE], "realm": "x"}}), Stricter),
        (json!({"auth": {"basic": ALICE}}), json!({"auth": {"forward": "http://b"}}), Different),
        (
            json!({"auth": {"forward": "b:80"}}),
            json!({"auth": {"forward": {"url": "http://b:80", "timeout": 1}}}),
            Equal,
        ),
        (json!({"auth": {"forward": "http://b"}}), json!({"auth": {"forward": "http://c"}}), Different),
        (jwt("a"), jwt("a,b"), Stricter),
        (json!({"policies": "a,b"}), json!({"policies": "b"}), Stricter),
        (json!({"closed": "x"}), json!({"auth": {"basic": ALICE}}), Stricter),
    ] {
        assert_eq!(access(&a).compare(&access(&b)), expected, "{a} {b}");
        assert_eq!(access(&b).compare(&access(&a)), if expected == Stricter { Weaker } else { expected }, "{a} {b}");
    }
    assert!(!access(&jwt("a")).lacks_field_of(&access(&jwt("b"))));
    assert!(access(&jwt("a")).lacks_field_of(&access(&json!({"auth": {"basic": ALICE}}))));
}

#[test]
fn limits_are_compared_apart_from_access() {
    let strict = access(&json!({"rate_limit": ["1/s", "9/m"], "max_body_bytes": 10, "maintenance": true}));
    assert!(strict.has_limits() && !strict.is_restricted());
    for loose in [json!({"rate_limit": "9/m"}), json!({"max_body_bytes": 11}), json!({"maintenance": true})] {
        assert!(strict.has_limits_of(&access(&loose)) && !access(&loose).has_limits_of(&strict), "{loose}");
    }
}

#[test]
fn a_route_can_take_the_access_of_another() {
    let guarded = json!({"auth": {"basic": ALICE, "realm": "x"}, "allow_clients": "::1", "policies": "p"});
    let mut expected = guarded.clone();
    expected["weight"] = 5.into();
    let open = parse(json!({"weight": 5, "auth": "none"})).unwrap();
    assert_eq!(Ok(open.with_access_of(&parse(guarded).unwrap())), parse(expected));
}
