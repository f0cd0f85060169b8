//! The cache of the public keys with which the server signs webhooks.

use std::collections::HashMap;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::Method;
use parking_lot::Mutex;
use serde::Deserialize;
use tokio::time::Instant;

use crate::error::{HeadwaterError, Result};
use crate::path::is_bucket_id;
use crate::session::Session;

const MAX_KEY_AGE: Duration = Duration::from_mins(5);
/// Anybody can send an unknown key id. A request that has not found its key counts for this long.
const MISS_INTERVAL: Duration = Duration::from_secs(1);
/// The most such requests in that time.
const MAX_MISSES: usize = 8;
/// The most keys that are taken from one response.
const MAX_KEYS: usize = 1000;

/// Each cluster behind a proxy has its own keys, so a request names the bucket of the webhook.
#[derive(Default)]
pub(super) struct WebhookKeys {
    cache: Mutex<HashMap<String, CachedKey>>,
    /// Held during a request. Known keys do not wait for it.
    misses: tokio::sync::Mutex<Vec<Miss>>,
}

struct CachedKey {
    public: Vec<u8>,
    fetched_at: Instant,
}

/// A request that has not found its key.
struct Miss {
    bucket: Option<String>,
    ended_at: Instant,
    error: Option<HeadwaterError>,
}

#[derive(Deserialize)]
struct Webhook {
    bucket_id: String,
}

#[derive(Deserialize)]
struct KeySet {
    keys: Vec<Key>,
}

#[derive(Deserialize)]
struct Key {
    kid: String,
    x: String,
}

impl WebhookKeys {
    /// `body` is that of the webhook, which is not verified yet.
    pub(super) async fn get(
        &self,
        session: &Session,
        id: &str,
        body: &[u8],
    ) -> Result<Option<Vec<u8>>> {
        if let Some(key) = self.cached(id) {
            return Ok(Some(key));
        }
        let began = Instant::now();
        let mut misses = self.misses.lock().await;
        if let Some(key) = self.cached(id) {
            return Ok(Some(key));
        }
        let bucket = bucket_of(body);
        misses.retain(|miss| began < miss.ended_at + MISS_INTERVAL);
        if misses.iter().any(|miss| miss.bucket == bucket && miss.error.is_none()) {
            return Ok(None);
        }
        // Callers that have waited for a request share its failure, as do those that may send none.
        let is_at_limit = misses.len() >= MAX_MISSES;
        let mut shared = misses.iter().filter(|miss| is_at_limit || began < miss.ended_at);
        if let Some(error) = shared.find_map(|miss| miss.error.clone()) {
            return Err(error);
        }
        if is_at_limit {
            return Ok(None);
        }
        let key = self.fetch(session, bucket.as_deref()).await.map(|()| self.cached(id));
        if !matches!(key, Ok(Some(_))) {
            misses.push(Miss { bucket, ended_at: Instant::now(), error: key.clone().err() });
        }
        key
    }

    async fn fetch(&self, session: &Session, bucket: Option<&str>) -> Result<()> {
        self.cache.lock().retain(|_, key| key.is_fresh());
        let request = session.request(Method::GET, "/v1/stream/__ds/jwks.json").token("");
        let request = request.query("bucket", bucket).header("cache-control", "no-cache");
        let KeySet { keys } = request.json().await?;
        let decode = |key: Key| {
            let public = URL_SAFE_NO_PAD.decode(key.x).ok()?;
            Some((key.kid, CachedKey { public, fetched_at: Instant::now() }))
        };
        self.cache.lock().extend(keys.into_iter().filter_map(decode).take(MAX_KEYS));
        Ok(())
    }

    fn cached(&self, id: &str) -> Option<Vec<u8>> {
        self.cache.lock().get(id).filter(|key| key.is_fresh()).map(|key| key.public.clone())
    }
}

impl CachedKey {
    fn is_fresh(&self) -> bool {
        self.fetched_at.elapsed() < MAX_KEY_AGE
    }
}

fn bucket_of(body: &[u8]) -> Option<String> {
    let Webhook { bucket_id } = serde_json::from_slice(body).ok()?;
    is_bucket_id(&bucket_id).then_some(bucket_id)
}
