//! Invalid labels and their messages.

use super::*;

#[test]
fn origins_of_wrong_labels_are_known_and_lead_nowhere() {
    let faulty = |lines: &[&str]| {
        let read = read("shop_web", &labels(lines), &BTreeMap::new(), &Ports::default());
        assert!(!read.problems.is_empty() && read.faulty.iter().all(|route| route.to.is_empty()), "{read:?}");
        (read.routes.len(), read.faulty.iter().map(LabelRoute::origin).collect::<Vec<_>>())
    };
    let one = |routes: usize, origin: &str| (routes, vec![origin.to_owned()]);
    assert_eq!(faulty(&["roo.host=a.example"]), one(0, "https://a.example"), "a port that is not known");
    assert_eq!(faulty(&["roo.host=a.example", "roo.port=80", "roo.enable=flase"]), one(0, "https://a.example"));
    assert_eq!(
        faulty(&["OriginHost=a.example", "DestinationHost=x", "DestinationPort=y"]),
        one(0, "https://a.example")
    );
    assert_eq!(faulty(&["com.roo.host:a.example:http=x"]), one(0, "http://a.example"));
    let right = "com.roo.host:a.example:https=http://x";
    assert_eq!(faulty(&["roo.host=b.example", "roo.port=x", right]), one(1, "https://b.example"));
    assert_eq!(faulty(&["roo.host=a.example", "roo.port=x", right]), (1, vec![]), "it is asked for rightly, too");
}

#[test]
fn it_is_known_when_origins_are_not() {
    let unclear = |lines: &[&str]| read("shop_web", &labels(lines), &BTreeMap::new(), &Ports::default()).unclear;
    for lines in [
        &["roo.host="][..],
        &["roo.host=,"],
        &["roo.hots=a.example"],
        &["roo.hostname=a.example"],
        &["roo.hostname=a.example", "roo.routes.admin.host=b.example", "roo.routes.admin.port=80"],
        &["roo.routes.host=a.example", "roo.routes.admin.host=b.example", "roo.routes.admin.port=80"],
        &["com.roo.hots:a.example:https=http://x", "com.roo.host:b.example:https=http://x"],
        &["roo.routes.admin=a.example"],
        &["roo.host=a.example,b_.example/", "roo.port=80"],
        &["roo.host=a.example", "roo.port=80", "roo.origin.scheme=x"],
        &["roo.routes.admin.port=80"],
        &["OriginHost=a.example", "OriginPort=x", "DestinationHost=x", "DestinationPort=80"],
        &["com.roo.host:a.example=http://x"],
    ] {
        assert!(unclear(lines), "{lines:?}");
    }
    for lines in
        [&["roo.host=a.example"][..], &["roo.host=a.example", "roo.prot=80"], &["other=x"], &["roo.enable=false"]]
    {
        assert!(!unclear(lines), "{lines:?}");
    }
}

#[test]
fn half_set_labels_are_told_with_what_is_missing() {
    let kept = expect_problem(
        &["OriginHosts=a.example", "DestinationHost=x_y"],
        "DestinationPort",
        &["missing", "OriginHosts", "DestinationPort: 80"],
    );
    assert!(kept.is_empty());
    expect_problem(&["OriginHosts=a.example", "DestinationPort=80"], "DestinationHost", &["missing", "stack_service"]);
    expect_problem(&["DestinationHost=x", "DestinationPort=80"], "OriginHosts", &["missing", "'DestinationHost'"]);
    expect_problem(&["roo.port=80"], "roo.host", &["missing", "'roo.port'", "shop.example"]);
    expect_problem(&["OriginHosts= ", "DestinationHost=x", "DestinationPort=80"], "OriginHosts", &["empty"]);
}

#[test]
fn a_wrong_value_is_named_with_the_fix() {
    let with = |line: &'static str| {
        let mut all = vec!["OriginHost=a.example", "DestinationHost=x", "DestinationPort=80"];
        let name = line.split_once('=').unwrap().0;
        all.retain(|other| other.split_once('=').unwrap().0 != name);
        all.push(line);
        all
    };
    for (line, words) in [
        ("DestinationPort=http", ["'http'", "1 to 65535"]),
        ("DestinationPort=0", ["'0'", "1 to 65535"]),
        ("DestinationPort=65536", ["'65536'", "1 to 65535"]),
        ("DestinationPort=+80", ["'+80'", "1 to 65535"]),
        ("OriginPort=-1", ["'-1'", "1 to 65535"]),
        ("OriginScheme=ftp", ["'ftp'", "https or http"]),
        ("DestinationScheme=h2c", ["'h2c'", "https or http"]),
        ("DestinationHost=http://x", ["'http://x'", "name alone"]),
        ("DestinationHost=x:80", ["'x:80'", "DestinationPort"]),
        ("DestinationHost=a b", ["'a b'", "shop_web"]),
        ("OriginHost=https://a.example/shop", ["'https://a.example/shop'", "shop.example"]),
        ("OriginHost=a..example", ["'a..example'", "check the dots"]),
        ("OriginHost=a.*.example", ["'a.*.example'", "whole first label"]),
        ("OriginHost=a b.example", ["'a b.example'", "letters"]),
        ("OriginHost=[::1]", ["'[::1]'", "IPv6"]),
        ("OriginHost=::1:80", ["'::1:80'", "IPv6"]),
        ("OriginHost=a.example:99999", ["'a.example:99999'", "1 to 65535"]),
        ("OriginHost=a.example:", ["'a.example:'", "1 to 65535"]),
    ] {
        let label = line.split_once('=').unwrap().0;
        let kept = expect_problem(&with(line), label, &words);
        assert!(kept.is_empty(), "{line} left {kept:?}");
    }
}

