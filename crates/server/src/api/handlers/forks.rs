//! `GET {stream}/forks`: the direct forks of a stream (`protocol.md` §27).

use headwater_core::ids::StreamId;
use headwater_core::wire::query::ListingQuery;
use headwater_engine::Relative;
use http::request::Parts;
use serde_json::json;

use crate::api::App;
use crate::http::{HandlerResult, StreamRef};
use crate::node::OwnerHandle;

/// A page leaves out the forks that are deleted, or that the credential may not read. It can
/// therefore be short.
pub(crate) async fn list(
    owner: &OwnerHandle,
    app: &App,
    head: &Parts,
    stream_ref: StreamRef,
) -> HandlerResult {
    let stream = owner.handle.requested_stream(&stream_ref).await?;
    let query = ListingQuery::parse(head.uri.query())?;
    let after = query.cursor(|text| parse_cursor(text, owner.handle.salt()))?;
    let limit = query.limit as usize;
    let mut forks = owner.engine.forks(stream.id, after, limit + 1).wait().await??;
    let has_more = forks.len() > limit;
    forks.truncate(limit);
    let names: Vec<_> = forks.iter().filter_map(|fork| fork.name.as_ref()).collect();
    let paths = app.permissions(&owner.handle, head).paths(&names).await?;
    let entry = |fork: &Relative| {
        let path = paths.get(fork.name.as_ref()?)?;
        let incarnation = owner.handle.incarnation(fork.id).to_string();
        Some(json!({ "path": path, "incarnation": incarnation, "offset": fork.offset.0 }))
    };
    let entries: Vec<_> = forks.iter().filter_map(entry).collect();
    let page = json!({
        "fork_count": entries.len(),
        "forks": entries,
        "next_cursor": forks.last().filter(|_| has_more).map(|it| format!("f-{:x}", it.id.0)),
        "has_more": has_more,
    });
    Ok(owner.handle.json_about(stream.id, &page))
}

/// A cursor is the id of a fork, which a restore keeps. Older versions mixed it with the salt.
fn parse_cursor(text: &str, salt: u64) -> Option<StreamId> {
    let (hex, salt) = text.strip_prefix("f-").map_or((text, salt), |id| (id, 0));
    Some(StreamId(u64::from_str_radix(hex, 16).ok()? ^ salt))
}
