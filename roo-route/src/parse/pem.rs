//! PEM bundles, as editors, shells and `cat` leave them.

use std::fmt;

use base64::Engine;
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::prelude::{CertificateRevocationList, FromDer, X509Certificate};
use zeroize::Zeroizing;

/// The contents of a PEM file, in the order of the file.
#[derive(Default)]
pub struct PemBundle {
    /// The certificates.
    pub certificates: Vec<CertificateDer<'static>>,
    /// The private keys that are not encrypted: PKCS #8, PKCS #1 or SEC 1.
    pub keys: Vec<PrivateKeyDer<'static>>,
    /// The labels of all other blocks, such as `EC PARAMETERS` or `CERTIFICATE REQUEST`. A key with a passphrase is listed as
    /// `ENCRYPTED PRIVATE KEY`, whatever its format.
    pub other: Vec<String>,
}

/// Why bytes are not a PEM bundle. No message quotes the input, which may be a key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PemError {
    /// Larger than [`PemBundle::BYTES_MAX`].
    #[error("the PEM input has {bytes} bytes; the limit is 4 MiB")]
    TooLarge {
        /// The size found.
        bytes: usize,
    },
    /// A `BEGIN` line without its `END` line.
    #[error("PEM block {number} ({label}) has no END line: the text is truncated; copy the whole block")]
    NoEnd {
        /// The position of the block, from 1.
        number: usize,
        /// Its label.
        label: String,
    },
    /// An `END` line without its `BEGIN` line.
    #[error("PEM block {number} ({label}) has no BEGIN line: the text is truncated; copy the whole block")]
    NoBegin {
        /// The position of the block, from 1.
        number: usize,
        /// Its label.
        label: String,
    },
    /// The content is not base64, or does not decode to what the label says.
    #[error("PEM block {number} ({label}) is damaged: characters are missing or were changed; copy it again")]
    Damaged {
        /// The position of the block, from 1.
        number: usize,
        /// Its label.
        label: String,
    },
}

impl PemBundle {
    /// The largest input that is parsed.
    pub const BYTES_MAX: usize = 4 << 20;

    /// Parses PEM text, or DER certificates, or one DER key.
    ///
    /// Accepts byte order marks anywhere, UTF-16, any line ending, indentation, text around blocks, blocks on one line and
    /// a literal `\n` for a line break. Lines that start with `#`, `;` or `// ` are comments. Input without any block gives an
    /// empty bundle.
    ///
    /// # Errors
    ///
    /// If a block is truncated or damaged, or the input is too large.
    pub fn parse(input: impl AsRef<[u8]>) -> Result<PemBundle, PemError> {
        let input = input.as_ref();
        if input.len() > PemBundle::BYTES_MAX {
            return Err(PemError::TooLarge { bytes: input.len() });
        }
        match PemBundle::from_der(input) {
            Some(bundle) => Ok(bundle),
            None => PemBundle::from_text(&plain_text(input)),
        }
    }

    /// Whether there is a private key of any format, encrypted or not.
    pub fn has_private_key(&self) -> bool {
        !self.keys.is_empty() || self.other.iter().any(|label| label.contains("PRIVATE KEY"))
    }

    /// Whether there is a private key that needs a passphrase.
    pub fn has_encrypted_key(&self) -> bool {
        self.other.iter().any(|label| label == ENCRYPTED_KEY)
    }

    /// The certificates, and nothing else, as canonical PEM (RFC 7468).
    pub fn certificates_pem(&self) -> String {
        self.certificates.iter().map(|certificate| encode("CERTIFICATE", certificate)).collect()
    }

    /// The first private key as canonical PEM.
    pub fn key_pem(&self) -> Option<String> {
        let key = self.keys.first()?;
        let label = match key {
            PrivateKeyDer::Pkcs1(_) => "RSA PRIVATE KEY",
            PrivateKeyDer::Sec1(_) => "EC PRIVATE KEY",
            _ => "PRIVATE KEY",
        };
        Some(encode(label, key.secret_der()))
    }

