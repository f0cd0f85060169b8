//! The bodies of the server's own routes: health, monitoring, erasure and credentials.

use super::{ANY_OBJECT, COUNT_OR_NULL, PAGE, TEXT_OR_NULL};
use crate::api::route::schema::Schema::{
    self, Between, Boolean, Choice, Count, List, Number, OrNull, Text,
};
use crate::api::route::schema::{Member, closed_object, object, optional, required};

pub(crate) const OPENAPI: Schema = ANY_OBJECT;

pub(crate) const VERSION: Schema = object(
    "Version",
    &[&[required("name", Text), required("version", Text), required("commit", Text)]],
);

pub(crate) const HEALTH: Schema = object("Health", &[&[required("status", Text)]]);

pub(crate) const READINESS: Schema = object(
    "Readiness",
    &[&[
        required("status", Text),
        required("recovered", Boolean),
        required("disk", Text),
        required("draining", Boolean),
        optional("epoch", COUNT_OR_NULL),
        optional("owner", Text),
        optional("prepared", Boolean),
        optional("room", Boolean),
    ]],
);

const DISK: Schema = object(
    "Disk",
    &[&[
        required("free_bytes", COUNT_OR_NULL),
        required("reserve_bytes", COUNT_OR_NULL),
        required("total_bytes", COUNT_OR_NULL),
    ]],
);

const IN_USE: Schema = object("InUse", &[&[required("used", Count), required("max", Count)]]);

const STORE_STATE: &[Member] = &[
    required("mode", Choice(&["durable", "replica"])),
    required("lag_ms", Count),
    required("missing_objects", Count),
];

const STORE_HEALTH: Schema =
    object("StoreHealth", &[STORE_STATE, &[required("upload_blocked", Boolean)]]);

const ERRORS: Schema = object(
    "ErrorCount",
    &[&[
        required("code", Text),
        required("cause", Choice(&["request", "limit", "server"])),
        required("count", Count),
        required("first_at_ms", Count),
        required("last_at_ms", Count),
    ]],
);

const SAMPLE: Schema = object(
    "Sample",
    &[&[
        required("at_ms", Count),
        required("appends_per_second", Number),
        required("messages_per_second", Number),
        required("bytes_per_second", Number),
        required("live_readers", Count),
        required("ack_p50_ms", OrNull(&Number)),
        required("ack_p99_ms", OrNull(&Number)),
        required("refused", Count),
        required("failed", Count),
    ]],
);

pub(crate) const STATS: Schema = object(
    "Stats",
    &[&[
        required("status", Text).about("As in `/-/readyz`."),
        required("paused", Boolean).about("Whether the server runs with `--paused`."),
        required("version", Text),
        required("started_at_ms", Count),
        required("now_ms", Count),
        required("streams", Count),
        required("buckets", Count),
        required("subscriptions", Count),
        required("oldest_pending_ms", Count)
            .about("The longest time for which a subscription's messages have had no ack."),
        required("commit_age_ms", Count).about("How long the running commit has taken so far."),
        required("damage_found", Count).about("The damaged parts of files that were found."),
        required("disk", DISK),
        required("connections", IN_USE),
        required("body_memory", IN_USE),
        required("answer_memory", IN_USE),
        required("store", OrNull(&STORE_HEALTH)),
        required("errors", List(&ERRORS)).about("The error responses of the last 15 minutes."),
        required("interval_ms", Count),
        required("samples", List(&SAMPLE)),
    ]],
);

const NODE: Schema = object(
    "Node",
    &[&[
        required("url", Text),
        required("role", Choice(&["owner", "standby", "unresponsive"])),
        required("version", Text),
        required("commit", Text),
        required("uplinks", Count),
        required("connections", Count),
        required("live_readers", Count),
        required("requests_per_second", Count),
        required("cpu_percent", Count),
        required("reported_at_ms", Count),
    ]],
);

pub(crate) const STORE: Schema = object(
    "Store",
    &[
        STORE_STATE,
        &[
            required("url", Text),
            required("error", TEXT_OR_NULL).about("Why the store could not be read."),
            required("owner_url", TEXT_OR_NULL),
            required("epoch", COUNT_OR_NULL),
            required("heartbeat_at_ms", COUNT_OR_NULL),
            required("lag_bytes", Count),
            required("restorable_from_ms", COUNT_OR_NULL),
            required("restorable_to_ms", COUNT_OR_NULL),
            required("nodes", OrNull(&List(&NODE))),
        ],
    ],
);

const TRAFFIC: &[Member] = &[
    required("requests", Count),
    required("received_bytes", Count),
    required("sent_bytes", Count),
];

const BUSY_STREAM: Schema = object("BusyStream", &[&[required("stream", Text)], TRAFFIC]);
const BUSY_BUCKET: Schema = object("BusyBucket", &[&[required("bucket_id", Text)], TRAFFIC]);

