//! The query and the tokens of the change feed (`protocol.md` §24).

use std::collections::BTreeSet;
use std::sync::Arc;

use derive_more::Display;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::ids::{BucketId, Lsn, NodeTime, StreamName};
use crate::invalid::{Invalid, code, shown};
use crate::wire::query::{Live, Search, parameters, repeated, switch};

/// The maximum number of `stream` parameters.
pub const NAMED_STREAMS_MAX: usize = 100;

/// Identifies the feed of one incarnation of a bucket in one data directory. Log positions of
/// different feeds cannot be compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FeedId(u64);

impl FeedId {
    /// `salt` is unique to the data directory.
    pub fn new(salt: u64, bucket: &BucketId, created_at: NodeTime) -> Self {
        Self(xxh3_64_with_seed(bucket.as_str().as_bytes(), salt ^ created_at.0))
    }
}

/// A position in a change feed. Clients treat its text as opaque.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Display)]
#[display("{:016x}{:016x}", feed.0, lsn.0)]
pub struct ChangeToken {
    /// The feed that issued it.
    pub feed: FeedId,
    /// The client has received all changes up to this position of the log.
    pub lsn: Lsn,
}

impl ChangeToken {
    /// Parses 32 hexadecimal digits.
    pub fn parse(text: &str) -> Result<Self, Invalid> {
        let is_hex = text.len() == 32 && text.bytes().all(|b| b.is_ascii_hexdigit());
        let half = |at: usize| u64::from_str_radix(text.get(at..at + 16)?, 16).ok();
        let (feed, lsn) = half(0).zip(half(16)).filter(|_| is_hex).ok_or_else(|| {
            let got = shown(text);
            invalid(format!("a token must be the member next of an earlier response, got {got}"))
        })?;
        Ok(Self { feed: FeedId(feed), lsn: Lsn(lsn) })
    }
}

/// The parameter `after`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum After {
    /// It is missing or empty: the response is the whole listing.
    Nothing,
    /// `now`: only later changes.
    Now,
    /// The changes since an earlier response.
    Token(ChangeToken),
}

/// The streams of a bucket that a client follows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Selection {
    /// Those whose ids begin with this text.
    Prefix(String),
    /// These, at least one.
    Streams(BTreeSet<StreamName>),
}

impl Selection {
    /// Whether it has a stream of its bucket.
    #[inline]
    pub fn contains(&self, name: &StreamName) -> bool {
        match self {
            Self::Prefix(prefix) => name.local().starts_with(prefix),
            Self::Streams(names) => names.contains(name),
        }
    }
}

/// The parameter `attr`, which narrows a [`Selection`] to the streams with an attribute.
#[derive(Debug, PartialEq, Eq)]
pub struct Filter {
    /// The parameter as it was sent. Responses repeat it.
    pub text: String,
    /// What it means in a listing.
    pub search: Search,
}

impl Filter {
    /// Each text is a filter. An empty one matches all streams.
    pub fn new(text: &str) -> Arc<Self> {
        Arc::new(Self { text: text.to_owned(), search: Search::new(None, Some(text)) })
    }
}

/// The query of `GET /-/changes/{bucket}`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangesQuery {
    /// Where to begin.
    pub after: After,
    /// Which streams to report.
    pub selection: Selection,
    /// The attribute that these streams must have.
    pub filter: Option<Arc<Filter>>,
    /// Whether and how to wait for changes.
    pub live: Option<Live>,
    /// `attrs=true`: entries have the attributes.
    pub with_attributes: bool,
}

impl ChangesQuery {
    /// Parses the text after `?`.
    pub fn parse(bucket: &BucketId, raw: Option<&str>) -> Result<Self, Invalid> {
        let [after, prefix, live, attrs, attr] =
            parameters(raw, ["after", "prefix", "live", "attrs", "attr"])?;
        let after = match after.as_deref() {
            None | Some("") => After::Nothing,
            Some("now") => After::Now,
            Some(token) => After::Token(ChangeToken::parse(token)?),
        };
        let mut streams = BTreeSet::new();
        for id in repeated(raw, "stream") {
            let name = StreamName::in_bucket(bucket, &id?);
            streams.insert(name.map_err(|bad| Invalid::new(code::INVALID_STREAM_ID, bad.rule))?);
            if streams.len() > NAMED_STREAMS_MAX {
                return Err(invalid(format!("a query names at most {NAMED_STREAMS_MAX} streams")));
            }
        }
        let selection = match prefix {
            prefix if streams.is_empty() => Selection::Prefix(prefix.unwrap_or_default().into()),
            None => Selection::Streams(streams),
            Some(_) => return Err(invalid("a query takes prefix or stream, not both".into())),
        };
        let live = live.as_deref().map(Live::parse).transpose()?;
        let with_attributes = switch("attrs", attrs.as_deref())?;
        let filter = attr.as_deref().map(Filter::new);
        Ok(Self { after, selection, filter, live, with_attributes })
    }
}

fn invalid(detail: String) -> Invalid {
    Invalid::new(code::INVALID_QUERY, detail)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_change_token_round_trips_through_its_text(feed: u64, lsn: u64) {
            let token = ChangeToken { feed: FeedId(feed), lsn: Lsn(lsn) };
            prop_assert_eq!(ChangeToken::parse(&token.to_string()), Ok(token));
        }

        #[test]
        fn a_malformed_change_token_is_refused(text in "[0-9a-f]{0,31}[+gé -][0-9a-f]{0,31}") {
            prop_assert!(ChangeToken::parse(&text).is_err());
        }
    }
}
