//! The three label families, and the routes that valid labels give.

use super::*;

#[test]
fn the_labels_of_the_original_are_understood() {
    let minimal = ["OriginHosts=test.sfpl.io", "DestinationHost=test_test", "DestinationPort=80"];
    expect(&minimal, &["https://test.sfpl.io -> http://test_test:80"]);
    expect(
        &[
            "OriginHosts= b.example ,A.example., ",
            "OriginHost=c.example",
            "OriginScheme=HTTP",
            "OriginPort=8080",
            "DestinationHost=tasks.test_test",
            "DestinationPort=9001",
            "DestinationScheme=https",
        ],
        &[
            "http://a.example:8080 -> https://tasks.test_test:9001",
            "http://b.example:8080 -> https://tasks.test_test:9001",
            "http://c.example:8080 -> https://tasks.test_test:9001",
        ],
    );
}

#[test]
fn a_default_port_is_dropped() {
    for (scheme, port, origin) in [
        ("https", "443", "https://a.example"),
        ("http", "80", "http://a.example"),
        ("https", "80", "https://a.example:80"),
        ("http", "443", "http://a.example:443"),
    ] {
        let scheme = format!("OriginScheme={scheme}");
        let port = format!("OriginPort={port}");
        let wanted = format!("{origin} -> http://x:1");
        expect(&["OriginHost=a.example", &scheme, &port, "DestinationHost=x", "DestinationPort=1"], &[&wanted]);
    }
}

#[test]
fn the_key_form_is_understood() {
    expect(
        &[
            "com.roo.host:shop.example:https=http://tasks.cool_game:9001",
            "com.roo.host:Shop.example:8080:http=https://10.0.0.7/base",
            "com.roo.host:*.shop.example:443:https=http://[::1]:80",
        ],
        &[
            "https://*.shop.example -> http://[::1]:80",
            "https://shop.example -> http://tasks.cool_game:9001",
            "http://shop.example:8080 -> https://10.0.0.7/base",
        ]
        .map(String::from)
        .each_ref()
        .map(String::as_str),
    );
}

#[test]
fn native_labels_lead_to_the_tasks_of_the_service_itself() {
    expect(
        &["roo.host=shop.example, *.shop.example,bücher.example:8443", "roo.port=8080"],
        &[
            "https://*.shop.example -> http://tasks.shop_web:8080",
            "https://shop.example -> http://tasks.shop_web:8080",
            "https://xn--bcher-kva.example:8443 -> http://tasks.shop_web:8080",
        ],
    );
    expect(
        &["roo.host=shop.example", "roo.port=8443", "roo.scheme=https"],
        &["https://shop.example -> https://tasks.shop_web:8443"],
    );
}

#[test]
fn percent_escapes_are_decoded_only_in_an_international_host() {
    let host = |text: &str| origin::HostPort::parse(text).ok().map(|parsed| parsed.host);
    for (text, wanted) in [
        ("bücher.ex%41mple", Some("xn--bcher-kva.example")),
        ("*.bücher%2Eexample.:8443", Some("*.xn--bcher-kva.example")),
        ("shop.ex%41mple", None),
        ("bücher.ex%zzmple", None),
        ("bücher.example%2Fa", None),
        ("%2A.bücher.example", None),
    ] {
        assert_eq!(host(text).as_deref(), wanted, "{text}");
    }
}

#[test]
fn labels_of_the_service_win_over_those_of_the_container_and_a_difference_is_told() {
    let service = labels(&["OriginHosts=new.example", "DestinationPort=80", "com.docker.stack=x"]);
    let container =
        labels(&["OriginHosts=old.example", "DestinationPort= 80", "DestinationHost=test_test", "com.docker.stack=y"]);
    let (routes, problems) = parse_labels(&service, &container, &[]);
    assert_eq!(lines(&routes), ["https://new.example -> http://test_test:80"]);
    let [problem] = &problems[..] else { panic!("one problem expected, got {problems:#?}") };
    assert_eq!(problem.label, "OriginHosts");
    assert!(problem.message.contains("'old.example'") && problem.message.contains("'new.example'"));
}

#[test]
fn labels_of_other_programs_are_none_of_our_business() {
    expect(&["traefik.enable=true", "com.docker.stack.namespace=shop", "origin=x", "room.host=y", "roo=z"], &[]);
}

#[test]
fn a_service_can_be_switched_off() {
    expect(&["roo.enable=false", "roo.host=shop.example", "roo.port=80"], &[]);
    expect(
        &["roo.enable=True", "roo.host=a.example", "roo.port=80"],
        &["https://a.example -> http://tasks.shop_web:80"],
    );
    let kept = expect_problem(
        &["roo.enable=flase", "roo.host=a.example", "roo.port=80"],
        "roo.enable",
        &["'flase'", "true or false", "closed"],
    );
    assert!(kept.is_empty());
    assert!(expect_problem(&["roo.enable=", "roo.host=a.example", "roo.port=80"], "roo.enable", &["empty"]).is_empty());
}

