//! A record of the audit log, and its two forms in JSON. The stored form has only digests of stream
//! names, since the name of a deleted stream has to be erased.

use core::net::IpAddr;
use std::fmt::Write as _;

use serde::Serialize;
use serde_json::{Map, Value};

use super::AuditStream;
use crate::access::{KeyId, hide_tokens};
use crate::ids::{BucketId, StreamName, WallTime};
use crate::lifetime::rfc3339;
use crate::wire::path::Target;

/// Who has done what, and with which outcome.
#[derive(Debug, Clone, PartialEq)]
pub struct AuditRecord {
    /// What was requested, such as `delete_stream`.
    pub action: &'static str,
    /// What has become of the request.
    pub outcome: Outcome,
    /// Who has requested it.
    pub credential: Credential,
    /// The address of the client.
    pub address: Option<IpAddr>,
    /// The id of the request.
    pub request_id: Option<String>,
    /// Values that depend on the action. They must contain no secret and no name of a stream.
    pub details: Map<String, Value>,
    /// The details with names of streams, which are not stored.
    pub(super) details_with_names: Map<String, Value>,
    pub(super) bucket: Option<BucketId>,
    pub(super) stream: Option<StreamName>,
    pub(super) subscription: Option<String>,
}

/// What has become of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The change was made.
    Applied,
    /// Nothing was changed. The response had this status and error code.
    Refused(u16, &'static str),
    /// The change may have been made. The response had this status and error code.
    Unknown(u16, &'static str),
    /// The record counts other records, which were not stored.
    Dropped,
}

/// The credential of a request, without its secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Credential {
    /// `api_key`, `root_key`, `jwt`, `link`, `anonymous`, `invalid` or `local`.
    #[serde(rename = "type")]
    pub kind: &'static str,
    /// The id of an API key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_id: Option<String>,
    /// The label of an API key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// The subject of a JWT.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subject: Option<String>,
}

/// The position of a record in the audit log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stamp {
    /// Its number among the records of both streams, from 1. 0 if it was not stored.
    pub seq: u64,
    /// When it was made.
    pub time: WallTime,
}

/// The members of a record in JSON, in their order.
#[derive(Serialize)]
struct Members<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    seq: Option<u64>,
    time: String,
    action: &'static str,
    outcome: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    code: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    bucket_id: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stream: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stream_digest: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    subscription_id: Option<&'a str>,
    credential: &'a Credential,
    #[serde(skip_serializing_if = "Option::is_none")]
    address: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    request_id: Option<&'a str>,
    #[serde(skip_serializing_if = "Map::is_empty")]
    details: Map<String, Value>,
}

impl Credential {
    /// A credential of which only the kind is known.
    pub const fn of_kind(kind: &'static str) -> Self {
        Self { kind, key_id: None, label: None, subject: None }
    }
}

impl AuditRecord {
    /// The record of a change that the server or an offline command makes without a request.
    pub fn local(action: &'static str) -> Self {
        Self {
            action,
            outcome: Outcome::Applied,
            credential: Credential::of_kind("local"),
            address: None,
            request_id: None,
            details: Map::new(),
            details_with_names: Map::new(),
            bucket: None,
            stream: None,
            subscription: None,
        }
    }

    /// Adds what the path of a request names.
    pub fn add_target(&mut self, target: Target) {
        match target {
            Target::Bucket { bucket, .. }
            | Target::Listing { bucket, .. }
            | Target::BucketResource { bucket, .. } => self.bucket = Some(bucket),
            Target::Stream { name, .. } => {
                (self.bucket, self.stream) = (Some(name.bucket()), Some(name));
            }
            Target::Subscription { name, link, .. } => {
                (self.bucket, self.stream) = (Some(name.bucket().clone()), link);
                self.subscription = Some(name.id().to_owned());
            }
            // Other text is left out: a client may have sent a key in place of its id.
            Target::Operational(rest) => {
                if let Some(id) = rest.strip_prefix("keys/").and_then(KeyId::parse) {
                    self.details.insert("key_id".into(), id.to_string().into());
                }
            }
            Target::Root | Target::SubscriptionApi(_) => {}
        }
    }

