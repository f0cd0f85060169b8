//! The routes on many streams of a bucket, or of the base surface.

use headwater_core::access::Action;
use http::Method;

use crate::http::handlers::{multi_append, multi_read};
use crate::http::route::docs::{Docs, JSON, JSON_CALL};
use crate::http::route::{Handler, Permission, Recorded, Route, RouteName};
use crate::metrics::LatencyClass;

pub(super) const ROUTES: &[Route] = &[
    append("/-/append/{bucket}", "MultiAppend"),
    append("/-/append", "BaseMultiAppend"),
    read("/-/read/{bucket}", "MultiRead"),
    read("/-/read", "BaseMultiRead"),
];

const fn append(path: &'static str, id: &'static str) -> Route {
    Route {
        method: Method::POST,
        path,
        name: RouteName::MultiAppend,
        permission: Permission::Within(Action::Append),
        audit_log: Recorded::Never,
        latency: LatencyClass::Append,
        handler: Handler::Bucket(|call, _, id| {
            Box::pin(multi_append::append(call.app, call.head, call.body, id))
        }),
        docs: Docs {
            id,
            summary: "Append to many streams, separately or atomically",
            body: Some("application/json, application/vnd.headwater.frames"),
            ..JSON_CALL
        },
    }
}

const fn read(path: &'static str, id: &'static str) -> Route {
    Route {
        method: Method::POST,
        path,
        name: RouteName::MultiRead,
        permission: Permission::Within(Action::Read),
        audit_log: Recorded::Never,
        latency: LatencyClass::Read,
        handler: Handler::Bucket(|call, _, id| {
            Box::pin(multi_read::read(call.app, call.head, call.body, id))
        }),
        docs: Docs {
            id,
            summary: "Read or follow many streams",
            query: &[("live", "long-poll or sse: wait for new messages.")],
            request_headers: "prefer",
            body: Some(JSON),
            success: &[(200, Some("application/json, text/event-stream"))],
            response_headers: "preference-applied",
        },
    }
}
