//! The query of `GET /-/audit-log`, and the records that it selects.

use std::fmt;

use serde::Deserialize;

use super::stream_digest;
use crate::ids::{BucketId, InvalidName, StreamName, WallTime};
use crate::invalid::{Invalid, code};
use crate::wire::query::{ListingQuery, decimal, malformed, parameters, time};

/// A page of the audit log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AuditLogQuery {
    /// Only records from this time on.
    pub since: Option<WallTime>,
    /// Where the previous page has ended.
    pub after: Option<Cursor>,
    /// The most records.
    pub limit: usize,
    /// `order=newest`.
    pub is_newest_first: bool,
    bucket: Option<BucketId>,
    stream_digest: Option<String>,
}

/// A position in the audit log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cursor {
    /// The number of records before it, in each of [`super::AuditStream::ALL`].
    pub records: [u64; 2],
    /// The salt of its data directory. `None` at the start of the log, and in some saved cursors.
    salt: Option<u64>,
}

/// The members of a stored record by which it is ordered and selected.
#[derive(Debug, Deserialize)]
pub struct RecordKeys {
    /// Its number in the audit log.
    pub seq: u64,
    bucket_id: Option<String>,
    stream_digest: Option<String>,
    #[serde(default)]
    details: DetailKeys,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct DetailKeys {
    bucket_ids: Vec<String>,
    wake_stream_digest: Option<String>,
    stream_digests: Vec<String>,
}

impl AuditLogQuery {
    /// Parses the text after `?`.
    pub fn parse(raw: Option<&str>) -> Result<Self, Invalid> {
        let page = ListingQuery::parse(raw)?;
        let [bucket, stream, since, order] =
            parameters(raw, ["bucket", "stream", "since", "order"])?;
        let invalid = |InvalidName { rule }| Invalid::new(code::INVALID_QUERY, rule);
        let bucket = bucket.map(|id| BucketId::parse(&id)).transpose().map_err(invalid)?;
        let stream = stream.map(|local| match &bucket {
            Some(bucket) => StreamName::in_bucket(bucket, &local),
            None => StreamName::on_base(&format!("/{local}")),
        });
        Ok(Self {
            since: since.map(|text| time("since", &text)).transpose()?,
            after: page.cursor(Cursor::parse)?,
            limit: page.limit as usize,
            is_newest_first: match order.as_deref() {
                None | Some("oldest") => false,
                Some("newest") => true,
                Some(other) => return Err(malformed("order", "oldest or newest", other)),
            },
            stream_digest: stream.transpose().map_err(invalid)?.as_ref().map(stream_digest),
            bucket,
        })
    }

    /// Whether a record is about the bucket and the stream of the query.
    pub fn selects(&self, record: &RecordKeys) -> bool {
        let DetailKeys { bucket_ids, wake_stream_digest, stream_digests } = &record.details;
        let mut digests =
            stream_digests.iter().chain(wake_stream_digest).chain(&record.stream_digest);
        let mut buckets = bucket_ids.iter().chain(&record.bucket_id);
        self.bucket.as_ref().is_none_or(|wanted| buckets.any(|it| it == wanted.as_str()))
            && self.stream_digest.as_ref().is_none_or(|wanted| digests.any(|it| it == wanted))
    }
}

impl Cursor {
    /// A position in the data directory with this `salt`.
    pub fn new(records: [u64; 2], salt: u64) -> Self {
        Self { records, salt: (records != [0; 2]).then_some(salt) }
    }

    /// Whether it is valid in the data directory with this `salt`. A restored directory has another
    /// salt, and other records at the positions after the backup.
    pub fn is_valid_for(self, salt: u64) -> bool {
        self.salt.is_none_or(|own| own == salt)
    }

    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.splitn(3, '-');
        let records = [decimal(parts.next()?)?, decimal(parts.next()?)?];
        let salt = parts.next().map(|hex| u64::from_str_radix(hex, 16)).transpose().ok()?;
        Some(Self { records, salt })
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.records[0], self.records[1])?;
        self.salt.map_or(Ok(()), |salt| write!(f, "-{salt:x}"))
    }
}
