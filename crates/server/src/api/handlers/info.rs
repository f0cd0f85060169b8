//! `GET {stream}/info`: the metadata of a stream as JSON (`protocol.md` §27). It does not extend a
//! sliding TTL.

use headwater_contract::{ForkSource, Snapshot, StreamInfo};
use headwater_core::state::Life;

use crate::api::App;
use crate::api::stream::metadata;
use crate::http::access::admission::principal;
use crate::http::{HandlerResult, Head, StreamRef};
use crate::node::OwnerHandle;

pub(crate) async fn get(
    owner: &OwnerHandle,
    app: &App,
    head: &Head,
    stream_ref: StreamRef,
) -> HandlerResult {
    let stream = owner.handle.requested_stream(&stream_ref).await?;
    let details = owner.engine.details(stream.id).wait().await??;
    let source = details.source.as_ref().and_then(|source| source.name.as_ref());
    let paths = app.permissions(&owner.handle, head).paths(source.as_slice()).await?;
    let path = paths.into_values().next();
    let (ttl_seconds, expires_at) = match &stream.life {
        Life::Endless => (None, None),
        Life::Ttl { window, .. } => (Some(window.seconds()), None),
        Life::Until { at, .. } => (None, Some(at.as_str().to_owned())),
    };
    let is_json = stream.is_json();
    let info = StreamInfo {
        entry: metadata::entry(owner, principal(head), &stream, &owner.clock_steps().await?),
        first_record: is_json.then_some(stream.first.0),
        ttl_seconds,
        expires_at,
        snapshot: stream.snapshot.as_ref().map(|snapshot| Snapshot {
            offset: snapshot.offset.0,
            record: is_json.then_some(snapshot.record.0),
            bytes: snapshot.len,
            content_type: snapshot.content.as_str().to_owned(),
            digest: snapshot.digest.to_string(),
            placeholder: snapshot.is_placeholder(),
        }),
        source: details.source.map(|source| ForkSource { path, offset: source.offset.0 }),
        has_forks: details.has_forks,
        producers: details.producers,
        live_readers: details.readers,
    };
    Ok(owner.handle.json_about(stream.incarnation(), &info))
}
