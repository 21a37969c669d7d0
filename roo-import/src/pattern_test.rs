//! An adapted expression matches an encoded path exactly if the original matches the decoded one.

#![allow(clippy::unwrap_used)]

use regex::bytes::{Regex, RegexBuilder};

use super::pattern::{Patterns, Unit, encode, for_header};

/// As a node compiles it.
fn adapted(text: &str, unit: Unit) -> Option<Regex> {
    Patterns::default().for_path(text, unit).map(|pattern| Regex::new(pattern.as_str()).unwrap())
}

#[test]
fn an_adapted_expression_agrees_with_the_original() {
    let pieces = ["/", "a", "b", "0", "2", "d", " ", "%", "?", "@", "í", "min"];
    let mut paths = vec!["/".to_owned()];
    for _ in 0..3 {
        paths = paths.iter().flat_map(|path| pieces.iter().chain(&[""]).map(move |it| format!("{path}{it}"))).collect();
    }
    for text in [
        r"\d$",
        "20",
        "(?i)admin",
        r"^/.*\d$",
        "^/.+0|^/b$",
        r"^/(.+)(.+)$",
        "^/a.b",
        "^/a[^/]?b",
        "^/a[^0-9]+$",
        r"^/a\Wb",
        r"^/\S+$",
        r"^/[\s_]",
        r"%\?",
        r"^/\x20",
        "[[:digit:]]$",
        r"\bmin\b",
        r"^/\d+\b",
        "^(/[^/]+)*0$",
        "^/.*(a|b)?2",
        "./a",
        "^/.*@",
    ] {
        for unit in [Unit::Byte, Unit::Character] {
            // Two repeats can share the bytes of one character, which no encoded path can prevent.
            let is_comparable = |path: &&String| path.is_ascii() || unit == Unit::Byte || text != "^/(.+)(.+)$";
            // Go's words have only ASCII characters.
            let original = text.replace(r"\W", "[^0-9A-Za-z_]").replace(r"\b", r"(?-u:\b)");
            let original = RegexBuilder::new(&original).unicode(unit == Unit::Character).build().unwrap();
            let adapted = adapted(text, unit).unwrap();
            for path in paths.iter().filter(is_comparable) {
                let expected = original.is_match(path.as_bytes());
                assert_eq!(adapted.is_match(encode(path).as_bytes()), expected, "{text} as {adapted} on {path}");
            }
        }
    }
    assert!(adapted("^/a[^/]?b", Unit::Character).unwrap().is_match(b"/a%FFb"));
}

#[test]
fn a_usual_expression_stays_as_it_is() {
    for text in
        [r"\.php$", r"(?i)\.(css|eot|js)$", r"^/(.*)\.html$", r"^/a/([^/]+)/(\d+)$", r"^(.+?\.php)(/.*)?$", r"./\."]
    {
        assert_eq!(adapted(text, Unit::Character).unwrap().as_str(), text);
    }
}

#[test]
fn an_expression_without_an_exact_translation_is_refused() {
    for text in
        ["(?i)é", "a(?i:é)", "[é]", r"\pL", r"\xE9", r"[\x80-\xff]", r".*\ba", r"\s\b", r"a\B", "a++", "(?x)a b"]
    {
        assert!(adapted(text, Unit::Character).is_none(), "{text}");
    }
}

#[test]
fn an_expression_for_a_header_matches_bytes_that_are_not_utf8() {
    for text in ["a.b", "^a.*b$", "a[^x]b", r"a\Sb", r"a\W+b"] {
        for unit in [Unit::Byte, Unit::Character] {
            let regex = Regex::new(&for_header(&Patterns::default().get(text).unwrap(), unit)).unwrap();
            assert!(regex.is_match(b"a\xFFb") && !regex.is_match(b"a\xFFc"), "{regex}");
        }
    }
}
