//! The routes of buckets and their listings.

use headwater_contract as contract;
use headwater_core::access::Action;
use headwater_core::ids::BucketId;

use crate::api::Call;
use crate::api::handlers::{bucket, changes, listing, rule};
use crate::api::route::Handler::{Bucket, Server};
use crate::api::route::docs::{
    AFTER, ATTRS, BYTES, JSON, LAST_EVENT_ID, LIMIT, LISTINGS, NO_CONTENT, PREFIX, TIMEOUT,
};
use crate::api::route::row::{delete, get, put};
use crate::api::route::{InCluster, Recorded, Route, RouteName};
use crate::http::access::permission::Permission;

pub(super) const ROUTES: &[Route] = &[
    get("/-/changes/{bucket}", RouteName::Changes, Permission::Changes)
        .owner(Bucket(|owner, call, _, id| Box::pin(changes::get(owner, call.app, call.head, id))))
        .docs("Changes", "The streams of a bucket that have changed since a token")
        .returns::<contract::Changes>()
        .query(&[
            ("after", "next of the previous response, or now. Default: the whole listing."),
            PREFIX,
            ("stream", "Only this stream. Can be repeated, and excludes prefix."),
            (
                "attr",
                "NAME=VALUE, or VALUE: only streams with this attribute. One that may have lost \
                 it has the status Unmatched.",
            ),
            ATTRS,
            ("max_listing", "Answer 413 instead of a whole listing with more streams."),
            ("live", "long-poll or sse: wait for changes."),
            LAST_EVENT_ID,
            TIMEOUT,
        ])
        .request_headers(&["last-event-id", "prefer"])
        .success(&[(200, Some("application/json, text/event-stream"))])
        .response_headers("preference-applied"),
    put("/-/retention-rule/{bucket}", RouteName::SetDefaultRule, Permission::Bucket(Action::Admin))
        .owner(Bucket(|owner, call, _, id| Box::pin(rule::set_default(owner, call.head, id))))
        .audit_log(Recorded::As("set_default_retention_rule"))
        .docs("DefaultRetentionRule", "Replace the retention rule that new streams of a bucket get")
        .request_headers(&["stream-retention"])
        .success(NO_CONTENT)
        .response_headers("stream-retention"),
    get("{bucket}/streams", RouteName::List, Permission::Listing)
        .owner(Bucket(|owner, call, _, id| {
            Box::pin(listing::list(owner, &call.app.encoders, call.head, id))
        }))
        .docs("Listing", "List the streams of a bucket")
        .returns::<contract::StreamListing>()
        .query(LISTINGS),
    get("{bucket}", RouteName::ShowBucket, Permission::Bucket(Action::Read))
        .owner(Bucket(|owner, call, _, id| Box::pin(bucket::show(owner, call.head, id))))
        .docs("Bucket", "Show a bucket")
        .returns::<contract::Bucket>()
        .query(&[BYTES]),
    put("{bucket}", RouteName::CreateBucket, Permission::Bucket(Action::Admin))
        .owner(Bucket(|owner, Call { app, head, .. }, surface, id| {
            Box::pin(bucket::create(owner, &app.config, &app.telemetry, head, surface, id))
        }))
        .audit_log(Recorded::As("create_bucket"))
        .docs("Bucket", "Create a bucket")
        .returns::<contract::Bucket>()
        .request_headers(&["stream-retention"])
        .success(&[(201, Some(JSON))])
        .response_headers("location"),
    delete("{bucket}", RouteName::DeleteBucket, Permission::Bucket(Action::Admin))
        .owner(Bucket(|owner, call, _, id| {
            Box::pin(bucket::delete(owner, call.app, call.head, id))
        }))
        .audit_log(Recorded::As("delete_bucket"))
        .docs("Bucket", "Delete an empty bucket")
        .success(NO_CONTENT),
    get("/-/buckets", RouteName::ListBuckets, Permission::Node(Action::Read))
        .owner(Server(|owner, call| {
            Box::pin(bucket::list_buckets(owner, &call.app.encoders, call.head))
        }))
        .docs("Buckets", "List the buckets")
        .returns::<contract::BucketListing>()
        .query(&[PREFIX, AFTER, LIMIT, BYTES]),
    get("/-/streams", RouteName::ListBase, Permission::Listing)
        .owner(Server(|owner, call| {
            Box::pin(listing::list(owner, &call.app.encoders, call.head, BucketId::base()))
        }))
        .in_cluster(InCluster::OfBaseSurface)
        .docs("BaseStreams", "List the streams of the base surface")
        .returns::<contract::StreamListing>()
        .query(LISTINGS),
];
