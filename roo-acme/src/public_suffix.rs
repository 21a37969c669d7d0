//! The Public Suffix List.
//!
//! `psl` compiles the list to 0.7 MB of inline code. Only this module calls it, and never inlined, so that the binary has one copy.

/// The public suffix of a name, such as `co.uk` for `www.shop.co.uk`.
#[inline(never)]
pub(crate) fn suffix(name: &str) -> Option<psl::Suffix<'_>> {
    psl::suffix(name.as_bytes())
}

/// The registered domain of a name, such as `shop.co.uk` for `www.shop.co.uk`. A public suffix is its own domain.
#[inline(never)]
pub(crate) fn registered_domain(name: &str) -> &str {
    psl::domain_str(name).unwrap_or(name)
}
