//! Publishes and rotates the keys that sign webhooks (`protocol.md` §25.7).

use http::{HeaderValue, StatusCode, header};
use serde_json::json;

use crate::http::App;
use crate::http::response::respond::{self, Answer};
use crate::wake::signing::SigningKey;

pub(in crate::http) const JWK_SET: &str = "application/jwk-set+json";

/// `GET /v1/stream/__ds/jwks.json`.
pub(in crate::http) async fn get(app: &App) -> Answer {
    // A receiver may cache the set before the first subscription exists.
    let mut reply = add_key(app, false).await?;
    let cached = HeaderValue::from_static("public, max-age=300");
    reply.headers_mut().insert(header::CACHE_CONTROL, cached);
    Ok(reply)
}

/// `POST /-/webhook-keys`.
pub(in crate::http) async fn rotate(app: &App) -> Answer {
    add_key(app, true).await
}

/// Answers with the published keys, the current one first.
async fn add_key(app: &App, rotate: bool) -> Answer {
    app.engine.add_webhook_key(rotate)?.wait().await?.decided()?;
    let keys = app.engine.webhook_keys().wait().await??;
    let keys: Vec<_> = keys.iter().rev().map(|key| SigningKey::new(key).jwk()).collect();
    let mut reply = respond::json(StatusCode::OK, &json!({ "keys": keys }));
    reply.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(JWK_SET));
    Ok(reply)
}