#[test]
fn several_routes_of_a_service_share_nothing() {
    expect(
        &[
            "roo.host=shop.example",
            "roo.port=80",
            "roo.routes.admin.host=admin.example, ops.example",
            "roo.routes.admin.port=9000",
            "roo.routes.admin.scheme=h2c",
            "roo.routes.plain.host=plain.example",
            "roo.routes.plain.origin.scheme=http, https",
            "roo.routes.plain.port=81",
        ],
        &[
            "https://admin.example -> h2c://tasks.shop_web:9000",
            "https://ops.example -> h2c://tasks.shop_web:9000",
            "http://plain.example -> http://tasks.shop_web:81",
            "https://plain.example -> http://tasks.shop_web:81",
            "https://shop.example -> http://tasks.shop_web:80",
        ],
    );
    let kept = expect_problem(
        &["roo.host=shop.example", "roo.port=80", "roo.routes.admin.port=9000"],
        "roo.routes.admin.host",
        &["missing", "'roo.routes.admin.port'", "roo.routes.admin.host: shop.example"],
    );
    assert_eq!(kept, ["https://shop.example -> http://tasks.shop_web:80"]);
    expect_problem(
        &["roo.host=a.example", "roo.port=80", "roo.routes.b.host=a.example", "roo.routes.b.port=81"],
        "roo.routes.b.host",
        &["http://tasks.shop_web:81", "'roo.host'", "http://tasks.shop_web:80"],
    );
}

#[test]
fn destinations_may_be_named_with_weights() {
    expect(
        &["roo.host=a.example", "roo.to=http://tasks.shop_web:80 90 , h2c://10.0.0.1 10"],
        &["https://a.example -> http://tasks.shop_web:80 90, h2c://10.0.0.1 10"],
    );
    for wrong in ["http://x 101", "http://x 1 2", "shop_web", "http://x,,", "http://x heavy"] {
        let line = format!("roo.to={wrong}");
        assert!(expect_problem(&["roo.host=a.example", &line], "roo.to", &["weight from 0 to 100"]).is_empty());
    }
    let kept = expect_problem(
        &["roo.host=a.example", "roo.to=http://x:1", "roo.port=80"],
        "roo.port",
        &["'roo.to'", "remove"],
    );
    assert_eq!(kept, ["https://a.example -> http://x:1"]);
}

#[test]
fn settings_become_fields_of_the_document() {
    let (routes, problems) = parse(&[
        "roo.host=a.example",
        "roo.port=80",
        "roo.balance=latency",
        "roo.ejection.percent-max=20",
        "roo.tls.insecure=Yes",
        "roo.allow-addresses=10.0.0.1, fe80::1,",
    ]);
    assert_eq!(problems, []);
    let said: Vec<(&str, &SettingValue)> = routes[0].settings.iter().map(|s| (s.field.as_str(), &s.value)).collect();
    assert_eq!(
        said,
        [
            ("balance", &SettingValue::Text("latency".to_owned())),
            ("ejection.percent_max", &SettingValue::Number(20)),
            ("allow_addresses", &SettingValue::List(vec!["10.0.0.1".to_owned(), "fe80::1".to_owned()])),
            ("tls.insecure", &SettingValue::Flag(true)),
        ]
    );
    for (line, label, word) in [
        ("roo.tls.insecure=perhaps", "roo.tls.insecure", "true or false"),
        ("roo.ejection.failures=many", "roo.ejection.failures", "whole number"),
        ("roo.balance=", "roo.balance", "empty"),
    ] {
        assert!(expect_problem(&["roo.host=a.example", "roo.port=80", line], label, &[word]).is_empty());
    }
}

#[test]
fn hosts_may_be_written_as_origins_and_separated_by_whitespace() {
    for (hosts, origins) in [
        ("https://a.example", &["https://a.example"][..]),
        ("HTTPS://A.example:443/", &["https://a.example"]),
        ("http://a.example:8080", &["http://a.example:8080"]),
        ("a.example:https, b.example:8443:https", &["https://a.example", "https://b.example:8443"]),
        ("com.roo.host:*.a.example:http", &["http://*.a.example"]),
        ("a.example www.a.example", &["https://a.example", "https://www.a.example"]),
        (
            "a.example\r\n\thttp://b.example,c.example\n",
            &["https://a.example", "http://b.example", "https://c.example"],
        ),
    ] {
        for family in
            [["roo.host", "roo.port=80", "roo.scheme=http"], ["OriginHosts", "DestinationHost=x", "DestinationPort=80"]]
        {
            let (routes, problems) = parse(&[&format!("{}={hosts}", family[0]), family[1], family[2]]);
            assert_eq!(problems, [], "{hosts}");
            assert_eq!(routes.iter().map(LabelRoute::origin).collect::<Vec<_>>(), origins);
        }
    }
    for (host, words) in
        [("admin .a.example", "commas"), ("www. a.example", "commas"), ("ftp://a.example", "https or http")]
    {
        assert!(expect_problem(&[&format!("roo.host={host}"), "roo.port=80"], "roo.host", &[words]).is_empty());
    }
}

#[test]
fn a_destination_may_be_host_and_port() {
    expect(
        &["roo.host=a.example", "roo.to=web:3000 9, api:443/v1 1"],
        &["https://a.example -> http://web:3000 9, https://api:443/v1 1"],
    );
    expect(&["com.roo.host:a.example:https=localhost:3000"], &["https://a.example -> http://localhost:3000"]);
}
