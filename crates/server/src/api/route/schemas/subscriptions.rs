//! The bodies of subscriptions and their workers.

use super::{BOOLEAN_OR_NULL, COUNT_OR_NULL, PAGE, TEXT_OR_NULL};
use crate::api::route::schema::Schema::{
    self, Between, Boolean, Choice, Count, List, OrNull, Text,
};
use crate::api::route::schema::{Member, closed_object, object, optional, required};

const TYPE: Schema = Choice(&["webhook", "pull-wake"]);

const DESTINATION: Schema = object("WebhookDestination", &[&[required("url", Text)]]);

const SETTINGS: &[Member] = &[
    optional("pattern", TEXT_OR_NULL).about("A subscription needs a pattern, streams, or both."),
    optional("streams", OrNull(&List(&Text))),
    optional("webhook", OrNull(&DESTINATION)).about("For the type webhook."),
    optional("wake_stream", TEXT_OR_NULL).about("For the type pull-wake."),
    optional("lease_ttl_ms", OrNull(&Between(1_000, 600_000))),
    optional("description", TEXT_OR_NULL),
];

pub(crate) const NEW: Schema = object("NewSubscription", &[&[required("type", TYPE)], SETTINGS]);

pub(crate) const UPDATE: Schema = closed_object(
    "SubscriptionUpdate",
    &[
        &[
            optional("type", OrNull(&TYPE))
                .about("Like pattern, streams and wake_stream, it must be the stored value."),
            optional("paused", BOOLEAN_OR_NULL),
            optional("retry_now", BOOLEAN_OR_NULL),
        ],
        SETTINGS,
    ],
);

const SIGNING: Schema = object(
    "WebhookSigning",
    &[&[required("alg", Text), required("kid", TEXT_OR_NULL), required("jwks_url", Text)]],
);

const WEBHOOK: Schema =
    object("Webhook", &[&[required("url", Text), required("signing", SIGNING)]]);

const STATE: &[Member] = &[
    required("id", Text),
    required("subscription_id", Text),
    required("type", TYPE),
    required("pattern", TEXT_OR_NULL),
    required("webhook", OrNull(&WEBHOOK)),
    required("wake_stream", TEXT_OR_NULL),
    required("lease_ttl_ms", Count),
    required("description", TEXT_OR_NULL),
    required("created_at", Text),
    required("status", Choice(&["active", "paused", "failed"])),
    required("paused", Boolean),
    required("generation", Count),
    required("holder", TEXT_OR_NULL),
    required("pending_streams", Count),
    required("pending_since", TEXT_OR_NULL),
    required("next_attempt_at", TEXT_OR_NULL),
    required("last_error", TEXT_OR_NULL),
    optional("last_response", Text).about("Only for the operator."),
];

const DISCARDED: Schema =
    object("DiscardedRange", &[&[required("from_offset", Text), required("to_offset", Text)]]);

const LINK: Schema = object(
    "LinkedStream",
    &[&[
        required("path", Text),
        required("link_type", Choice(&["explicit", "glob"])),
        required("acked_offset", Text),
        required("tail_offset", Text),
        required("has_pending", Boolean),
        optional("incarnation", Text),
        optional("discarded", DISCARDED),
    ]],
);

pub(crate) const SUBSCRIPTION: Schema =
    object("Subscription", &[STATE, &[required("streams", List(&LINK))], PAGE]);

const ENTRY: Schema = object("SubscriptionEntry", &[STATE]);

const QUOTA: Schema =
    object("Quota", &[&[required("used", Count), required("max", COUNT_OR_NULL)]]);

const QUOTAS: Schema =
    object("SubscriptionQuotas", &[&[required("subscriptions", QUOTA), required("links", QUOTA)]]);

pub(crate) const LISTING: Schema = object(
    "SubscriptionListing",
    &[
        &[
            required("prefix", Text),
            required("subscription_count", Count),
            required("subscriptions", List(&ENTRY)),
            required("limits", QUOTAS),
        ],
        PAGE,
    ],
);

pub(crate) const NEW_LINKS: Schema = object("NewLinks", &[&[required("streams", List(&Text))]]);

const CURSOR: Schema = object(
    "Cursor",
    &[&[required("stream", Text), required("offset", Text), optional("incarnation", TEXT_OR_NULL)]],
);

pub(crate) const SEEK: Schema = object("Seek", &[&[required("cursors", List(&CURSOR))]]);

pub(crate) const CLAIM: Schema = object("Claim", &[&[required("worker", Text)]]);

const WAKE: &[Member] = &[required("wake_id", Text), required("generation", Count)];

pub(crate) const LEASE: Schema = object(
    "Lease",
    &[
        WAKE,
        &[
            required("token", Text).about("The credential for ack and release."),
            required("streams", List(&LINK)),
            required("lease_ttl_ms", Count),
        ],
    ],
);

pub(crate) const ACK: Schema = object(
    "Ack",
    &[WAKE, &[optional("acks", OrNull(&List(&CURSOR))), optional("done", BOOLEAN_OR_NULL)]],
);

pub(crate) const ACK_RESULT: Schema = object(
    "AckResult",
    &[&[required("ok", Boolean), required("next_wake", Boolean), optional("skipped", List(&Text))]],
);

pub(crate) const RELEASE: Schema = object("Release", &[WAKE]);

const JWK: Schema = object(
    "Jwk",
    &[&[
        required("kty", Text),
        required("crv", Text),
        required("alg", Text),
        required("use", Text),
        required("kid", Text),
        required("x", Text),
    ]],
);

pub(crate) const KEY_SET: Schema = object("JwkSet", &[&[required("keys", List(&JWK))]]);
