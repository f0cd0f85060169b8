//! The routes of a stream. A `PUT` that forks also needs the permission to read the source.

use headwater_contract as contract;
use headwater_core::access::Action;
use headwater_core::stream::usage::Metering;

use crate::api::Call;
use crate::api::call::with_file;
use crate::api::handlers::{
    append, attributes, batch, bootstrap, boundary, create, delete, download, forks, info,
    producers, read, redact, retention, rule, snapshot,
};
use crate::api::route::Handler::Stream;
use crate::api::route::docs::{
    AFTER, ANY, JSON, JSON_OR_ANY, LIMIT, NO_CONTENT, PREFIX, READ, READS, RECORD, RETRY,
};
use crate::api::route::request_headers::{APPENDS, CONDITIONS, CREATES, PUBLISHES};
use crate::api::route::row::{delete, get, head, patch, post, put};
use crate::api::route::{Recorded, Route, RouteName};
use crate::api::stream::metadata;
use crate::http::access::permission::Permission;

pub(super) const ROUTES: &[Route] = &[
    post("{stream}", RouteName::Append, Permission::Stream(Action::Append))
        .any_node(Stream(|engine, call, stream, _| {
            Box::pin(append::append(engine, call.app, call.head, call.body, stream))
        }))
        .docs("Stream", "Append to a stream, close it, or both")
        .query(RETRY)
        .request_headers(APPENDS)
        .body(JSON_OR_ANY)
        .accepts::<contract::JsonContent>()
        .success(&[(200, None), (204, None)])
        .response_headers(
            "producer-epoch producer-seq stream-closed stream-next-offset \
                stream-record-next stream-record-start etag",
        ),
    get("{stream}", RouteName::Read, Permission::Stream(Action::Read))
        .any_node(Stream(|engine, call, stream, _| {
            Box::pin(read::read(engine, call.app, call.head, stream))
        }))
        .docs("Stream", "Read from an offset: a page, a long-poll, or server-sent events")
        .returns::<contract::Messages>()
        .query(READS)
        .request_headers(&["if-none-match", "last-event-id", "prefer"])
        .success(&[(200, Some(JSON_OR_ANY)), (204, None), (304, None)])
        .response_headers(READ),
    head("{stream}", RouteName::Head, Permission::Stream(Action::Read))
        .any_node(Stream(|engine, call, stream, _| {
            Box::pin(read::head(engine, &call.app.encoders, call.head, stream))
        }))
        .docs("Stream", "Get the metadata of a stream")
        .success(&[(200, None)])
        .response_headers(metadata::HEAD),
    put("{stream}", RouteName::Create, Permission::Stream(Action::Create))
        .owner(Stream(|owner, call, stream, _| {
            Box::pin(create::create(owner, call, stream, Metering::Metered))
        }))
        .docs("Stream", "Create a stream, with first messages if there is a body, or fork one")
        .request_headers(CREATES)
        .body(JSON_OR_ANY)
        .accepts::<contract::JsonContent>()
        .success(&[(200, None), (201, None)])
        .response_headers(
            "location producer-epoch producer-seq stream-closed \
                stream-next-offset stream-record-next stream-record-start etag",
        ),
    delete("{stream}", RouteName::Delete, Permission::Stream(Action::Delete))
        .owner(Stream(|owner, call, stream, _| Box::pin(delete::delete(owner, call.head, stream))))
        .audit_log(Recorded::As("delete_stream"))
        .docs("Stream", "Delete a stream")
        .request_headers(CONDITIONS)
        .success(NO_CONTENT),
    post("{stream}/append-batch", RouteName::AppendBatch, Permission::Stream(Action::Append))
        .owner(Stream(|owner, call, stream, _| Box::pin(batch::append(owner, call, stream))))
        .docs("AppendBatch", "Append many messages, each behind its length (4 bytes, big-endian)")
        .returns::<Vec<contract::FrameResult>>()
        .query(RETRY)
        .request_headers(&[
            "prefer",
            "stream-expected-offset",
            "if-match",
            "producer-id",
            "producer-epoch",
            "producer-seq",
            "stream-lease",
        ])
        .body(ANY)
        .success(&[(200, Some(JSON)), (204, None)])
        .response_headers("etag preference-applied"),
    get("{stream}/download", RouteName::Download, Permission::Stream(Action::Read))
        .any_node(Stream(|engine, Call { app, head, .. }, stream, _| {
            Box::pin(download::get(engine, app, head, stream))
        }))
        .docs("Download", "All retained messages up to the tail, as one attachment")
        .returns::<contract::Messages>()
        .request_headers(&["if-none-match"])
        .success(&[(200, Some(JSON_OR_ANY)), (304, None)])
        .response_headers(
            "content-disposition etag stream-closed stream-extensions stream-next-offset \
                stream-record-first stream-record-next stream-record-start \
                stream-retained-offset stream-snapshot-digest stream-snapshot-offset \
                stream-up-to-date",
        ),
    get("{stream}/bootstrap", RouteName::Bootstrap, Permission::Stream(Action::Read))
        .any_node(Stream(|engine, Call { app, head, .. }, stream, _| {
            Box::pin(bootstrap::get(engine, app, head, stream))
        }))
        .docs("Bootstrap", "The visible snapshot and every later message, in one response")
        .request_headers(&["producer-id"])
        .success(&[(200, Some(BOOTSTRAP))])
        .response_headers(
            "stream-closed stream-extensions stream-next-offset \
                stream-record-first stream-retained-offset stream-snapshot-digest \
                stream-snapshot-offset stream-up-to-date stream-record-next \
                stream-snapshot-content-type stream-retention producer-expected-seq",
        ),
    get("{stream}/snapshot", RouteName::Redirect, Permission::Stream(Action::Read))
        .owner(Stream(|owner, call, stream, _| {
            Box::pin(snapshot::redirect(owner, call.head, stream))
        }))
        .docs("Snapshot", "Redirect to the visible snapshot")
        .success(&[(307, None)])
        .response_headers("location stream-snapshot-digest stream-snapshot-offset"),
    publish("{stream}/snapshot", "Snapshot"),
    get("{stream}/snapshot/{offset}", RouteName::GetSnapshot, Permission::Stream(Action::Read))
        .owner(Stream(|owner, Call { app, head, .. }, stream, at| {
            let at = at.unwrap_or_default();
            let get = snapshot::get(owner, &app.budgets, &app.telemetry, head, stream, at);
            Box::pin(with_file(app, head, get))
        }))
        .docs("SnapshotAt", "The visible snapshot")
        .returns::<contract::JsonContent>()
        .request_headers(&["range", "if-range", "if-match", "if-none-match"])
        .success(&[(200, Some(JSON_OR_ANY)), (206, Some(ANY)), (304, None)])
        .response_headers(
            "accept-ranges content-range etag stream-next-offset \
                stream-snapshot-digest stream-snapshot-offset stream-up-to-date",
        ),
    publish("{stream}/snapshot/{offset}", "SnapshotAt"),
    delete(
        "{stream}/snapshot/{offset}",
        RouteName::DeleteSnapshot,
        Permission::Stream(Action::Snapshot),
    )
    .owner(Stream(|owner, _, stream, at| {
        Box::pin(snapshot::delete(owner, stream, at.unwrap_or_default()))
    }))
    .audit_log(Recorded::As("delete_snapshot"))
    .docs("SnapshotAt", "Always refused: a snapshot cannot be deleted, only replaced")
    .success(NO_CONTENT),
    retain("{stream}/retention", "Retention"),
    retain("{stream}/retention/{offset}", "RetentionAt"),
    put("{stream}/retention-rule", RouteName::SetRule, Permission::Stream(Action::Snapshot))
        .owner(Stream(|owner, call, stream, _| {
            Box::pin(rule::set(owner, call.app, call.head, stream))
        }))
        .audit_log(Recorded::As("set_retention_rule"))
        .docs("RetentionRule", "Replace the rule by which the server discards old messages")
        .request_headers(&[
            "stream-retention",
            "if-match",
            "stream-expected-offset",
            "stream-lease",
        ])
        .success(NO_CONTENT)
        .response_headers("stream-retention"),
    get("{stream}/attrs", RouteName::GetAttributes, Permission::Stream(Action::Read))
        .owner(Stream(|owner, _, stream, _| Box::pin(attributes::get(owner, stream))))
        .docs("Attributes", "The application's attributes")
        .returns::<contract::JsonObject>(),
    put("{stream}/attrs", RouteName::SetAttributes, Permission::Stream(Action::Create))
        .owner(Stream(|owner, call, stream, _| {
            Box::pin(attributes::put(owner, &call.app.bodies, call.head, call.body, stream))
        }))
        .docs("Attributes", "Replace the application's attributes")
        .request_headers(CONDITIONS)
        .body(JSON)
        .accepts::<contract::JsonObject>()
        .success(NO_CONTENT),
    patch("{stream}/attrs", RouteName::MergeAttributes, Permission::Stream(Action::Create))
        .owner(Stream(|owner, call, stream, _| {
            Box::pin(attributes::patch(owner, &call.app.bodies, call.head, call.body, stream))
        }))
        .docs("Attributes", "Set some attributes, remove those that are null, and keep the others")
        .request_headers(CONDITIONS)
        .body(JSON)
        .accepts::<contract::JsonObject>()
        .success(NO_CONTENT),
    get("{stream}/info", RouteName::Info, Permission::Stream(Action::Read))
        .owner(Stream(|owner, call, stream, _| {
            Box::pin(info::get(owner, call.app, call.head, stream))
        }))
        .docs("Info", "The metadata of a stream as JSON, with its source and live readers")
        .returns::<contract::StreamInfo>(),
    get("{stream}/forks", RouteName::Forks, Permission::Stream(Action::Read))
        .owner(Stream(|owner, call, stream, _| {
            Box::pin(forks::list(owner, call.app, call.head, stream))
        }))
        .docs("Forks", "List the forks of a stream")
        .returns::<contract::ForkListing>()
        .query(&[AFTER, LIMIT]),
    get("{stream}/producers", RouteName::Producers, Permission::Stream(Action::Append))
        .owner(Stream(|owner, call, stream, _| Box::pin(producers::list(owner, call.head, stream))))
        .docs("Producers", "List the producers of a stream")
        .returns::<contract::ProducerListing>()
        .query(&[PREFIX, AFTER, LIMIT]),
    get("{stream}/boundary", RouteName::Boundary, Permission::Stream(Action::Read))
        .owner(Stream(|owner, call, stream, _| Box::pin(boundary::get(owner, call.head, stream))))
        .docs("Boundary", "The start of the message that has the byte at an offset")
        .returns::<contract::Boundary>()
        .query(&[("offset", "Any position in the stream. Required.")]),
    post("{stream}/redactions", RouteName::Redact, Permission::Node(Action::Admin))
        .owner(Stream(|owner, call, stream, _| Box::pin(redact::redact(owner, call, stream))))
        .audit_log(Recorded::As("redact_stream"))
        .docs("Redactions", "Overwrite ranges of messages with x, also in sources and forks")
        .body(JSON)
        .accepts::<contract::NewRedaction>()
        .returns::<contract::Redaction>(),
];

