//! The routes by which the operator restores a stream, whatever the limits of its bucket are.

use headwater_contract as contract;
use headwater_core::access::Action;
use headwater_core::stream::usage::Metering;

use crate::api::Call;
use crate::api::call::with_file;
use crate::api::handlers::{restore, snapshot};
use crate::api::route::Handler::Stream;
use crate::api::route::docs::{ANY, JSON_OR_ANY, NO_CONTENT};
use crate::api::route::request_headers::{CONDITIONS, CREATES, PUBLISHES};
use crate::api::route::row::{post, put};
use crate::api::route::{Recorded, Route, RouteName};
use crate::http::access::permission::Permission;

const OPERATOR: Permission = Permission::Node(Action::Admin);

pub(super) const ROUTES: &[Route] = &[
    put("{stream}/restore", RouteName::RestoreStream, OPERATOR)
        .owner(Stream(|owner, call, stream, _| Box::pin(restore::create(owner, call, stream))))
        .audit_log(Recorded::As("restore_stream"))
        .docs("Restore", "Create an empty stream for a restore")
        .request_headers(CREATES)
        .success(&[(200, None), (201, None)])
        .response_headers(
            "location producer-epoch producer-seq stream-closed stream-next-offset \
             stream-record-next stream-record-start etag",
        ),
    post("{stream}/restore", RouteName::RestoreMessages, OPERATOR)
        .owner(Stream(|owner, call, stream, _| Box::pin(restore::append(owner, call, stream))))
        .docs("Restore", "Restore one message, or frames of messages, without counting them")
        .request_headers(CONDITIONS)
        .body(JSON_OR_ANY)
        .accepts::<contract::JsonContent>()
        .success(NO_CONTENT)
        .response_headers("stream-next-offset"),
    post("{stream}/restore/appends", RouteName::RestoreAppends, OPERATOR)
        .owner(Stream(|owner, call, stream, _| Box::pin(restore::appends(owner, call, stream))))
        .docs(
            "RestoreAppends",
            "Restore messages with their idempotency keys, without counting them",
        )
        .returns::<contract::MultiAppendResults>()
        .body(ANY),
    put("{stream}/restore/snapshot/{offset}", RouteName::RestoreSnapshot, OPERATOR)
        .owner(Stream(|owner, Call { app, head, body }, stream, at| {
            let publish =
                snapshot::publish(owner, &app.bodies, head, body, stream, at, Metering::Restore);
            Box::pin(with_file(app, head, publish))
        }))
        .audit_log(Recorded::IfDiscarding("discard_history"))
        .docs("RestoreSnapshot", "Restore a snapshot")
        .request_headers(PUBLISHES)
        .body(JSON_OR_ANY)
        .accepts::<contract::JsonContent>()
        .success(NO_CONTENT)
        .response_headers(
            "stream-next-offset stream-retained-offset stream-snapshot-digest \
             stream-snapshot-offset",
        ),
];
