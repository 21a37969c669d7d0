//! The fixed limits that `docs/reference/limits.md` lists.

/// Handshakes that may wait for certificates of one route at the same time; one more is ended.
pub(crate) const WAITERS_PER_ROUTE: usize = 64;

/// Most field lines of one head. Further ones make it too large.
pub(crate) const FIELDS_MAX: usize = 128;

/// Options of `Connection`: all are looked at for each field.
pub(crate) const OPTIONS_MAX: u8 = 64;

/// Bytes of a response head.
pub(crate) const HEAD_BYTES_MAX: usize = 128 * 1024;

/// Interim responses to one request, for each second that has begun since the request arrived.
pub(crate) const INTERIMS_PER_SECOND: usize = 16;

/// Chunk extensions are dropped, so there may be little more of them than of content: floods of them have cost others much.
pub(crate) const EXTENSIONS_BYTES_MAX: usize = 4 * 1024;

/// Bytes of a trailer section.
pub(crate) const TRAILERS_BYTES_MAX: usize = 64 * 1024;

/// Most trailer fields of one body.
pub(crate) const TRAILERS_MAX: usize = 128;

/// Addresses that one request may try.
pub(crate) const TRIES: usize = 3;

/// Requests that may wait for the same service. One more is answered at once.
pub(crate) const WAITING_MAX: usize = 16 * 1024;

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn the_reference_has_each_value() {
        let limits = BTreeMap::from([
            ("certificate waiters per route", WAITERS_PER_ROUTE),
            ("headers per message", FIELDS_MAX),
            ("Connection options", OPTIONS_MAX.into()),
            ("response header size", HEAD_BYTES_MAX),
            ("1xx responses per request and second", INTERIMS_PER_SECOND),
            ("chunk extensions per body", EXTENSIONS_BYTES_MAX),
            ("trailer size", TRAILERS_BYTES_MAX),
            ("trailers per body", TRAILERS_MAX),
            ("attempts per request", TRIES),
            ("destinations per route", roo_route::DESTINATIONS_MAX),
            ("requests waiting for a task, per route", WAITING_MAX),
        ]);
        let page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/limits.md"))
            .expect("the page");
        let section = page.split("\n## ").find(|section| section.starts_with("Proxy limits")).expect("the section");
        let rows = section.lines().filter_map(|line| {
            let (name, rest) = line.strip_prefix("| `")?.split_once("` | ")?;
            let value = rest.split(" | ").next()?.replace(',', "");
            let (number, unit) = value.strip_suffix(" KiB").map_or((value.as_str(), 1), |number| (number, 1024));
            // The other rows are fields of `Limits`.
            name.contains(' ').then_some((name, number.parse::<usize>().ok()? * unit))
        });
        assert_eq!(rows.collect::<BTreeMap<_, _>>(), limits);
    }
}
