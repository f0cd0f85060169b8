//! Parses query strings (`protocol.md` §1.3, §3.2, §15, §18.2).
//!
//! Each parameter is decoded exactly once, with `+` as a space, and is not trimmed. Parameters that
//! the resource supports must not be repeated. Unknown ones are ignored.

use std::borrow::Cow;

use percent_encoding::percent_decode;

use crate::decision::Target;
use crate::ids::WallTime;
use crate::invalid::{Invalid, code, shown};
use crate::lifetime::parse_rfc3339;
use crate::position::{EventId, is_decimal};
pub use crate::position::{OffsetToken, ReadStart};
use crate::wire::path::has_only_whole_escapes;
pub use search::Search;
pub use stream::StreamQuery;

mod search;
mod stream;
#[cfg(test)]
mod tests;

/// The maximum number of entries on a page of a listing, and the default of `limit`.
pub const LISTING_LIMIT_MAX: u32 = 1_000;

/// The Unix milliseconds of 1973 and of the end of 9999. Outside of them, a number other than 0 is
/// a time in another unit, which would select all messages or none.
const TIME_MS_MIN: u64 = 100_000_000_000;
const TIME_MS_MAX: u64 = 253_402_300_799_999;

/// The value of `live` with which a read of a stream is like one without it.
const NOT_LIVE: &str = "false";

/// How a read continues at the tail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Live {
    /// `live=long-poll`
    LongPoll,
    /// `live=sse`
    Sse,
}

impl Live {
    pub(super) fn parse(text: &str) -> Result<Self, Invalid> {
        match text {
            "long-poll" => Ok(Self::LongPoll),
            "sse" => Ok(Self::Sse),
            other => Err(malformed("live", "long-poll or sse", other)),
        }
    }
}

/// The query of a read. Whether the stream has records is checked later.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ReadQuery {
    /// The start of the read. `None` is the beginning of the stream, and never occurs with `live`.
    pub start: Option<ReadStart>,
    /// The maximum number of records, at least 1. It can only be combined with a start by record.
    pub max_records: Option<u64>,
    /// The maximum size of the page, at least 1. A read with it is never a whole read.
    pub max_bytes: Option<u64>,
    /// Whether and how to wait at the tail.
    pub live: Option<Live>,
    /// The `Stream-Cursor` of the last answer. It can be any text.
    pub cursor: Option<String>,
}

impl ReadQuery {
    const NAMES: [&str; 8] =
        ["offset", "record", "tail_records", "since", "max_records", "live", "cursor", "max_bytes"];

    /// Parses the values of [`Self::NAMES`].
    fn of(values: [Option<Cow<'_, str>>; 8]) -> Result<Self, Invalid> {
        let [offset, record, tail_records, since, max_records, live, cursor, max_bytes] = values;
        let start = match (offset, record, tail_records, since) {
            (None, None, None, None) => None,
            (Some(offset), None, None, None) => {
                Some(ReadStart::parse_offset(EventId::split(&offset).0)?)
            }
            (None, Some(record), None, None) if record == "now" => Some(ReadStart::RecordNow),
            (None, Some(record), None, None) => Some(ReadStart::Record(count("record", &record)?)),
            (None, None, Some(k), None) => Some(ReadStart::TailRecords(count("tail_records", &k)?)),
            (None, None, None, Some(since)) => Some(ReadStart::Since(time("since", &since)?)),
            _ => {
                let rule = "a read takes only one of offset, record, tail_records and since";
                return Err(together(rule));
            }
        };
        let max_records = match max_records {
            None => None,
            Some(_) if start.as_ref().is_none_or(ReadStart::is_offset) => {
                return Err(together("max_records needs record, tail_records or since"));
            }
            Some(text) => Some(positive("max_records", &text)?),
        };
        let max_bytes = max_bytes.map(|text| positive("max_bytes", &text)).transpose()?;
        let live = live.as_deref().filter(|live| *live != NOT_LIVE).map(Live::parse).transpose()?;
        if live.is_some() && start.is_none() {
            return Err(together("live needs offset, record, tail_records or since"));
        }
        Ok(Self { start, max_records, max_bytes, live, cursor: cursor.map(Cow::into_owned) })
    }

    /// The size of this read's page on a server whose pages have up to `server_max` bytes.
    pub fn page_bytes(&self, server_max: u64) -> u64 {
        self.max_bytes.map_or(server_max, |asked| asked.min(server_max))
    }
}

/// The query of a listing of streams or buckets.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListingQuery {
    /// Only names with this prefix. Empty for all names.
    pub prefix: String,
    /// Only names after this one, in byte order.
    pub after: Option<String>,
    /// The maximum number of names: 1 to [`LISTING_LIMIT_MAX`].
    pub limit: u32,
}

