//! The most common DNS providers as an enum.

use super::{DnsProvider, DnsVariables};

/// One of six built-in DNS providers. [`DnsProvider::configure`] takes the names of all.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DnsProviderKind {
    /// Cloudflare, with an API token.
    Cloudflare,
    /// deSEC.
    Desec,
    /// DigitalOcean.
    DigitalOcean,
    /// Hetzner's Cloud API.
    Hetzner,
    /// OVHcloud, with an application key.
    Ovh,
    /// Amazon Route 53, with an access key.
    Route53,
}

impl DnsProviderKind {
    /// All variants, sorted by name.
    pub const ALL: &[Self] =
        &[Self::Cloudflare, Self::Desec, Self::DigitalOcean, Self::Hetzner, Self::Ovh, Self::Route53];

    /// The provider's name in the configuration.
    pub fn name(self) -> &'static str {
        match self {
            Self::Cloudflare => "cloudflare",
            Self::Desec => "desec",
            Self::DigitalOcean => "digitalocean",
            Self::Hetzner => "hetzner",
            Self::Ovh => "ovh",
            Self::Route53 => "route53",
        }
    }

    /// The provider called `name`, in any letter case.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|kind| kind.name().eq_ignore_ascii_case(name))
    }

    /// Builds the provider's client from its variables. Sends no request.
    ///
    /// # Errors
    /// As [`DnsProvider::configure`].
    pub fn configure(self, variables: DnsVariables<'_>) -> Result<DnsProvider, String> {
        DnsProvider::configure(self.name(), variables)
    }
}
