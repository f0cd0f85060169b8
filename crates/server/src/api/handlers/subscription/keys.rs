//! Publishes and rotates the keys that sign webhooks (`protocol.md` §25.7).

use headwater_contract::JwkSet;
use headwater_core::audit_log::{AuditRecord, Outcome};
use headwater_engine::{Recording, wait_for_disk};
use http::{HeaderValue, StatusCode, header};

use crate::http::{Failure, HandlerResult, Head, respond};
use crate::node::OwnerHandle;
use crate::node::wake::signing::SigningKey;

pub(crate) const JWK_SET: &str = "application/jwk-set+json";

/// `GET /v1/stream/__ds/jwks.json`.
pub(crate) async fn get(owner: &OwnerHandle) -> HandlerResult {
    // A receiver may cache the set before the first subscription exists.
    create_first(owner).await?;
    let mut reply = key_set(owner).await?;
    let cached = HeaderValue::from_static("public, max-age=300");
    reply.headers_mut().insert(header::CACHE_CONTROL, cached);
    Ok(reply)
}

/// `POST /-/webhook-keys`.
pub(crate) async fn rotate(owner: &OwnerHandle, head: &Head) -> HandlerResult {
    let add_webhook_key =
        || owner.engine.subscriptions.add_webhook_key(true, owner.recording(head));
    let pending = wait_for_disk(add_webhook_key).await?;
    pending.wait().await?.receipt()??;
    key_set(owner).await
}

/// Creates a key if there is none.
pub(super) async fn create_first(owner: &OwnerHandle) -> Result<(), Failure> {
    let recording = Recording::new(AuditRecord::local("create_webhook_key"));
    let add_webhook_key = || owner.engine.subscriptions.add_webhook_key(false, Some(&recording));
    let pending = wait_for_disk(add_webhook_key).await?;
    pending.wait().await?.receipt()??;
    owner.audit_log().finish_recording(&recording, Outcome::Applied);
    Ok(())
}

/// Answers with the published keys, the current one first.
async fn key_set(owner: &OwnerHandle) -> HandlerResult {
    let keys = owner.engine.subscriptions.webhook_keys().wait().await??;
    let keys: Vec<_> = keys.iter().rev().map(|key| SigningKey::new(key).jwk()).collect();
    let mut reply = respond::json(StatusCode::OK, &JwkSet { keys });
    reply.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(JWK_SET));
    Ok(reply)
}