    fn from_der(input: &[u8]) -> Option<PemBundle> {
        let (mut bundle, mut rest) = (PemBundle::default(), input);
        while let Some((element, after)) = split_sequence(rest) {
            match X509Certificate::from_der(element) {
                Ok(_) => bundle.certificates.push(element.to_vec().into()),
                Err(_) => bundle.keys.push(PrivateKeyDer::try_from(element).ok()?.clone_key()),
            }
            rest = after;
        }
        rest.trim_ascii().is_empty().then_some(bundle)
    }

    fn from_text(text: &str) -> Result<PemBundle, PemError> {
        let mut bundle = PemBundle::default();
        for_each_block(text, |label, content| bundle.add(label, content))?;
        Ok(bundle)
    }

    /// `None` if the block is damaged.
    fn add(&mut self, label: &str, content: &str) -> Option<()> {
        match label {
            "CERTIFICATE" | "X509 CERTIFICATE" | "TRUSTED CERTIFICATE" => {
                // OpenSSL appends its trust settings to a trusted certificate.
                let der = decode(content)?;
                let (certificate, _) =
                    split_sequence(&der).filter(|(_, rest)| rest.is_empty() || label.starts_with("TRUSTED"))?;
                self.certificates.push(certificate.to_vec().into());
            }
            _ if label.ends_with("PRIVATE KEY") && content.contains("Proc-Type:") => {
                self.other.push(ENCRYPTED_KEY.to_owned());
            }
            "PRIVATE KEY" | "RSA PRIVATE KEY" | "EC PRIVATE KEY" => {
                // The content decides on the format: some programs write the wrong label.
                let der = decode(content)?;
                let (key, _) = split_sequence(&der)?;
                self.keys.push(PrivateKeyDer::try_from(key).ok()?.clone_key());
            }
            _ => self.other.push(label.to_owned()),
        }
        Some(())
    }
}

/// The certificate revocation lists in PEM text, or the one in DER, as canonical PEM. Other blocks are skipped.
///
/// # Errors
///
/// As [`PemBundle::parse`].
pub fn revocation_lists_pem(input: impl AsRef<[u8]>) -> Result<String, PemError> {
    Ok(revocation_lists(input.as_ref())?.iter().map(|der| encode(CRL, der)).collect())
}

/// As [`revocation_lists_pem`], each in DER and without duplicates.
pub fn revocation_lists(input: &[u8]) -> Result<Vec<Vec<u8>>, PemError> {
    if input.len() > PemBundle::BYTES_MAX {
        return Err(PemError::TooLarge { bytes: input.len() });
    }
    let is_list = |der: &[u8]| CertificateRevocationList::from_der(der).is_ok_and(|(rest, _)| rest.is_empty());
    if is_list(input) {
        return Ok(vec![input.to_vec()]);
    }
    let mut lists = Vec::new();
    for_each_block(&plain_text(input), |label, content| {
        if label == CRL {
            let der = decode(content).filter(|der| is_list(der))?.to_vec();
            lists.retain(|list| *list != der);
            lists.push(der);
        }
        Some(())
    })?;
    Ok(lists)
}

/// Calls `visit` with the label and the content of each block. It returns `None` if the block is damaged.
fn for_each_block(text: &str, mut visit: impl FnMut(&str, &str) -> Option<()>) -> Result<(), PemError> {
    let (mut rest, mut number) = (text, 0);
    while let Some(begin) = next_boundary(rest) {
        number += 1;
        check_outside_blocks(begin.before, number)?;
        let label = begin.label.to_owned();
        if !begin.is_begin {
            return Err(PemError::NoBegin { number, label });
        }
        let Some(end) = next_boundary(begin.after).filter(|end| !end.is_begin && end.label == label) else {
            return Err(PemError::NoEnd { number, label });
        };
        visit(begin.label, end.before).ok_or(PemError::Damaged { number, label })?;
        rest = end.after;
    }
    check_outside_blocks(rest, number + 1)
}

impl fmt::Debug for PemBundle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (certificates, keys) = (self.certificates.len(), self.keys.len());
        write!(f, "PemBundle({certificates} certificates, {keys} keys, other: {:?})", self.other)
    }
}

const ENCRYPTED_KEY: &str = "ENCRYPTED PRIVATE KEY";
const CRL: &str = "X509 CRL";
const DASHES: &str = "-----";
const LABEL_BYTES_MAX: usize = 64;

