#![allow(clippy::unwrap_used)]
use proptest::prelude::*;

use super::*;

/// A certificate and its key.
fn pair() -> (String, String) {
    let made = rcgen::generate_simple_self_signed(["a.example".to_owned()]).unwrap();
    (made.cert.pem(), made.signing_key.serialize_pem())
}

#[test]
fn every_ordinary_form_keeps_both_certificates() {
    let (a, b) = (pair().0, pair().0);
    let both = format!("{a}{b}");
    let texts = [
        both.clone(),
        format!("\u{feff}{a}\u{feff}{b}"),
        format!("{}\u{feff}{}", a.trim_end(), b.trim_end()),
        both.replace('\n', "\r\n"),
        both.replace('\n', "\r"),
        both.replace('\n', " \t\n    "),
        both.replace('\n', " "),
        both.replace('\n', "\\n"),
        both.replace('\n', "\\\\n"),
        format!("\"{}\"", both.replace('\n', "\\r\\n")),
        format!("# first\n{both}").replace('\n', "\\n"),
        format!("Bag Attributes\n  subject=CN = M\u{fc}ller\n{a}\n# second\n----------\n{b}\u{1a}"),
        both.replace("CERTIFICATE", "TRUSTED CERTIFICATE"),
    ];
    let utf16 = |order: fn(u16) -> [u8; 2]| format!("\u{feff}{both}").encode_utf16().flat_map(order).collect();
    let der = PemBundle::parse(&both).unwrap().certificates.iter().flat_map(|der| der.to_vec()).collect();
    for input in
        texts.map(String::into_bytes).into_iter().chain([utf16(u16::to_le_bytes), utf16(u16::to_be_bytes), der])
    {
        assert_eq!(PemBundle::parse(&input).unwrap().certificates_pem(), both, "{}", input.escape_ascii());
    }
}

#[test]
fn keys_and_other_blocks_are_kept_apart_from_certificates() {
    let (certificate, key) = pair();
    let parameters = "-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n";
    let bundle = PemBundle::parse(format!("{parameters}{key}{certificate}")).unwrap();
    assert_eq!((bundle.certificates_pem(), bundle.key_pem()), (certificate, Some(key.clone())));
    assert_eq!(bundle.other, ["EC PARAMETERS"]);
    assert!(bundle.has_private_key() && !bundle.has_encrypted_key());
    assert_eq!(PemBundle::parse(bundle.keys[0].secret_der()).unwrap().key_pem(), Some(key.clone()));
    assert_eq!(PemBundle::parse(key.replace("PRIVATE KEY", "EC PRIVATE KEY")).unwrap().key_pem(), Some(key));
}

#[test]
fn keys_that_cannot_be_used_still_count_as_private_keys() {
    for (label, headers, is_encrypted) in [
        ("ENCRYPTED PRIVATE KEY", "", true),
        ("RSA PRIVATE KEY", "Proc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\n", true),
        ("OPENSSH PRIVATE KEY", "", false),
    ] {
        let bundle =
            PemBundle::parse(format!("-----BEGIN {label}-----\n{headers}AAAA\n-----END {label}-----")).unwrap();
        assert!(bundle.keys.is_empty() && bundle.has_private_key(), "{label}");
        assert_eq!(bundle.has_encrypted_key(), is_encrypted, "{label}");
    }
}

#[test]
fn a_block_that_is_commented_out_is_skipped() {
    let (a, b) = (pair().0, pair().0);
    for mark in ["#", "# ", "  ; ", "// "] {
        let disabled: String = a.lines().map(|line| format!("{mark}{line}\n")).collect();
        assert_eq!(PemBundle::parse(format!("{disabled}{b}")).unwrap().certificates_pem(), b);
    }
}

#[test]
fn truncated_and_damaged_blocks_are_refused() {
    let (a, b) = (pair().0, pair().0);
    let label = || "CERTIFICATE".to_owned();
    let error = |text: String| PemBundle::parse(text).unwrap_err();
    assert_eq!(error(format!("{a}{}", &b[..b.len() - 30])), PemError::NoEnd { number: 2, label: label() });
    assert_eq!(error(format!("{}{b}", &a[..200])), PemError::NoEnd { number: 1, label: label() });
    assert_eq!(error(format!("{}{b}", &a[100..])), PemError::NoBegin { number: 1, label: label() });
    assert!(matches!(error(format!("{a}-----BEGIN CERT")), PemError::NoEnd { number: 2, .. }));
    let third_line = a.lines().nth(2).unwrap();
    for replacement in ["", "...."] {
        assert_eq!(error(a.replace(third_line, replacement)), PemError::Damaged { number: 1, label: label() });
    }
    assert!(matches!(error(" ".repeat(PemBundle::BYTES_MAX + 1)), PemError::TooLarge { .. }));
}

proptest! {
    #[test]
    fn any_input_is_parsed_or_refused(text in "(-----|BEGIN |END |CERTIFICATE|PRIVATE KEY|MAA=|0|\\\\n|\n|\\PC){0,30}") {
        if let Ok(bundle) = PemBundle::parse(&text) {
            prop_assert_eq!(PemBundle::parse(bundle.certificates_pem()).unwrap().certificates, bundle.certificates);
        }
    }
}

#[test]
fn a_block_with_changed_dashes_is_refused() {
    let (good, _) = pair();
    for dashes in ["----", "\u{2014}\u{2013}"] {
        let changed = good.replace("-----", dashes);
        for (input, number) in [(format!("{changed}{good}"), 1), (format!("{good}{changed}"), 2)] {
            let expected = PemError::Damaged { number, label: "CERTIFICATE".to_owned() };
            assert_eq!(PemBundle::parse(input).err(), Some(expected));
        }
    }
}
