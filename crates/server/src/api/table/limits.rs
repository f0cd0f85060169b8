//! The routes of the limits and the usage of buckets.

use headwater_contract as contract;
use headwater_core::access::Action;

use crate::api::handlers::{limits, usage};
use crate::api::route::Handler::Bucket;
use crate::api::route::docs::{JSON, NO_CONTENT};
use crate::api::route::row::{delete, get, patch, put};
use crate::api::route::{Recorded, Route, RouteName};
use crate::http::access::permission::Permission;

pub(super) const ROUTES: &[Route] = &[
    get("/-/limits/{bucket}", RouteName::ShowLimits, Permission::AllStreams)
        .owner(Bucket(|owner, call, _, id| Box::pin(limits::show(owner, &call.app.config, id))))
        .docs("Limits", "Show the limits of a bucket, and their defaults")
        .returns::<contract::Limits>(),
    put("/-/limits/{bucket}", RouteName::SetLimits, Permission::Node(Action::Admin))
        .owner(Bucket(|owner, call, _, id| Box::pin(limits::replace(owner, call, id))))
        .audit_log(Recorded::As("set_limits"))
        .docs("Limits", "Replace all limits of a bucket")
        .body(JSON)
        .accepts::<contract::LimitChanges>()
        .returns::<contract::Limits>(),
    patch("/-/limits/{bucket}", RouteName::UpdateLimits, Permission::Node(Action::Admin))
        .owner(Bucket(|owner, call, _, id| Box::pin(limits::update(owner, call, id))))
        .audit_log(Recorded::As("set_limits"))
        .docs("Limits", "Change some limits of a bucket")
        .body(JSON)
        .accepts::<contract::LimitChanges>()
        .returns::<contract::Limits>(),
    delete("/-/limits/{bucket}", RouteName::ResetLimits, Permission::Node(Action::Admin))
        .owner(Bucket(|owner, call, _, id| Box::pin(limits::reset(owner, call.head, id))))
        .audit_log(Recorded::As("set_limits"))
        .docs("Limits", "Reset all limits of a bucket to their defaults")
        .success(NO_CONTENT),
    get("/-/usage/{bucket}", RouteName::ShowUsage, Permission::AllStreams)
        .owner(Bucket(|owner, _, _, id| Box::pin(usage::show(owner, id))))
        .docs("Usage", "Show the usage of a bucket")
        .returns::<contract::Usage>(),
];