const BASE64: GeneralPurpose = GeneralPurpose::new(
    &base64::alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// The ASCII of `input` without comment lines. PEM is ASCII, so this also removes byte order marks and decodes UTF-16.
fn plain_text(input: &[u8]) -> Zeroizing<String> {
    let ascii = input.iter().filter(|byte| matches!(byte, 1..=127)).map(|byte| char::from(*byte));
    let ascii = Zeroizing::new(ascii.collect::<String>());
    let lines = ascii.split(['\n', '\r']).filter(|line| !is_comment(line) || line.contains("-----\\"));
    let lines = lines.flat_map(|line| line.split("\\r")).flat_map(|line| line.split("\\n"));
    let mut text = Zeroizing::new(String::with_capacity(ascii.len() + 1));
    for line in lines.filter(|line| !is_comment(line)) {
        text.push_str(line.trim_end_matches('\\'));
        text.push('\n');
    }
    text
}

fn is_comment(line: &str) -> bool {
    let line = line.trim_start();
    // A line of base64 may start with two slashes.
    line.starts_with(['#', ';']) || line.starts_with("// ") || line.starts_with("//-")
}

/// A `BEGIN` or `END` line and the text around it.
struct Boundary<'a> {
    before: &'a str,
    is_begin: bool,
    label: &'a str,
    after: &'a str,
}

fn next_boundary(text: &str) -> Option<Boundary<'_>> {
    text.match_indices('-').find_map(|(at, _)| {
        let (before, rest) = text.split_at(at);
        let rest = rest.strip_prefix(DASHES)?;
        let (is_begin, rest) = match rest.strip_prefix("BEGIN") {
            Some(rest) => (true, rest),
            None => (false, rest.strip_prefix("END")?),
        };
        let is_label = |byte: &u8| byte.is_ascii_alphanumeric() || b" #.".contains(byte);
        let (label, after) = rest.split_at(rest.bytes().take(LABEL_BYTES_MAX).take_while(is_label).count());
        Some(Boundary { before, is_begin, label: label.trim(), after: after.strip_prefix(DASHES).unwrap_or(after) })
    })
}

/// Refuses a `BEGIN` line whose dashes were changed, as word processors do, instead of skipping its block.
fn check_outside_blocks(text: &str, number: usize) -> Result<(), PemError> {
    let mut labels = text.lines().filter_map(|line| line.trim_matches(['-', ' ', '\t']).strip_prefix("BEGIN "));
    match labels.find(|label| ["CERTIFICATE", "PRIVATE KEY", "RSA PRIVATE KEY", "EC PRIVATE KEY", CRL].contains(label))
    {
        Some(label) => Err(PemError::Damaged { number, label: label.to_owned() }),
        None => Ok(()),
    }
}

fn decode(content: &str) -> Option<Zeroizing<Vec<u8>>> {
    let base64: Vec<u8> = content.trim_matches('-').bytes().filter(|byte| !byte.is_ascii_whitespace()).collect();
    BASE64.decode(Zeroizing::new(base64)).ok().map(Zeroizing::new)
}

fn encode(label: &str, der: &[u8]) -> String {
    let base64 = Zeroizing::new(BASE64.encode(der));
    let mut pem = format!("{DASHES}BEGIN {label}{DASHES}\n");
    for line in base64.as_bytes().chunks(64) {
        pem.extend(line.iter().map(|byte| char::from(*byte)));
        pem.push('\n');
    }
    pem + &format!("{DASHES}END {label}{DASHES}\n")
}

/// Splits `der` after the SEQUENCE that it starts with. `None` if there is no complete one.
fn split_sequence(der: &[u8]) -> Option<(&[u8], &[u8])> {
    let length = match *der {
        [0x30, length @ ..=0x7f, ..] => 2 + usize::from(length),
        [0x30, 0x81, length, ..] => 3 + usize::from(length),
        [0x30, 0x82, high, low, ..] => 4 + usize::from(u16::from_be_bytes([high, low])),
        [0x30, 0x83, top, high, low, ..] => 5 + u32::from_be_bytes([0, top, high, low]) as usize,
        _ => return None,
    };
    der.split_at_checked(length)
}

#[cfg(test)]
mod tests;
