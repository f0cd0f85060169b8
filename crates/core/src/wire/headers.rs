//! The names of the protocol's headers, and the parsers of request headers. The effect of the
//! values on a stream is in [`crate::stream`].

use std::fmt::Display;

use http::header::{
    ACCEPT, ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_TYPE, IF_MATCH, IF_NONE_MATCH, IF_RANGE,
    RANGE, ValueIter,
};
use http::{HeaderMap, HeaderName, HeaderValue};

use crate::content::ContentType;
use crate::ids::{Offset, StreamName};
use crate::invalid::{Invalid, code, shown};
use crate::json;
use crate::lifetime::{ExpiresAt, Lifetime, Ttl};
use crate::retention_rule::RetentionRule;
use crate::state::ProducerStamp;
pub use crate::stream::attributes::ATTRIBUTES_BYTES_MAX;
use crate::stream::condition::{Conditions, IfMatch, ReadTag, Tag};
use crate::stream::fork::{Anchor, Fork};
use crate::values::LeaseName;
use crate::wire::accept::Representation;
use crate::wire::coding::Accepted;
use crate::wire::etag::{self, ETag};
use crate::wire::query::{OffsetToken, decimal};
use crate::wire::range::{ByteRange, if_range_holds, skips_beginning};
use crate::wire::{lease, list, path};

mod incarnation;
mod properties;
#[cfg(test)]
mod tests;

pub use self::incarnation::requested_incarnation;

/// A header of the protocol, as `OpenAPI` describes it.
#[derive(Debug, Clone, Copy)]
pub struct Described {
    /// In lower case.
    pub name: &'static str,
    /// One or two sentences.
    pub text: &'static str,
}

