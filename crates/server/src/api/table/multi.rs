//! The routes on many streams of a bucket, or of the base surface.

use headwater_contract as contract;
use headwater_core::access::Action;

use crate::api::handlers::{multi_append, multi_read};
use crate::api::route::Handler::Bucket;
use crate::api::route::docs::{JSON, TIMEOUT};
use crate::api::route::row::post;
use crate::api::route::{Route, RouteName};
use crate::http::access::permission::Permission;

pub(super) const ROUTES: &[Route] = &[
    append("/-/append/{bucket}", "MultiAppend"),
    append("/-/append", "BaseMultiAppend"),
    read("/-/read/{bucket}", "MultiRead"),
    read("/-/read", "BaseMultiRead"),
];

const fn append(path: &'static str, id: &'static str) -> Route {
    post(path, RouteName::MultiAppend, Permission::Within(Action::Append))
        .any_node(Bucket(|engine, call, _, id| Box::pin(multi_append::append(engine, call, id))))
        .docs(id, "Append to many streams, separately or atomically")
        .request_headers(&["stream-lease"])
        .body("application/json, application/vnd.headwater.frames")
        .accepts::<contract::MultiAppend>()
        .returns::<contract::MultiAppendResults>()
}

const fn read(path: &'static str, id: &'static str) -> Route {
    post(path, RouteName::MultiRead, Permission::Within(Action::Read))
        .any_node(Bucket(|engine, call, _, id| Box::pin(multi_read::read(engine, call, id))))
        .docs(id, "Read or follow many streams")
        .query(&[
            ("live", "long-poll or sse: wait for new messages."),
            ("times", "true: JSON entries have the time of each message."),
            TIMEOUT,
        ])
        .request_headers(&["prefer"])
        .body(JSON)
        .accepts::<contract::MultiRead>()
        .returns::<contract::MultiReadResults>()
        .success(&[(200, Some("application/json, text/event-stream"))])
        .response_headers("preference-applied")
}
