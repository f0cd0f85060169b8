//! The routes of a stream. A `PUT` that forks also needs the permission to read the source.

use headwater_core::access::Action;
use http::Method;

use crate::http::handlers::{
    append, attributes, batch, bootstrap, boundary, create, delete, forks, info, producers, read,
    retention, rule, snapshot,
};
use crate::http::request::call::with_file;
use crate::http::route::docs::{
    ANY, APPENDS, CONDITIONS, CREATES, Docs, JSON, JSON_PAGE, NO_CONTENT, NO_DOCS, PAGES,
    PUBLISHES, READ, READS, RECORD, RETRY,
};
use crate::http::route::{Handler, Permission, Recorded, Route, RouteName};
use crate::http::stream::metadata;
use crate::metrics::LatencyClass;

pub(super) const ROUTES: &[Route] = &[
    Route {
        method: Method::POST,
        path: "{stream}",
        name: RouteName::Append,
        permission: Permission::Stream(Action::Append),
        audit_log: Recorded::Never,
        latency: LatencyClass::Append,
        handler: Handler::Stream(|call, stream, _| {
            Box::pin(append::append(call.app, call.head, call.body, stream))
        }),
        docs: Docs {
            id: "Stream",
            summary: "Append to a stream, close it, or both",
            query: RETRY,
            request_headers: APPENDS,
            body: Some(ANY),
            success: &[(200, None), (204, None)],
            response_headers: "producer-epoch producer-seq stream-closed stream-next-offset \
                stream-record-next stream-record-start etag",
        },
    },
    Route {
        method: Method::GET,
        path: "{stream}",
        name: RouteName::Read,
        permission: Permission::Stream(Action::Read),
        audit_log: Recorded::Never,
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
        name: RouteName::Head,
        permission: Permission::Stream(Action::Read),
        audit_log: Recorded::Never,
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
        name: RouteName::Create,
        permission: Permission::Stream(Action::Create),
        audit_log: Recorded::Never,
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
        name: RouteName::Delete,
        permission: Permission::Stream(Action::Delete),
        audit_log: Recorded::As("delete_stream"),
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
        name: RouteName::AppendBatch,
        permission: Permission::Stream(Action::Append),
        audit_log: Recorded::Never,
        latency: LatencyClass::Append,
        handler: Handler::Stream(|call, stream, _| {
            Box::pin(batch::append(call.app, call.head, call.body, stream))
        }),
        docs: Docs {
            id: "AppendBatch",
            summary: "Append many messages, each behind its length (4 bytes, big-endian)",
            query: RETRY,
            request_headers: "prefer stream-expected-offset if-match producer-id producer-epoch \
                producer-seq",
            body: Some(ANY),
            success: &[(200, Some(JSON)), (204, None)],
            response_headers: "etag preference-applied",
        },
    },
    Route {
        method: Method::GET,
        path: "{stream}/bootstrap",
        name: RouteName::Bootstrap,
        permission: Permission::Stream(Action::Read),
        audit_log: Recorded::Never,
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
        name: RouteName::Redirect,
        permission: Permission::Stream(Action::Read),
        audit_log: Recorded::Never,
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
        name: RouteName::Publish,
        permission: Permission::Publish,
        audit_log: Recorded::IfDiscarding("discard_history"),
        latency: LatencyClass::Other,
        handler: PUBLISH,
        docs: Docs { id: "Snapshot", ..PUBLISHES },
    },
    Route {
        method: Method::GET,
        path: "{stream}/snapshot/{offset}",
        name: RouteName::GetSnapshot,
        permission: Permission::Stream(Action::Read),
        audit_log: Recorded::Never,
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
        name: RouteName::Publish,
        permission: Permission::Publish,
        audit_log: Recorded::IfDiscarding("discard_history"),
        latency: LatencyClass::Other,
        handler: PUBLISH,
        docs: Docs { id: "SnapshotAt", ..PUBLISHES },
    },
    Route {
        method: Method::DELETE,
        path: "{stream}/snapshot/{offset}",
        name: RouteName::DeleteSnapshot,
        permission: Permission::Stream(Action::Snapshot),
        audit_log: Recorded::As("delete_snapshot"),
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
        name: RouteName::Retain,
        permission: Permission::Stream(Action::Snapshot),
        audit_log: Recorded::As("discard_history"),
        latency: LatencyClass::Other,
        handler: RETAIN,
        docs: Docs { id: "Retention", ..RETAINS },
    },
    Route {
        method: Method::PUT,
        path: "{stream}/retention/{offset}",
        name: RouteName::Retain,
        permission: Permission::Stream(Action::Snapshot),
        audit_log: Recorded::As("discard_history"),
        latency: LatencyClass::Other,
        handler: RETAIN,
        docs: Docs { id: "RetentionAt", ..RETAINS },
    },
    Route {
        method: Method::PUT,
        path: "{stream}/retention-rule",
        name: RouteName::SetRule,
        permission: Permission::Stream(Action::Snapshot),
        audit_log: Recorded::As("set_retention_rule"),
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
        method: Method::GET,
        path: "{stream}/attrs",
        name: RouteName::GetAttributes,
        permission: Permission::Stream(Action::Read),
        audit_log: Recorded::Never,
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
        name: RouteName::SetAttributes,
        permission: Permission::Stream(Action::Create),
        audit_log: Recorded::Never,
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
        path: "{stream}/info",
        name: RouteName::Info,
        permission: Permission::Stream(Action::Read),
        audit_log: Recorded::Never,
        latency: LatencyClass::Other,
        handler: Handler::Stream(|call, stream, _| {
            Box::pin(info::get(call.app, call.head, stream))
        }),
        docs: Docs {
            id: "Info",
            summary: "The metadata of a stream as JSON, with its source and live readers",
            success: JSON_PAGE,
            ..NO_DOCS
        },
    },
    Route {
        method: Method::GET,
        path: "{stream}/forks",
        name: RouteName::Forks,
        permission: Permission::Stream(Action::Read),
        audit_log: Recorded::Never,
        latency: LatencyClass::Other,
        handler: Handler::Stream(|call, stream, _| {
            Box::pin(forks::list(call.app, call.head, stream))
        }),
        docs: Docs {
            id: "Forks",
            summary: "List the forks of a stream",
            query: PAGES.split_at(1).1,
            success: JSON_PAGE,
            ..NO_DOCS
        },
    },
    Route {
        method: Method::GET,
        path: "{stream}/producers",
        name: RouteName::Producers,
        permission: Permission::Stream(Action::Append),
        audit_log: Recorded::Never,
        latency: LatencyClass::Other,
        handler: Handler::Stream(|call, stream, _| {
            Box::pin(producers::list(call.app, call.head, stream))
        }),
        docs: Docs {
            id: "Producers",
            summary: "List the producers of a stream",
            query: PAGES,
            success: JSON_PAGE,
            ..NO_DOCS
        },
    },
    Route {
        method: Method::GET,
        path: "{stream}/boundary",
        name: RouteName::Boundary,
        permission: Permission::Stream(Action::Read),
        audit_log: Recorded::Never,
        latency: LatencyClass::Other,
        handler: Handler::Stream(|call, stream, _| {
            Box::pin(boundary::get(call.app, call.head, stream))
        }),
        docs: Docs {
            id: "Boundary",
            summary: "The start of the message that has the byte at an offset",
            query: &[("offset", "Any position in the stream. Required.")],
            success: JSON_PAGE,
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
