//! The routes of buckets and their listings.

use headwater_core::access::Action;
use headwater_core::ids::BucketId;
use http::Method;

use crate::http::handlers::{bucket, changes, listing, rule};
use crate::http::route::docs::{
    BYTES, Docs, JSON, JSON_PAGE, LISTINGS, NO_CONTENT, NO_DOCS, PAGES,
};
use crate::http::route::{Handler, Permission, Recorded, Route, RouteName};
use crate::metrics::LatencyClass;

pub(super) const ROUTES: &[Route] = &[
    Route {
        method: Method::GET,
        path: "/-/changes/{bucket}",
        name: RouteName::Changes,
        permission: Permission::Changes,
        audit_log: Recorded::Never,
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
        method: Method::PUT,
        path: "/-/retention-rule/{bucket}",
        name: RouteName::SetDefaultRule,
        permission: Permission::Bucket(Action::Admin),
        audit_log: Recorded::As("set_default_retention_rule"),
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
        path: "{bucket}/streams",
        name: RouteName::List,
        permission: Permission::Listing,
        audit_log: Recorded::Never,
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
        name: RouteName::ShowBucket,
        permission: Permission::Bucket(Action::Read),
        audit_log: Recorded::Never,
        latency: LatencyClass::Other,
        handler: Handler::Bucket(|call, _, id| Box::pin(bucket::show(call.app, call.head, id))),
        docs: Docs {
            id: "Bucket",
            summary: "Show a bucket",
            query: &[BYTES],
            success: JSON_PAGE,
            ..NO_DOCS
        },
    },
    Route {
        method: Method::PUT,
        path: "{bucket}",
        name: RouteName::CreateBucket,
        permission: Permission::Bucket(Action::Admin),
        audit_log: Recorded::As("create_bucket"),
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
        name: RouteName::DeleteBucket,
        permission: Permission::Bucket(Action::Admin),
        audit_log: Recorded::As("delete_bucket"),
        latency: LatencyClass::Other,
        handler: Handler::Bucket(|call, _, id| Box::pin(bucket::delete(call.app, call.head, id))),
        docs: Docs { id: "Bucket", summary: "Delete an empty bucket", ..NO_CONTENT },
    },
    Route {
        method: Method::GET,
        path: "/-/buckets",
        name: RouteName::ListBuckets,
        permission: Permission::Node(Action::Read),
        audit_log: Recorded::Never,
        latency: LatencyClass::Other,
        handler: Handler::Server(|call| Box::pin(bucket::list_buckets(call.app, call.head))),
        docs: Docs {
            id: "Buckets",
            summary: "List the buckets",
            query: &[PAGES[0], PAGES[1], PAGES[2], BYTES],
            success: JSON_PAGE,
            ..NO_DOCS
        },
    },
    Route {
        method: Method::GET,
        path: "/-/streams",
        name: RouteName::ListBase,
        permission: Permission::Listing,
        audit_log: Recorded::Never,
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
];