/// Generators of clients know neither of the real types, and by the first one return the bytes.
const BOOTSTRAP: &str =
    "application/octet-stream, multipart/mixed, application/vnd.headwater.frames";

const fn publish(path: &'static str, id: &'static str) -> Route {
    put(path, RouteName::Publish, Permission::Publish)
        .owner(Stream(|owner, Call { app, head, body }, stream, at| {
            let publish =
                snapshot::publish(owner, &app.bodies, head, body, stream, at, Metering::Metered);
            Box::pin(with_file(app, head, publish))
        }))
        .audit_log(Recorded::IfDiscarding("discard_history"))
        .docs(id, "Publish a snapshot of everything below an offset")
        .query(RECORD)
        .request_headers(PUBLISHES)
        .body(JSON_OR_ANY)
        .accepts::<contract::JsonContent>()
        .success(NO_CONTENT)
        .response_headers(
            "stream-next-offset stream-retained-offset stream-snapshot-digest \
             stream-snapshot-offset",
        )
}

const fn retain(path: &'static str, id: &'static str) -> Route {
    put(path, RouteName::Retain, Permission::Stream(Action::Snapshot))
        .owner(Stream(|owner, call, stream, at| {
            Box::pin(retention::retain(owner, call.head, stream, at))
        }))
        .audit_log(Recorded::As("discard_history"))
        .docs(id, "Discard history that the snapshot covers")
        .query(RECORD)
        .request_headers(CONDITIONS)
        .success(NO_CONTENT)
        .response_headers("stream-retained-offset")
}
