//! The field lines of one head, and what they say together.

use super::Malformed;
use super::field::{Field, Kind};
use super::head::FIELDS_MAX;
use super::lines::{LineFault, Lines};
use crate::codec::limits::OPTIONS_MAX;

/// All field lines of a head, in their order.
#[derive(Debug, Default)]
pub(crate) struct Fields<'a> {
    list: Vec<Field<'a>>,
    /// Options of `Connection` (RFC 9110 §7.6.1).
    close: bool,
    keep_alive: bool,
    upgrade: bool,
    /// Whether `Connection` names other fields.
    nominates: bool,
    /// How many options it has, empty ones too.
    options: u8,
    has_framing_alias: bool,
    has_connection_auth: bool,
    host: Once,
    content_length: Once,
    transfer_encoding: Once,
    trace_parent: Once,
    has_keep_alive: bool,
}

/// A long value counts as one option per so many bytes, since it too is scanned for each field.
const BYTES_PER_OPTION: usize = 64;

/// Fields of a head for which there is room at once.
const USUAL_FIELDS: usize = 16;

/// How often a field is there that may be there once.
#[derive(Clone, Copy, Debug, Default)]
enum Once {
    #[default]
    Never,
    One,
    More,
}

impl Once {
    fn add(&mut self) {
        *self = if matches!(self, Once::Never) { Once::One } else { Once::More };
    }
}

