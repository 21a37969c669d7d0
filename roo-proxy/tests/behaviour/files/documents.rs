//! `site:` and `file:` in a route document.

use roo_route::Route;
use roo_route::policy::NamedPolicy;

#[test]
fn sites_and_directories_are_destinations_of_level_3() {
    let policy = NamedPolicy::parse(br#"{"compress": true}"#).unwrap();
    for (text, url) in [
        ("site:Docs\r\n", "site:docs"),
        ("file:///srv/my www/", "file:/srv/my www"),
        (r#"{"to": ["file:/"]}"#, "file:/"),
        (r#"{"to": "site:a.b", "policies": "p"}"#, "site:a.b"),
    ] {
        let document: Route = text.parse().unwrap();
        assert_eq!(document.urls().collect::<Vec<_>>(), [url]);
        assert_eq!(document.to_json().parse(), Ok(document.clone()));
        assert_eq!(document.with_policies(|_| Some(&policy)).unwrap().files(), document.files());
        assert!(document.check(&"*:5432:tcp".parse().unwrap()).is_err(), "{text}");
    }
    // Hosts of these names keep working.
    let hosts: Route = "site:8080,file:81/a".parse().unwrap();
    assert_eq!(hosts.urls().collect::<Vec<_>>(), ["http://site:8080", "http://file:81/a"]);
}

#[test]
fn an_invalid_value_is_refused_with_its_fix() {
    for (text, fix) in [
        ("/var/www", "write file:/var/www and start the nodes with --file-roots /var/www"),
        (r#"{"to": ["./dist"]}"#, "`roo site publish NAME ./dist`"),
        ("site:", "start with a letter"),
        ("site:a/b", "start with a letter"),
        ("file:www", "absolute path"),
        ("file:/srv/../etc", "without them"),
        ("file:/srv,http://a", "only destination"),
        (r#"{"to": ["http://a", "site:b"]}"#, "only destination"),
        (r#"{"to": {"url": "site:b", "weight": 1}}"#, "without a weight"),
        (r#"{"to": "site:a", "files": {"index": "../x"}}"#, "index.html"),
        (r#"{"to": "site:a", "files": {"fallback": "/../x"}}"#, "/index.html"),
        (r#"{"to": "site:a", "files": {"not_found": "/.env"}}"#, "not hidden"),
        (r#"{"to": "site:a", "files": {"root": "/srv"}}"#, "remove it"),
        (r#"{"to": "http://a", "files": {"root": "public"}}"#, "absolute path"),
        (r#"{"to": "http://a", "files": {"root": "/srv/../etc"}}"#, "absolute path"),
        (r#"{"to": "site:a", "files": {"try": "$uri.html"}}"#, "{path}.html"),
        (r#"{"to": "site:a", "files": {"try": "/..{path}"}}"#, "{path}.html"),
        (r#"{"to": "site:a", "files": {"try": "/a?p={path}"}}"#, "no query"),
        (r#"{"to": "site:a", "files": {"try": "=404"}}"#, "files.lookup"),
        (r#"{"to": "site:a", "files": {"lookup": "=404 {path}"}}"#, "the last one"),
        (r#"{"to": "site:a", "files": {"lookup": "/a.html?b"}}"#, "/index.php?q="),
        (r#"{"to": "site:a", "files": {"lookup": "/index.php?$args"}}"#, "/index.php?q="),
        (r#"{"to": "site:a", "files": {"immutable": "/assets/*"}}"#, "without wildcards"),
        (r#"{"to": "site:a", "files": {"types": {"*.a": "a/b"}}}"#, "one extension"),
        (r#"{"to": "site:a", "files": {"types": {"a": "b"}}}"#, "application/json"),
        (r#"{"respond": {"type": "json"}}"#, "application/json"),
        (r#"{"respond": {"type": "a/b;\r\nc: d"}}"#, "application/json"),
        (r#"{"respond": {"status": 101}}"#, "200 to 599"),
    ] {
        let message = text.parse::<Route>().unwrap_err().to_string();
        assert!(message.contains(fix), "{text}: {message}");
    }
}
