//! `GET {stream}/boundary`: where a read can begin near an offset (`protocol.md` §27).

use headwater_core::wire::query;
use http::request::Parts;
use serde_json::json;

use crate::http::response::respond::{Answer, Failure};
use crate::http::stream::lookup::ATTEMPTS_MAX;
use crate::http::{App, StreamRef};

pub(crate) async fn get(app: &App, head: &Parts, stream_ref: StreamRef) -> Answer {
    for _ in 0..ATTEMPTS_MAX {
        let stream = app.requested_stream(&stream_ref).await?;
        let near = stream.near(query::near_offset(head.uri.query())?)?;
        let found = app.floor(&stream, near).await.map(Some);
        if let Some((offset, record)) = app.unless_outdated(&stream, found).await? {
            let record = stream.is_json().then_some(record.0);
            return Ok(app.json_about(stream.id, &json!({ "offset": offset.0, "record": record })));
        }
    }
    Err(Failure::unsettled())
}
