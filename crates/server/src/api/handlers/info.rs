//! `GET {stream}/info`: the metadata of a stream as JSON (`protocol.md` §27). It does not extend a
//! sliding TTL.

use headwater_core::state::Life;
use http::request::Parts;
use serde_json::json;

use crate::api::App;
use crate::api::stream::metadata;
use crate::http::access::admission::principal;
use crate::http::{HandlerResult, StreamRef};
use crate::node::OwnerHandle;

pub(crate) async fn get(
    owner: &OwnerHandle,
    app: &App,
    head: &Parts,
    stream_ref: StreamRef,
) -> HandlerResult {
    let stream = owner.handle.requested_stream(&stream_ref).await?;
    let details = owner.engine.details(stream.id).wait().await??;
    let source = details.source.as_ref().and_then(|source| source.name.as_ref());
    let paths = app.permissions(&owner.handle, head).paths(source.as_slice()).await?;
    let source_path = paths.into_values().next();
    let name = metadata::name_member(&stream.name.bucket());
    let mut info =
        metadata::entry(owner, principal(head), &stream, name, &owner.clock_steps().await?);
    let is_json = stream.is_json();
    info["first_record"] = is_json.then_some(stream.first.0).into();
    (info["ttl_seconds"], info["expires_at"]) = match &stream.life {
        Life::Endless => Default::default(),
        Life::Ttl { window, .. } => (window.seconds().into(), json!(null)),
        Life::Until { at, .. } => (json!(null), at.as_str().into()),
    };
    info["snapshot"] = json!(stream.snapshot.as_ref().map(|snapshot| json!({
        "offset": snapshot.offset.0,
        "record": is_json.then_some(snapshot.record.0),
        "bytes": snapshot.len,
        "content_type": snapshot.content.as_str(),
        "digest": snapshot.digest.to_string(),
        "placeholder": snapshot.is_placeholder(),
    })));
    info["source"] = json!(details.source.map(|source| json!({
        "path": source_path,
        "offset": source.offset.0,
    })));
    info["has_forks"] = details.has_forks.into();
    info["producers"] = details.producers.into();
    info["live_readers"] = details.readers.into();
    Ok(owner.handle.json_about(stream.id, &info))
}
