//! `GET {stream}/producers`: the idempotent producers that a stream remembers (`protocol.md` §27).
//! Their ids can name users or events, so only writers get them.

use headwater_contract::{Page, Producer, ProducerListing};
use headwater_core::state::wall_at;
use headwater_core::wire::query::ListingQuery;

use crate::http::{HandlerResult, Head, StreamRef};
use crate::node::OwnerHandle;

pub(crate) async fn list(owner: &OwnerHandle, head: &Head, stream_ref: StreamRef) -> HandlerResult {
    let stream = owner.handle.requested_stream(&stream_ref).await?;
    let ListingQuery { prefix, after, limit } = ListingQuery::parse(head.uri.query())?;
    let (after, limit) = (after.unwrap_or_default(), limit as usize);
    let mut found = owner.engine.producers(stream.id, &prefix, &after, limit + 1).wait().await??;
    let has_more = found.len() > limit;
    found.truncate(limit);
    let steps = owner.clock_steps().await?;
    let entries = found.iter().map(|(id, state)| Producer {
        producer_id: id.to_string(),
        epoch: state.epoch,
        seq: state.seq,
        last_write_at_ms: wall_at(&steps, state.at).0,
        record_start: stream.is_json().then_some(state.last.start.0),
        record_next: stream.is_json().then_some(state.last.next.0),
    });
    let page = ProducerListing {
        prefix,
        producer_count: found.len(),
        producer_limit: owner.engine.producer_limit(),
        producers: entries.collect(),
        page: Page::new(found.last().filter(|_| has_more).map(|(id, _)| id.to_string())),
    };
    Ok(owner.handle.json_about(stream.incarnation(), &page))
}