pub(crate) const TOP: Schema = object(
    "Top",
    &[&[
        required("seconds", Count),
        required("streams", List(&BUSY_STREAM)),
        required("buckets", List(&BUSY_BUCKET)),
    ]],
);

const REFUSED_REQUEST: Schema = object(
    "RefusedRequest",
    &[&[
        required("method", Text),
        required("path", Text),
        required("status", Count),
        required("code", Text),
        required("detail", Text),
        required("count", Count),
        required("last_at_ms", Count),
    ]],
);

pub(crate) const REFUSALS: Schema =
    object("Refusals", &[&[required("refusals", List(&REFUSED_REQUEST))]]);

pub(crate) const PURGE: Schema = object(
    "PurgeStatus",
    &[&[
        required("oldest_deletion_age_ms", COUNT_OR_NULL),
        required("deadline_ms", Count),
        required("erased_before_ms", Count),
        required("files_erased_before_ms", Count),
        required("requested", Boolean),
        optional("requested_at_ms", Count).about("In the response to POST."),
        required("phase", TEXT_OR_NULL),
        required("done_bytes", COUNT_OR_NULL),
        required("total_bytes", COUNT_OR_NULL),
        required("store_keeps_ms", COUNT_OR_NULL),
        required("failed_files", List(&Text)),
        optional("other_clusters", List(&Text)).about("After a split: each purges by itself."),
        optional("kept_by_store", Text).about("How the object store may keep deleted objects."),
    ]],
);

const FORK_HOLD: Schema = object(
    "ForkHold",
    &[&[
        required("path", TEXT_OR_NULL),
        required("deleted", Boolean),
        required("bytes", Count),
        required("snapshot", Boolean),
        required("forks", List(&TEXT_OR_NULL)),
        required("has_more_forks", Boolean),
    ]],
);

pub(crate) const FORK_HOLDS: Schema =
    object("ForkHolds", &[&[required("count", Count), required("streams", List(&FORK_HOLD))]]);

const CREDENTIAL: Schema = object(
    "AuditCredential",
    &[&[
        required("type", Text),
        optional("key_id", Text),
        optional("label", Text),
        optional("subject", Text),
    ]],
);

const AUDIT_RECORD: Schema = object(
    "AuditRecord",
    &[&[
        required("seq", Count),
        required("time", Text),
        required("action", Text),
        required("outcome", Choice(&["applied", "refused", "unknown", "dropped"])),
        optional("status", Count),
        optional("code", Text),
        optional("bucket_id", Text),
        optional("stream_digest", Text),
        optional("subscription_id", Text),
        required("credential", CREDENTIAL),
        optional("address", Text),
        optional("request_id", Text),
        optional("details", ANY_OBJECT),
    ]],
);

pub(crate) const AUDIT_LOG: Schema = object(
    "AuditLog",
    &[&[required("record_count", Count), required("records", List(&AUDIT_RECORD))], PAGE],
);

pub(crate) const ME: Schema = object(
    "Me",
    &[&[
        required("auth", Boolean),
        required("credential", Text),
        required("key_id", TEXT_OR_NULL),
        required("label", TEXT_OR_NULL),
        required("expires_at_ms", COUNT_OR_NULL),
        required("scopes", List(&Text)),
        required("scope_streams", List(&Text)),
    ]],
);

pub(crate) const NEW_LINK: Schema = closed_object(
    "NewSignedLink",
    &[&[
        required("path", Text).about("The percent-encoded path of a stream."),
        optional("expires_in_seconds", OrNull(&Between(1, 315_360_000))).about("Default: 900."),
    ]],
);

pub(crate) const LINK: Schema = object(
    "SignedLink",
    &[&[
        required("url", Text),
        required("token", TEXT_OR_NULL),
        required("expires_at_ms", COUNT_OR_NULL),
    ]],
);

pub(crate) const NEW_KEY: Schema = closed_object(
    "NewKey",
    &[&[
        required("scopes", List(&Text)).about("At least one, such as demo/*:read,append."),
        optional("label", Text).about("At most 100 bytes."),
        optional("token", Text).about("That of a key of another cluster, for a copy of it."),
        optional("expires_in_seconds", COUNT_OR_NULL).about("Above 0."),
    ]],
);

const KEY_MEMBERS: &[Member] = &[
    required("key_id", Text),
    required("label", Text),
    required("scopes", List(&Text)),
    required("created_at_ms", Count),
    required("expires_at_ms", COUNT_OR_NULL),
    required("expired", Boolean),
];

const KEY: Schema = object("Key", &[KEY_MEMBERS]);

pub(crate) const CREATED_KEY: Schema = object(
    "CreatedKey",
    &[
        KEY_MEMBERS,
        &[
            required("token", Text),
            optional("other_clusters", List(&Text))
                .about("After a split: those that have buckets of its scopes, and need a copy."),
        ],
    ],
);

pub(crate) const KEYS: Schema =
    object("KeyListing", &[&[required("key_count", Count), required("keys", List(&KEY))], PAGE]);
