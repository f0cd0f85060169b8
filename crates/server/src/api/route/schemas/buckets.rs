//! The bodies of buckets, their limits and their usage.

use super::{COUNT_OR_NULL, PAGE};
use crate::api::route::schema::Schema::{self, Between, Count, List, OrNull, Text};
use crate::api::route::schema::{Member, object, optional, required};

pub(crate) const BUCKET: Schema = object(
    "Bucket",
    &[&[
        required("bucket_id", Text),
        required("streams", Count),
        required("created_at_ms", Count),
        optional("retention_rule", Text),
        optional("subscriptions", Count),
        optional("bytes", Count),
    ]],
);

pub(crate) const LISTING: Schema = object(
    "BucketListing",
    &[
        &[
            required("prefix", Text),
            required("bucket_count", Count),
            required("buckets", List(&BUCKET)),
        ],
        PAGE,
    ],
);

const AMOUNT: Schema = OrNull(&Between(0, (1 << 53) - 1));
const RATE: Schema = OrNull(&Between(1, 1_000_000_000));

/// `null` sets a limit to its default.
pub(crate) const LIMIT_CHANGES: Schema = object(
    "LimitChanges",
    &[&[
        optional("max_streams", AMOUNT),
        optional("max_bytes", AMOUNT),
        optional("max_request_rate", RATE),
        optional("max_request_burst", RATE).about("It needs max_request_rate."),
        optional("max_live_readers", AMOUNT),
        optional("max_subscriptions", AMOUNT),
    ]],
);

const LIMIT_VALUES: &[Member] = &[
    required("max_streams", COUNT_OR_NULL),
    required("max_bytes", COUNT_OR_NULL),
    required("max_request_rate", COUNT_OR_NULL),
    required("max_request_burst", COUNT_OR_NULL),
    required("max_live_readers", COUNT_OR_NULL),
    required("max_subscriptions", COUNT_OR_NULL),
];

const DEFAULT_LIMITS: Schema = object("DefaultLimits", &[LIMIT_VALUES]);

pub(crate) const LIMITS: Schema = object(
    "Limits",
    &[&[required("bucket_id", Text), required("defaults", DEFAULT_LIMITS)], LIMIT_VALUES],
);

pub(crate) const USAGE: Schema = object(
    "Usage",
    &[&[
        required("bucket_id", Text),
        required("incarnation", Text).about("Totals of two incarnations cannot be subtracted."),
        required("created_at_ms", Count),
        required("streams", Count),
        required("stored_bytes", Count),
        required("appended_bytes", Count),
        required("read_bytes", Count),
        required("live_readers", Count),
        required("subscriptions", Count),
    ]],
);
