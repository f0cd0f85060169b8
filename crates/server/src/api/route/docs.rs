//! The descriptions of routes for `OpenAPI`, and the parts that several routes share.

use headwater_contract::schema::BodyType;

/// What `OpenAPI` says of a route besides its other fields. None of it changes a response.
#[derive(Clone, Copy)]
pub(crate) struct Docs {
    /// The part of the `operationId` after the method.
    pub(crate) id: &'static str,
    pub(crate) summary: &'static str,
    /// Query parameters with their descriptions.
    pub(crate) query: &'static [(&'static str, &'static str)],
    /// The type of the request's body, if that is JSON.
    pub(crate) accepts: Option<BodyType>,
    /// The type of a successful response's body, if that is JSON.
    pub(crate) returns: Option<BodyType>,
    /// The statuses of success, each with the media types of its body, separated by commas.
    pub(crate) success: &'static [(u16, Option<&'static str>)],
    /// Names of the headers of successful responses, separated by spaces.
    pub(crate) response_headers: &'static str,
}

/// What a row has unless it says otherwise: no input, and 200 with JSON.
pub(super) const DEFAULT: Docs = Docs {
    id: "",
    summary: "",
    query: &[],
    accepts: None,
    returns: None,
    success: &[(200, Some(JSON))],
    response_headers: "",
};

pub(crate) const NO_CONTENT: &[(u16, Option<&str>)] = &[(204, None)];
pub(crate) const JSON: &str = "application/json";
pub(crate) const OCTET_STREAM: &str = "application/octet-stream";
/// Generators of clients know no wildcard, so this and the next one also name a media type.
pub(crate) const ANY: &str = "application/octet-stream, */*";
pub(crate) const JSON_OR_ANY: &str = "application/octet-stream, application/json, */*";
pub(crate) const METRICS: &str = "text/plain, application/openmetrics-text";
pub(crate) const PREFIX: (&str, &str) = ("prefix", "Only names that begin with this text.");
pub(crate) const AFTER: (&str, &str) =
    ("after", "Only names after this one: next_cursor of the previous page.");
pub(crate) const LIMIT: (&str, &str) = ("limit", "Maximum number of entries, 1 to 1000.");
pub(crate) const ATTRS: (&str, &str) = ("attrs", "true: entries have their attributes.");
pub(crate) const LISTINGS: &[(&str, &str)] = &[
    PREFIX,
    AFTER,
    LIMIT,
    ATTRS,
    ("order", "name (default), last_write: the newest first, or size: the largest first."),
    ("contains", "Only names that contain this text, in any case. Pages can be short or empty."),
    (
        "attr",
        "NAME=VALUE, or VALUE: only streams with this attribute. Pages can be short or empty.",
    ),
];
pub(crate) const BYTES: (&str, &str) = ("bytes", "true: add the bytes that a bucket holds.");
pub(crate) const TIMEOUT: (&str, &str) =
    ("timeout_ms", "Ends a long-poll after this time, if that is before the server's timeout.");
pub(crate) const LAST_EVENT_ID: (&str, &str) =
    ("lastEventId", "With live=sse: like the header Last-Event-ID, which takes precedence.");
pub(crate) const READS: &[(&str, &str)] = &[
    (
        "offset",
        "Offset at which to begin: -1, oldest, now, a Stream-Next-Offset, or tail-N for the \
         message that has the Nth byte from the end.",
    ),
    ("record", "JSON streams: record number at which to begin, or now."),
    ("tail_records", "JSON streams: begin this many records before the end."),
    ("since", "JSON streams: begin at this time, in Unix milliseconds or RFC 3339."),
    ("max_records", "JSON streams: maximum number of records."),
    (
        "max_bytes",
        "Return one page of at most this many stored bytes, with at least one message. Without \
         it, a plain read returns everything up to the end.",
    ),
    (
        "live",
        "long-poll or sse: wait for new messages at the end. sse sends an event for each message \
         of a binary stream; other reads join the messages, unless Accept is \
         application/vnd.headwater.frames. false: do not wait.",
    ),
    ("record_view", "JSON streams: envelope sends each message as {\"record\":n,\"value\":…}."),
    TIMEOUT,
    ("times", "true: lines of application/vnd.durable-stream-records+ndjson have time_ms."),
    ("cursor", "Stream-Cursor of the previous response."),
    LAST_EVENT_ID,
];
pub(crate) const RETRY: &[(&str, &str)] =
    &[("retry_age_ms", "In a retry of a temporary producer: the time since the first attempt.")];
pub(crate) const RECORD: &[(&str, &str)] =
    &[("record", "Record number, if the path has no offset.")];

/// Response headers of a read.
pub(crate) const READ: &str = "etag preference-applied stream-beyond-tail stream-closed \
    stream-cursor stream-extensions stream-next-offset stream-record-first stream-record-next \
    stream-record-start stream-retained-offset stream-snapshot-digest stream-snapshot-offset \
    stream-sse-data-encoding stream-data-content-type stream-up-to-date";