impl<'a> Fields<'a> {
    /// Takes note of field lines.
    pub(crate) fn of(lines: impl Iterator<Item = (&'a str, &'a [u8])>) -> Fields<'a> {
        Fields::with_capacity(lines.size_hint().0, lines)
    }

    /// As [`Fields::of`], for an iterator that does not know its length.
    pub(crate) fn with_capacity(capacity: usize, lines: impl Iterator<Item = (&'a str, &'a [u8])>) -> Fields<'a> {
        let mut fields = Fields { list: Vec::with_capacity(capacity.min(FIELDS_MAX)), ..Fields::default() };
        lines.for_each(|(name, value)| fields.add(Field::read(name.as_bytes(), value, None)));
        fields
    }

    /// Reads all field lines up to the empty one, that included.
    ///
    /// # Errors
    ///
    /// If a line is none, or there are more than `most`.
    #[inline(never)]
    pub(super) fn read(lines: &mut Lines<'a>, most: usize) -> Result<Fields<'a>, LineFault> {
        let mut fields = Fields { list: Vec::with_capacity(USUAL_FIELDS), ..Fields::default() };
        let mut rest = *lines;
        while !rest.is_last() {
            if let Some(field) = rest.usual_field() {
                fields.add(field);
            } else {
                let (field, behind) = rest.any_field()?;
                fields.add(field);
                rest = behind;
            }
            if fields.list.len() > most {
                return Err(LineFault::Many);
            }
        }
        *lines = rest;
        if fields.options > OPTIONS_MAX { Err(LineFault::Many) } else { Ok(fields) }
    }

    #[inline(always)]
    fn add(&mut self, field: Field<'a>) {
        match field.kind {
            Kind::Host => self.host.add(),
            Kind::ContentLength => self.content_length.add(),
            Kind::TransferEncoding => self.transfer_encoding.add(),
            Kind::TraceParent => self.trace_parent.add(),
            // Nearly all messages have one of these two values.
            Kind::Connection if field.value == b"keep-alive" => {
                self.keep_alive = true;
                self.options = self.options.saturating_add(1);
            }
            Kind::Connection if field.value == b"close" => {
                self.close = true;
                self.options = self.options.saturating_add(1);
            }
            Kind::Connection => self.add_options(field.value),
            Kind::FramingAlias => self.has_framing_alias = true,
            Kind::Authorization => self.has_connection_auth |= is_connection_auth(field.value),
            Kind::KeepAlive => self.has_keep_alive = true,
            _ => {}
        }
        self.list.push(field);
    }

    #[cold]
    fn add_options(&mut self, value: &[u8]) {
        let options = 1 + value.iter().filter(|byte| **byte == b',').count();
        let options = options.max(value.len().div_ceil(BYTES_PER_OPTION));
        self.options = self.options.saturating_add(u8::try_from(options).unwrap_or(u8::MAX));
        for option in items(value) {
            if option.eq_ignore_ascii_case(b"close") {
                self.close = true;
            } else if option.eq_ignore_ascii_case(b"keep-alive") {
                self.keep_alive = true;
            } else if option.eq_ignore_ascii_case(b"upgrade") {
                self.upgrade = true;
            } else {
                self.nominates = true;
            }
        }
    }

    /// Appends a header that affects neither framing nor the connection.
    pub(crate) fn push(&mut self, field: Field<'a>) {
        self.list.push(field);
    }

    pub(crate) fn retain(&mut self, keep: impl FnMut(&Field<'a>) -> bool) {
        self.list.retain(keep);
    }

    /// Removes the end-to-end headers that `Connection` names. Headers that are added later are not affected.
    pub(crate) fn remove_nominated(&mut self) {
        if self.nominates {
            let is_kept = |field: &&Field<'a>| {
                matches!(field.kind, Kind::Upgrade | Kind::ContentLength) || !self.is_nominated(field.name)
            };
            self.list = self.list.iter().filter(is_kept).copied().collect();
            self.nominates = false;
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Field<'a>> {
        self.list.iter()
    }

    /// How many field lines there are.
    pub(crate) fn len(&self) -> usize {
        self.list.len()
    }

    /// The fields of one kind.
    pub(crate) fn of_kind(&self, kind: Kind) -> impl DoubleEndedIterator<Item = &'a [u8]> {
        self.list.iter().filter(move |field| field.kind == kind).map(|field| field.value)
    }

    #[inline(always)]
    fn once(&self, count: Once, kind: Kind, twice: &'static str) -> Result<Option<&'a [u8]>, Malformed> {
        match count {
            Once::Never => Ok(None),
            Once::One => Ok(self.of_kind(kind).next()),
            Once::More => Err(Malformed(twice)),
        }
    }

    /// The bytes of all names and values.
    pub(crate) fn bytes(&self) -> usize {
        self.list.iter().map(|field| field.name.len() + field.value.len()).sum()
    }

    /// The value of `Host`, if it is there.
    ///
    /// # Errors
    ///
    /// If it is there more than once.
    pub(crate) fn host(&self) -> Result<Option<&'a [u8]>, Malformed> {
        self.once(self.host, Kind::Host, "there is more than one Host header")
    }

    /// The value of `traceparent`, if it is there once.
    pub(crate) fn trace_parent(&self) -> Option<&'a [u8]> {
        self.once(self.trace_parent, Kind::TraceParent, "").ok().flatten()
    }

    /// The value of `Content-Length` (RFC 9110 §8.6).
    ///
    /// # Errors
    ///
    /// If it is there more than once or is anything but digits.
    #[inline(always)]
    pub(crate) fn content_length(&self) -> Result<Option<u64>, Malformed> {
        let value = self.once(self.content_length, Kind::ContentLength, "there is more than one Content-Length")?;
        value.map(parse_length).transpose()
    }

    /// Whether the body is in the chunked coding.
    ///
    /// # Errors
    ///
    /// If there is any other coding, more than one field, or the sender speaks HTTP/1.0.
    #[inline(always)]
    pub(crate) fn is_chunked(&self, is_http10: bool) -> Result<bool, Malformed> {
        match self.once(self.transfer_encoding, Kind::TransferEncoding, "there is more than one Transfer-Encoding")? {
            None => Ok(false),
            // RFC 9112 §6.1: from a sender of 1.0 the framing is to be taken for faulty.
            Some(_) if is_http10 => Err(Malformed("HTTP/1.0 has no Transfer-Encoding")),
            Some(value) if value.eq_ignore_ascii_case(b"chunked") => Ok(true),
            Some(_) => Err(Malformed("the only Transfer-Encoding supported is chunked")),
        }
    }

    /// Whether the sender wants to use the connection again after this message.
    pub(crate) fn keeps(&self, is_http10: bool) -> bool {
        !self.close && (!is_http10 || self.keep_alive)
    }

    /// For how many seconds the sender keeps the connection when it is idle, if it says so in `Keep-Alive` (RFC 2068
    /// §19.7.1.1; servers still send it).
    pub(crate) fn kept_for(&self) -> Option<u32> {
        if !self.has_keep_alive {
            return None;
        }
        let timeout = |item: &[u8]| {
            let (name, value) = item.split_at_checked(8)?;
            name.eq_ignore_ascii_case(b"timeout=").then(|| std::str::from_utf8(value).ok()?.parse().ok())?
        };
        items(self.of_kind(Kind::KeepAlive).next_back()?).find_map(timeout)
    }

    /// Whether `Connection` says that there is an `Upgrade`.
    pub(crate) fn names_upgrade(&self) -> bool {
        self.upgrade
    }

    /// Whether a name is spelled so that another reader may take it for `Content-Length` or `Transfer-Encoding`.
    pub(crate) fn has_framing_alias(&self) -> bool {
        self.has_framing_alias
    }

    /// Whether `Authorization` has a scheme that authenticates the connection instead of the request.
    pub(crate) fn has_connection_auth(&self) -> bool {
        self.has_connection_auth
    }

    /// Whether `Connection` names this field, which then ends here.
    pub(crate) fn is_nominated(&self, name: &[u8]) -> bool {
        self.nominates && self.of_kind(Kind::Connection).flat_map(items).any(|item| item.eq_ignore_ascii_case(name))
    }

    /// Whether a list field holds a token, parameters aside.
    pub(crate) fn lists(&self, kind: Kind, token: &str) -> bool {
        self.of_kind(kind).flat_map(items).any(|item| {
            let name = item.split(|byte| *byte == b';').next().unwrap_or_default();
            name.trim_ascii_end().eq_ignore_ascii_case(token.as_bytes())
        })
    }
}

