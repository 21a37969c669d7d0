//! The password hashes that `htpasswd` writes.

use std::fmt;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest, Md5};
use sha_crypt::{PasswordVerifier, ShaCrypt};

/// A hash in a known format, with a cost within the limits.
#[derive(Clone, PartialEq, Eq)]
pub enum PasswordHash {
    /// `$2y$` and its variants.
    Bcrypt(String),
    /// `$5$` and `$6$`.
    ShaCrypt(String),
    /// `$apr1$`, and `$1$`, which differs only in this prefix.
    Md5Crypt {
        /// `$apr1$` or `$1$`.
        prefix: &'static str,
        /// The salt.
        salt: String,
        /// The encoded digest.
        digest: String,
    },
    /// `{SHA}`.
    Sha1(Vec<u8>),
}

/// Why a text is not an acceptable hash. No message repeats the text, which may be a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HashError {
    #[error(
        "is not a bcrypt, apr1, SHA-crypt or {{SHA}} hash: create one with `htpasswd -nB USER`, and write each $ as $$ \
         in a stack file"
    )]
    Unknown,
    #[error("has every $ doubled: write $$ only in a stack file, and $ elsewhere")]
    Doubled,
    #[error(
        "is a truncated or damaged hash: copy the whole line from `htpasswd`, and write each $ as $$ in a stack file"
    )]
    Damaged,
    #[error("has the bcrypt cost {0}: use 4 to {BCRYPT_COST_MAX}, as in `htpasswd -nB -C 10 USER`")]
    Cost(u32),
    #[error("has {0} rounds: use 1000 to {ROUNDS_MAX}")]
    Rounds(u32),
}

impl PasswordHash {
    /// Parses the hash in a line of an `htpasswd` file.
    pub fn parse(text: &str) -> Result<PasswordHash, HashError> {
        if let Some(encoded) = text.strip_prefix("{SHA}") {
            let digest = STANDARD.decode(encoded).ok().filter(|digest| digest.len() == 20);
            return digest.map(PasswordHash::Sha1).ok_or(HashError::Damaged);
        }
        match text.split('$').collect::<Vec<_>>()[..] {
            ["", "", _, ..] => Err(HashError::Doubled),
            ["", "2a" | "2b" | "2y", ..] => parse_bcrypt(text),
            ["", "apr1", salt, digest] => parse_md5_crypt("$apr1$", salt, digest),
            ["", "1", salt, digest] => parse_md5_crypt("$1$", salt, digest),
            ["", "apr1" | "1", ..] => Err(HashError::Damaged),
            ["", "5", ref fields @ ..] => check_sha_crypt(fields, 43).map(|()| PasswordHash::ShaCrypt(text.to_owned())),
            ["", "6", ref fields @ ..] => check_sha_crypt(fields, 86).map(|()| PasswordHash::ShaCrypt(text.to_owned())),
            _ => Err(HashError::Unknown),
        }
    }

    /// Whether this is the hash of `password`. Takes up to seconds, so never call it on a worker.
    pub fn verify(&self, password: &[u8]) -> bool {
        match self {
            PasswordHash::Bcrypt(hash) => bcrypt::verify(password, hash).unwrap_or(false),
            PasswordHash::ShaCrypt(hash) => ShaCrypt::default().verify_password(password, hash.as_str()).is_ok(),
            PasswordHash::Md5Crypt { prefix, salt, digest } => {
                verify_slices_are_equal(&md5_crypt(password, prefix, salt), digest.as_bytes()).is_ok()
            }
            PasswordHash::Sha1(hash) => {
                verify_slices_are_equal(digest(&SHA1_FOR_LEGACY_USE_ONLY, password).as_ref(), hash).is_ok()
            }
        }
    }
}

impl fmt::Debug for PasswordHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PasswordHash(..)")
    }
}

fn parse_bcrypt(text: &str) -> Result<PasswordHash, HashError> {
    match text.parse::<bcrypt::HashParts>().map_err(|_| HashError::Damaged)?.get_cost() {
        4..=BCRYPT_COST_MAX => Ok(PasswordHash::Bcrypt(text.to_owned())),
        cost => Err(HashError::Cost(cost)),
    }
}

fn parse_md5_crypt(prefix: &'static str, salt: &str, digest: &str) -> Result<PasswordHash, HashError> {
    if salt.len() > 8 || digest.len() != 22 || !is_encoded(digest) {
        return Err(HashError::Damaged);
    }
    Ok(PasswordHash::Md5Crypt { prefix, salt: salt.to_owned(), digest: digest.to_owned() })
}