impl ListingQuery {
    /// Parses the text after `?`.
    pub fn parse(raw: Option<&str>) -> Result<Self, Invalid> {
        let [prefix, after, limit] = parameters(raw, ["prefix", "after", "limit"])?;
        let limit = limit.map_or(Ok(LISTING_LIMIT_MAX), |text| page_limit(&text))?;
        let prefix = prefix.map(Cow::into_owned).unwrap_or_default();
        Ok(Self { prefix, after: after.map(Cow::into_owned), limit })
    }

    /// `after` for a listing whose cursor is not a name. An empty one asks for the first page.
    pub fn cursor<T>(&self, parse: impl FnOnce(&str) -> Option<T>) -> Result<Option<T>, Invalid> {
        let wrong = || Invalid::new(code::INVALID_QUERY, "after must be the next_cursor of a page");
        let after = self.after.as_deref().filter(|after| !after.is_empty());
        after.map(|after| parse(after).ok_or_else(wrong)).transpose()
    }
}

/// The parameters that only listings of streams have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamListingQuery {
    /// `attrs=true`: entries have the attributes.
    pub with_attributes: bool,
    /// The order, unless it is by name.
    pub order: Option<StreamOrder>,
    /// `contains` and `attr`.
    pub search: Search,
}

/// An order of streams. Equal streams are ordered by name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StreamOrder {
    /// The stream that was written last comes first.
    LastWrite,
    /// The stream that retains the most bytes comes first.
    Size,
}

impl StreamListingQuery {
    /// Parses the text after `?`.
    pub fn parse(raw: Option<&str>) -> Result<Self, Invalid> {
        let [attrs, order, contains, attr] =
            parameters(raw, ["attrs", "order", "contains", "attr"])?;
        let order = match order.as_deref() {
            None | Some("name") => None,
            Some("last_write") => Some(StreamOrder::LastWrite),
            Some("size") => Some(StreamOrder::Size),
            Some(other) => return Err(malformed("order", "name, last_write or size", other)),
        };
        let search = Search::new(contains.as_deref(), attr.as_deref());
        Ok(Self { with_attributes: switch("attrs", attrs.as_deref())?, order, search })
    }
}

/// Whether a request for buckets asks for their sizes: `bytes=true`.
pub fn wants_bytes(raw: Option<&str>) -> Result<bool, Invalid> {
    let [bytes] = parameters(raw, ["bytes"])?;
    switch("bytes", bytes.as_deref())
}

/// Whether a request for a pool asks only for its active streams: `active=true`.
pub fn wants_active(raw: Option<&str>) -> Result<bool, Invalid> {
    let [active] = parameters(raw, ["active"])?;
    switch("active", active.as_deref())
}

/// The `retry_age_ms` of an append. More than 49 days count as 49.
pub fn retry_age_ms(raw: Option<&str>) -> Result<Option<u32>, Invalid> {
    const NAME: &str = "retry_age_ms";
    let mut values = repeated(raw, NAME);
    let Some(text) = values.next().transpose()? else { return Ok(None) };
    if values.next().is_some() {
        return Err(malformed(NAME, "given once", &text));
    }
    Ok(Some(saturated(count(NAME, &text)?)))
}

pub(super) fn saturated(age_ms: u64) -> u32 {
    u32::try_from(age_ms).unwrap_or(u32::MAX)
}

/// The `offset` for which the nearest message boundary is wanted.
pub fn near_offset(raw: Option<&str>) -> Result<OffsetToken, Invalid> {
    let [offset] = parameters(raw, ["offset"])?;
    OffsetToken::parse(&offset.ok_or_else(|| together("a boundary needs the parameter offset"))?)
}

pub(super) fn switch(name: &'static str, value: Option<&str>) -> Result<bool, Invalid> {
    value.map_or(Ok(false), |text| {
        text.parse().map_err(|_other| malformed(name, "true or false", text))
    })
}

/// Parses the maximum number of entries on a page.
fn page_limit(text: &str) -> Result<u32, Invalid> {
    let limit = Some(text).filter(|text| is_decimal(text)).and_then(|text| text.parse().ok());
    let limit = limit.filter(|limit| (1..=LISTING_LIMIT_MAX).contains(limit));
    limit.ok_or_else(|| malformed("limit", "1 to 1000", text))
}

/// The measure by which the busiest streams are selected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BusyBy {
    /// Requests.
    Requests,
    /// Bytes received from clients.
    Received,
    /// Bytes sent to clients.
    Sent,
}

/// The default number of busiest streams.
const BUSIEST: u32 = 20;

