//! The routes of subscriptions and their workers.

use headwater_core::access::Action;
use headwater_core::wire::path;
use http::Method;

use crate::http::handlers::subscription::keys::JWK_SET;
use crate::http::handlers::subscription::{self, update, worker};
use crate::http::route::docs::{Docs, JSON, JSON_CALL, JSON_PAGE, NO_CONTENT, NO_DOCS, PAGES};
use crate::http::route::{Handler, Permission, Recorded, Route, RouteName};
use crate::metrics::LatencyClass;

pub(super) const ROUTES: &[Route] = &[
    Route {
        method: Method::GET,
        path: "{subscriptions}",
        name: RouteName::ListSubscriptions,
        permission: Permission::Subscribe,
        audit_log: Recorded::Never,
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
        name: RouteName::CreateSubscription,
        permission: Permission::Subscribe,
        audit_log: Recorded::As("create_subscription"),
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
        name: RouteName::ShowSubscription,
        permission: Permission::Subscribe,
        audit_log: Recorded::Never,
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
        name: RouteName::UpdateSubscription,
        permission: Permission::Subscribe,
        audit_log: Recorded::As("update_subscription"),
        latency: LatencyClass::Other,
        handler: Handler::Subscription(|call, name, _| Box::pin(update::update(call, name))),
        docs: Docs { id: "Subscription", summary: "Change the URL, pause or resume", ..JSON_CALL },
    },
    Route {
        method: Method::POST,
        path: "{subscriptions}/{id}/seek",
        name: RouteName::Seek,
        permission: Permission::Subscribe,
        audit_log: Recorded::As("seek_subscription"),
        latency: LatencyClass::Other,
        handler: Handler::Subscription(|call, name, _| Box::pin(update::seek(call, name))),
        docs: Docs { id: "Seek", summary: "Set cursors", body: Some(JSON), ..NO_CONTENT },
    },
    Route {
        method: Method::DELETE,
        path: "{subscriptions}/{id}",
        name: RouteName::DeleteSubscription,
        permission: Permission::Subscribe,
        audit_log: Recorded::As("delete_subscription"),
        latency: LatencyClass::Other,
        handler: Handler::Subscription(|call, name, _| Box::pin(subscription::delete(call, name))),
        docs: Docs { id: "Subscription", summary: "Delete a subscription", ..NO_CONTENT },
    },
    Route {
        method: Method::POST,
        path: "{subscriptions}/{id}/streams",
        name: RouteName::Link,
        permission: Permission::Subscribe,
        audit_log: Recorded::As("link_streams"),
        latency: LatencyClass::Other,
        handler: Handler::Subscription(|call, name, _| Box::pin(subscription::link(call, name))),
        docs: Docs { id: "Links", summary: "Link streams", body: Some(JSON), ..NO_CONTENT },
    },
    Route {
        method: Method::DELETE,
        path: "{subscriptions}/{id}/streams/{path}",
        name: RouteName::Unlink,
        permission: Permission::Subscribe,
        audit_log: Recorded::As("unlink_stream"),
        latency: LatencyClass::Other,
        handler: Handler::Subscription(|call, name, stream| {
            Box::pin(subscription::unlink(call, name, stream))
        }),
        docs: Docs { id: "Link", summary: "Remove an explicit link", ..NO_CONTENT },
    },
    Route {
        method: Method::POST,
        path: "{subscriptions}/{id}/claim",
        name: RouteName::Claim,
        permission: Permission::Subscribe,
        audit_log: Recorded::Never,
        latency: LatencyClass::Other,
        handler: Handler::Subscription(|call, name, _| Box::pin(worker::claim(call, name))),
        docs: Docs { id: "Claim", summary: "Take the lease of a pull-wake", ..JSON_CALL },
    },
    Route {
        method: Method::POST,
        path: "{subscriptions}/{id}/ack",
        name: RouteName::Ack,
        permission: Permission::ByHandler,
        audit_log: Recorded::Never,
        latency: LatencyClass::Other,
        handler: Handler::Subscription(|call, name, _| Box::pin(worker::ack(call, name))),
        docs: Docs { id: "Ack", summary: "Acknowledge offsets of a claimed wake", ..JSON_CALL },
    },
    Route {
        method: Method::POST,
        path: "{subscriptions}/{id}/callback",
        name: RouteName::Callback,
        permission: Permission::ByHandler,
        audit_log: Recorded::Never,
        latency: LatencyClass::Other,
        handler: Handler::Subscription(|call, name, _| Box::pin(worker::callback(call, name))),
        docs: Docs { id: "Callback", summary: "Acknowledge offsets of a webhook", ..JSON_CALL },
    },
    Route {
        method: Method::POST,
        path: "{subscriptions}/{id}/release",
        name: RouteName::Release,
        permission: Permission::ByHandler,
        audit_log: Recorded::Never,
        latency: LatencyClass::Other,
        handler: Handler::Subscription(|call, name, _| Box::pin(worker::release(call, name))),
        docs: Docs { id: "Release", summary: "Give up a lease", body: Some(JSON), ..NO_CONTENT },
    },
    Route {
        method: Method::GET,
        path: path::JWKS,
        name: RouteName::Jwks,
        permission: Permission::Public,
        audit_log: Recorded::Never,
        latency: LatencyClass::Other,
        handler: Handler::Server(|call| Box::pin(subscription::keys::get(call.app))),
        docs: Docs { id: "Jwks", summary: "The keys that verify webhooks", ..KEY_SET },
    },
    Route {
        method: Method::POST,
        path: "/-/webhook-keys",
        name: RouteName::RotateWebhookKey,
        permission: Permission::Node(Action::Admin),
        audit_log: Recorded::As("rotate_webhook_key"),
        latency: LatencyClass::Other,
        handler: Handler::Server(|call| Box::pin(subscription::keys::rotate(call.app, call.head))),
        docs: Docs { id: "WebhookKeys", summary: "Sign webhooks with a new key", ..KEY_SET },
    },
];

const KEY_SET: Docs = Docs { success: &[(200, Some(JWK_SET))], ..NO_DOCS };
