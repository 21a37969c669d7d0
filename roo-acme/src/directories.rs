//! The values that identify well-known CAs in the configuration and in stored certificates.

/// Let's Encrypt, trusted by browsers.
pub const LETS_ENCRYPT_PRODUCTION: &str = "https://acme-v02.api.letsencrypt.org/directory";
/// Let's Encrypt's staging CA: generous limits, trusted by nobody.
pub const LETS_ENCRYPT_STAGING: &str = "https://acme-staging-v02.api.letsencrypt.org/directory";
/// Marks certificates of the internal CA.
pub(crate) const INTERNAL: &str = "internal";
