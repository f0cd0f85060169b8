//! `GET {stream}/forks`: the forks of a stream (`protocol.md` §27).

use headwater_contract::{Fork, ForkListing, Page};
use headwater_core::ids::{Incarnation, StreamId};
use headwater_core::refusal::Refusal;
use headwater_core::wire::query::ListingQuery;
use headwater_engine::Relative;

use crate::api::App;
use crate::http::{Failure, HandlerResult, Head, StreamRef};
use crate::node::OwnerHandle;

/// A page leaves out the forks that are deleted, or that the credential may not read. It can
/// therefore be short. A deleted or expired stream lists the forks that keep its name.
pub(crate) async fn list(
    owner: &OwnerHandle,
    app: &App,
    head: &Head,
    stream_ref: StreamRef,
) -> HandlerResult {
    let stream = match owner.handle.requested_stream(&stream_ref).await {
        Err(gone @ Failure::Refused(Refusal::StreamDeleted | Refusal::StreamNotFound)) => {
            owner.engine.with_forks(&stream_ref.name).ok_or(gone)?
        }
        stream => stream?.incarnation(),
    };
    let query = ListingQuery::parse(head.uri.query())?;
    let after = query.cursor(parse_cursor)?;
    let limit = query.limit as usize;
    let mut forks = owner.engine.forks(stream.stream, after, limit + 1).wait().await??;
    let has_more = forks.len() > limit;
    forks.truncate(limit);
    let names: Vec<_> = forks.iter().filter_map(|fork| fork.name.as_ref()).collect();
    let paths = app.permissions(&owner.handle, head).paths(&names).await?;
    let entry = |fork: &Relative| {
        let path = paths.get(fork.name.as_ref()?)?;
        let incarnation = Incarnation { stream: fork.id, revision: fork.revision };
        let incarnation = owner.handle.incarnation(incarnation).to_string();
        Some(Fork { path: path.clone(), incarnation, offset: fork.offset.0 })
    };
    let entries: Vec<_> = forks.iter().filter_map(entry).collect();
    let next = forks.last().filter(|_| has_more).map(|it| format!("f-{:x}", it.id.0));
    let page = ForkListing { fork_count: entries.len(), forks: entries, page: Page::new(next) };
    Ok(owner.handle.json_about(stream, &page))
}

/// A cursor is the id of a fork, which a restore keeps.
fn parse_cursor(text: &str) -> Option<StreamId> {
    u64::from_str_radix(text.strip_prefix("f-")?, 16).ok().map(StreamId)
}
