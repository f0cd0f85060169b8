//! Publishes and rotates the keys that sign webhooks (`protocol.md` §25.7).

use headwater_core::audit_log::{AuditRecord, Outcome};
use headwater_engine::Recording;
use http::request::Parts;
use http::{HeaderValue, StatusCode, header};
use serde_json::json;

use crate::http::App;
use crate::http::response::respond::{self, Answer, Failure};
use crate::wake::signing::SigningKey;

pub(in crate::http) const JWK_SET: &str = "application/jwk-set+json";

/// `GET /v1/stream/__ds/jwks.json`.
pub(in crate::http) async fn get(app: &App) -> Answer {
    // A receiver may cache the set before the first subscription exists.
    create_first(app).await?;
    let mut reply = key_set(app).await?;
    let cached = HeaderValue::from_static("public, max-age=300");
    reply.headers_mut().insert(header::CACHE_CONTROL, cached);
    Ok(reply)
}

/// `POST /-/webhook-keys`.
pub(in crate::http) async fn rotate(app: &App, head: &Parts) -> Answer {
    app.engine.add_webhook_key(true, app.recording(head))?.wait().await?.decided()?;
    key_set(app).await
}

/// Creates a key if there is none.
pub(super) async fn create_first(app: &App) -> Result<(), Failure> {
    let recording = Recording::new(AuditRecord::local("create_webhook_key"));
    app.engine.add_webhook_key(false, Some(&recording))?.wait().await?.decided()?;
    app.audit_log.finish_recording(&recording, Outcome::Applied);
    Ok(())
}

/// Answers with the published keys, the current one first.
async fn key_set(app: &App) -> Answer {
    let keys = app.engine.webhook_keys().wait().await??;
    let keys: Vec<_> = keys.iter().rev().map(|key| SigningKey::new(key).jwk()).collect();
    let mut reply = respond::json(StatusCode::OK, &json!({ "keys": keys }));
    reply.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(JWK_SET));
    Ok(reply)
}
