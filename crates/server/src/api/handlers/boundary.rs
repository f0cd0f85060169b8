//! `GET {stream}/boundary`: where a read can begin near an offset (`protocol.md` §27).

use headwater_contract as contract;
use headwater_core::ids::Boundary;
use headwater_core::wire::query;

use crate::http::{Failure, HandlerResult, Head, StreamRef};
use crate::node::OwnerHandle;
use crate::node::engine_handle::lookup::ATTEMPTS_MAX;

pub(crate) async fn get(owner: &OwnerHandle, head: &Head, stream_ref: StreamRef) -> HandlerResult {
    for _ in 0..ATTEMPTS_MAX {
        let stream = owner.handle.requested_stream(&stream_ref).await?;
        let near = stream.near(query::near_offset(head.uri.query())?)?;
        let found = owner.floor(&stream, near).await.map(Some);
        if let Some(Boundary { offset, record }) = owner.unless_outdated(&stream, found).await? {
            let record = stream.is_json().then_some(record.0);
            let found = contract::Boundary { offset: offset.0, record };
            return Ok(owner.handle.json_about(stream.incarnation(), &found));
        }
    }
    Err(Failure::unsettled())
}