/// Parses the measure and the number of the busiest streams: `by` and `limit`.
pub fn busiest(raw: Option<&str>) -> Result<(BusyBy, u32), Invalid> {
    let [by, limit] = parameters(raw, ["by", "limit"])?;
    let by = match by.as_deref() {
        None | Some("requests") => BusyBy::Requests,
        Some("received") => BusyBy::Received,
        Some("sent") => BusyBy::Sent,
        Some(other) => return Err(malformed("by", "requests, received or sent", other)),
    };
    Ok((by, limit.map_or(Ok(BUSIEST), |text| page_limit(&text))?))
}

/// The nodes of a cluster that a readiness check accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadyRole {
    /// The node that serves from its own state.
    Owner,
    /// Nodes that pass requests on.
    Standby,
    /// Both.
    Any,
}

/// Parses the `role` of a readiness check.
pub fn ready_role(raw: Option<&str>) -> Result<ReadyRole, Invalid> {
    let [role] = parameters(raw, ["role"])?;
    match role.as_deref() {
        None => Ok(ReadyRole::Owner),
        Some("standby") => Ok(ReadyRole::Standby),
        Some("any") => Ok(ReadyRole::Any),
        Some(other) => Err(malformed("role", "any or standby", other)),
    }
}

/// The `record` parameter of a publish or a retention, if there is one. It cannot be `now`.
pub fn boundary_record(raw: Option<&str>) -> Result<Option<u64>, Invalid> {
    let [record] = parameters(raw, ["record"])?;
    record.map(|text| count("record", &text)).transpose()
}

/// The position of a publish or a retention: the offset `at` the end of the path, or the `record`
/// parameter. Exactly one of them must be given.
pub fn boundary(at: Option<&str>, raw: Option<&str>) -> Result<Target, Invalid> {
    match (at, boundary_record(raw)?) {
        (Some(at), None) => Ok(match OffsetToken::parse_position(at)? {
            OffsetToken::At(offset) => Target::Offset(offset),
            _ => Target::Beyond,
        }),
        (None, Some(record)) => Ok(Target::Record(record)),
        _ => {
            let detail = "give the position once: in the path, or as the parameter record";
            Err(Invalid::new(code::INVALID_OFFSET, detail))
        }
    }
}

/// Refuses the `live` parameter for a bootstrap. Other parameters are ignored.
pub fn refuse_live(raw: Option<&str>) -> Result<(), Invalid> {
    match parameters(raw, ["live"])? {
        [None] => Ok(()),
        [Some(_)] => {
            Err(together("a bootstrap ends at the tail and does not support the live parameter"))
        }
    }
}

/// The decoded value of the first parameter with this name. `None` if it cannot be decoded.
#[inline]
pub fn first<'a>(raw: Option<&'a str>, name: &str) -> Option<Cow<'a, str>> {
    // Most writes have no query.
    repeated(Some(raw?), name).next()?.ok()
}

/// The decoded values of all parameters with this name.
pub(super) fn repeated<'a>(
    raw: Option<&'a str>,
    name: &str,
) -> impl Iterator<Item = Result<Cow<'a, str>, Invalid>> {
    let is_named = move |given: &str| {
        given == name
            || (given.contains('%') && decode(given).is_ok_and(|g| *g == *name.as_bytes()))
    };
    // A request looks for several parameters, and has few of them.
    let raw = raw.filter(|raw| may_have(raw.as_bytes(), name.as_bytes()));
    let named = pairs(raw).filter(move |(given, _)| is_named(given));
    named.map(move |(_, value)| text(name, decode(value)?))
}

/// Whether a query contains `name`, or an escape that may hide it.
fn may_have(raw: &[u8], name: &[u8]) -> bool {
    let initial = name.first().copied().unwrap_or(b'%');
    raw.len() >= name.len()
        && memchr::memchr2_iter(initial, b'%', raw)
            .any(|at| raw[at] == b'%' || raw[at..].starts_with(name))
}

/// The names and values of a query, not decoded.
fn pairs(raw: Option<&str>) -> impl Iterator<Item = (&str, &str)> {
    let mut rest = raw;
    std::iter::from_fn(move || {
        let (pair, behind) = split_at_first(rest?, b'&');
        rest = behind;
        let (name, value) = split_at_first(pair, b'=');
        Some((name, value.unwrap_or_default()))
    })
}

/// The text before an ASCII `separator`, and the text after it if there is one.
fn split_at_first(text: &str, separator: u8) -> (&str, Option<&str>) {
    match memchr::memchr(separator, text.as_bytes()) {
        Some(at) => (&text[..at], Some(&text[at + 1..])),
        None => (text, None),
    }
}

