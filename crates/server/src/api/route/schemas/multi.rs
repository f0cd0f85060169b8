//! The bodies of requests on many streams.

use super::{
    ANY_OBJECT, BOOLEAN_OR_NULL, COUNT_OR_NULL, ERROR_DETAILS, ERROR_HEADERS, TEXT_OR_NULL,
};
use crate::api::route::schema::Schema::{
    self, Any, Boolean, Choice, Count, Dictionary, Either, List, OrNull, Text,
};
use crate::api::route::schema::{Member, closed_object, object, optional, required};

const PRODUCER: Schema = closed_object(
    "ProducerStamp",
    &[&[
        required("id", Text),
        required("epoch", Count),
        required("seq", Count),
        optional("retry_age_ms", COUNT_OR_NULL),
    ]],
);

const NEW_STREAM: Schema = closed_object(
    "NewStream",
    &[&[
        optional("ttl_seconds", COUNT_OR_NULL),
        optional("expires_at", TEXT_OR_NULL).about("RFC 3339. It excludes ttl_seconds."),
        optional("retention_rule", TEXT_OR_NULL),
        optional("attrs", OrNull(&ANY_OBJECT)),
    ]],
);

const APPEND: Schema = closed_object(
    "StreamAppend",
    &[&[
        required("stream", Text),
        optional("messages", OrNull(&List(&Any))),
        optional("frames", COUNT_OR_NULL).about("In a body of frames: the number of messages."),
        optional("content_type", TEXT_OR_NULL),
        optional("producer", OrNull(&PRODUCER)),
        optional("expected_offset", TEXT_OR_NULL),
        optional("incarnation", TEXT_OR_NULL),
        optional("close", BOOLEAN_OR_NULL),
        optional("create", OrNull(&Either(&Boolean, &NEW_STREAM)))
            .about("Create the stream if it is missing."),
    ]],
);

pub(crate) const APPENDS: Schema = closed_object(
    "MultiAppend",
    &[&[
        required("appends", List(&APPEND)).about("1 to 1000 appends."),
        optional("atomic", BOOLEAN_OR_NULL).about("Apply all appends or none."),
    ]],
);

/// What the result of each stream has.
const OUTCOME: &[Member] = &[
    required("status", Count).about("The status of the same request on this stream alone."),
    optional("code", Text),
    optional("detail", Text),
    optional("incarnation", Text),
    optional("record_start", Count),
    optional("record_next", Count),
];

const APPEND_RESULT: Schema = object(
    "AppendResult",
    &[
        OUTCOME,
        &[optional("producer_seq", Count), optional("duplicate", Boolean)],
        ERROR_DETAILS,
        ERROR_HEADERS,
    ],
);

pub(crate) const APPEND_RESULTS: Schema =
    object("MultiAppendResults", &[&[required("results", List(&APPEND_RESULT))]]);

const POSITION: Schema = closed_object(
    "ReadPosition",
    &[&[
        required("offset", Text),
        optional("incarnation", TEXT_OR_NULL),
        optional("if_no_snapshot", Boolean).about("A stream with a snapshot is then 412."),
    ]],
);

pub(crate) const READS: Schema = closed_object(
    "MultiRead",
    &[&[required("streams", Dictionary(&Either(&Text, &POSITION))).about(
        "1 to 1000 names of streams, each with the offset at which to begin: -1, oldest, now, \
         a next_offset, or tail-N for the last N bytes.",
    )]],
);

const READ_RESULT: Schema = object(
    "ReadResult",
    &[
        OUTCOME,
        &[
            required("stream", Text),
            required("messages", List(&Any)),
            optional("up_to_date", Boolean),
            optional("beyond_tail", Boolean).about("The offset was beyond the end of the stream."),
            optional("retention_rule", Text).about("With `if_no_snapshot`, if it has one."),
            optional("encoding", Choice(&["base64"])).about("Unless the stream has JSON."),
            optional("content_type", Text),
        ],
        ERROR_DETAILS,
        ERROR_HEADERS,
    ],
);

pub(crate) const READ_RESULTS: Schema =
    object("MultiReadResults", &[&[required("streams", List(&READ_RESULT))]]);