fn check_sha_crypt(fields: &[&str], digest_length: usize) -> Result<(), HashError> {
    let (rounds, salt, digest) = match *fields {
        [salt, digest] => (None, salt, digest),
        [rounds, salt, digest] => (Some(rounds), salt, digest),
        _ => return Err(HashError::Damaged),
    };
    if let Some(rounds) = rounds {
        let rounds = rounds.strip_prefix("rounds=").and_then(|rounds| rounds.parse().ok()).ok_or(HashError::Damaged)?;
        if !(1000..=ROUNDS_MAX).contains(&rounds) {
            return Err(HashError::Rounds(rounds));
        }
    }
    let is_whole = (1..=16).contains(&salt.len()) && digest.len() == digest_length;
    if is_whole && is_encoded(salt) && is_encoded(digest) { Ok(()) } else { Err(HashError::Damaged) }
}

fn is_encoded(text: &str) -> bool {
    text.bytes().all(|byte| ALPHABET.contains(&byte))
}

/// The encoded digest of MD5-crypt.
fn md5_crypt(password: &[u8], prefix: &str, salt: &str) -> Vec<u8> {
    let alternate = Md5::new().chain_update(password).chain_update(salt).chain_update(password).finalize();
    let mut first = Md5::new().chain_update(password).chain_update(prefix).chain_update(salt);
    for chunk in password.chunks(alternate.len()) {
        first.update(&alternate[..chunk.len()]);
    }
    for bit in 0..usize::BITS - password.len().leading_zeros() {
        first.update([if (password.len() >> bit) & 1 == 1 { 0 } else { password[0] }]);
    }
    let mut sum = first.finalize();
    for round in 0..1000 {
        let (start, end) = if round % 2 == 1 { (password, &sum[..]) } else { (&sum[..], password) };
        let mut next = Md5::new().chain_update(start);
        if round % 3 != 0 {
            next.update(salt);
        }
        if round % 7 != 0 {
            next.update(password);
        }
        sum = next.chain_update(end).finalize();
    }
    let groups: [&[usize]; 6] = [&[0, 6, 12], &[1, 7, 13], &[2, 8, 14], &[3, 9, 15], &[4, 10, 5], &[11]];
    let encode = |group: &[usize]| {
        let bits = group.iter().fold(0, |bits, index| (bits << 8) | usize::from(sum[*index]));
        (0..=group.len()).map(move |place| ALPHABET[(bits >> (6 * place)) & 63])
    };
    groups.into_iter().flat_map(encode).collect()
}

/// The Base64 alphabet of crypt(3).
const ALPHABET: &[u8; 64] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

/// Each allows about a second per check. Any client can make Roo run one.
const BCRYPT_COST_MAX: u32 = 14;
const ROUNDS_MAX: u32 = 1_000_000;

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn md5_crypt_agrees_with_openssl() {
        for (hash, password) in
            [("$1$abcd$39O0.yr1y3kRxT4Wbf5Zo.", "open sesame"), ("$apr1$12345678$sHuPAw7VA9xjRbJz7zKV7/", "")]
        {
            let hash = PasswordHash::parse(hash).unwrap();
            assert!(hash.verify(password.as_bytes()) && !hash.verify(b"open"), "{password:?}");
        }
    }

    #[test]
    fn unusable_hashes_are_refused_with_their_cause() {
        let dots = |count| ".".repeat(count);
        for (text, error) in [
            ("plain".to_owned(), HashError::Unknown),
            (String::new(), HashError::Unknown),
            ("$argon2id$v=19$m=1$a$b".to_owned(), HashError::Unknown),
            (format!("$$apr1$$salt$${}", dots(22)), HashError::Doubled),
            (format!("$apr1$salt${}", dots(21)), HashError::Damaged),
            ("$2y$05".to_owned(), HashError::Damaged),
            (format!("$2y$05${}é{}", dots(21), dots(30)), HashError::Damaged),
            (format!("$2y$15${}", dots(53)), HashError::Cost(15)),
            (format!("$2y$03${}", dots(53)), HashError::Cost(3)),
            (format!("$5$rounds=1000001$salt${}", dots(43)), HashError::Rounds(1_000_001)),
            (format!("$6$salt${}", dots(43)), HashError::Damaged),
            ("{SHA}AAAA".to_owned(), HashError::Damaged),
        ] {
            assert_eq!(PasswordHash::parse(&text), Err(error), "{text}");
        }
    }
}
