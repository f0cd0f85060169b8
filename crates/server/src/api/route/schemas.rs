//! The schemas of all JSON bodies, and the parts that several share. `tests/openapi` compares those
//! of requests with what the server accepts.

pub(crate) mod buckets;
pub(crate) mod multi;
pub(crate) mod server;
pub(crate) mod split;
pub(crate) mod streams;
pub(crate) mod subscriptions;

use super::schema::Schema::{
    self, Any, Between, Boolean, Choice, Count, Dictionary, List, OrNull, Text,
};
use super::schema::{Member, object, optional, required};

const TEXT_OR_NULL: Schema = OrNull(&Text);
const COUNT_OR_NULL: Schema = OrNull(&Count);
const BOOLEAN_OR_NULL: Schema = OrNull(&Boolean);
const ANY_OBJECT: Schema = Dictionary(&Any);

/// The end of a page of a listing.
const PAGE: &[Member] = &[
    required("has_more", Boolean),
    required("next_cursor", TEXT_OR_NULL).about("The parameter after of the next page."),
];

/// What an error says beyond its code, also that of one stream in a request on many.
const ERROR_DETAILS: &[Member] = &[
    optional("limit", Count),
    optional("limit_name", Text)
        .about("The setting, or the limit of the bucket, that raises the limit."),
    optional("effect", Choice(&["not-applied", "unknown"])),
];

/// The headers of an error, as members in a request on many streams.
const ERROR_HEADERS: &[Member] = &[
    optional("next_offset", Text),
    optional("retained_offset", Text),
    optional("snapshot_offset", Text),
    optional("closed", Boolean),
    optional("producer_epoch", Count),
    optional("producer_expected_seq", Count),
    optional("producer_received_seq", Count),
    optional("retry_after", Count).about("Seconds after which to try again."),
];

const HELD_STREAM: Schema =
    object("HeldStream", &[&[required("stream", Text), required("forks", List(&Text))]]);

/// The body of error responses (RFC 9457).
pub(crate) const PROBLEM: Schema = object(
    "Problem",
    &[
        &[
            required("type", Text),
            required("title", Text),
            required("status", Between(400, 599)),
            required("detail", Text),
            required("code", Text),
            optional("request_id", Text).about("Also in the server's log."),
            optional("index", Count).about("The append for which an atomic request has failed."),
            optional("stream", Text).about("The stream of that append."),
            optional("listed_streams", List(&Text)).about("Some streams of a bucket."),
            optional("held_streams", List(&HELD_STREAM)).about("Deleted ones that forks need."),
            optional("current_holder", Text).about("The worker that has claimed a subscription."),
            optional("generation", Count),
            optional("store", Text).about("After a split: the store of the cluster to ask."),
            optional("error", ANY_OBJECT).about("For subscriptions: the code and a message."),
        ],
        ERROR_DETAILS,
        ERROR_HEADERS,
    ],
);
