//! The key that a route verifies tokens with.

use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey};

use crate::json::trimmed;

/// Reads a public key in PEM, or a shared secret.
///
/// # Errors
///
/// What is wrong and the fix, without the key.
pub fn decoding_key(text: &str) -> Result<DecodingKey, &'static str> {
    let text = trimmed(text);
    // Whatever looks like a public key must never become a secret, or anybody could sign tokens.
    if text.contains("-----") || text.starts_with('{') {
        public_key(text)
    } else if is_encoded_key(text) {
        Err("is a key without its PEM lines: give the whole block from -----BEGIN PUBLIC KEY----- to its END line")
    } else if is_location(text) {
        Err("is a path or a URL: give the key itself, as `roo route add --jwt-key-file FILE` does, or use jwks_url")
    } else if is_variable(text) {
        Err("is a variable that nothing has replaced: give the key itself")
    } else {
        secret(text)
    }
}

/// DER in Base64 or hex, PEM or a JWK in Base64, or an OpenSSH key.
fn is_encoded_key(text: &str) -> bool {
    let bare: String = text.replace("\\n", "").chars().filter(|c| !c.is_whitespace() && !"=\"'".contains(*c)).collect();
    let base64 = STANDARD_NO_PAD.decode(bare.replace('-', "+").replace('_', "/")).unwrap_or_default();
    let hex = hex::decode(&bare).unwrap_or_default();
    let is_text_key = |bytes: &[u8]| {
        let text = String::from_utf8_lossy(bytes);
        text.contains("-----BEGIN") || text.contains("\"kty\"")
    };
    is_der(&base64)
        || is_der(&hex)
        || is_text_key(&base64)
        || ["ssh-rsa ", "ssh-ed25519 ", "ecdsa-sha2-"].iter().any(|prefix| text.starts_with(prefix))
}

/// A sequence that spans all of `bytes` and starts with a sequence or an integer, as keys and certificates do.
fn is_der(bytes: &[u8]) -> bool {
    let (length, content) = match bytes {
        [0x30, 0x82, high, low, content @ ..] => (usize::from(u16::from_be_bytes([*high, *low])), content),
        [0x30, 0x81, length, content @ ..] | [0x30, length @ ..=0x7f, content @ ..] => (usize::from(*length), content),
        _ => return false,
    };
    length == content.len() && matches!(content, [0x30 | 0x02, ..])
}

/// A random secret in Base64 may start with a slash too, but it has capital letters and no dot.
fn is_location(text: &str) -> bool {
    let starts = |prefixes: &[&str]| prefixes.iter().any(|prefix| text.starts_with(prefix));
    starts(&["http://", "https://", "file:", "/run/", "/etc/"])
        || starts(&["/", "./", "../", "~/"]) && !text.contains(|c: char| c.is_ascii_uppercase())
        || [".pem", ".pub", ".key", ".crt", ".json", ".txt"].iter().any(|ending| text.ends_with(ending))
}

/// `${NAME}`, `$(command)` or `$NAME`.
fn is_variable(text: &str) -> bool {
    let Some(rest) = text.strip_prefix('$').map(|rest| rest.trim_start_matches('$')) else { return false };
    rest.starts_with('{') && rest.ends_with('}')
        || rest.starts_with('(') && rest.ends_with(')')
        || rest.contains('_') && rest.chars().all(|c| c.is_ascii_uppercase() || c.is_ascii_digit() || c == '_')
}

/// The algorithms that a key can verify.
pub(super) fn algorithms(key: &DecodingKey) -> Vec<Algorithm> {
    match (key.family(), length(key)) {
        (AlgorithmFamily::Ec, P256_BYTES) => vec![Algorithm::ES256],
        (AlgorithmFamily::Ec, _) => vec![Algorithm::ES384],
        (family, _) => family.algorithms().to_vec(),
    }
}

fn public_key(text: &str) -> Result<DecodingKey, &'static str> {
    if text.contains("PRIVATE KEY-----") {
        return Err("is a private key: give the public key, from `openssl pkey -in FILE -pubout`");
    }
    // A label has one line, so its line breaks are often written as `\n`.
    let pem = text.replace("\\n", "\n");
    let parsers = [DecodingKey::from_rsa_pem, DecodingKey::from_ec_pem, DecodingKey::from_ed_pem];
    let key = parsers.iter().find_map(|parse| parse(pem.as_bytes()).ok());
    let key = key.ok_or("is not an RSA, EC or Ed25519 key in PEM: give the whole PUBLIC KEY block, or use jwks_url")?;
    match (key.family(), length(&key)) {
        (AlgorithmFamily::Rsa, RSA_2048_BYTES..) | (AlgorithmFamily::Ec, P256_BYTES | P384_BYTES) => Ok(key),
        (AlgorithmFamily::Ed, _) => Ok(key),
        _ => Err("has an unsupported size: use RSA with at least 2048 bits, P-256, P-384 or Ed25519"),
    }
}

/// RFC 7518 §3.2 requires 256 bits.
fn secret(text: &str) -> Result<DecodingKey, &'static str> {
    let key = DecodingKey::from_secret(text.as_bytes()).ok().filter(|_| text.len() >= 32);
    key.ok_or(
        "is too short for a secret: use at least 32 bytes, such as from `openssl rand -hex 32`, or a public key in PEM",
    )
}

fn length(key: &DecodingKey) -> usize {
    key.try_get_as_bytes().map_or(0, <[u8]>::len)
}

/// Lengths of the encoded public keys.
const RSA_2048_BYTES: usize = 268;
const P256_BYTES: usize = 65;
const P384_BYTES: usize = 97;
