use bytes::Bytes;
use roo_kv::Revision;

use super::*;

/// Decodes values that are not encrypted.
struct Plain;

impl Decoder for Plain {
    fn route(&self, _: &Key, value: &[u8]) -> Result<Route, String> {
        Route::parse(value).map_err(|error| error.to_string())
    }

    fn policy(&self, _: &Key, value: &[u8]) -> Result<NamedPolicy, String> {
        NamedPolicy::parse(value).map_err(|error| error.to_string())
    }
}

fn key(origin: &str) -> Key {
    Key::try_from(format!("{}{origin}", keys::ROUTE_PREFIX)).expect("a key")
}

fn put(origin: &str, value: &str) -> Event {
    let entry = Entry {
        value: Bytes::from(value.to_owned()),
        create_revision: Revision(1),
        mod_revision: Revision(1),
        version: 1,
        lease: None,
    };
    Event::Put { key: key(origin), entry, previous: None }
}

fn delete(origin: &str) -> Event {
    Event::Delete { key: key(origin), revision: Revision(2), expired: false, previous: None }
}

/// After these changes, one batch each: the names that want a certificate, how many routes are served and stored,
/// and whether the last batch changed the names.
fn after(batches: &[(bool, &[Event])]) -> (Vec<String>, usize, usize, bool) {
    let (mut builder, mut changed) = (TableBuilder::new(Plain), false);
    for (reset, events) in batches {
        let batch = Batch { reset: *reset, events: events.to_vec(), revision: Revision(1) };
        changed = builder.apply(batch);
    }
    (builder.names.keys().cloned().collect(), builder.state.table.len(), builder.state.routes.size(), changed)
}

#[test]
fn a_name_is_wanted_while_it_has_an_https_origin() {
    let two = [put("a.example:https", "http://a"), put("a.example:8443:https", "http://a")];
    let plain = [put("b.example:http", "http://b")];
    let name = || vec!["a.example".to_owned()];
    assert_eq!(after(&[(true, &two), (false, &plain)]), (name(), 3, 3, false));
    let one = [delete("a.example:https")];
    assert_eq!(after(&[(true, &two), (false, &one)]), (name(), 1, 1, false));
    let none = [delete("a.example:https"), delete("a.example:8443:https")];
    assert_eq!(after(&[(true, &two), (false, &none)]), (vec![], 0, 0, true));
}

#[test]
fn a_visited_name_is_wanted_while_there_is_a_route_above_it() {
    let mut builder = TableBuilder::new(Plain);
    let visited = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<BTreeSet<_>>();
    assert!(!builder.set_visited(visited(&["a.shop.example", "b.other.example"])), "there is no route");
    let mut apply = |event: Event| {
        let changed = builder.apply(Batch { reset: false, events: vec![event], revision: Revision(1) });
        (changed, builder.names.keys().cloned().collect::<Vec<_>>().join(" "))
    };
    let keys = r#"{"to":"http://a","certificate_key":"p384"}"#;
    assert_eq!(apply(put("*.shop.example:https", keys)), (true, "*.shop.example a.shop.example".to_owned()));
    assert_eq!(apply(put("a.shop.example:https", "http://a")).1, "*.shop.example a.shop.example");
    assert_eq!(apply(delete("*.shop.example:https")), (true, "a.shop.example".to_owned()));
    assert!(apply(put("*.shop.example:https", keys)).0);
    assert_eq!(apply(delete("a.shop.example:https")), (true, "*.shop.example a.shop.example".to_owned()));
    assert!(builder.names.get("a.shop.example").copied().flatten().is_some(), "keys as the wildcard's route says");
    assert!(builder.names.is_rationed("a.shop.example") && !builder.names.is_rationed("*.shop.example"));
    assert!(builder.set_visited(BTreeSet::new()));
    assert_eq!(builder.names.keys().collect::<Vec<_>>(), ["*.shop.example"]);
}