    /// The stream that stores it.
    pub fn stored_in(&self) -> AuditStream {
        if self.outcome == Outcome::Applied { AuditStream::Changes } else { AuditStream::Refusals }
    }

    /// The JSON object for the data directory.
    pub(super) fn to_stored(&self, stamp: Stamp) -> String {
        self.members(stamp).to_json()
    }

    /// A line of JSON with the names of streams, for a file outside the data directory.
    pub fn to_line_with_names(&self, stamp: Stamp) -> String {
        let mut members = self.members(stamp);
        members.stream = self.stream.as_ref().map(StreamName::local);
        members.details.extend(self.details_with_names.clone());
        members.to_json() + "\n"
    }

    fn members(&self, stamp: Stamp) -> Members<'_> {
        let (outcome, response) = match self.outcome {
            Outcome::Applied => ("applied", None),
            Outcome::Refused(status, code) => ("refused", Some((status, code))),
            Outcome::Unknown(status, code) => ("unknown", Some((status, code))),
            Outcome::Dropped => ("dropped", None),
        };
        let (status, code) = response.unzip();
        Members {
            seq: Some(stamp.seq).filter(|seq| *seq > 0),
            time: rfc3339(stamp.time),
            action: self.action,
            outcome,
            status,
            code,
            bucket_id: self.bucket.as_ref().filter(|id| !id.is_base()).map(BucketId::as_str),
            stream: None,
            stream_digest: self.stream.as_ref().map(stream_digest),
            subscription_id: self.subscription.as_deref(),
            credential: &self.credential,
            address: self.address.map(|address| address.to_string()),
            request_id: self.request_id.as_deref(),
            details: self.details.clone(),
        }
    }
}

impl Members<'_> {
    fn to_json(&self) -> String {
        let json = serde_json::to_string(self).expect("all keys of a record are strings");
        escape_controls(&hide_tokens(&json))
    }
}

/// What stored records have in place of the name of a stream: the first 16 bytes of the BLAKE3 hash
/// of its full name, in hexadecimal.
pub fn stream_digest(name: &StreamName) -> String {
    blake3::hash(name.key().as_bytes()).to_hex()[..32].to_owned()
}

/// A line with `\u` escapes for the characters that control a terminal, end a line or change the
/// direction of writing. JSON without white space keeps its value.
pub fn escape_controls(line: &str) -> String {
    let mut escaped = String::with_capacity(line.len());
    for c in line.chars() {
        if c.is_control()
            || matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}')
            || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
        {
            let _infallible = write!(escaped, "\\u{:04x}", u32::from(c)).is_ok();
        } else {
            escaped.push(c);
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::path;

    const STAMP: Stamp = Stamp { seq: 7, time: WallTime(1) };

    fn record_of(path: &str) -> AuditRecord {
        let mut record = AuditRecord::local("delete_stream");
        record.add_target(path::parse(path).unwrap());
        record
    }

    /// Operators search stored records by it, so it must not change.
    #[test]
    fn the_digest_is_the_start_of_the_blake3_hash_of_bucket_and_name() {
        let name = StreamName::from_stored("demo/hello").unwrap();
        assert_eq!(stream_digest(&name), "82ac2e94333d45f9a1e11a11626890aa");
    }

    #[test]
    fn only_the_line_for_a_file_has_the_name_of_the_stream() {
        for path in ["/demo/ada", "/v1/stream/a/ada", "/-/subscriptions/demo/s/streams/ada"] {
            let record = record_of(path);
            assert!(!record.to_stored(STAMP).contains("ada\""), "{path}");
            assert!(record.to_line_with_names(STAMP).contains("ada\""), "{path}");
        }
    }

    #[test]
    fn control_characters_are_escaped_and_parse_to_the_same_text() {
        let label = "a\n\"\\\u{1b}[2J\u{7f}\u{9b}\u{2028}\u{202e}";
        let mut record = record_of("/demo");
        record.credential.label = Some(label.into());
        let json = record.to_stored(STAMP);
        assert!(json.bytes().all(|byte| byte.is_ascii_graphic()), "{json}");
        assert_eq!(serde_json::from_str::<Value>(&json).unwrap()["credential"]["label"], label);
    }
}