/// The decoded value of the parameter `name` as text.
fn text<'a>(name: &str, value: Cow<'a, [u8]>) -> Result<Cow<'a, str>, Invalid> {
    let text = match value {
        Cow::Borrowed(bytes) => std::str::from_utf8(bytes).map(Cow::Borrowed).ok(),
        Cow::Owned(bytes) => String::from_utf8(bytes).map(Cow::Owned).ok(),
    };
    text.ok_or_else(|| {
        Invalid::new(code::INVALID_QUERY, format!("the value of {name} is not UTF-8"))
    })
}

/// The decoded values of the `known` parameters, in the same order.
pub(crate) fn parameters<'a, const N: usize>(
    raw: Option<&'a str>,
    known: [&str; N],
) -> Result<[Option<Cow<'a, str>>; N], Invalid> {
    let mut parameters = Parameters::new(known);
    for (name, value) in pairs(raw) {
        parameters.add(&decode(name), value);
    }
    parameters.values
}

/// Collects the values of the `known` parameters, or else the first fault of the query.
struct Parameters<'a, 'k, const N: usize> {
    known: [&'k str; N],
    values: Result<[Option<Cow<'a, str>>; N], Invalid>,
}

impl<'a, 'k, const N: usize> Parameters<'a, 'k, N> {
    fn new(known: [&'k str; N]) -> Self {
        Self { known, values: Ok([const { None }; N]) }
    }

    /// Adds a parameter whose name is decoded already.
    fn add(&mut self, name: &Result<Cow<'_, [u8]>, Invalid>, value: &'a str) {
        let Ok(values) = &mut self.values else { return };
        let added = name.as_ref().map_err(Invalid::clone).and_then(|name| {
            let value = decode(value)?;
            let Some(index) = self.known.iter().position(|it| it.as_bytes() == &**name) else {
                return Ok(());
            };
            let name = self.known[index];
            if values[index].replace(text(name, value)?).is_some() {
                let detail = format!("the parameter {name} must not be repeated");
                return Err(Invalid::new(code::INVALID_QUERY, detail));
            }
            Ok(())
        });
        if let Err(invalid) = added {
            self.values = Err(invalid);
        }
    }
}

#[inline]
fn decode(text: &str) -> Result<Cow<'_, [u8]>, Invalid> {
    match memchr::memchr2(b'%', b'+', text.as_bytes()) {
        None => Ok(Cow::Borrowed(text.as_bytes())),
        Some(_) => unescape(text),
    }
}

fn unescape(text: &str) -> Result<Cow<'_, [u8]>, Invalid> {
    if !has_only_whole_escapes(text) {
        let detail = format!("a % must be followed by two hexadecimal digits, got {}", shown(text));
        return Err(Invalid::new(code::INVALID_QUERY, detail));
    }
    if text.contains('+') {
        // A literal plus is sent as %2B, so this replacement must come before decoding.
        let spaced = text.replace('+', " ");
        return Ok(Cow::Owned(percent_decode(spaced.as_bytes()).collect()));
    }
    Ok(percent_decode(text.as_bytes()).into())
}

/// Parses `^[0-9]+$`. A number above 64 bits becomes the largest one. No stream has so many
/// records, so it is treated like other numbers beyond the tail.
pub(crate) fn decimal(text: &str) -> Option<u64> {
    is_decimal(text).then(|| text.parse().unwrap_or(u64::MAX))
}

fn count(name: &'static str, text: &str) -> Result<u64, Invalid> {
    decimal(text).ok_or_else(|| malformed(name, "a number of decimal digits", text))
}

fn positive(name: &'static str, text: &str) -> Result<u64, Invalid> {
    match count(name, text)? {
        0 => Err(malformed(name, "at least 1", text)),
        number => Ok(number),
    }
}

/// Parses Unix milliseconds, or RFC 3339. A zone's `+` arrives as a space if it is not encoded.
pub(crate) fn time(name: &'static str, text: &str) -> Result<WallTime, Invalid> {
    let refused = |expected| malformed(name, expected, text);
    match decimal(text) {
        Some(ms @ (0 | TIME_MS_MIN..=TIME_MS_MAX)) => Ok(WallTime(ms)),
        Some(..TIME_MS_MIN) => Err(refused("Unix milliseconds, not seconds")),
        Some(_) => Err(refused("Unix milliseconds, not microseconds or nanoseconds")),
        None => parse_rfc3339(&text.replace(' ', "+"))
            .ok_or_else(|| refused("Unix milliseconds, or like 2026-03-01T14:30:00Z")),
    }
}

pub(crate) fn malformed(name: &'static str, expected: &str, got: &str) -> Invalid {
    let detail = format!("the parameter {name} must be {expected}, got {}", shown(got));
    Invalid::new(code::INVALID_QUERY, detail)
}

fn together(rule: &'static str) -> Invalid {
    Invalid::new(code::INVALID_QUERY, rule)
}
