//! `GET /-/usage/{bucket}`: what a bucket has used (`protocol.md` §29).

use headwater_contract::Usage;
use headwater_core::ids::BucketId;
use headwater_core::state::wall_at;
use http::StatusCode;

use crate::http::{HandlerResult, respond};
use crate::node::OwnerHandle;

pub(crate) async fn show(owner: &OwnerHandle, bucket: BucketId) -> HandlerResult {
    owner.settle_counts().await;
    let usage = owner.engine.bucket_usage(&bucket).wait().await??;
    let shown = Usage {
        bucket_id: bucket.as_str().to_owned(),
        // Totals of different incarnations cannot be subtracted. A restore changes the salt.
        incarnation: format!("{:x}-{:x}", owner.handle.salt(), usage.created_at.0),
        created_at_ms: wall_at(&owner.clock_steps().await?, usage.created_at).0,
        streams: usage.streams,
        stored_bytes: usage.stored_bytes,
        appended_bytes: usage.appended_bytes,
        read_bytes: usage.read_bytes,
        live_readers: usage.live_readers,
        subscriptions: usage.subscriptions,
    };
    Ok(respond::json(StatusCode::OK, &shown))
}
