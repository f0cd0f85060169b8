//! The routes of the limits and the usage of buckets.

use headwater_core::access::Action;
use http::Method;

use crate::http::handlers::{limits, usage};
use crate::http::route::docs::{Docs, JSON_CALL, JSON_PAGE, NO_CONTENT, NO_DOCS};
use crate::http::route::{Handler, Permission, Recorded, Route, RouteName};
use crate::metrics::LatencyClass;

pub(super) const ROUTES: &[Route] = &[
    Route {
        method: Method::GET,
        path: "/-/limits/{bucket}",
        name: RouteName::ShowLimits,
        permission: Permission::AllStreams,
        audit_log: Recorded::Never,
        latency: LatencyClass::Other,
        handler: Handler::Bucket(|call, _, id| Box::pin(limits::show(call.app, id))),
        docs: Docs {
            id: "Limits",
            summary: "Show the limits of a bucket, and their defaults",
            success: JSON_PAGE,
            ..NO_DOCS
        },
    },
    Route {
        method: Method::PUT,
        path: "/-/limits/{bucket}",
        name: RouteName::SetLimits,
        permission: Permission::Node(Action::Admin),
        audit_log: Recorded::As("set_limits"),
        latency: LatencyClass::Other,
        handler: Handler::Bucket(|call, _, id| Box::pin(limits::replace(call, id))),
        docs: Docs { id: "Limits", summary: "Replace all limits of a bucket", ..JSON_CALL },
    },
    Route {
        method: Method::PATCH,
        path: "/-/limits/{bucket}",
        name: RouteName::UpdateLimits,
        permission: Permission::Node(Action::Admin),
        audit_log: Recorded::As("set_limits"),
        latency: LatencyClass::Other,
        handler: Handler::Bucket(|call, _, id| Box::pin(limits::update(call, id))),
        docs: Docs { id: "Limits", summary: "Change some limits of a bucket", ..JSON_CALL },
    },
    Route {
        method: Method::DELETE,
        path: "/-/limits/{bucket}",
        name: RouteName::ResetLimits,
        permission: Permission::Node(Action::Admin),
        audit_log: Recorded::As("set_limits"),
        latency: LatencyClass::Other,
        handler: Handler::Bucket(|call, _, id| Box::pin(limits::reset(call, id))),
        docs: Docs {
            id: "Limits",
            summary: "Reset all limits of a bucket to their defaults",
            ..NO_CONTENT
        },
    },
    Route {
        method: Method::GET,
        path: "/-/usage/{bucket}",
        name: RouteName::ShowUsage,
        permission: Permission::AllStreams,
        audit_log: Recorded::Never,
        latency: LatencyClass::Other,
        handler: Handler::Bucket(|call, _, id| Box::pin(usage::show(call.app, id))),
        docs: Docs {
            id: "Usage",
            summary: "Show the usage of a bucket",
            success: JSON_PAGE,
            ..NO_DOCS
        },
    },
];
