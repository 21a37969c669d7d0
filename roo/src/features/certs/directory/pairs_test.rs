#![allow(clippy::unwrap_used)]

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

use super::super::files::Files;
use super::*;

/// The pairs and the unused paths in a directory with these files. In a file's content, `L` stands for the certificate of the
/// site that its path starts with, `K` for that site's key and `I` for the intermediate.
fn scan(layout: &[(&str, &str)], as_secrets: bool) -> (Vec<String>, Vec<String>) {
    let ca = |name: &str| {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params
    };
    let root = CertifiedIssuer::self_signed(ca("Root"), KeyPair::generate().unwrap()).unwrap();
    let intermediate = CertifiedIssuer::signed_by(ca("Intermediate"), KeyPair::generate().unwrap(), &root).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let mut sites = HashMap::new();
    for (path, content) in layout {
        let (leaf, key) = sites.entry(&path[..1]).or_insert_with(|| {
            let key = KeyPair::generate().unwrap();
            let leaf = CertificateParams::new(["a.example".to_owned()]).unwrap().signed_by(&key, &intermediate);
            (leaf.unwrap().pem(), key.serialize_pem())
        });
        let part = |part| match part {
            'L' => leaf.clone(),
            'K' => key.clone(),
            'I' => intermediate.pem(),
            other => other.to_string(),
        };
        let path = dir.path().join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, content.chars().map(part).collect::<String>()).unwrap();
    }
    let (here, missing) = (dir.path().to_owned(), dir.path().join("missing"));
    let mut files = if as_secrets { Files::new(Vec::new(), here) } else { Files::new(vec![here], missing) };
    let mut notices = files.refresh();
    let (pairs, unused) = find(&files.by_path);
    notices.extend(unused);
    notices.sort();
    let name = |path: &PathBuf| path.strip_prefix(dir.path()).unwrap().display().to_string();
    let pairs = pairs.iter().map(|pair| pair.paths().map(name).collect::<Vec<_>>().join(" "));
    (pairs.collect(), notices.iter().map(|notice| name(&notice.path)).collect())
}

#[test]
fn the_layouts_of_common_tools_are_paired() {
    let layouts: [(&[(&str, &str)], &str); 9] = [
        (&[("a.crt", "LI"), ("a.key", "K")], "a.crt a.key"),
        (
            &[("s/cert.pem", "L"), ("s/chain.pem", "I"), ("s/fullchain.pem", "LI"), ("s/privkey.pem", "K")],
            "s/fullchain.pem s/privkey.pem",
        ),
        (&[("live/s/fullchain.pem", "LI"), ("live/s/privkey.pem", "K")], "live/s/fullchain.pem live/s/privkey.pem"),
        (
            &[("s_ecc/s.cer", "L"), ("s_ecc/ca.cer", "I"), ("s_ecc/fullchain.cer", "LI"), ("s_ecc/s.key", "K")],
            "s_ecc/fullchain.cer s_ecc/s.key",
        ),
        (&[("s+2.pem", "L"), ("s+2-key.pem", "K")], "s+2.pem s+2-key.pem"),
        (&[("haproxy.pem", "KLI")], "haproxy.pem haproxy.pem"),
        (&[("h.pem", "LI"), ("h.pem.key", "K")], "h.pem h.pem.key"),
        (&[("s/cert.pem", "L"), ("s/chain.pem", "I"), ("s/key.pem", "K")], "s/cert.pem s/key.pem s/chain.pem"),
        (&[("s-certs/a.CRT", "LI"), ("s-private/b.key", "K")], "s-certs/a.CRT s-private/b.key"),
    ];
    for (layout, expected) in layouts {
        assert_eq!(scan(layout, false), (vec![expected.to_owned()], Vec::new()));
    }
}

#[test]
fn every_other_path_gets_a_notice() {
    let layout = [
        ("b.pem", "L"),
        ("c.key", "K"),
        ("d.key", "K"),
        ("d.txt", "L"),
        ("e.pem", "words"),
        ("f.pem.bak", "LK"),
        ("g/deep/g.pem", "LK"),
    ];
    let (pairs, unused) = scan(&layout, false);
    assert!(pairs.is_empty(), "{pairs:?}");
    assert_eq!(unused, ["b.pem", "c.key", "d.key", "d.txt", "e.pem", "f.pem.bak", "g/deep"]);
}

#[test]
fn a_certificate_is_paired_by_name_with_a_key_that_does_not_fit() {
    assert_eq!(scan(&[("a.crt", "L"), ("a.key", "words")], false), (vec!["a.crt a.key".to_owned()], Vec::new()));
}

#[test]
fn only_docker_secrets_with_the_prefix_are_read() {
    let layout =
        [("a.crt", "L"), ("a.key", "K"), ("password.txt", ""), ("roo_cert_a.crt", "L"), ("roo_cert_a.key", "K")];
    assert_eq!(scan(&layout, true), (vec!["roo_cert_a.crt roo_cert_a.key".to_owned()], Vec::new()));
}
