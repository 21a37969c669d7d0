//! The keys that sign requests: an account's, or a certificate's for its revocation.

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{self, EcdsaKeyPair, KeyPair, RsaKeyPair};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use instant_acme::Error;
use rustls_pki_types::PrivatePkcs8KeyDer;
use serde_json::{Value, json};
use x509_parser::prelude::FromDer;
use x509_parser::public_key::RSAPublicKey;

use super::error::Fault;

/// A key of a type that Roo generates (RFC 7518 section 3).
pub(super) enum Key {
    /// With the size of its curve in bits.
    Ecdsa(EcdsaKeyPair, u16),
    Rsa(RsaKeyPair),
}

impl Key {
    pub(super) fn new(der: &PrivatePkcs8KeyDer<'_>) -> Result<Self, Fault> {
        let der = der.secret_pkcs8_der();
        let ecdsa = |algorithm, bits| EcdsaKeyPair::from_pkcs8(algorithm, der).map(|pair| Self::Ecdsa(pair, bits));
        let key = ecdsa(&signature::ECDSA_P256_SHA256_FIXED_SIGNING, 256)
            .or_else(|_| ecdsa(&signature::ECDSA_P384_SHA384_FIXED_SIGNING, 384))
            .or_else(|_| RsaKeyPair::from_pkcs8(der).map(Self::Rsa));
        Ok(key.map_err(|_| Error::KeyRejected)?)
    }

    pub(super) fn algorithm(&self) -> String {
        if let Self::Ecdsa(_, bits) = self { format!("ES{bits}") } else { "RS256".to_owned() }
    }

    /// The public half (RFC 7518 section 6).
    pub(super) fn jwk(&self) -> Value {
        let text = |bytes: &[u8]| BASE64_URL_SAFE_NO_PAD.encode(bytes);
        match self {
            Self::Ecdsa(pair, bits) => {
                // The point is uncompressed: both coordinates follow one byte.
                let (x, y) = pair.public_key().as_ref()[1..].split_at(usize::from(bits / 8));
                json!({ "kty": "EC", "crv": format!("P-{bits}"), "x": text(x), "y": text(y) })
            }
            Self::Rsa(pair) => RSAPublicKey::from_der(pair.public_key().as_ref()).map_or(Value::Null, |(_, key)| {
                let unsigned = |number: &[u8]| text(number.strip_prefix(&[0]).unwrap_or(number));
                json!({ "kty": "RSA", "n": unsigned(key.modulus), "e": unsigned(key.exponent) })
            }),
        }
    }

    /// `payload`, or nothing, with its signature (RFC 7515 section 7.2.2).
    pub(super) fn signed(&self, protected: &Value, payload: Option<&Value>) -> Result<Value, Fault> {
        let protected = BASE64_URL_SAFE_NO_PAD.encode(protected.to_string());
        let payload = payload.map(|payload| BASE64_URL_SAFE_NO_PAD.encode(payload.to_string())).unwrap_or_default();
        let (message, random) = (format!("{protected}.{payload}"), SystemRandom::new());
        let bytes = match self {
            Self::Ecdsa(pair, _) => pair.sign(&random, message.as_bytes()).map(|signed| signed.as_ref().to_vec()),
            Self::Rsa(pair) => {
                let mut bytes = vec![0; pair.public_modulus_len()];
                pair.sign(&signature::RSA_PKCS1_SHA256, &random, message.as_bytes(), &mut bytes).map(|()| bytes)
            }
        };
        let signature = BASE64_URL_SAFE_NO_PAD.encode(bytes.map_err(|_| Error::Crypto)?);
        Ok(json!({ "protected": protected, "payload": payload, "signature": signature }))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use aws_lc_rs::signature::{RsaPublicKeyComponents, UnparsedPublicKey};

    use super::*;
    use crate::cert::keys::{KeyKind, generate_pair};

    #[test]
    fn the_jwk_of_each_key_type_verifies_its_signature() {
        for (kind, algorithm) in [(KeyKind::P256, "ES256"), (KeyKind::P384, "ES384"), (KeyKind::Rsa2048, "RS256")] {
            let key = Key::new(&generate_pair(kind).unwrap().serialize_der().into()).unwrap();
            let (jwk, signed) = (key.jwk(), key.signed(&json!({}), Some(&json!({ "a": 1 }))).unwrap());
            let bytes = |value: &Value| BASE64_URL_SAFE_NO_PAD.decode(value.as_str().unwrap()).unwrap();
            let message = ["protected", "payload"].map(|part| signed[part].as_str().unwrap()).join(".");
            let (message, proof) = (message.as_bytes(), bytes(&signed["signature"]));
            let point = || [vec![4], bytes(&jwk["x"]), bytes(&jwk["y"])].concat();
            let verified = match jwk["crv"].as_str() {
                Some("P-256") => {
                    UnparsedPublicKey::new(&signature::ECDSA_P256_SHA256_FIXED, point()).verify(message, &proof)
                }
                Some("P-384") => {
                    UnparsedPublicKey::new(&signature::ECDSA_P384_SHA384_FIXED, point()).verify(message, &proof)
                }
                _ => RsaPublicKeyComponents { n: bytes(&jwk["n"]), e: bytes(&jwk["e"]) }.verify(
                    &signature::RSA_PKCS1_2048_8192_SHA256,
                    message,
                    &proof,
                ),
            };
            assert!(verified.is_ok() && key.algorithm() == algorithm, "{kind:?}");
            assert_eq!(key.signed(&json!({}), None).unwrap()["payload"], "");
        }
    }
}