/// Declares header names and the list of them. The comment of a name is its description for users.
macro_rules! names {
    (
        $(#[$all_doc:meta])* $all:ident:
        $($(#[doc = $doc:literal])+ $name:ident = $text:literal;)+
    ) => {
        $($(#[doc = $doc])+ pub const $name: HeaderName = HeaderName::from_static($text);)+
        $(#[$all_doc])*
        pub const $all: &[Described] =
            &[$(Described { name: $text, text: concat!($($doc),+).trim_ascii() }),+];
    };
}

names! {
    /// Headers of requests.
    REQUEST:
    /// Sequence number or key of a writer. Each append must have a greater one, compared as bytes.
    STREAM_SEQ = "stream-seq";
    /// Path of the stream to fork.
    STREAM_FORKED_FROM = "stream-forked-from";
    /// Offset at which the fork begins. Default: the end of the source.
    STREAM_FORK_OFFSET = "stream-fork-offset";
    /// Bytes or messages after the fork offset.
    STREAM_FORK_SUB_OFFSET = "stream-fork-sub-offset";
    /// Name of an idempotent producer. An append also requires Producer-Epoch and Producer-Seq.
    PRODUCER_ID = "producer-id";
    /// Append only if the next message gets this record number.
    STREAM_RECORD_MATCH = "stream-record-match";
    /// Apply the request only if the stream ends at this offset. -1 is the start.
    STREAM_EXPECTED_OFFSET = "stream-expected-offset";
    /// Apply the write only while this lease lasts: the member lease of a pool's wake.
    STREAM_LEASE = "stream-lease";
    /// Publish only if the visible snapshot has this digest.
    STREAM_SNAPSHOT_MATCH = "stream-snapshot-match";
    /// Attributes of the new stream: a JSON object.
    STREAM_ATTRS = "stream-attrs";
    /// Offset at which a copy begins. Earlier messages count as discarded.
    STREAM_START_OFFSET = "stream-start-offset";
    /// Record number of the message at Stream-Start-Offset. Default: 0.
    STREAM_START_RECORD = "stream-start-record";
}

names! {
    /// Headers of requests and responses.
    BOTH:
    /// Request: true closes the stream. Response: the stream is closed, and this response reaches
    /// its end.
    STREAM_CLOSED = "stream-closed";
    /// Seconds after the last use at which the stream expires.
    STREAM_TTL = "stream-ttl";
    /// Time at which the stream expires (RFC 3339).
    STREAM_EXPIRES_AT = "stream-expires-at";
    /// Retention rule: none, or some of max-age=7d, max-bytes=1GiB, max-messages=1000,
    /// delete-after=30d, max-unacked-age=14d.
    STREAM_RETENTION = "stream-retention";
    /// true: the stream is a copy from another kind of server, whose offsets it refuses.
    STREAM_IMPORTED = "stream-imported";
    /// Text that identifies the source of a copy.
    STREAM_COPY_OF = "stream-copy-of";
    /// Identity of the stream. A later stream of the same name has another one. In a request, it
    /// is the same as the query parameter incarnation.
    STREAM_INCARNATION = "stream-incarnation";
    /// Epoch of the producer. A restarted producer uses a greater one.
    PRODUCER_EPOCH = "producer-epoch";
    /// Sequence number of the append, from 0 in each epoch.
    PRODUCER_SEQ = "producer-seq";
}

names! {
    /// Headers of responses.
    RESPONSE:
    /// Offset at which to continue reading.
    STREAM_NEXT_OFFSET = "stream-next-offset";
    /// Value for the query parameter cursor of the next live read.
    STREAM_CURSOR = "stream-cursor";
    /// true: this response reaches the end of the stream.
    STREAM_UP_TO_DATE = "stream-up-to-date";
    /// true: the requested offset was beyond the end of the stream, which may have been restored or
    /// created again.
    STREAM_BEYOND_TAIL = "stream-beyond-tail";
    /// base64: encoding of binary messages in server-sent events.
    STREAM_SSE_DATA_ENCODING = "stream-sse-data-encoding";
    /// Content type of the data of server-sent events with `record_view=envelope`.
    STREAM_DATA_CONTENT_TYPE = "stream-data-content-type";
    /// Sequence number that the server expects from the producer.
    PRODUCER_EXPECTED_SEQ = "producer-expected-seq";
    /// Sequence number that the producer sent.
    PRODUCER_RECEIVED_SEQ = "producer-received-seq";
    /// Offset of the visible snapshot.
    STREAM_SNAPSHOT_OFFSET = "stream-snapshot-offset";
    /// Digest of the visible snapshot.
    STREAM_SNAPSHOT_DIGEST = "stream-snapshot-digest";
    /// true: a retention rule has published this empty snapshot. It holds no state.
    STREAM_SNAPSHOT_PLACEHOLDER = "stream-snapshot-placeholder";
    /// Content type of the snapshot in the first frame of a bootstrap.
    STREAM_SNAPSHOT_CONTENT_TYPE = "stream-snapshot-content-type";
    /// Earliest readable offset. Reads have it only if history was discarded.
    STREAM_RETAINED_OFFSET = "stream-retained-offset";
    /// Why the retention rule keeps more than its limits: snapshot, snapshot-grace, subscription,
    /// or subscription={id}.
    STREAM_RETENTION_WAITS_FOR = "stream-retention-waits-for";
    /// Record number of the earliest readable message.
    STREAM_RECORD_FIRST = "stream-record-first";
    /// Record number of the first message in this response or append.
    STREAM_RECORD_START = "stream-record-start";
    /// Record number after the last message in this response or append.
    STREAM_RECORD_NEXT = "stream-record-next";
    /// Extensions of the base protocol that this stream has.
    STREAM_EXTENSIONS = "stream-extensions";
    /// Preferences of Prefer that the server applied.
    PREFERENCE_APPLIED = "preference-applied";
}

/// The client's preferences (RFC 7240).
pub const PREFER: HeaderName = HeaderName::from_static("prefer");

/// The last event that a client received before it reconnects (HTML, §9.2.4).
pub const LAST_EVENT_ID: HeaderName = HeaderName::from_static("last-event-id");

/// The value of `Stream-Extensions` on JSON streams.
pub const EXTENSION_RECORDS: &str = "json-record-coordinates-v1";

/// The maximum length of `Producer-Id`, in bytes.
pub const PRODUCER_ID_BYTES_MAX: usize = 256;
/// The maximum length of `Stream-Seq`, in bytes.
pub const STREAM_SEQ_BYTES_MAX: usize = 256;
/// The maximum of `Producer-Epoch`, `Producer-Seq` and `Stream-Fork-Sub-Offset`. All client
/// languages can represent it exactly.
pub const NUMBER_MAX: u64 = (1 << 53) - 1;

/// `Producer-Id`, `Producer-Epoch` and `Producer-Seq`. A request has all of them or none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerFields<'a> {
    /// 1 to [`PRODUCER_ID_BYTES_MAX`] bytes.
    pub id: &'a str,
    /// At most [`NUMBER_MAX`].
    pub epoch: u64,
    /// At most [`NUMBER_MAX`].
    pub seq: u64,
}

/// `Stream-Forked-From` and the headers that belong to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForkFields {
    /// The stream to fork.
    pub source: StreamName,
    /// The fork offset, never `-1` or `now`. `None` means the source's tail.
    pub offset: Option<OffsetToken>,
    /// The sub-offset, at most [`NUMBER_MAX`]. 0 if the header is missing.
    pub sub_offset: u64,
}

impl From<ProducerFields<'_>> for ProducerStamp {
    fn from(ProducerFields { id, epoch, seq }: ProducerFields<'_>) -> Self {
        Self { id: id.into(), epoch, seq }
    }
}

impl From<ForkFields> for Fork {
    fn from(ForkFields { source, offset, sub_offset }: ForkFields) -> Self {
        let anchor = match offset {
            None => Anchor::Tail,
            Some(OffsetToken::At(offset)) => Anchor::At(offset),
            Some(_) => Anchor::Beyond,
        };
        Self { source, anchor, sub_offset, evidence: None }
    }
}

/// Parses the headers of a request. The methods fail on malformed headers, and return nothing for
/// missing ones.
#[derive(Debug, Clone, Copy)]
pub struct Fields<'a> {
    map: &'a HeaderMap,
    /// Whether the request has none of [`REQUEST`] and [`BOTH`], no condition, range
    /// or `Content-Encoding`. Most requests have none, and no header is then looked up.
    is_plain: bool,
}

impl<'a> Fields<'a> {
    /// The headers of one request.
    #[inline]
    pub fn of(map: &'a HeaderMap) -> Self {
        Self { map, is_plain: !map.keys().any(is_special) }
    }

    /// Whether the request has no header of the protocol and no condition.
    pub fn is_plain(self) -> bool {
        self.is_plain
    }

    /// Whether the request has a header of the protocol. Even one that has some lacks most, and a
    /// search is faster than hashing their long names.
    #[inline]
    fn has_own(self, name: &HeaderName) -> bool {
        !self.is_plain && self.map.keys().any(|key| key == name)
    }

    /// Like [`Fields::one`], for a header of the protocol.
    fn own(self, name: &HeaderName) -> Result<Option<&'a str>, Invalid> {
        if self.has_own(name) { self.one(name) } else { Ok(None) }
    }

    /// Like [`Fields::one_opaque`], for a header of the protocol.
    fn own_opaque(self, name: &HeaderName) -> Result<Option<&'a [u8]>, Invalid> {
        if self.has_own(name) { self.one_opaque(name) } else { Ok(None) }
    }

    /// The value of a header that must not be repeated and must be printable ASCII.
    pub fn one(self, name: &HeaderName) -> Result<Option<&'a str>, Invalid> {
        let Some(value) = self.one_opaque(name)? else {
            return Ok(None);
        };
        let printable = |b: &u8| *b == b'\t' || (b' '..=b'~').contains(b);
        match std::str::from_utf8(value) {
            Ok(text) if value.iter().all(printable) => Ok(Some(text)),
            _ => Err(malformed(code::INVALID_HEADER, name, "printable ASCII", &shown(value))),
        }
    }

    /// The value of a header that must not be repeated, and is only compared.
    fn one_opaque(self, name: &HeaderName) -> Result<Option<&'a [u8]>, Invalid> {
        let mut values = self.map.get_all(name).iter();
        let first = values.next();
        if values.next().is_some() {
            let detail = format!("the header {name} must not be repeated");
            return Err(Invalid::new(code::INVALID_HEADER, detail));
        }
        Ok(first.map(HeaderValue::as_bytes))
    }

    /// The lines of a list header, without those that are not ASCII.
    fn lines(self, name: &HeaderName) -> impl Iterator<Item = &'a str> {
        self.map.get_all(name).iter().filter_map(|value| value.to_str().ok())
    }

    /// `Content-Type`. An empty value counts as missing.
    pub fn content_type(self) -> Result<Option<ContentType>, Invalid> {
        if let Some(usual) = self.one_opaque(&CONTENT_TYPE)?.and_then(ContentType::usual) {
            return Ok(Some(usual));
        }
        match self.one(&CONTENT_TYPE)? {
            None | Some("") => Ok(None),
            Some(text) => ContentType::parse(text).map(Some),
        }
    }

    /// Whether `Content-Encoding` has any value but `identity`. The server cannot read the messages
    /// of such a body.
    pub fn has_content_encoding(self) -> bool {
        let is_coded = |value: &HeaderValue| {
            value.to_str().map_or(true, |line| {
                list::elements(line, b',').any(|coding| !coding.eq_ignore_ascii_case("identity"))
            })
        };
        !self.is_plain && self.map.get_all(CONTENT_ENCODING).iter().any(is_coded)
    }

    /// Refuses conditions and headers of the protocol in a request on many streams. Ignoring them
    /// would store what their sender does not want.
    pub fn refuse_of_one_stream(self) -> Result<(), Invalid> {
        let is_of_one_stream = |name: &&HeaderName| {
            is_special(name) && **name != CONTENT_ENCODING && **name != STREAM_LEASE
        };
        let Some(name) = self.map.keys().find(is_of_one_stream) else { return Ok(()) };
        let name = shown(name.as_str());
        let detail = format!("the header {name} is for one stream: use the members of an append");
        Err(Invalid::new(code::INVALID_HEADER, detail))
    }

    /// `Producer-Id`, `Producer-Epoch` and `Producer-Seq`: all or none.
    pub fn producer(self) -> Result<Option<ProducerFields<'a>>, Invalid> {
        let id = self.own(&PRODUCER_ID)?;
        let (epoch, seq) = (self.own(&PRODUCER_EPOCH)?, self.own(&PRODUCER_SEQ)?);
        let (id, epoch, seq) = match (id, epoch, seq) {
            (None, None, None) => return Ok(None),
            (Some(id), Some(epoch), Some(seq)) => (id, epoch, seq),
            _ => {
                let detail = "producer-id, producer-epoch and producer-seq must be sent together";
                return Err(Invalid::new(code::INVALID_PRODUCER, detail));
            }
        };
        if !(1..=PRODUCER_ID_BYTES_MAX).contains(&id.len()) {
            let expected = format!("1 to {PRODUCER_ID_BYTES_MAX} bytes");
            let got = format!("{} bytes", id.len());
            return Err(malformed(code::INVALID_PRODUCER, &PRODUCER_ID, expected, &got));
        }
        let number = |name: HeaderName, text: &str| {
            decimal(text).filter(|number| *number <= NUMBER_MAX).ok_or_else(|| {
                let expected = format!("a decimal number up to {NUMBER_MAX}");
                malformed(code::INVALID_PRODUCER, &name, expected, &shown(text))
            })
        };
        let (epoch, seq) = (number(PRODUCER_EPOCH, epoch)?, number(PRODUCER_SEQ, seq)?);
        Ok(Some(ProducerFields { id, epoch, seq }))
    }

    /// `Stream-Seq`: 1 to [`STREAM_SEQ_BYTES_MAX`] bytes, which are compared as bytes. An empty
    /// value is refused, because it can only be a mistake.
    pub fn stream_seq(self) -> Result<Option<&'a str>, Invalid> {
        let Some(seq) = self.own(&STREAM_SEQ)? else {
            return Ok(None);
        };
        if (1..=STREAM_SEQ_BYTES_MAX).contains(&seq.len()) {
            return Ok(Some(seq));
        }
        let expected = format!("1 to {STREAM_SEQ_BYTES_MAX} bytes");
        let got = format!("{} bytes", seq.len());
        Err(malformed(code::INVALID_HEADER, &STREAM_SEQ, expected, &got))
    }

    /// `Stream-Retention`.
    pub fn retention_rule(self) -> Result<Option<RetentionRule>, Invalid> {
        self.own(&STREAM_RETENTION)?.map(RetentionRule::parse).transpose()
    }

    /// Whether `Stream-Closed` is `true`, in upper or lower case. Other values are ignored.
    pub fn closed(self) -> Result<bool, Invalid> {
        let value = self.own_opaque(&STREAM_CLOSED)?;
        Ok(value.is_some_and(|value| value.eq_ignore_ascii_case(b"true")))
    }

    /// `Stream-TTL` or `Stream-Expires-At`. Both together are refused.
    pub fn lifetime(self) -> Result<Option<Lifetime>, Invalid> {
        match (self.own(&STREAM_TTL)?, self.own(&STREAM_EXPIRES_AT)?) {
            (None, None) => Ok(None),
            (Some(ttl), None) => Ok(Some(Lifetime::Ttl(Ttl::parse(ttl)?))),
            (None, Some(at)) => Ok(Some(Lifetime::ExpiresAt(ExpiresAt::parse(at)?))),
            (Some(_), Some(_)) => {
                let detail = "stream-ttl and stream-expires-at must not be sent together";
                Err(Invalid::new(code::INVALID_LIFETIME, detail))
            }
        }
    }

    /// `Stream-Forked-From`, `Stream-Fork-Offset` and `Stream-Fork-Sub-Offset`. `base` is the
    /// public URL of the server, if it is known.
    pub fn fork(self, base: Option<&str>) -> Result<Option<ForkFields>, Invalid> {
        let source = self.own(&STREAM_FORKED_FROM)?;
        let offset = self.own(&STREAM_FORK_OFFSET)?;
        let sub_offset = self.own(&STREAM_FORK_SUB_OFFSET)?;
        let Some(source) = source else {
            if offset.is_none() && sub_offset.is_none() {
                return Ok(None);
            }
            let detail = "stream-fork-offset and stream-fork-sub-offset need stream-forked-from";
            return Err(Invalid::new(code::INVALID_FORK, detail));
        };
        let source = path::parse_stream_below(source, base)?;
        let offset = offset.map(OffsetToken::parse_position).transpose()?;
        let sub_offset = sub_offset.map(sub_offset_number).transpose()?.unwrap_or(0);
        Ok(Some(ForkFields { source, offset, sub_offset }))
    }

    /// `Stream-Record-Match`: an ordinal. A number above 64 bits becomes the largest one, which no
    /// stream reaches.
    pub fn record_match(self) -> Result<Option<u64>, Invalid> {
        let Some(text) = self.own(&STREAM_RECORD_MATCH)? else {
            return Ok(None);
        };
        let number = decimal(text).ok_or_else(|| {
            let expected = "a number of decimal digits";
            malformed(code::INVALID_HEADER, &STREAM_RECORD_MATCH, expected, &shown(text))
        })?;
        Ok(Some(number))
    }

    /// `Stream-Snapshot-Match`: any bytes. A value that is not a digest matches no snapshot.
    pub fn snapshot_match(self) -> Result<Option<&'a [u8]>, Invalid> {
        self.own_opaque(&STREAM_SNAPSHOT_MATCH)
    }

    /// `Stream-Attrs`: the text of one JSON object, at most [`ATTRIBUTES_BYTES_MAX`] bytes.
    pub fn attributes(self) -> Result<Option<&'a str>, Invalid> {
        if self.own_opaque(&STREAM_ATTRS)?.is_some_and(|value| !value.is_ascii()) {
            let detail = "the header stream-attrs must be ASCII: write other characters as JSON \
                escapes, such as \\u00e9, or send the object as the body of PUT {stream}/attrs";
            return Err(Invalid::new(code::INVALID_HEADER, detail));
        }
        let Some(text) = self.own(&STREAM_ATTRS)? else {
            return Ok(None);
        };
        if text.len() > ATTRIBUTES_BYTES_MAX {
            let expected = format!("at most {ATTRIBUTES_BYTES_MAX} bytes");
            let got = format!("{} bytes", text.len());
            return Err(malformed(code::INVALID_ATTRIBUTES, &STREAM_ATTRS, expected, &got));
        }
        json::object(text.as_bytes()).map(Some).map_err(|error| {
            let detail = format!("the header {STREAM_ATTRS} must be one JSON object: {error}");
            Invalid::new(code::INVALID_ATTRIBUTES, detail)
        })
    }

    /// `Stream-Lease`, on a write to streams of `bucket`.
    pub fn lease(self, bucket: &str) -> Result<Option<Box<LeaseName>>, Invalid> {
        let parse = |text| lease::parse(text, bucket, code::INVALID_HEADER).map(Box::new);
        self.own(&STREAM_LEASE)?.map(parse).transpose()
    }

    /// The conditions of a write to `stream`: `If-Match`, `If-None-Match`, `Stream-Expected-Offset`
    /// and `Stream-Lease`. `salt` is the one in the tags of reads.
    pub fn conditions(self, stream: &StreamName, salt: u64) -> Result<Conditions, Invalid> {
        if self.is_plain {
            return Ok(Conditions::default());
        }
        Ok(Conditions {
            incarnation: None,
            if_match: self.if_match(salt),
            if_none_match: self.tags(&IF_NONE_MATCH, true, salt),
            expected_offset: self.expected_offset()?,
            lease: self.lease(stream.bucket_str())?,
        })
    }

    /// `If-Match`. Weak tags (RFC 9110 §13.1.1) and malformed ones never match.
    fn if_match(self, salt: u64) -> Option<IfMatch> {
        self.tags(&IF_MATCH, false, salt)
    }

    /// Whether `If-Match` has a weak tag.
    pub fn has_weak_if_match(self) -> bool {
        self.lines(&IF_MATCH).flat_map(etag::listed).any(|tag| tag.is_weak)
    }

    fn tags(self, name: &HeaderName, takes_weak: bool, salt: u64) -> Option<IfMatch> {
        if !self.map.contains_key(name) {
            return None;
        }
        if self.lines(name).any(|line| list::trim(line) == "*") {
            return Some(IfMatch::Any);
        }
        let tags = self.lines(name).flat_map(etag::listed).filter(|tag| takes_weak || !tag.is_weak);
        let tags = tags.map(|tag| match ReadTag::parse(tag.opaque, salt) {
            Some(read) => Tag::Read(read),
            None => Tag::Text(tag.opaque.into()),
        });
        Some(IfMatch::Tags(tags.collect()))
    }

    /// `Stream-Expected-Offset`.
    fn expected_offset(self) -> Result<Option<Offset>, Invalid> {
        self.own(&STREAM_EXPECTED_OFFSET)?.map(OffsetToken::parse_expected).transpose()
    }

    /// Whether `If-None-Match` matches `etag`, so that the answer is 304.
    pub fn if_none_match(self, etag: &ETag) -> bool {
        !self.is_plain && self.lines(&IF_NONE_MATCH).any(|line| etag.is_named_by(line))
    }

    /// The bytes that `Range` and `If-Range` select from a representation of `len` bytes. If a
    /// header is repeated, it is ignored, and the answer is complete.
    pub fn range(self, len: u64, etag: &ETag) -> ByteRange {
        let (mut ranges, mut conditions) = (self.map.get_all(RANGE).iter(), self.lines(&IF_RANGE));
        let (Some(range), None) = (ranges.next(), ranges.next()) else {
            return ByteRange::Full;
        };
        let in_force = match (self.map.contains_key(IF_RANGE), conditions.next(), conditions.next())
        {
            (false, _, _) => true,
            (true, Some(condition), None) => if_range_holds(condition, etag),
            (true, _, _) => false,
        };
        match range.to_str() {
            Ok(range) if in_force => ByteRange::select(range, len),
            _ => ByteRange::Full,
        }
    }

    /// Whether the client has the beginning of a response, and asks for the rest without
    /// `If-Range`. It cannot notice then that the content has changed.
    pub fn resumes_unchecked(self) -> bool {
        !self.map.contains_key(IF_RANGE) && self.lines(&RANGE).any(skips_beginning)
    }

    /// The representation of a read that `Accept` selects.
    pub fn representation(self) -> Representation {
        // Most clients send no preference, which needs no parsing.
        if self.map.get_all(ACCEPT).iter().all(|line| line == "*/*") {
            return Representation::Array;
        }
        Representation::choose(self.lines(&ACCEPT))
    }

    /// The content codings that the client accepts.
    pub fn accepted_codings(self) -> Accepted {
        Accepted::read(self.lines(&ACCEPT_ENCODING))
    }

    /// Whether the client prefers `return=minimal` (RFC 7240). The first `return` decides.
    pub fn prefers_minimal(self) -> bool {
        self.preference("return") == Some("minimal")
    }

    /// How many seconds the client will wait for an answer, from the `wait` preference.
    pub fn wait(self) -> Option<u64> {
        self.preference("wait").and_then(decimal)
    }

    fn preference(self, name: &str) -> Option<&'a str> {
        self.lines(&PREFER)
            .flat_map(|line| list::elements(line, b','))
            .filter_map(|preference| list::elements(preference, b';').next())
            .filter_map(|preference| preference.split_once('='))
            .find(|(given, _)| list::trim(given).eq_ignore_ascii_case(name))
            .map(|(_, value)| list::trim(value).trim_matches('"'))
    }
}

