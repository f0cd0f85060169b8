//! The bodies of `/-/split`.

use headwater_core::values::SplitPhase;

use super::TEXT_OR_NULL;
use crate::api::route::schema::Schema::{self, Boolean, Choice, Count, List, OrNull, Text};
use crate::api::route::schema::{closed_object, object, optional, required};

pub(crate) const NEW_SPLIT: Schema = closed_object(
    "NewSplit",
    &[&[
        required("target", Text).about("The --durable-in of the new cluster."),
        required("buckets", List(&Text)).about("The ids of the buckets that move."),
        optional("duplicate_keys", Boolean).about("Both clusters keep keys for both sides."),
        optional("allow_weaker_access", Boolean).about("The new nodes may admit more requests."),
    ]],
);

const MOVED_BUCKET: Schema =
    object("MovedBucket", &[&[required("bucket_id", Text), required("store", Text)]]);

pub(crate) const STATUS: Schema = object(
    "SplitStatus",
    &[&[
        required("store", TEXT_OR_NULL).about("The --durable-in of this cluster."),
        required("phase", OrNull(&Choice(&SplitPhase::NAMES))).about("Null if no split is open."),
        required("source", TEXT_OR_NULL),
        required("target", TEXT_OR_NULL),
        required("buckets", List(&Text)),
        required("done", Count).about("Copied objects, or dropped streams."),
        required("total", Count),
        required("error", TEXT_OR_NULL).about("Why the last step has failed."),
        required("moved", List(&MOVED_BUCKET)).about("The buckets that have left this cluster."),
        required("other_buckets_in", TEXT_OR_NULL)
            .about("The source, if a split has made this one."),
        optional("notes", List(&Text)).about("When a split begins: how the new nodes differ."),
        optional("warning", Text).about("When a split begins: how the new nodes protect less."),
    ]],
);

pub(crate) const PLAN: Schema = object(
    "SplitPlan",
    &[&[
        required("objects", Count).about("About how many are copied. They have all buckets."),
        required("bytes", Count),
        required("streams", Count).about("The streams that move."),
        required("shared_keys", List(&Text)).about("The ids of keys with scopes on both sides."),
        required("forks", Count).about("The forks whose sources are on the other side."),
        required("notes", List(&Text)).about("Settings of nodes that the operator should check."),
        optional("warning", Text).about("How the new nodes protect less."),
    ]],
);