#[test]
fn a_route_chooses_the_keys_of_its_hosts_certificate() {
    let with = |keys: &str| format!(r#"{{"to":"http://a","certificate_key":"{keys}"}}"#);
    let mut builder = TableBuilder::new(Plain);
    let mut apply = |event: Event| {
        let changed = builder.apply(Batch { reset: false, events: vec![event], revision: Revision(1) });
        let keys = builder.names.get("a.example").copied().flatten();
        (changed, keys.map(|keys| (keys.first, keys.second)))
    };
    use roo_acme::KeyKind::{P384, Rsa2048};
    assert_eq!(apply(put("a.example:https", "http://a")), (true, None));
    assert_eq!(apply(put("a.example:8443:https", &with("p384"))), (true, Some((P384, None))));
    assert_eq!(apply(put("a.example:https", &with("rsa2048+p384"))), (true, Some((Rsa2048, Some(P384)))));
    assert_eq!(apply(put("a.example.net:https", &with("p256"))), (true, Some((Rsa2048, Some(P384)))));
    assert_eq!(apply(put("a.example:https", &with("rsa2048+p384"))), (false, Some((Rsa2048, Some(P384)))));
    assert_eq!(apply(delete("a.example:https")), (true, Some((P384, None))));
    assert_eq!(apply(delete("a.example:8443:https")), (true, None));
}

#[test]
fn a_reset_leaves_what_it_says_and_nothing_else() {
    let first = [put("a.example:https", "http://a"), put("b.example:https", "http://b")];
    let then = [put("b.example:https", "http://c"), put("c.example:https", "http://c")];
    let names = vec!["b.example".to_owned(), "c.example".to_owned()];
    assert_eq!(after(&[(true, &first), (true, &then)]), (names, 2, 2, true));
}

#[test]
fn a_name_is_wanted_while_it_has_a_path_rule() {
    let rules = [put("a.example:https", "http://a"), put("a.example:https/api/", "http://b")];
    let root = [delete("a.example:https")];
    assert_eq!(after(&[(true, &rules), (false, &root)]), (vec!["a.example".to_owned()], 1, 1, false));
    let path = [delete("a.example:https/api/")];
    assert_eq!(after(&[(true, &rules), (false, &root), (false, &path)]), (vec![], 0, 0, true));
}

#[test]
fn a_route_that_is_not_understood_is_closed_until_it_decodes() {
    let mut builder = TableBuilder::new(Plain);
    let rule: RuleKey = "a.example:https/admin/".parse().expect("a rule");
    let is_closed =
        |builder: &TableBuilder| builder.state.table.rule(&rule).map(|route| route.settings().closed.is_some());
    for (value, expected) in [("http://a", false), (r#"{"to": "http://a", "later": 1}"#, true), ("{", true)] {
        let events = vec![put("a.example:https/admin/", value), put("C.example:https", "http://c")];
        builder.apply(Batch { reset: false, events, revision: Revision(1) });
        assert_eq!((is_closed(&builder), builder.state.table.len()), (Some(expected), 1), "{value}");
    }
    assert!(!builder.retry() && builder.has_failed());

    /// As a vault that has since received the secret.
    struct Unlocked;
    impl Decoder for Unlocked {
        fn route(&self, key: &Key, _: &[u8]) -> Result<Route, String> {
            Plain.route(key, b"http://a")
        }

        fn policy(&self, key: &Key, value: &[u8]) -> Result<NamedPolicy, String> {
            Plain.policy(key, value)
        }
    }
    builder.decoder = Box::new(Unlocked);
    assert!(builder.retry() && !builder.has_failed());
    assert_eq!(is_closed(&builder), Some(false));
}

/// By the CPU time of this thread. Rebuilding the host for each rule takes over ten times as long.
#[test]
fn rules_of_one_host_cost_about_as_much_as_hosts() {
    let cpu_time = || {
        let text = std::fs::read_to_string("/proc/thread-self/stat").expect("the thread's statistics");
        let fields = text.rsplit_once(") ").expect("a name").1.split(' ');
        fields.skip(11).take(2).map(|ticks| ticks.parse::<u64>().expect("utime and stime")).sum::<u64>()
    };
    let cost = |rule: fn(usize) -> String| {
        let (mut builder, before) = (TableBuilder::new(Plain), cpu_time());
        for (route, served) in [(Some("http://a"), 2000), (Some("http://b"), 2000), (None, 0)] {
            let event = |rule: String| route.map_or_else(|| delete(&rule), |route| put(&rule, route));
            builder.apply(Batch {
                reset: false,
                events: (0..2000).map(rule).map(event).collect(),
                revision: Revision(1),
            });
            assert_eq!(builder.state.table.len(), served);
        }
        cpu_time() - before
    };
    let hosts = cost(|number| format!("h{number}.example:http"));
    let paths = cost(|number| format!("a.example:http/p{number}/"));
    let interleaved = cost(|number| format!("h{}.example:https/p{number}/", number % 2));
    assert!(paths.max(interleaved) <= 3 * hosts + 5, "hosts: {hosts}, paths: {paths}, interleaved: {interleaved}");
}

#[test]
fn the_last_change_of_a_rule_in_a_batch_wins() {
    let (set, remove) = (put("a.example:http/a/", "http://a"), delete("a.example:http/a/"));
    assert_eq!(after(&[(false, &[set.clone(), remove.clone()])]).1, 0);
    assert_eq!(after(&[(false, &[set.clone(), remove, set])]).1, 1);
}

#[test]
fn an_unreadable_policy_closes_the_routes_of_its_hosts() {
    let mut builder = TableBuilder::new(Plain);
    let batch = |events: &[Event]| Batch { reset: false, events: events.to_vec(), revision: Revision(1) };
    builder.apply(batch(&[put("a.home.test:http", "http://a"), put("b.test:http", "http://a")]));
    let name: PolicyName = "login".parse().expect("a name");
    let change = |key: Key, value: Option<&str>| match put("", value.unwrap_or_default()) {
        Event::Put { entry, .. } if value.is_some() => Event::Put { key, entry, previous: None },
        _ => Event::Delete { key, revision: Revision(2), expired: false, previous: None },
    };
    let hosts = Some(r#"{"hosts": ["*.home.test"]}"#);
    for (policy, hosts, is_closed) in [
        (Some("encrypted with another secret"), hosts, true),
        (Some(r#"{"hosts": ["*.home.test"], "compress": true}"#), hosts, false),
        (None, hosts, true),
        (None, None, false),
    ] {
        builder.apply_policies(batch(&[change(keys::policy(&name), policy), change(keys::policy_hosts(&name), hosts)]));
        let closed = builder.state.all_closed().map(|(key, _)| key.clone()).collect::<Vec<_>>();
        assert_eq!(closed, Vec::from_iter(is_closed.then(|| key("a.home.test:http"))), "{policy:?}");
        assert_eq!(builder.state.policies.contains_key(&name), hosts.is_some());
    }
}