#[test]
fn a_wrong_key_form_is_named_with_the_fix() {
    for (label, value, words) in [
        ("com.roo.host:a.example", "http://x", "scheme is missing"),
        ("com.roo.host:a.example:ws", "http://x", "'ws'"),
        ("com.roo.host::https", "http://x", "is not a valid host"),
        ("com.roo.host:a.example:https", "x:http", "no scheme"),
        ("com.roo.host:a.example:https", "x", "no scheme"),
        ("com.roo.host:a.example:https", "ftp://x", "is not supported"),
        ("com.roo.host:a.example:https", "http://", "no host"),
        ("com.roo.host:a.example:https", "http:x", "no scheme"),
        ("com.roo.host:a.example:https", "http:///x", "no host"),
        ("com.roo.host:a.example:https", "http://x:0", "1 to 65535"),
        ("com.roo.host:a.example:https", "http://u:p@x", "user or password"),
        ("com.roo.host:a.example:https", "http://x/?q", "query"),
        ("com.roo.host:a.example:https", "http://x\\y", "is not allowed"),
        ("com.roo.host:a.example:https", "http://x^y", "is not allowed"),
        ("com.roo.host:a.example:https", "", "empty"),
    ] {
        let line = format!("{label}={value}");
        let service = BTreeMap::from([(label.to_owned(), value.to_owned())]);
        let (routes, problems) = parse_labels(&service, &BTreeMap::new(), &[]);
        assert!(routes.is_empty(), "{line}");
        assert!(problems.len() == 1 && problems[0].message.contains(words), "{line}: {problems:#?}");
    }
}

#[test]
fn one_bad_host_does_not_disturb_the_others() {
    let kept = expect_problem(&["roo.host=a.example,b_.*,c.example", "roo.port=80"], "roo.host", &["'b_.*'"]);
    assert_eq!(
        kept,
        ["https://a.example -> http://tasks.shop_web:80", "https://c.example -> http://tasks.shop_web:80"]
    );
}

#[test]
fn unknown_labels_are_told_with_the_nearest_name() {
    for (label, words) in [
        ("roo.hots", "'roo.host'"),
        ("roo.hosts", "'roo.host'"),
        ("Roo.Host", "'roo.host'"),
        ("originhosts", "'OriginHosts'"),
        ("destinationport", "'DestinationPort'"),
        ("roo.balnce", "'roo.balance'"),
        ("roo.routes.admin.hots", "'roo.routes.admin.host'"),
        ("roo.routes.host", "'roo.routes.<name>.host'"),
        ("com.roo.hosts:a:https", "'com.roo.host:<host>:<scheme>'"),
    ] {
        expect_problem(&[&format!("{label}=x")], label, &[words, "ignored"]);
    }
}

#[test]
fn families_may_agree_but_not_contradict_each_other() {
    let twice =
        ["com.roo.host:a.example:https=http://x_y:80", "OriginHosts=a.example,a.example", "DestinationHost=x_y"];
    expect(&[&twice[..], &["DestinationPort=80"]].concat(), &["https://a.example -> http://x_y:80"]);

    let kept = expect_problem(
        &[&twice[..], &["DestinationPort=81"]].concat(),
        "OriginHosts",
        &["https://a.example", "http://x_y:81", "'com.roo.host:a.example:https'", "http://x_y:80"],
    );
    assert_eq!(kept, ["https://a.example -> http://x_y:80"]);
}

#[test]
fn the_list_of_hosts_is_bounded() {
    let hosts: Vec<String> = (0..2000).map(|n| format!("h{n}.example")).collect();
    let line = format!("roo.host={}", hosts.join(","));
    let kept = expect_problem(&[&line, "roo.port=80"], "roo.host", &["1000 hosts"]);
    assert_eq!(kept.len(), 1000);
}

#[test]
fn a_private_key_appears_in_no_route_and_no_problem() {
    let certificate = "-----BEGIN CERTIFICATE-----\nPUBLIC\n-----END CERTIFICATE-----";
    for key in [
        "-----BEGIN PRIVATE KEY-----\nSECRET\n-----END PRIVATE KEY-----\n",
        "-----BEGIN RSA PRIVATE KEY-----\r\nProc-Type: 4,ENCRYPTED\r\nSECRET\r\n-----END RSA PRIVATE KEY-----\r\n",
        "-----BEGIN EC PRIVATE KEY----- SECRET -----END EC PRIVATE KEY----- ",
        "-----BEGIN ENCRYPTED PRIVATE KEY-----\nSECRET\n",
    ] {
        for label in ["roo.client-tls.ca", "roo.tls.ca"] {
            for value in [format!("{key}{certificate}"), format!("{certificate}\n{key}")] {
                let service = labels(&["roo.host=a.example", "roo.port=80", &format!("{label}={value}")]);
                let container = labels(&[&format!("{label}={key}")]);
                let (routes, problems) = parse_labels(&service, &container, &[]);
                assert_eq!(routes[0].settings[0].value, SettingValue::Text(certificate.to_owned()));
                assert!(!format!("{problems:?}").contains("SECRET"), "{problems:?}");
                assert!(problems.iter().any(|problem| problem.message.contains("private key")), "{problems:?}");
            }
        }
        let only_a_key = parse(&["roo.host=a.example", "roo.port=80", &format!("roo.client-tls.ca={key}")]);
        assert_eq!(only_a_key.0, [], "the host is not served without its CA");
    }
}
