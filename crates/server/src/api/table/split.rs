//! The routes by which the operator splits a cluster.

use headwater_contract as contract;
use headwater_core::access::Action;

use crate::api::handlers::split;
use crate::api::route::Handler::Server;
use crate::api::route::docs::JSON;
use crate::api::route::row::{delete, get, post};
use crate::api::route::{Recorded, Route, RouteName};
use crate::http::access::permission::Permission;

const OPERATOR: Permission = Permission::Node(Action::Admin);

/// 202 while a split is open.
const OPEN_OR_ENDED: &[(u16, Option<&str>)] = &[(200, Some(JSON)), (202, Some(JSON))];

pub(super) const ROUTES: &[Route] = &[
    get("/-/split", RouteName::SplitStatus, OPERATOR)
        .owner(Server(|owner, call| Box::pin(split::status(owner, &call.app.config))))
        .docs("Split", "The open split, and the buckets that have moved")
        .returns::<contract::SplitStatus>(),
    post("/-/split", RouteName::Split, OPERATOR)
        .owner(Server(|owner, call| Box::pin(split::begin(owner, call))))
        .audit_log(Recorded::As("split"))
        .docs("Split", "Begin to move buckets to a new cluster")
        .body(JSON)
        .accepts::<contract::NewSplit>()
        .returns::<contract::SplitStatus>()
        .success(OPEN_OR_ENDED),
    delete("/-/split", RouteName::CancelSplit, OPERATOR)
        .owner(Server(|owner, call| Box::pin(split::cancel(owner, call))))
        .audit_log(Recorded::As("cancel_split"))
        .docs("Split", "Cancel a split while it copies")
        .returns::<contract::SplitStatus>()
        .success(OPEN_OR_ENDED),
    post("/-/split/plan", RouteName::PlanSplit, OPERATOR)
        .owner(Server(|owner, call| Box::pin(split::plan(owner, call))))
        .docs("SplitPlan", "Check a split, and count what it would copy")
        .body(JSON)
        .accepts::<contract::NewSplit>()
        .returns::<contract::SplitPlan>(),
];