/// Whether a name is one that most requests do not have, see [`Fields::is_plain`].
#[inline]
fn is_special(name: &HeaderName) -> bool {
    let name = name.as_str();
    match name.as_bytes().first() {
        Some(b'c') => name.starts_with("content-e") || name.starts_with("content-r"),
        Some(b'i') => name.starts_with("if-"),
        Some(b'p') => name.starts_with("producer-"),
        Some(b's') => name.starts_with("stream-"),
        _ => false,
    }
}

/// The values of a header that most requests lack. A search through their few names is faster than
/// a lookup in the map.
#[expect(clippy::inline_always, reason = "the comparison with a constant name is much shorter")]
#[inline(always)]
pub fn rare<'a>(map: &'a HeaderMap, name: &HeaderName) -> Option<ValueIter<'a, HeaderValue>> {
    map.keys().any(|key| key == name).then(|| map.get_all(name).iter())
}

/// Parses `^(0|[1-9][0-9]*)$` up to [`NUMBER_MAX`], which is more than the size of any append.
fn sub_offset_number(text: &str) -> Result<u64, Invalid> {
    let padded = text.len() > 1 && text.starts_with('0');
    decimal(text).filter(|number| !padded && *number <= NUMBER_MAX).ok_or_else(|| {
        let expected = format!("a whole number up to {NUMBER_MAX} without leading zeros");
        malformed(code::INVALID_FORK, &STREAM_FORK_SUB_OFFSET, expected, &shown(text))
    })
}

fn malformed(code: &'static str, name: &HeaderName, expected: impl Display, got: &str) -> Invalid {
    Invalid::new(code, format!("the header {name} must be {expected}, got {got}"))
}
