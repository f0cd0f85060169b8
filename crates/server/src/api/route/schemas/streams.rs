//! The bodies of a stream, its resources, and the listings of streams.

use super::{ANY_OBJECT, COUNT_OR_NULL, PAGE, TEXT_OR_NULL};
use crate::api::route::schema::Schema::{
    self, Any, Boolean, Choice, Count, Document, Either, List, OrNull, Text,
};
use crate::api::route::schema::{Member, object, optional, required};

/// A message or an array of messages, or a snapshot.
pub(crate) const CONTENT: Schema = Document("JsonContent");

/// A page of a JSON stream.
pub(crate) const MESSAGES: Schema = List(&Any);

pub(crate) const ATTRIBUTES: Schema = ANY_OBJECT;

const METADATA: &[Member] = &[
    optional("stream_id", Text).about("The name of a stream in a bucket."),
    optional("path", Text).about("The name of a stream under /v1/stream."),
    required("incarnation", Text),
    required("status", Choice(&["Open", "Closed"])),
    required("content_type", Text),
    required("tail_offset", Count),
    required("next_record", COUNT_OR_NULL),
    required("created_at_ms", Count),
    required("last_write_at_ms", Count),
    required("snapshot_offset", COUNT_OR_NULL),
    required("retained_offset", Count),
    optional("retention_rule", Text),
    optional("retention_waits_for", TEXT_OR_NULL),
];

const ENTRY: Schema = object("StreamEntry", &[METADATA, &[optional("attrs", ATTRIBUTES)]]);

pub(crate) const LISTING: Schema = object(
    "StreamListing",
    &[
        &[
            optional("bucket_id", Text),
            required("prefix", Text),
            optional("contains", Text),
            optional("attr", Text),
            required("stream_count", Count),
            required("streams", List(&ENTRY)),
        ],
        PAGE,
    ],
);

const DELETED: Schema = object(
    "DeletedStream",
    &[&[required("stream_id", Text), required("status", Choice(&["Deleted"]))]],
);

pub(crate) const CHANGES: Schema = object(
    "Changes",
    &[&[
        required("bucket_id", Text),
        required("next", Text).about("The parameter after of the next request."),
        required("complete", Boolean).about("Whether this is the whole listing."),
        required("streams", List(&Either(&ENTRY, &DELETED))),
    ]],
);

const SNAPSHOT: Schema = object(
    "Snapshot",
    &[&[
        required("offset", Count),
        required("record", COUNT_OR_NULL),
        required("bytes", Count),
        required("content_type", Text),
        required("digest", Text),
        required("placeholder", Boolean),
    ]],
);

const SOURCE: Schema =
    object("ForkSource", &[&[required("path", TEXT_OR_NULL), required("offset", Count)]]);

pub(crate) const INFO: Schema = object(
    "StreamInfo",
    &[
        METADATA,
        &[
            required("first_record", COUNT_OR_NULL),
            required("ttl_seconds", COUNT_OR_NULL),
            required("expires_at", TEXT_OR_NULL),
            required("snapshot", OrNull(&SNAPSHOT)),
            required("source", OrNull(&SOURCE)),
            required("has_forks", Boolean),
            required("producers", Count),
            required("live_readers", Count),
        ],
    ],
);

const FORK: Schema = object(
    "Fork",
    &[&[required("path", Text), required("incarnation", Text), required("offset", Count)]],
);

pub(crate) const FORKS: Schema = object(
    "ForkListing",
    &[&[required("fork_count", Count), required("forks", List(&FORK))], PAGE],
);

const PRODUCER: Schema = object(
    "Producer",
    &[&[
        required("producer_id", Text),
        required("epoch", Count),
        required("seq", Count),
        required("last_write_at_ms", Count),
        required("record_start", COUNT_OR_NULL),
        required("record_next", COUNT_OR_NULL),
    ]],
);

pub(crate) const PRODUCERS: Schema = object(
    "ProducerListing",
    &[
        &[
            required("prefix", Text),
            required("producer_count", Count),
            required("producers", List(&PRODUCER)),
        ],
        PAGE,
    ],
);

pub(crate) const BOUNDARY: Schema =
    object("Boundary", &[&[required("offset", Count), required("record", COUNT_OR_NULL)]]);

pub(crate) const BATCH_RESULTS: Schema = List(&object(
    "FrameResult",
    &[&[
        required("status", Count).about("The status of the same append alone."),
        optional("code", Text),
        optional("error", Text),
        optional("limit_name", Text),
        required("stream_next_offset", Text),
        optional("stream_record_start", Count),
        optional("stream_record_next", Count),
        optional("stream_closed", Boolean),
    ]],
));
