//! The routes of the server itself: health, monitoring, credentials and the console.

use std::future::ready;

use headwater_contract as contract;
use headwater_core::access::Action;

use crate::api::handlers::{
    audit_log, console, health, keys, links, me, metrics, openapi, purge, refusals, static_files,
    stats, store, top,
};
use crate::api::route::Handler::Server;
use crate::api::route::docs::{AFTER, ANY, JSON, LIMIT, METRICS, NO_CONTENT};
use crate::api::route::row::{delete, get, post};
use crate::api::route::{InCluster, Recorded, Route, RouteName};
use crate::http::access::permission::Permission;

pub(super) const ROUTES: &[Route] = &[
    get("/", RouteName::Version, Permission::Nothing)
        .this_node(Server(|_, call| {
            Box::pin(ready(Ok(console::root(&call.app.config, &call.app.encoders, call.head))))
        }))
        .in_cluster(InCluster::LeftToOwnerIf(|config| config.console))
        .docs("Root", VERSION)
        .returns::<contract::Version>()
        .success(&[(200, Some(JSON)), (307, None)])
        .response_headers("location"),
    get("/-/version", RouteName::Version, Permission::Nothing)
        .owner(Server(|_, call| Box::pin(ready(Ok(health::version(&call.app.config))))))
        .docs("Version", VERSION)
        .returns::<contract::Version>(),
    get("/-/healthz", RouteName::Alive, Permission::Nothing)
        .this_node(Server(|_, _| Box::pin(ready(Ok(health::alive())))))
        .docs("Health", "Whether the process answers")
        .returns::<contract::Health>(),
    get("/-/readyz", RouteName::Ready, Permission::Nothing)
        .this_node(Server(|node, call| {
            Box::pin(health::ready(node, call.app, call.head.uri.query()))
        }))
        .docs("Ready", "Whether the server takes requests")
        .returns::<contract::Readiness>()
        .query(&[(
            "role",
            "any: a standby that reaches the owner is ready too. standby: only that.",
        )])
        .success(&[(200, Some(JSON)), (503, Some(JSON))]),
    get("/-/openapi.json", RouteName::Openapi, Permission::Nothing)
        .owner(Server(|_, _| Box::pin(ready(Ok(openapi::get(super::ROUTES))))))
        .docs("OpenApi", "This document")
        .returns::<contract::JsonObject>(),
    get("/-/metrics", RouteName::Metrics, Permission::Metrics)
        .this_node(Server(|node, call| Box::pin(metrics::scrape(node, call.app, call.head))))
        .in_cluster(InCluster::OwnerChecksKey)
        .docs("Metrics", "Metrics for Prometheus")
        .success(&[(200, Some(METRICS))]),
    get("/-/stats", RouteName::Stats, Permission::Metrics)
        .owner(Server(|owner, call| Box::pin(stats::get(owner, call.app, call.head))))
        .docs("Stats", "Rates, latencies and errors of the last 15 minutes, and what is in use")
        .returns::<contract::Stats>()
        .query(&[("limit", "Only this many of the newest samples.")]),
    get("/-/store", RouteName::Store, Permission::Node(Action::Admin))
        .owner(Server(|owner, call| Box::pin(store::get(owner, &call.app.config))))
        .docs("Store", "The owner of the object store, its lag, and the times that can be restored")
        .returns::<contract::Store>(),
    get("/-/purge", RouteName::PurgeStatus, Permission::Node(Action::Admin))
        .owner(Server(|owner, call| Box::pin(purge::status(owner, call.app))))
        .docs("Purge", "The oldest deletion that is not erased, and the progress of a purge")
        .returns::<contract::PurgeStatus>(),
    post("/-/purge", RouteName::Purge, Permission::Node(Action::Admin))
        .owner(Server(|owner, call| Box::pin(purge::start(owner, call.app))))
        .audit_log(Recorded::As("purge"))
        .docs("Purge", "Begin to erase all deleted data now")
        .returns::<contract::PurgeStatus>()
        .success(&[(202, Some(JSON))]),
    get("/-/purge/forks", RouteName::PurgeForks, Permission::Node(Action::Admin))
        .owner(Server(|owner, call| Box::pin(purge::forks(owner, call.app, call.head))))
        .docs("PurgeForks", "The streams whose forks keep deleted data")
        .returns::<contract::ForkHolds>()
        .query(&[("limit", "Maximum number of streams, 1 to 1000.")]),
    get("/-/me", RouteName::Me, Permission::AnyCredential)
        .owner(Server(|owner, call| Box::pin(me::get(owner, call.app, call.head))))
        .docs("Me", "What the credential of the request may do")
        .returns::<contract::Me>(),
    get("/-/top", RouteName::Top, Permission::Node(Action::Admin))
        .owner(Server(|_, call| {
            Box::pin(ready(top::show(call.app.telemetry.metrics(), call.head)))
        }))
        .docs("Top", "The busiest streams and buckets of the last minute")
        .returns::<contract::Top>()
        .query(&[
            ("by", "Order: requests (default), received or sent bytes."),
            ("limit", "Maximum number of entries, 1 to 1000. Default: 20."),
        ]),
    get("/-/refusals", RouteName::Refusals, Permission::Node(Action::Admin))
        .owner(Server(|_, call| Box::pin(ready(Ok(refusals::show(call.app.telemetry.metrics()))))))
        .in_cluster(InCluster::StandbyAdds(|app, reply| {
            Box::pin(refusals::add_to_those_of_owner(reply, app.telemetry.metrics()))
        }))
        .docs("Refusals", "The latest refused requests, the newest first")
        .returns::<contract::Refusals>(),
    get("/-/audit-log", RouteName::AuditLog, Permission::Node(Action::Admin))
        .owner(Server(|owner, call| Box::pin(audit_log::get(owner, call.head))))
        .docs("AuditLog", "Who has changed or deleted what, and who was refused")
        .returns::<contract::AuditLog>()
        .query(&[
            ("bucket", "Only records of this bucket."),
            ("stream", "Only records of this stream of bucket, or else of the base surface."),
            ("since", "Only records from this time on: RFC 3339, or Unix milliseconds."),
            ("order", "Which record comes first: oldest (default) or newest."),
            AFTER,
            LIMIT,
        ]),
    post("/-/links", RouteName::SignLink, Permission::ByHandler)
        .owner(Server(|owner, call| Box::pin(links::sign(owner, call))))
        .docs("SignedLink", "Sign a link that reads one stream: path, expires_in_seconds")
        .body(JSON)
        .accepts::<contract::NewSignedLink>()
        .returns::<contract::SignedLink>(),
    get("/-/keys", RouteName::ListKeys, Permission::Node(Action::Admin))
        .owner(Server(|owner, call| Box::pin(keys::list(owner, call.head))))
        .docs("Keys", "List the API keys")
        .returns::<contract::KeyListing>()
        .query(&[AFTER, LIMIT]),
    post("/-/keys", RouteName::CreateKey, Permission::Node(Action::Admin))
        .owner(Server(|owner, call| {
            let app = &call.app;
            let keys_max = app.config.limits.keys_max;
            Box::pin(keys::create(owner, &app.access, &app.bodies, keys_max, call.head, call.body))
        }))
        .audit_log(Recorded::As("create_key"))
        .docs("Keys", "Create an API key; only this response has its secret")
        .body(JSON)
        .accepts::<contract::NewKey>()
        .returns::<contract::CreatedKey>()
        .success(&[(201, Some(JSON))])
        .response_headers("location"),
    delete("/-/keys/{key_id}", RouteName::RevokeKey, Permission::Node(Action::Admin))
        .owner(Server(|owner, call| {
            Box::pin(keys::revoke(owner, &call.app.access, call.head, call.last_segment()))
        }))
        .audit_log(Recorded::As("revoke_key"))
        .in_cluster(InCluster::NeverForwarded)
        .docs("Key", "Revoke an API key")
        .success(NO_CONTENT)
        .response_headers("link"),
    get("/-/app/{path}", RouteName::StaticFile, Permission::Public)
        .owner(Server(|_, call| {
            Box::pin(static_files::get(&call.app.config, &call.app.budgets, call.head))
        }))
        .docs("StaticFile", "A file of headwater dev --static")
        .success(&[(200, Some(ANY)), (307, None)])
        .response_headers("location"),
    get("/-/console/{path}", RouteName::Console, Permission::Public)
        .this_node(Server(|_, call| {
            Box::pin(ready(console::get(&call.app.config, &call.app.encoders, call.head)))
        }))
        // The page also loads without an owner, unless its requests would be redirected.
        .in_cluster(InCluster::LeftToOwnerIf(|config| config.console && config.store.redirect))
        .docs("Console", "The console, for browsers")
        .request_headers(&["if-none-match"])
        .success(&[(200, Some(ANY)), (304, None)])
        .response_headers("etag"),
];

const VERSION: &str = "Name, version and commit of the server";
