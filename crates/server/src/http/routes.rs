//! Every route of the server in one table: method, path, permission, handler and description for
//! `OpenAPI`. Requests that match no row are refused, so no route can lack a permission.

use std::future::ready;

use headwater_core::access::Action;
use headwater_core::ids::BucketId;
use headwater_core::wire::path;
use http::Method;

use super::handlers::subscription::keys::JWK_SET;
use super::handlers::subscription::{self, update, worker};
use super::handlers::{
    append, attributes, batch, bootstrap, bucket, changes, create, delete, health, keys, links,
    listing, metrics, openapi, read, retention, rule, snapshot, static_files, top,
};
use super::request::call::with_file;
use super::route::Permission;
use super::route::docs::{
    ANY, APPENDS, CONDITIONS, CREATES, Docs, JSON, JSON_PAGE, LISTINGS, METRICS, NO_DOCS, PAGES,
    PUBLISHES, READ, READS, RECORD,
};
use super::route::{Handler, Route};
use super::stream::metadata;
use crate::metrics::LatencyClass;

/// The table, the busiest routes first. HEAD works wherever GET does. A `PUT` that forks a stream
/// also needs the permission to read the source.
pub(super) static ROUTES: &[Route] = &[
    Route {
        method: Method::POST,
        path: "{stream}",
        name: "append",
        permission: Permission::Stream(Action::Append),
        latency: LatencyClass::Append,
        handler: Handler::Stream(|call, stream, _| {
            Box::pin(append::append(call.app, call.head, call.body, stream))
        }),
        docs: Docs {
            id: "Stream",
            summary: "Append to a stream, close it, or both",
            request_headers: APPENDS,
            body: Some(ANY),
            success: &[(200, None), (204, None)],
            response_headers: "producer-epoch producer-seq stream-closed stream-next-offset \
                stream-record-next stream-record-start etag",
            ..NO_DOCS
        },
    },
    Route {
        method: Method::GET,
        path: "{stream}",
        name: "read",
        permission: Permission::Stream(Action::Read),
        latency: LatencyClass::Read,
        handler: Handler::Stream(|call, stream, _| {
            Box::pin(read::read(call.app, call.head, stream))
        }),
        docs: Docs {
            id: "Stream",
            summary: "Read from an offset: a page, a long-poll, or server-sent events",
            query: READS,
            request_headers: "if-none-match last-event-id prefer",
            success: &[(200, Some(ANY)), (204, None), (304, None)],
            response_headers: READ,
            ..NO_DOCS
        },
    },
    Route {
        method: Method::HEAD,
        path: "{stream}",
        name: "head",
        permission: Permission::Stream(Action::Read),
        latency: LatencyClass::Other,
        handler: Handler::Stream(|call, stream, _| {
            Box::pin(read::head(call.app, call.head, stream))
        }),
        docs: Docs {
            id: "Stream",
            summary: "Get the metadata of a stream",
            success: &[(200, None)],
            response_headers: metadata::HEAD,
            ..NO_DOCS
        },
    },
    Route {
        method: Method::PUT,
        path: "{stream}",
        name: "create",
        permission: Permission::Stream(Action::Create),
        latency: LatencyClass::Other,
        handler: Handler::Stream(|call, stream, _| {
            Box::pin(create::create(call.app, call.head, call.body, stream))
        }),
        docs: Docs {
            id: "Stream",
            summary: "Create a stream, with first messages if there is a body, or fork one",
            request_headers: CREATES,
            body: Some(ANY),
            success: &[(200, None), (201, None)],
            response_headers: "location producer-epoch producer-seq stream-closed \
                stream-next-offset stream-record-next stream-record-start etag",
            ..NO_DOCS
        },
    },
    Route {
        method: Method::DELETE,
        path: "{stream}",
        name: "delete",
        permission: Permission::Stream(Action::Delete),
        latency: LatencyClass::Other,
        handler: Handler::Stream(|call, stream, _| {
            Box::pin(delete::delete(call.app, call.head, stream))
        }),
        docs: Docs {
            id: "Stream",
            summary: "Delete a stream",
            request_headers: CONDITIONS,
            ..NO_CONTENT
        },
    },
    Route {
        method: Method::POST,
        path: "{stream}/append-batch",
        name: "append_batch",
        permission: Permission::Stream(Action::Append),
        latency: LatencyClass::Append,
        handler: Handler::Stream(|call, stream, _| {
            Box::pin(batch::append(call.app, call.head, call.body, stream))
        }),
        docs: Docs {
            id: "AppendBatch",
            summary: "Append many messages, each behind its length (4 bytes, big-endian)",
            request_headers: "prefer stream-expected-offset if-match producer-id producer-epoch \
                producer-seq",
            body: Some(ANY),
            success: &[(200, Some(JSON)), (204, None)],
            response_headers: "etag preference-applied",
            ..NO_DOCS
        },
    },
    Route {
        method: Method::GET,
        path: "/-/changes/{bucket}",
        name: "changes",
        permission: Permission::Changes,
        latency: LatencyClass::Other,
        handler: Handler::Bucket(|call, _, id| Box::pin(changes::get(call.app, call.head, id))),
        docs: Docs {
            id: "Changes",
            summary: "The streams of a bucket that have changed since a token",
            query: &[
                ("after", "next of the previous response, or now. Default: the whole listing."),
                PAGES[0],
                ("stream", "Only this stream. Can be repeated, and excludes prefix."),
                ("live", "long-poll or sse: wait for changes."),
            ],
            request_headers: "last-event-id prefer",
            success: &[(200, Some("application/json, text/event-stream"))],
            response_headers: "preference-applied",
            ..NO_DOCS
        },
    },
    Route {
        method: Method::GET,
        path: "{stream}/bootstrap",
        name: "bootstrap",
        permission: Permission::Stream(Action::Read),
        latency: LatencyClass::Read,
        handler: Handler::Stream(|call, stream, _| {
            Box::pin(with_file(call.app, call.head, bootstrap::get(call.app, call.head, stream)))
        }),
        docs: Docs {
            id: "Bootstrap",
            summary: "The visible snapshot and every later message, in one response",
            success: &[(200, Some("multipart/mixed, application/vnd.headwater.frames"))],
            response_headers: "stream-closed stream-extensions stream-next-offset \
                stream-record-first stream-retained-offset stream-snapshot-digest \
                stream-snapshot-offset stream-up-to-date stream-record-next \
                stream-snapshot-content-type",
            ..NO_DOCS
        },
    },
    Route {
        method: Method::GET,
        path: "{stream}/snapshot",
        name: "redirect",
        permission: Permission::Stream(Action::Read),
        latency: LatencyClass::Other,
        handler: Handler::Stream(|call, stream, _| {
            Box::pin(snapshot::redirect(call.app, call.head, stream))
        }),
        docs: Docs {
            id: "Snapshot",
            summary: "Redirect to the visible snapshot",
            success: &[(307, None)],
            response_headers: "location stream-snapshot-digest stream-snapshot-offset",
            ..NO_DOCS
        },
    },
    Route {
        method: Method::PUT,
        path: "{stream}/snapshot",
        name: "publish",
        permission: Permission::Publish,
        latency: LatencyClass::Other,
        handler: PUBLISH,
        docs: Docs { id: "Snapshot", ..PUBLISHES },
    },
    Route {
        method: Method::GET,
        path: "{stream}/snapshot/{offset}",
        name: "get_snapshot",
        permission: Permission::Stream(Action::Read),
        latency: LatencyClass::Read,
        handler: Handler::Stream(|call, stream, at| {
            let get = snapshot::get(call.app, call.head, stream, at.unwrap_or_default());
            Box::pin(with_file(call.app, call.head, get))
        }),
        docs: Docs {
            id: "SnapshotAt",
            summary: "The visible snapshot",
            request_headers: "range if-range if-none-match",
            success: &[(200, Some(ANY)), (206, Some(ANY)), (304, None)],
            response_headers: "accept-ranges content-range etag stream-next-offset \
                stream-snapshot-digest stream-snapshot-offset stream-up-to-date",
            ..NO_DOCS
        },
    },
    Route {
        method: Method::PUT,
        path: "{stream}/snapshot/{offset}",
        name: "publish",
        permission: Permission::Publish,
        latency: LatencyClass::Other,
        handler: PUBLISH,
        docs: Docs { id: "SnapshotAt", ..PUBLISHES },
    },
    Route {
        method: Method::DELETE,
        path: "{stream}/snapshot/{offset}",
        name: "delete_snapshot",
        permission: Permission::Stream(Action::Snapshot),
        latency: LatencyClass::Other,
        handler: Handler::Stream(|call, stream, at| {
            Box::pin(snapshot::delete(call.app, stream, at.unwrap_or_default()))
        }),
        docs: Docs {
            id: "SnapshotAt",
            summary: "Always refused: a snapshot cannot be deleted, only replaced",
            ..NO_CONTENT
        },
    },
    Route {
        method: Method::PUT,
        path: "{stream}/retention",
        name: "retain",
        permission: Permission::Stream(Action::Snapshot),
        latency: LatencyClass::Other,
        handler: RETAIN,
        docs: Docs { id: "Retention", ..RETAINS },
    },
    Route {
        method: Method::PUT,
        path: "{stream}/retention/{offset}",
        name: "retain",
        permission: Permission::Stream(Action::Snapshot),
        latency: LatencyClass::Other,
        handler: RETAIN,
        docs: Docs { id: "RetentionAt", ..RETAINS },
    },
    Route {
        method: Method::PUT,
        path: "{stream}/retention-rule",
        name: "set_rule",
        permission: Permission::Stream(Action::Snapshot),
        latency: LatencyClass::Other,
        handler: Handler::Stream(|call, stream, _| {
            Box::pin(rule::set(call.app, call.head, stream))
        }),
        docs: Docs {
            id: "RetentionRule",
            summary: "Replace the rule by which the server discards old messages",
            request_headers: "stream-retention if-match stream-expected-offset",
            response_headers: "stream-retention",
            ..NO_CONTENT
        },
    },
    Route {
        method: Method::PUT,
        path: "/-/retention-rule/{bucket}",
        name: "set_default_rule",
        permission: Permission::Bucket(Action::Admin),
        latency: LatencyClass::Other,
        handler: Handler::Bucket(|call, _, id| {
            Box::pin(rule::set_default(call.app, call.head, id))
        }),
        docs: Docs {
            id: "DefaultRetentionRule",
            summary: "Replace the retention rule that new streams of a bucket get",
            request_headers: "stream-retention",
            response_headers: "stream-retention",
            ..NO_CONTENT
        },
    },
    Route {
        method: Method::GET,
        path: "{stream}/attrs",
        name: "get_attributes",
        permission: Permission::Stream(Action::Read),
        latency: LatencyClass::Other,
        handler: Handler::Stream(|call, stream, _| Box::pin(attributes::get(call.app, stream))),
        docs: Docs {
            id: "Attributes",
            summary: "The application's attributes",
            success: JSON_PAGE,
            ..NO_DOCS
        },
    },
    Route {
        method: Method::PUT,
        path: "{stream}/attrs",
        name: "set_attributes",
        permission: Permission::Stream(Action::Create),
        latency: LatencyClass::Other,
        handler: Handler::Stream(|call, stream, _| {
            Box::pin(attributes::put(call.app, call.head, call.body, stream))
        }),
        docs: Docs {
            id: "Attributes",
            summary: "Replace the application's attributes",
            request_headers: CONDITIONS,
            body: Some(JSON),
            ..NO_CONTENT
        },
    },
    Route {
        method: Method::GET,
        path: "{bucket}/streams",
        name: "list",
        permission: Permission::Listing,
        latency: LatencyClass::Other,
        handler: Handler::Bucket(|call, _, id| Box::pin(listing::list(call.app, call.head, id))),
        docs: Docs {
            id: "Listing",
            summary: "List the streams of a bucket",
            query: LISTINGS,
            success: JSON_PAGE,
            ..NO_DOCS
        },
    },
    Route {
        method: Method::GET,
        path: "{bucket}",
        name: "show_bucket",
        permission: Permission::Bucket(Action::Read),
        latency: LatencyClass::Other,
        handler: Handler::Bucket(|call, _, id| Box::pin(bucket::show(call.app, id))),
        docs: Docs { id: "Bucket", summary: "Show a bucket", success: JSON_PAGE, ..NO_DOCS },
    },
    Route {
        method: Method::PUT,
        path: "{bucket}",
        name: "create_bucket",
        permission: Permission::Bucket(Action::Admin),
        latency: LatencyClass::Other,
        handler: Handler::Bucket(|call, surface, id| {
            Box::pin(bucket::create(call.app, call.head, surface, id))
        }),
        docs: Docs {
            id: "Bucket",
            summary: "Create a bucket",
            request_headers: "stream-retention",
            success: &[(201, Some(JSON))],
            response_headers: "location",
            ..NO_DOCS
        },
    },
    Route {
        method: Method::DELETE,
        path: "{bucket}",
        name: "delete_bucket",
        permission: Permission::Bucket(Action::Admin),
        latency: LatencyClass::Other,
        handler: Handler::Bucket(|call, _, id| Box::pin(bucket::delete(call.app, call.head, id))),
        docs: Docs { id: "Bucket", summary: "Delete an empty bucket", ..NO_CONTENT },
    },
    Route {
        method: Method::GET,
        path: "{subscriptions}",
        name: "list_subscriptions",
        permission: Permission::Subscribe,
        latency: LatencyClass::Other,
        handler: Handler::Bucket(|call, _, id| Box::pin(subscription::list(call, id))),
        docs: Docs {
            id: "Subscriptions",
            summary: "List the subscriptions",
            query: PAGES,
            success: JSON_PAGE,
            ..NO_DOCS
        },
    },
    Route {
        method: Method::PUT,
        path: "{subscriptions}/{id}",
        name: "create_subscription",
        permission: Permission::Subscribe,
        latency: LatencyClass::Other,
        handler: Handler::Subscription(|call, name, _| Box::pin(subscription::create(call, name))),
        docs: Docs {
            id: "Subscription",
            summary: "Create a subscription: type, pattern or streams, webhook or wake_stream",
            body: Some(JSON),
            success: &[(200, Some(JSON)), (201, Some(JSON))],
            response_headers: "location",
            ..NO_DOCS
        },
    },
    Route {
        method: Method::GET,
        path: "{subscriptions}/{id}",
        name: "show_subscription",
        permission: Permission::Subscribe,
        latency: LatencyClass::Other,
        handler: Handler::Subscription(|call, name, _| Box::pin(subscription::show(call, name))),
        docs: Docs {
            id: "Subscription",
            summary: "Show a subscription with a page of its streams",
            query: PAGES.split_at(1).1,
            success: JSON_PAGE,
            ..NO_DOCS
        },
    },
    Route {
        method: Method::PATCH,
        path: "{subscriptions}/{id}",
        name: "update_subscription",
        permission: Permission::Subscribe,
        latency: LatencyClass::Other,
        handler: Handler::Subscription(|call, name, _| Box::pin(update::update(call, name))),
        docs: Docs { id: "Subscription", summary: "Change the URL, pause or resume", ..JSON_CALL },
    },
    Route {
        method: Method::POST,
        path: "{subscriptions}/{id}/seek",
        name: "seek",
        permission: Permission::Subscribe,
        latency: LatencyClass::Other,
        handler: Handler::Subscription(|call, name, _| Box::pin(update::seek(call, name))),
        docs: Docs { id: "Seek", summary: "Set cursors", body: Some(JSON), ..NO_CONTENT },
    },
    Route {
        method: Method::DELETE,
        path: "{subscriptions}/{id}",
        name: "delete_subscription",
        permission: Permission::Subscribe,
        latency: LatencyClass::Other,
        handler: Handler::Subscription(|call, name, _| Box::pin(subscription::delete(call, name))),
        docs: Docs { id: "Subscription", summary: "Delete a subscription", ..NO_CONTENT },
    },
    Route {
        method: Method::POST,
        path: "{subscriptions}/{id}/streams",
        name: "link",
        permission: Permission::Subscribe,
        latency: LatencyClass::Other,
        handler: Handler::Subscription(|call, name, _| Box::pin(subscription::link(call, name))),
        docs: Docs { id: "Links", summary: "Link streams", body: Some(JSON), ..NO_CONTENT },
    },
    Route {
        method: Method::DELETE,
        path: "{subscriptions}/{id}/streams/{path}",
        name: "unlink",
        permission: Permission::Subscribe,
        latency: LatencyClass::Other,
        handler: Handler::Subscription(|call, name, stream| {
            Box::pin(subscription::unlink(call, name, stream))
        }),
        docs: Docs { id: "Link", summary: "Remove an explicit link", ..NO_CONTENT },
    },
    Route {
        method: Method::POST,
        path: "{subscriptions}/{id}/claim",
        name: "claim",
        permission: Permission::Subscribe,
        latency: LatencyClass::Other,
        handler: Handler::Subscription(|call, name, _| Box::pin(worker::claim(call, name))),
        docs: Docs { id: "Claim", summary: "Take the lease of a pull-wake", ..JSON_CALL },
    },
    Route {
        method: Method::POST,
        path: "{subscriptions}/{id}/ack",
        name: "ack",
        permission: Permission::ByHandler,
        latency: LatencyClass::Other,
        handler: Handler::Subscription(|call, name, _| Box::pin(worker::ack(call, name))),
        docs: Docs { id: "Ack", summary: "Acknowledge offsets of a claimed wake", ..JSON_CALL },
    },
    Route {
        method: Method::POST,
        path: "{subscriptions}/{id}/callback",
        name: "callback",
        permission: Permission::ByHandler,
        latency: LatencyClass::Other,
        handler: Handler::Subscription(|call, name, _| Box::pin(worker::callback(call, name))),
        docs: Docs { id: "Callback", summary: "Acknowledge offsets of a webhook", ..JSON_CALL },
    },
    Route {
        method: Method::POST,
        path: "{subscriptions}/{id}/release",
        name: "release",
        permission: Permission::ByHandler,
        latency: LatencyClass::Other,
        handler: Handler::Subscription(|call, name, _| Box::pin(worker::release(call, name))),
        docs: Docs { id: "Release", summary: "Give up a lease", body: Some(JSON), ..NO_CONTENT },
    },
    Route {
        method: Method::GET,
        path: path::JWKS,
        name: "jwks",
        permission: Permission::Public,
        latency: LatencyClass::Other,
        handler: Handler::Server(|call| Box::pin(subscription::keys::get(call.app))),
        docs: Docs { id: "Jwks", summary: "The keys that verify webhooks", ..KEY_SET },
    },
    Route {
        method: Method::POST,
        path: "/-/webhook-keys",
        name: "rotate_webhook_key",
        permission: Permission::Node(Action::Admin),
        latency: LatencyClass::Other,
        handler: Handler::Server(|call| Box::pin(subscription::keys::rotate(call.app))),
        docs: Docs { id: "WebhookKeys", summary: "Sign webhooks with a new key", ..KEY_SET },
    },
    Route {
        method: Method::GET,
        path: "/",
        name: "version",
        permission: Permission::Nothing,
        latency: LatencyClass::Other,
        handler: Handler::Server(|call| Box::pin(ready(Ok(health::version(call.app))))),
        docs: Docs { id: "Root", ..VERSION },
    },
    Route {
        method: Method::GET,
        path: "/-/version",
        name: "version",
        permission: Permission::Nothing,
        latency: LatencyClass::Other,
        handler: Handler::Server(|call| Box::pin(ready(Ok(health::version(call.app))))),
        docs: Docs { id: "Version", ..VERSION },
    },
    Route {
        method: Method::GET,
        path: "/-/healthz",
        name: "alive",
        permission: Permission::Nothing,
        latency: LatencyClass::Other,
        handler: Handler::Server(|_| Box::pin(ready(Ok(health::alive())))),
        docs: Docs {
            id: "Health",
            summary: "Whether the process answers",
            success: JSON_PAGE,
            ..NO_DOCS
        },
    },
    Route {
        method: Method::GET,
        path: "/-/readyz",
        name: "ready",
        permission: Permission::Nothing,
        latency: LatencyClass::Other,
        handler: Handler::Server(|call| Box::pin(health::ready(call.app, call.head.uri.query()))),
        docs: Docs {
            id: "Ready",
            summary: "Whether the server takes requests",
            query: &[(
                "role",
                "any: a standby that reaches the owner is ready too. standby: only that.",
            )],
            success: &[(200, Some(JSON)), (503, Some(JSON))],
            ..NO_DOCS
        },
    },
    Route {
        method: Method::GET,
        path: "/-/openapi.json",
        name: "openapi",
        permission: Permission::Nothing,
        latency: LatencyClass::Other,
        handler: Handler::Server(|_| Box::pin(ready(Ok(openapi::get(ROUTES))))),
        docs: Docs { id: "OpenApi", summary: "This document", success: JSON_PAGE, ..NO_DOCS },
    },
    Route {
        method: Method::GET,
        path: "/-/metrics",
        name: "metrics",
        permission: Permission::Metrics,
        latency: LatencyClass::Other,
        handler: Handler::Server(|call| Box::pin(metrics::scrape(call.app, call.head))),
        docs: Docs {
            id: "Metrics",
            summary: "Metrics for Prometheus",
            success: &[(200, Some(METRICS))],
            ..NO_DOCS
        },
    },
    Route {
        method: Method::GET,
        path: "/-/top",
        name: "top",
        permission: Permission::Node(Action::Admin),
        latency: LatencyClass::Other,
        handler: Handler::Server(|call| Box::pin(ready(top::show(call.app, call.head)))),
        docs: Docs {
            id: "Top",
            summary: "The busiest streams and buckets of the last minute",
            query: &[
                ("by", "Order: requests (default), received or sent bytes."),
                ("limit", "Maximum number of entries, 1 to 1000. Default: 20."),
            ],
            success: JSON_PAGE,
            ..NO_DOCS
        },
    },
    Route {
        method: Method::GET,
        path: "/-/buckets",
        name: "list_buckets",
        permission: Permission::Node(Action::Read),
        latency: LatencyClass::Other,
        handler: Handler::Server(|call| Box::pin(bucket::list_buckets(call.app, call.head))),
        docs: Docs {
            id: "Buckets",
            summary: "List the buckets",
            query: PAGES,
            success: JSON_PAGE,
            ..NO_DOCS
        },
    },
    Route {
        method: Method::GET,
        path: "/-/streams",
        name: "list_base",
        permission: Permission::Listing,
        latency: LatencyClass::Other,
        handler: Handler::Server(|call| {
            Box::pin(listing::list(call.app, call.head, BucketId::base()))
        }),
        docs: Docs {
            id: "BaseStreams",
            summary: "List the streams of the base surface",
            query: LISTINGS,
            success: JSON_PAGE,
            ..NO_DOCS
        },
    },
    Route {
        method: Method::POST,
        path: "/-/links",
        name: "sign_link",
        permission: Permission::ByHandler,
        latency: LatencyClass::Other,
        handler: Handler::Server(|call| Box::pin(links::sign(call))),
        docs: Docs {
            id: "SignedLink",
            summary: "Sign a link that reads one stream: path, expires_in_seconds",
            ..JSON_CALL
        },
    },
    Route {
        method: Method::GET,
        path: "/-/keys",
        name: "list_keys",
        permission: Permission::Node(Action::Admin),
        latency: LatencyClass::Other,
        handler: Handler::Server(|call| Box::pin(keys::list(call.app, call.head))),
        docs: Docs {
            id: "Keys",
            summary: "List the API keys",
            query: PAGES.split_at(1).1,
            success: JSON_PAGE,
            ..NO_DOCS
        },
    },
    Route {
        method: Method::POST,
        path: "/-/keys",
        name: "create_key",
        permission: Permission::Node(Action::Admin),
        latency: LatencyClass::Other,
        handler: Handler::Server(|call| Box::pin(keys::create(call.app, call.body))),
        docs: Docs {
            id: "Keys",
            summary: "Create an API key; only this response has its secret",
            body: Some(JSON),
            success: &[(201, Some(JSON))],
            response_headers: "location",
            ..NO_DOCS
        },
    },
    Route {
        method: Method::DELETE,
        path: "/-/keys/{key_id}",
        name: "revoke_key",
        permission: Permission::Node(Action::Admin),
        latency: LatencyClass::Other,
        handler: Handler::Server(|call| Box::pin(keys::revoke(call.app, call.last_segment()))),
        docs: Docs { id: "Key", summary: "Revoke an API key", ..NO_CONTENT },
    },
    Route {
        method: Method::GET,
        path: "/-/app/{path}",
        name: "static_file",
        permission: Permission::Public,
        latency: LatencyClass::Other,
        handler: Handler::Server(|call| Box::pin(static_files::get(call.app, call.head))),
        docs: Docs {
            id: "StaticFile",
            summary: "A file of headwater dev --static",
            success: &[(200, Some(ANY)), (307, None)],
            response_headers: "location",
            ..NO_DOCS
        },
    },
];

const PUBLISH: Handler = Handler::Stream(|call, stream, at| {
    let publish = snapshot::publish(call.app, call.head, call.body, stream, at);
    Box::pin(with_file(call.app, call.head, publish))
});

const RETAIN: Handler = Handler::Stream(|call, stream, at| {
    Box::pin(retention::retain(call.app, call.head, stream, at))
});

const RETAINS: Docs = Docs {
    summary: "Discard history that the snapshot covers",
    query: RECORD,
    request_headers: CONDITIONS,
    success: &[(204, None)],
    response_headers: "stream-retained-offset",
    ..NO_DOCS
};

const VERSION: Docs =
    Docs { summary: "Name, version and commit of the server", success: JSON_PAGE, ..NO_DOCS };

const NO_CONTENT: Docs = Docs { success: &[(204, None)], ..NO_DOCS };
const JSON_CALL: Docs = Docs { body: Some(JSON), success: JSON_PAGE, ..NO_DOCS };
const KEY_SET: Docs = Docs { success: &[(200, Some(JWK_SET))], ..NO_DOCS };