#[inline]
fn parse_length(value: &[u8]) -> Result<u64, Malformed> {
    const NOT_A_NUMBER: Malformed = Malformed("the Content-Length is not a number");
    if value.is_empty() {
        return Err(NOT_A_NUMBER);
    }
    value.iter().try_fold(0_u64, |length, byte| {
        let digit @ 0..=9 = byte.wrapping_sub(b'0') else { return Err(NOT_A_NUMBER) };
        let length = length.checked_mul(10).and_then(|length| length.checked_add(digit.into()));
        length.ok_or(Malformed("the Content-Length is too large"))
    })
}

/// NTLM, and SPNEGO or Kerberos under any of their scheme names (RFC 4559 §6).
#[inline(never)]
fn is_connection_auth(credentials: &[u8]) -> bool {
    let has_scheme =
        |item: &[u8], scheme: &[u8]| item.get(..scheme.len()).is_some_and(|own| own.eq_ignore_ascii_case(scheme));
    // A proxy in front may have joined several headers by commas.
    let mut starts = std::iter::once(0).chain(memchr::memchr_iter(b',', credentials).map(|comma| comma + 1));
    starts.any(|start| {
        let item = credentials[start..].trim_ascii_start();
        has_scheme(item, b"ntlm") || has_scheme(item, b"nego") || has_scheme(item, b"kerberos")
    })
}

/// The members of a comma-separated list (RFC 9110 §5.6.1), empty ones left out.
pub(crate) fn items(value: &[u8]) -> impl DoubleEndedIterator<Item = &[u8]> {
    value.split(|byte| *byte == b',').map(<[u8]>::trim_ascii).filter(|item| !item.is_empty())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::super::Framing;
    use super::*;

    fn fields<'a>(lines: &[(&'a str, &'a str)]) -> Fields<'a> {
        Fields::of(lines.iter().map(|(name, value)| (*name, value.as_bytes())))
    }

    #[test]
    fn framing_is_what_all_readers_share() {
        let framing = |lines: &[(&'static str, &'static str)]| Framing::of_request(&fields(lines), false);
        assert_eq!(framing(&[]), Ok(Framing::None));
        assert_eq!(framing(&[("Content-Length", "12")]), Ok(Framing::Length(12)));
        assert_eq!(framing(&[("Transfer-Encoding", "Chunked")]), Ok(Framing::Chunked));
        for length in ["", "+1", "-1", "0x1", "1 1", "1,1", "1, 1", "18446744073709551616", "\u{0661}"] {
            assert!(framing(&[("Content-Length", length)]).is_err(), "{length}");
        }
        for coding in
            ["", "gzip", "gzip, chunked", "chunked, gzip", "chunked, chunked", "chunked;q=1", "x-chunked", "identity"]
        {
            assert!(framing(&[("Transfer-Encoding", coding)]).is_err(), "{coding}");
        }
        assert!(framing(&[("Content-Length", "1"), ("content-length", "1")]).is_err());
        assert!(framing(&[("Content-Length", "1"), ("Transfer-Encoding", "chunked")]).is_err());
        assert!(framing(&[("Transfer-Encoding", "chunked"), ("Transfer-Encoding", "chunked")]).is_err());
        assert!(Framing::of_request(&fields(&[("Transfer-Encoding", "chunked")]), true).is_err());
    }

    #[test]
    fn a_response_may_end_with_the_connection() {
        let framing = |status, to_head, lines: &[(&'static str, &'static str)]| {
            Framing::of_response(&fields(lines), false, status, to_head)
        };
        assert_eq!(framing(200, false, &[]), Ok(Framing::UntilClose));
        assert_eq!(framing(200, true, &[("Content-Length", "5")]), Ok(Framing::None));
        assert_eq!(framing(304, false, &[("Content-Length", "5")]), Ok(Framing::None));
        assert_eq!(framing(204, false, &[]), Ok(Framing::None));
        assert_eq!(framing(200, false, &[("Content-Length", "5")]), Ok(Framing::Length(5)));
        assert!(framing(200, false, &[("Content-Length", "5"), ("Content-Length", "6")]).is_err());
    }

    #[test]
    fn how_long_a_connection_is_kept() {
        let of = |value: &'static str| fields(&[("Keep-Alive", value)]).kept_for();
        assert_eq!(of("timeout=5, max=100"), Some(5));
        assert_eq!(of("max=100,Timeout=60"), Some(60));
        for other in ["", "max=1", "timeout", "timeout=", "timeout=-1", "timeout=soon", "timeout=99999999999"] {
            assert_eq!(of(other), None, "{other}");
        }
        assert_eq!(fields(&[]).kept_for(), None);
    }

    #[test]
    fn connection_options() {
        let of = |value: &'static str| fields(&[("Connection", value)]);
        assert!(of("keep-alive").keeps(true) && of("keep-alive").keeps(false));
        assert!(!of("close").keeps(false) && !of("x").keeps(true) && of("x").keeps(false));
        assert!(!of("Close, keep-alive").keeps(false));
        assert!(of("keep-alive, Upgrade").names_upgrade());
        assert!(of("close, X-Private ,").is_nominated(b"x-private"));
        assert!(!of("close").is_nominated(b"x-private"));
        assert!(fields(&[("Te", "gzip, trailers ;q=1")]).lists(Kind::Te, "trailers"));
    }
}
