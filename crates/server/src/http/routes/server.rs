//! The routes of the server itself: health, monitoring, credentials and the console.

use std::future::ready;

use headwater_core::access::Action;
use http::Method;

use crate::http::handlers::{
    audit_log, console, health, keys, links, me, metrics, openapi, purge, static_files, stats,
    store, top,
};
use crate::http::route::docs::{
    ANY, Docs, JSON, JSON_CALL, JSON_PAGE, METRICS, NO_CONTENT, NO_DOCS, PAGES,
};
use crate::http::route::{Handler, Permission, Recorded, Route, RouteName};
use crate::metrics::LatencyClass;

pub(super) const ROUTES: &[Route] = &[
    Route {
        method: Method::GET,
        path: "/",
        name: RouteName::Version,
        permission: Permission::Nothing,
        audit_log: Recorded::Never,
        latency: LatencyClass::Other,
        handler: Handler::Server(|call| Box::pin(ready(Ok(console::root(call.app, call.head))))),
        docs: Docs {
            id: "Root",
            success: &[(200, Some(JSON)), (307, None)],
            response_headers: "location",
            ..VERSION
        },
    },
    Route {
        method: Method::GET,
        path: "/-/version",
        name: RouteName::Version,
        permission: Permission::Nothing,
        audit_log: Recorded::Never,
        latency: LatencyClass::Other,
        handler: Handler::Server(|call| Box::pin(ready(Ok(health::version(call.app))))),
        docs: Docs { id: "Version", ..VERSION },
    },
    Route {
        method: Method::GET,
        path: "/-/healthz",
        name: RouteName::Alive,
        permission: Permission::Nothing,
        audit_log: Recorded::Never,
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
        name: RouteName::Ready,
        permission: Permission::Nothing,
        audit_log: Recorded::Never,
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
        name: RouteName::Openapi,
        permission: Permission::Nothing,
        audit_log: Recorded::Never,
        latency: LatencyClass::Other,
        handler: Handler::Server(|_| Box::pin(ready(Ok(openapi::get(super::ROUTES))))),
        docs: Docs { id: "OpenApi", summary: "This document", success: JSON_PAGE, ..NO_DOCS },
    },
    Route {
        method: Method::GET,
        path: "/-/metrics",
        name: RouteName::Metrics,
        permission: Permission::Metrics,
        audit_log: Recorded::Never,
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
        path: "/-/stats",
        name: RouteName::Stats,
        permission: Permission::Metrics,
        audit_log: Recorded::Never,
        latency: LatencyClass::Other,
        handler: Handler::Server(|call| Box::pin(stats::get(call.app, call.head))),
        docs: Docs {
            id: "Stats",
            summary: "Rates, latencies and errors of the last 15 minutes, and what is in use",
            query: &[("limit", "Only this many of the newest samples.")],
            success: JSON_PAGE,
            ..NO_DOCS
        },
    },
    Route {
        method: Method::GET,
        path: "/-/store",
        name: RouteName::Store,
        permission: Permission::Node(Action::Admin),
        audit_log: Recorded::Never,
        latency: LatencyClass::Other,
        handler: Handler::Server(|call| Box::pin(store::get(call.app))),
        docs: Docs {
            id: "Store",
            summary: "The owner of the object store, its lag, and the times that can be restored",
            success: JSON_PAGE,
            ..NO_DOCS
        },
    },
    Route {
        method: Method::GET,
        path: "/-/purge",
        name: RouteName::PurgeStatus,
        permission: Permission::Node(Action::Admin),
        audit_log: Recorded::Never,
        latency: LatencyClass::Other,
        handler: Handler::Server(|call| Box::pin(purge::status(call.app))),
        docs: Docs {
            id: "Purge",
            summary: "The oldest deletion that is not erased, and the progress of a purge",
            success: JSON_PAGE,
            ..NO_DOCS
        },
    },
    Route {
        method: Method::POST,
        path: "/-/purge",
        name: RouteName::Purge,
        permission: Permission::Node(Action::Admin),
        audit_log: Recorded::As("purge"),
        latency: LatencyClass::Other,
        handler: Handler::Server(|call| Box::pin(ready(Ok(purge::start(call.app))))),
        docs: Docs {
            id: "Purge",
            summary: "Begin to erase all deleted data now",
            success: &[(202, Some(JSON))],
            ..NO_DOCS
        },
    },
    Route {
        method: Method::GET,
        path: "/-/purge/forks",
        name: RouteName::PurgeForks,
        permission: Permission::Node(Action::Admin),
        audit_log: Recorded::Never,
        latency: LatencyClass::Other,
        handler: Handler::Server(|call| Box::pin(purge::forks(call.app, call.head))),
        docs: Docs {
            id: "PurgeForks",
            summary: "The streams whose forks keep deleted data",
            query: &[("limit", "Maximum number of streams, 1 to 1000.")],
            success: JSON_PAGE,
            ..NO_DOCS
        },
    },
    Route {
        method: Method::GET,
        path: "/-/me",
        name: RouteName::Me,
        permission: Permission::AnyCredential,
        audit_log: Recorded::Never,
        latency: LatencyClass::Other,
        handler: Handler::Server(|call| Box::pin(ready(Ok(me::get(call.app, call.head))))),
        docs: Docs {
            id: "Me",
            summary: "What the credential of the request may do",
            success: JSON_PAGE,
            ..NO_DOCS
        },
    },
    Route {
        method: Method::GET,
        path: "/-/top",
        name: RouteName::Top,
        permission: Permission::Node(Action::Admin),
        audit_log: Recorded::Never,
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
        path: "/-/audit-log",
        name: RouteName::AuditLog,
        permission: Permission::Node(Action::Admin),
        audit_log: Recorded::Never,
        latency: LatencyClass::Other,
        handler: Handler::Server(|call| Box::pin(audit_log::get(call.app, call.head))),
        docs: Docs {
            id: "AuditLog",
            summary: "Who has changed or deleted what, and who was refused",
            query: &[
                ("bucket", "Only records of this bucket."),
                ("stream", "Only records of this stream of bucket, or else of the base surface."),
                ("since", "Only records from this time on: RFC 3339, or Unix milliseconds."),
                ("order", "Which record comes first: oldest (default) or newest."),
                PAGES[1],
                PAGES[2],
            ],
            success: JSON_PAGE,
            ..NO_DOCS
        },
    },
    Route {
        method: Method::POST,
        path: "/-/links",
        name: RouteName::SignLink,
        permission: Permission::ByHandler,
        audit_log: Recorded::Never,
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
        name: RouteName::ListKeys,
        permission: Permission::Node(Action::Admin),
        audit_log: Recorded::Never,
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
        name: RouteName::CreateKey,
        permission: Permission::Node(Action::Admin),
        audit_log: Recorded::As("create_key"),
        latency: LatencyClass::Other,
        handler: Handler::Server(|call| Box::pin(keys::create(call.app, call.head, call.body))),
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
        name: RouteName::RevokeKey,
        permission: Permission::Node(Action::Admin),
        audit_log: Recorded::As("revoke_key"),
        latency: LatencyClass::Other,
        handler: Handler::Server(|call| {
            Box::pin(keys::revoke(call.app, call.head, call.last_segment()))
        }),
        docs: Docs { id: "Key", summary: "Revoke an API key", ..NO_CONTENT },
    },
    Route {
        method: Method::GET,
        path: "/-/app/{path}",
        name: RouteName::StaticFile,
        permission: Permission::Public,
        audit_log: Recorded::Never,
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
    Route {
        method: Method::GET,
        path: "/-/console/{path}",
        name: RouteName::Console,
        permission: Permission::Public,
        audit_log: Recorded::Never,
        latency: LatencyClass::Other,
        handler: Handler::Server(|call| Box::pin(ready(console::get(call.app, call.head)))),
        docs: Docs {
            id: "Console",
            summary: "The console, for browsers",
            request_headers: "if-none-match",
            success: &[(200, Some(ANY)), (304, None)],
            response_headers: "etag",
            ..NO_DOCS
        },
    },
];

const VERSION: Docs =
    Docs { summary: "Name, version and commit of the server", success: JSON_PAGE, ..NO_DOCS };
