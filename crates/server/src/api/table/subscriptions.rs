//! The routes of subscriptions and their workers.

use headwater_contract::{
    self as contract, Either, OneOrMoreWakes, WakeResults, WakeResultsWithClaim,
};
use headwater_core::access::Action;
use headwater_core::wire::path;

use crate::api::handlers::subscription::keys::JWK_SET;
use crate::api::handlers::subscription::{self, claim, create, name_claim, show, update, worker};
use crate::api::route::Handler::{Bucket, Server, Subscription};
use crate::api::route::docs::{AFTER, JSON, LIMIT, NO_CONTENT, PREFIX, TIMEOUT};
use crate::api::route::row::{delete, get, patch, post, put};
use crate::api::route::{Recorded, Route, RouteName};
use crate::http::access::permission::Permission;

pub(super) const ROUTES: &[Route] = &[
    get("{subscriptions}", RouteName::ListSubscriptions, Permission::Subscribe)
        .owner(Bucket(|owner, call, _, id| Box::pin(show::list(owner, call.app, call.head, id))))
        .docs("Subscriptions", "List the subscriptions")
        .returns::<contract::SubscriptionListing>()
        .query(&[PREFIX, AFTER, LIMIT]),
    put("{subscriptions}/{id}", RouteName::CreateSubscription, Permission::Subscribe)
        .owner(Subscription(|owner, call, name, _| Box::pin(create::create(owner, call, name))))
        .audit_log(Recorded::As("create_subscription"))
        .docs(
            "Subscription",
            "Create a subscription: a pool, a webhook or a pull-wake, on a pattern or streams",
        )
        .body(JSON)
        .accepts::<contract::NewSubscription>()
        .returns::<contract::Subscription>()
        .success(&[(200, Some(JSON)), (201, Some(JSON))])
        .response_headers("location"),
    get("{subscriptions}/{id}", RouteName::ShowSubscription, Permission::Subscribe)
        .owner(Subscription(|owner, call, name, _| Box::pin(show::show(owner, call, name))))
        .docs("Subscription", "Show a subscription with a page of its streams")
        .returns::<contract::Subscription>()
        .query(&[
            AFTER,
            LIMIT,
            ("active", "true: only the streams of a pool that are leased, stalled or late."),
        ]),
    patch("{subscriptions}/{id}", RouteName::UpdateSubscription, Permission::Subscribe)
        .owner(Subscription(|owner, call, name, _| Box::pin(update::update(owner, call, name))))
        .audit_log(Recorded::As("update_subscription"))
        .docs("Subscription", "Change the URL, pause, resume, or retry now (retry_now)")
        .body(JSON)
        .accepts::<contract::SubscriptionUpdate>()
        .returns::<contract::Subscription>(),
    post("{subscriptions}/{id}/seek", RouteName::Seek, Permission::Subscribe)
        .owner(Subscription(|owner, call, name, _| Box::pin(update::seek(owner, call, name))))
        .audit_log(Recorded::As("seek_subscription"))
        .docs("Seek", "Set cursors")
        .body(JSON)
        .accepts::<contract::Seek>()
        .success(NO_CONTENT),
    delete("{subscriptions}/{id}", RouteName::DeleteSubscription, Permission::Subscribe)
        .owner(Subscription(|owner, call, name, _| {
            Box::pin(subscription::delete(owner, call.head, name))
        }))
        .audit_log(Recorded::As("delete_subscription"))
        .docs("Subscription", "Delete a subscription")
        .success(NO_CONTENT),
    post("{subscriptions}/{id}/streams", RouteName::Link, Permission::Subscribe)
        .owner(Subscription(|owner, call, name, _| Box::pin(subscription::link(owner, call, name))))
        .audit_log(Recorded::As("link_streams"))
        .docs("Links", "Link streams")
        .body(JSON)
        .accepts::<contract::NewLinks>()
        .success(NO_CONTENT),
    delete("{subscriptions}/{id}/streams/{path}", RouteName::Unlink, Permission::Subscribe)
        .owner(Subscription(|owner, call, name, stream| {
            Box::pin(subscription::unlink(owner, call.head, name, stream))
        }))
        .audit_log(Recorded::As("unlink_stream"))
        .docs("Link", "Remove an explicit link")
        .success(NO_CONTENT),
    post("{subscriptions}/{id}/claim", RouteName::Claim, Permission::Subscribe)
        .owner(Subscription(|owner, call, name, _| Box::pin(claim::claim(owner, call, name))))
        .docs("Claim", "Wait for streams of a pool, or take the lease of a pull-wake")
        .query(&[TIMEOUT])
        .request_headers(&["prefer"])
        .response_headers("preference-applied")
        .body(JSON)
        .accepts::<contract::Claim>()
        .returns::<Either<contract::Lease, contract::PoolWakes>>(),
    post("/-/pools/{name}/claim", RouteName::ClaimPools, Permission::Node(Action::Subscribe))
        .owner(Server(|owner, call| Box::pin(name_claim::claim(owner, call))))
        .docs("Pools", "Wait for streams of the pools that have this name, in all buckets")
        .query(&[
            TIMEOUT,
            (
                "cluster",
                "After a split, the known clusters with commas between them: first the one that \
                 shall serve the claim, then the others by their distance from it.",
            ),
        ])
        .request_headers(&["prefer"])
        .response_headers("preference-applied")
        .body(JSON)
        .accepts::<contract::PoolsClaim>()
        .returns::<contract::BucketWakes>(),
    post("{subscriptions}/{id}/ack", RouteName::Ack, Permission::ByHandler)
        .owner(Subscription(|owner, call, name, _| Box::pin(worker::ack(owner, call, name))))
        .docs("Ack", "Acknowledge offsets of claimed wakes, extend their leases, and claim more")
        .body(JSON)
        .accepts::<Either<contract::Ack, contract::LeaseAcks>>()
        .returns::<Either<contract::AckResult, Either<WakeResults, WakeResultsWithClaim>>>(),
    post("{subscriptions}/{id}/callback", RouteName::Callback, Permission::ByHandler)
        .owner(Subscription(|owner, call, name, _| Box::pin(worker::callback(owner, call, name))))
        .docs("Callback", "Acknowledge offsets of a webhook")
        .body(JSON)
        .accepts::<contract::Ack>()
        .returns::<contract::AckResult>(),
    post("{subscriptions}/{id}/release", RouteName::Release, Permission::ByHandler)
        .owner(Subscription(|owner, call, name, _| Box::pin(worker::release(owner, call, name))))
        .docs("Release", "Give up a lease")
        .body(JSON)
        .accepts::<Either<contract::Release, OneOrMoreWakes<contract::LeaseRelease>>>()
        .returns::<WakeResults>()
        .success(&[(200, Some(JSON)), (204, None)]),
    get(path::JWKS, RouteName::Jwks, Permission::Public)
        .owner(Server(|owner, _| Box::pin(subscription::keys::get(owner))))
        .docs("Jwks", "The keys that verify webhooks")
        .returns::<contract::JwkSet>()
        .success(KEY_SET),
    post("/-/webhook-keys", RouteName::RotateWebhookKey, Permission::Node(Action::Admin))
        .owner(Server(|owner, call| Box::pin(subscription::keys::rotate(owner, call.head))))
        .audit_log(Recorded::As("rotate_webhook_key"))
        .docs("WebhookKeys", "Sign webhooks with a new key")
        .returns::<contract::JwkSet>()
        .success(KEY_SET),
];

const KEY_SET: &[(u16, Option<&str>)] = &[(200, Some(JWK_SET))];
